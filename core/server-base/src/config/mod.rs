//! The settings that a member and an agent have in common, with their defaults and limits.

mod address;
pub mod exposure;
mod host;
mod labels;
mod services;
pub mod tls;
mod zookeeper;

pub use crate::deref_to_host;
pub use address::{ListenAddress, host_of, without_port};
pub use host::HostConfig;
pub use labels::MAX_LABELS;
pub use services::ServicesConfig;
pub use tls::TlsConfig;
pub use zookeeper::ZooKeeperConfig;

/// The etcd version whose API this server implements. Clients use it to detect features.
pub const ETCD_API_VERSION: &str = "3.6.0";
