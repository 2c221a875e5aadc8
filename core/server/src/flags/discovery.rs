//! The flags of etcd's v3 discovery.

use cfgstore_client::{Address, Options};
use cfgstore_replica::Discovery;
use clap::Args;

use crate::config::discovery;
use crate::config::duration;
use crate::start_error::StartError;

const ENDPOINTS: &str = "--discovery-endpoints";
const TOKEN: &str = "--discovery-token";

#[derive(Debug, Args)]
pub(super) struct DiscoveryFlags {
    /// Find the other first members of the cluster through this store, of cfgstore or of etcd, instead of listing them:
    /// http://host:port, separated by commas
    #[arg(long, value_name = "URLS", help_heading = "Cluster")]
    discovery_endpoints: Option<String>,
    /// Which cluster to find. Before its members start, the key /_etcd/registry/TOKEN/_config/size has to say how many they are
    #[arg(long, value_name = "TOKEN", help_heading = "Cluster")]
    discovery_token: Option<String>,
    /// How long an attempt to connect to that store may take
    #[arg(long, default_value = "2s", value_name = "TIME", help_heading = "Cluster")]
    discovery_dial_timeout: String,
    /// How long it may take to answer
    #[arg(long, default_value = "5s", value_name = "TIME", help_heading = "Cluster")]
    discovery_request_timeout: String,
}

fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

impl DiscoveryFlags {
    /// Whether the first members of the cluster are to find each other.
    pub fn is_enabled(&self) -> bool {
        given(&self.discovery_endpoints).is_some() || given(&self.discovery_token).is_some()
    }

    /// How the member `name` finds the others.
    pub fn read(&self, name: &str, peer_urls: &[String]) -> Result<Discovery, StartError> {
        let refuse = |setting, reason| StartError::Config { setting, reason };
        let (endpoints, token) = match (given(&self.discovery_endpoints), given(&self.discovery_token)) {
            (Some(endpoints), Some(token)) => (endpoints, token),
            (None, _) => return Err(refuse(ENDPOINTS, format!("is missing, which {TOKEN} needs"))),
            (_, None) => return Err(refuse(TOKEN, format!("is missing, which {ENDPOINTS} needs"))),
        };
        if token.contains('/') {
            return Err(refuse(TOKEN, format!("is {token:?}; it may not have a slash")));
        }
        let time = |setting, text: &str| duration::parse(text).map_err(|reason| refuse(setting, reason));
        let address = match Address::parse(endpoints) {
            Ok(address @ Address::Members(_)) => address,
            Ok(_) => {
                let reason =
                    format!("{endpoints:?} names no store: use http://host:port[,http://host:port…]");
                return Err(refuse(ENDPOINTS, reason));
            }
            Err(error) => return Err(refuse(ENDPOINTS, error.message)),
        };
        let options = Options {
            address,
            connect_timeout: time("--discovery-dial-timeout", &self.discovery_dial_timeout)?,
            call_timeout: time("--discovery-request-timeout", &self.discovery_request_timeout)?,
            ..Options::default()
        };
        discovery::discovery(options, token.to_owned(), name, peer_urls)
            .map_err(|error| refuse(ENDPOINTS, error.message))
    }
}
