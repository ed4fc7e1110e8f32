//! The mirror's tests that need no etcd. `tests/etcd/mirror` has the others.

mod judge;
mod patterns;
