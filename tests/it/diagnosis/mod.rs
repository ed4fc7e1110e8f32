//! The commands for diagnosis that need no etcd.

mod resolve;
