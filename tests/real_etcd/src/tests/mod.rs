//! The proxy against plain sockets. `tests/etcd/real_etcd.rs` has the etcds with and without it.

mod proxies;
