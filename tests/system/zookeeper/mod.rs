//! ZooKeeper's protocol against real processes.

mod access;
mod blocking;
mod import;
mod limits;
mod order;
mod sessions;
mod watches;
