//! Tests of ZooKeeper's tree.

mod access;
mod fixture;
mod histories;
mod import;
mod keys;
mod limits;
mod model;
mod protection;
mod release_rights;
mod releases;
mod server_keys;
mod sessions;
mod transcript;
