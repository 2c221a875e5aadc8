//! The protection of a member's peer ports: their TLS, and what happens if they lack it.
//!
//! A peer port knows no users, so it cannot stay closed until there are some. An unverified one stops the start instead.

use std::net::SocketAddr;

use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::config::exposure::{is_exposed, plain_text_warning, refuse};
use cfgstore_server_base::config::tls::NO_AUTHORITY;
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::{AllowedNames, ServerTls, share_an_authority};

use super::Config;

const PLAIN_PEERS: &str = "serves members without TLS, so anybody who reaches it can read and change all \
    data: use https:// with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
const UNVERIFIED_PEERS: &str = "does not verify members, so anybody who reaches it can read and change all \
    data: set --peer-trusted-ca-file";
const SHARED_AUTHORITY: &str = "accepts the certificates of clients as those of members: use a separate \
    --peer-trusted-ca-file, or set --peer-cert-allowed-cn";

impl Config {
    pub(super) fn validate_peer_tls(&self) -> Result<(), StartError> {
        let refuse = |setting, reason: &str| Err(StartError::config(setting, reason));
        let peers = &self.peer_tls;
        let listens = !self.listen_peers_tls.is_empty();
        let advertises = self.peer_urls.iter().any(|url| url.starts_with("https://"));
        if (listens && !peers.has_certificate()) || (advertises && !peers.is_set()) {
            return refuse(
                "--peer-cert-file",
                "is missing, but a peer URL uses TLS: set it and --peer-key-file, or --peer-auto-tls",
            );
        }
        if listens && peers.lacks_authority() {
            return refuse("--peer-trusted-ca-file", NO_AUTHORITY);
        }
        if peers.settings.identity.is_none()
            && peers.self_signed_years.is_some()
            && peers.settings.ca_file.is_some()
        {
            return refuse(
                "--peer-auto-tls",
                "creates a certificate that --peer-trusted-ca-file cannot verify: remove one of the flags",
            );
        }
        Ok(())
    }

    /// Loads the certificates for other members. During a change to TLS, a member needs them to connect even
    /// if it does not listen with TLS yet.
    pub(crate) fn start_peer_tls(&self) -> Result<Option<ServerTls>, StartError> {
        let start = || self.peer_tls.start("peer", &self.data_dir, &self.peer_urls);
        self.peer_tls.is_set().then(start).transpose()
    }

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
