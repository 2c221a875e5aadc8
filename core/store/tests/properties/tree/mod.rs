//! Tests of ZooKeeper's tree.

mod access;
mod fixture;
mod histories;
mod import;
mod keys;
mod limits;
mod model;
mod protection;
mod server_keys;
mod sessions;
mod transcript;
