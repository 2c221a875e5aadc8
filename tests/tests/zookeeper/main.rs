//! ZooKeeper's protocol against real processes.

mod blocking;
mod limits;
mod order;
mod sessions;
mod watches;
