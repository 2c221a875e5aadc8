//! The collectors of the metrics in the [`catalog`](super::catalog).

mod audit;
mod member;
mod notifications;
pub(super) mod prefixes;
pub(super) mod zookeeper;
