//! ZooKeeper's protocol against real processes.

mod access;
mod blocking;
mod limits;
mod order;
mod sessions;
mod watches;
