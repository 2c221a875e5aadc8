//! These tests are one program, so that they are linked once.

mod agent_kills;
mod apache;
mod autostart;
mod backup;
mod bad_input;
mod c_example;
mod cluster;
mod cluster_chaos;
mod cluster_configuration;
mod cluster_harness;
mod cluster_membership;
mod cluster_network;
mod crash;
mod foreign;
mod fpm;
mod hostile;
mod interop;
mod lock;
mod mirror_in_php;
mod notifications;
mod sealed;
mod soak;
mod stored_copy;
mod worst_calls;
mod zookeeper;
