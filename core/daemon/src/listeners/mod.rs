//! The protocols that the program adds to a member or an agent.

pub(crate) mod console;
pub(crate) mod consul;
pub(crate) mod dns;
pub(crate) mod sign_on;
pub(crate) mod zookeeper;
