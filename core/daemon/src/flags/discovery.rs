//! The flags of etcd's v3 discovery.

use std::convert::Infallible;
use std::path::PathBuf;

use cfgstore_client::{Address, Credentials, Options, Secret, TlsOptions};
use cfgstore_common::duration;
use cfgstore_replica::Discovery;
use cfgstore_server::cluster_discovery;
use cfgstore_server_base::start_error::StartError;
use clap::Args;

use super::values::{Switch, given};

const ENDPOINTS: &str = "--discovery-endpoints";
const TOKEN: &str = "--discovery-token";

#[derive(Debug, Args)]
pub(super) struct DiscoveryFlags {
    /// Find the other initial members through this cfgstore or etcd instead of listing them (comma-separated
    /// http[s]://host:port)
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
    /// Certificate authorities that sign the discovery store's certificate [default: those of the system]
    #[arg(long, value_name = "FILE", help_heading = "Cluster")]
    discovery_cacert: Option<String>,
    /// Client certificate for the discovery store
    #[arg(long, value_name = "FILE", help_heading = "Cluster")]
    discovery_cert: Option<String>,
    /// Private key of --discovery-cert
    #[arg(long, value_name = "FILE", help_heading = "Cluster")]
    discovery_key: Option<String>,
    /// Use no TLS for discovery endpoints without a scheme, unless another discovery option implies TLS
    #[arg(long, switch = true, help_heading = "Cluster")]
    discovery_insecure_transport: bool,
    /// Accept any certificate from the discovery store
    #[arg(long, switch = false, help_heading = "Cluster")]
    discovery_insecure_skip_tls_verify: bool,
    /// User for the discovery store
    #[arg(long, value_name = "NAME", help_heading = "Cluster")]
    discovery_user: Option<String>,
    /// Password of --discovery-user. Prefer ETCD_DISCOVERY_PASSWORD, because others can see command lines
    #[arg(long, value_parser = secret, allow_hyphen_values = true, value_name = "PASSWORD", help_heading = "Cluster")]
    discovery_password: Option<Secret>,
}

fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::new(text))
}

impl DiscoveryFlags {
    /// Returns whether the flags request discovery.
    pub fn is_enabled(&self) -> bool {
        given(&self.discovery_endpoints).is_some() || given(&self.discovery_token).is_some()
    }

    fn url(&self, endpoint: &str) -> String {
        match self.discovery_insecure_transport || endpoint.contains("://") {
            true => endpoint.to_owned(),
            false => format!("https://{}", endpoint.trim()),
        }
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
        let tls = TlsOptions {
            ca_file: given(&self.discovery_cacert).map(PathBuf::from),
            cert_file: given(&self.discovery_cert).map(PathBuf::from),
            key_file: given(&self.discovery_key).map(PathBuf::from),
            server_name: None,
            skip_verify: self.discovery_insecure_skip_tls_verify,
        };
        let credentials =
            Credentials::from_parts(self.discovery_user.clone(), self.discovery_password.clone(), None)
                .map_err(|error| refuse("--discovery-user", error.message))?;
        let urls: Vec<String> = endpoints.split(',').map(|endpoint| self.url(endpoint)).collect();
        let address = match Address::parse_with(&urls.join(","), &tls) {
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
            tls,
            credentials,
            connect_timeout: time("--discovery-dial-timeout", &self.discovery_dial_timeout)?,
            call_timeout: time("--discovery-request-timeout", &self.discovery_request_timeout)?,
            ..Options::default()
        };
        cluster_discovery(options, token.to_owned(), name, peer_urls)
            .map_err(|error| refuse(ENDPOINTS, error.message))
    }
}
