//! What a server does about addresses that have no protection: it locks them, refuses to start, or warns.
//!
//! While authentication is off, nothing identifies a port's client except a certificate. [`ClosedReason`] lists the
//! cases in which the port is then *closed* to the client, and serves it only health checks and metrics. A peer port
//! knows no users, so it cannot wait for them, and an unverified one stops the start instead.

use std::net::SocketAddr;

use cfgstore_client::{ErrorCode, Warning};
use cfgstore_tls::{AllowedNames, share_an_authority};

use super::{Config, HostConfig, ListenAddress};
use crate::errors::ClosedReason;
use crate::start_error::StartError;

const PLAIN_CLIENTS: &str = "serves clients without TLS, so values and passwords can be read on the \
    network: use https:// with --cert-file and --key-file";
const PLAIN_PEERS: &str = "serves members without TLS, so anybody who reaches it can read and change all \
    data: use https:// with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
const UNVERIFIED_PEERS: &str = "does not verify members, so anybody who reaches it can read and change all \
    data: set --peer-trusted-ca-file";
const SHARED_AUTHORITY: &str = "accepts the certificates of clients as those of members: use a separate \
    --peer-trusted-ca-file, or set --peer-cert-allowed-cn";

impl HostConfig {
    /// With `--secure`, fails if one of a listener's addresses serves other hosts without TLS.
    pub fn require_tls(&self, addresses: &[ListenAddress]) -> Result<(), StartError> {
        let addresses = addresses.iter().filter(|_| self.secure);
        refuse(addresses.filter_map(plain_text_warning).collect())
    }

    /// Returns whether the clients of an address are refused with [`ClosedReason::BeyondLoopback`].
    pub(crate) fn is_locked(&self, address: &ListenAddress) -> bool {
        let requires_certificate = address.is_tls() && self.client_tls.settings.ca_file.is_some();
        address.tcp().filter(is_exposed).is_some() && !requires_certificate && !self.allow_anonymous
    }

    /// Returns a warning if ports are locked for the lack of users.
    pub(crate) fn users_warning(&self, is_auth_enabled: bool) -> Option<Warning> {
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

impl Config {
    /// Describes the addresses beyond loopback that lack TLS, or that accept anybody as a member. Reads the
    /// CA files.
    pub(crate) fn transport_warnings(&self) -> Vec<String> {
        // The peer port knows no users, so even on loopback it would open a secure member to every local user.
        let counts = |address: &&SocketAddr| self.secure || is_exposed(address);
        let clients = self.exposed_to_clients().filter_map(plain_text_warning);
        let peers = self.listen_peers.iter().filter(counts);
        let peers = peers.map(|address| format!("http://{address} {PLAIN_PEERS}"));
        let unverified = self.listen_peers_tls.iter().filter(counts);
        let unverified = unverified
            .filter_map(|address| Some(format!("https://{address} {}", self.peer_verification_gap()?)));
        clients.chain(peers).chain(unverified).collect()
    }

    pub(super) fn validate_exposure(&self) -> Result<(), StartError> {
        if self.secure {
            return refuse(self.transport_warnings());
        }
        if self.allow_anonymous {
            return Ok(());
        }
        let mut unverified = self.listen_peers.clone();
        if self.peer_tls.settings.ca_file.is_none() {
            unverified.extend(&self.listen_peers_tls);
        }
        let Some(address) = unverified.iter().find(is_exposed) else {
            return Ok(());
        };
        let reason = format!(
            "{address} does not verify members, so anybody who reaches it could read and change all data: use https:// \
             with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, or accept that with --allow-anonymous \
             or ETCD_ALLOW_ANONYMOUS=true"
        );
        Err(StartError::config("--listen-peer-urls", reason))
    }

    fn peer_verification_gap(&self) -> Option<&'static str> {
        let peers = &self.peer_tls.settings;
        let Some(of_peers) = &peers.ca_file else {
            return Some(UNVERIFIED_PEERS);
        };
        let is_shared = share_an_authority(of_peers, self.client_tls.settings.ca_file.as_ref()?);
        (is_shared && peers.allowed == AllowedNames::Any).then_some(SHARED_AUTHORITY)
    }

    fn exposed_to_clients(&self) -> impl Iterator<Item = &ListenAddress> {
        self.listen
            .iter()
            .chain(&self.listen_http)
            .chain(&self.zookeeper.listen)
            .filter(|address| address.tcp().filter(is_exposed).is_some())
    }
}

fn plain_text_warning(address: &ListenAddress) -> Option<String> {
    let is_plain = address.tcp().filter(is_exposed).is_some() && !address.is_tls();
    is_plain.then(|| format!("{address} {PLAIN_CLIENTS}"))
}

fn refuse(warnings: Vec<String>) -> Result<(), StartError> {
    if warnings.is_empty() {
        return Ok(());
    }
    let reason = format!("forbids these settings: {}", warnings.join("; "));
    Err(StartError::config("--secure", reason))
}

fn is_exposed(address: &&SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprotected_addresses_beyond_loopback_are_reported() {
        let mut config = Config::new("/d");
        config.listen = ListenAddress::parse("http://127.0.0.1:1").unwrap();
        config.listen_peers = vec!["[::1]:2".parse().unwrap()];
        assert!(config.transport_warnings().is_empty());

        config.listen = ListenAddress::parse("https://0.0.0.0:1").unwrap();
        assert!(config.transport_warnings().is_empty());

        config.listen_http = ListenAddress::parse("http://10.0.0.1:3").unwrap();
        config.listen_peers = vec!["10.0.0.1:2".parse().unwrap()];
        config.listen_peers_tls = vec!["10.0.0.1:4".parse().unwrap()];
        assert_eq!(config.transport_warnings().len(), 3);
        config.peer_tls.settings.ca_file = Some("ca.crt".into());
        assert_eq!(config.transport_warnings().len(), 2);
        config.client_tls = config.peer_tls.clone();
        assert!(config.transport_warnings()[2].ends_with(SHARED_AUTHORITY));
        config.zookeeper.listen = ListenAddress::parse("http://10.0.0.1:5").unwrap();
        assert_eq!(config.transport_warnings().len(), 4);
    }
}
