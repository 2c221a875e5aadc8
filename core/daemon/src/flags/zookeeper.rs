//! The flags for ZooKeeper's clients.

use cfgstore_common::duration;
use cfgstore_server_base::config::ZooKeeperConfig;
use cfgstore_server_base::start_error::StartError;
use cfgstore_store::Secret;
use clap::Args;

use super::addresses;
use super::values::given;

#[derive(Debug, Args)]
#[command(next_help_heading = "ZooKeeper")]
pub(super) struct ZooKeeperFlags {
    /// Addresses that serve ZooKeeper's protocol: http://host:port without TLS, https://host:port with TLS. An address
    /// that is listed with both schemes serves both
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    pub listen_zookeeper_urls: Vec<String>,
    /// Prefix that replaces the first / of a path to form its key. It is empty or ends in /, must be the same on all
    /// members, and cannot be changed later
    #[arg(long, default_value = "/", value_name = "PREFIX")]
    zookeeper_prefix: String,
    /// Minimum session timeout
    #[arg(long, default_value = "4s", value_name = "TIME")]
    zookeeper_min_session_timeout: String,
    /// Maximum session timeout
    #[arg(long, default_value = "40s", value_name = "TIME")]
    zookeeper_max_session_timeout: String,
    /// Digest id of the superuser, who bypasses all ACLs; roles still apply
    ///
    /// Pass it in the environment, because other users of the host can read a command line. This prints one:
    ///
    /// `echo "super:$(printf 'super:%s' "$password" | openssl sha1 -binary | base64)"`
    #[arg(long, value_name = "NAME:HASH")]
    zookeeper_super_digest: Option<String>,
    /// User of clients that do not log in [default: none, so they have no permissions if authentication is enabled]
    #[arg(long, value_name = "NAME")]
    zookeeper_user: Option<String>,
    /// Interval at which unused container and TTL nodes are deleted, like `znode.container.checkIntervalMs`
    #[arg(long, default_value = "1m", value_name = "TIME")]
    zookeeper_reap_interval: String,
    /// Maximum size of a client's packet, like `jute.maxbuffer`, up to --max-request-bytes [default: 1048575]
    #[arg(long, value_name = "BYTES")]
    zookeeper_max_packet_bytes: Option<usize>,
}

impl ZooKeeperFlags {
    pub fn read(&self, max_request_bytes: usize) -> Result<ZooKeeperConfig, StartError> {
        let time =
            |setting, text| duration::parse(text).map_err(|reason| StartError::Config { setting, reason });
        let usual_packet_bytes = ZooKeeperConfig::default().max_packet_bytes.min(max_request_bytes);
        Ok(ZooKeeperConfig {
            listen: addresses("--listen-zookeeper-urls", &self.listen_zookeeper_urls)?,
            prefix: self.zookeeper_prefix.clone(),
            min_session_timeout: time(
                "--zookeeper-min-session-timeout",
                &self.zookeeper_min_session_timeout,
            )?,
            max_session_timeout: time(
                "--zookeeper-max-session-timeout",
                &self.zookeeper_max_session_timeout,
            )?,
            super_digest: given(&self.zookeeper_super_digest).map(|id| Secret::new(id.as_bytes())),
            user: given(&self.zookeeper_user).map(str::to_owned),
            reap_interval: time("--zookeeper-reap-interval", &self.zookeeper_reap_interval)?,
            max_packet_bytes: self.zookeeper_max_packet_bytes.unwrap_or(usual_packet_bytes),
        })
    }
}
