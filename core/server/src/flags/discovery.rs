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
    /// Find the other initial members through this cfgstore or etcd instead of listing them (comma-separated
    /// http://host:port)
    #[arg(long, value_name = "URLS", help_heading = "Cluster")]
    discovery_endpoints: Option<String>,
    /// Token of the cluster to discover. Before the members start, set the key
    /// /_etcd/registry/TOKEN/_config/size to their number
    #[arg(long, value_name = "TOKEN", help_heading = "Cluster")]
    discovery_token: Option<String>,
    /// Timeout for connecting to the discovery store
    #[arg(long, default_value = "2s", value_name = "TIME", help_heading = "Cluster")]
    discovery_dial_timeout: String,
    /// Timeout for requests to the discovery store
    #[arg(long, default_value = "5s", value_name = "TIME", help_heading = "Cluster")]
    discovery_request_timeout: String,
}

fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

impl DiscoveryFlags {
    /// Returns whether the flags request discovery.
    pub fn is_enabled(&self) -> bool {
        given(&self.discovery_endpoints).is_some() || given(&self.discovery_token).is_some()
    }

    /// Returns the discovery procedure for member `name`.
    pub fn read(&self, name: &str, peer_urls: &[String]) -> Result<Discovery, StartError> {
        let refuse = |setting, reason| StartError::Config { setting, reason };
        let (endpoints, token) = match (given(&self.discovery_endpoints), given(&self.discovery_token)) {
            (Some(endpoints), Some(token)) => (endpoints, token),
            (None, _) => return Err(refuse(ENDPOINTS, format!("is missing, but {TOKEN} requires it"))),
            (_, None) => return Err(refuse(TOKEN, format!("is missing, but {ENDPOINTS} requires it"))),
        };
        if token.contains('/') {
            return Err(refuse(
                TOKEN,
                format!("is {token:?}; it must not contain a slash"),
            ));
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
