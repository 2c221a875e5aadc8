//! What a server does about addresses that have no protection: it locks them, refuses to start, or warns.
//!
//! While authentication is off, nothing identifies a port's client except a certificate. [`ClosedReason`] lists the
//! cases in which the port is then *closed* to the client, and serves it only health checks and metrics.

use std::net::SocketAddr;

use cfgstore_client::{ErrorCode, Warning};

use super::{HostConfig, ListenAddress};
use crate::errors::ClosedReason;
use crate::start_error::StartError;

const PLAIN_CLIENTS: &str = "serves clients without TLS, so values and passwords can be read on the \
    network: use https:// with --cert-file and --key-file";

impl HostConfig {
    /// With `--secure`, fails if one of a listener's addresses serves other hosts without TLS.
    pub fn require_tls(&self, addresses: &[ListenAddress]) -> Result<(), StartError> {
        let addresses = addresses.iter().filter(|_| self.secure);
        refuse(addresses.filter_map(plain_text_warning).collect())
    }

    /// Returns whether the clients of an address are refused with [`ClosedReason::BeyondLoopback`].
    pub fn is_locked(&self, address: &ListenAddress) -> bool {
        let requires_certificate = address.is_tls() && self.client_tls.settings.ca_file.is_some();
        address.tcp().filter(is_exposed).is_some() && !requires_certificate && !self.allow_anonymous
    }

    /// Returns a warning if ports are locked for the lack of users.
    pub fn users_warning(&self, is_auth_enabled: bool) -> Option<Warning> {
        if is_auth_enabled {
            return None;
        }
        let reason = if self.secure {
            ClosedReason::Secure
        } else if self.has_locked_port {
            ClosedReason::BeyondLoopback
        } else {
            return None;
        };
        Some(Warning::new(ErrorCode::AuthDisabled, reason.to_string()))
    }
}

/// Returns a warning if the address serves other hosts without TLS.
pub fn plain_text_warning(address: &ListenAddress) -> Option<String> {
    let is_plain = address.tcp().filter(is_exposed).is_some() && !address.is_tls();
    is_plain.then(|| format!("{address} {PLAIN_CLIENTS}"))
}

/// Fails in the name of `--secure` if there are warnings.
pub fn refuse(warnings: Vec<String>) -> Result<(), StartError> {
    if warnings.is_empty() {
        return Ok(());
    }
    let reason = format!("forbids these settings: {}", warnings.join("; "));
    Err(StartError::config("--secure", reason))
}

/// Returns whether other hosts can reach the address.
pub fn is_exposed(address: &&SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}
