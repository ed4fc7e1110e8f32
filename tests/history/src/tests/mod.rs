//! The checker against histories that the tests make up. `tests/etcd/history.rs` has the load against a real etcd.

mod made;
