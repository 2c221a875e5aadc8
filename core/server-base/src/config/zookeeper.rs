//! The settings for ZooKeeper's clients.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_common::namespace::is_reserved;
use cfgstore_store::Secret;
use ring::digest::SHA1_OUTPUT_LEN;

use super::ListenAddress;
use crate::start_error::StartError;

/// The protocol carries a timeout as milliseconds in 31 bits.
const MAX_SESSION_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);
const MIN_PACKET_BYTES: usize = 1_024;

/// The settings for ZooKeeper's wire protocol. The defaults are those of ZooKeeper.
#[derive(Clone, Debug)]
pub struct ZooKeeperConfig {
    /// Addresses that serve the protocol; none by default.
    pub listen: Vec<ListenAddress>,
    /// The key of a node is this prefix and its path without the first `/`. The prefix is empty or ends in `/`,
    /// and the first member that listens fixes it for the cluster. Default `/`.
    pub prefix: String,
    /// The shortest timeout that a session gets. Default 4 s.
    pub min_session_timeout: Duration,
    /// The longest timeout that a session gets. Default 40 s.
    pub max_session_timeout: Duration,
    /// The digest id (`NAME:BASE64`) that passes every ACL. Roles still apply to it.
    pub super_digest: Option<Secret>,
    /// The user of clients that do not log in. Without one, they have no rights once authentication is enabled.
    pub user: Option<String>,
    /// Interval at which the leader deletes unused container and TTL nodes. Default 1 minute.
    pub reap_interval: Duration,
    /// Largest packet from a client. Default 1 MiB less one byte.
    pub max_packet_bytes: usize,
}

impl Default for ZooKeeperConfig {
    fn default() -> ZooKeeperConfig {
        ZooKeeperConfig {
            listen: Vec::new(),
            prefix: "/".to_owned(),
            min_session_timeout: Duration::from_secs(4),
            max_session_timeout: Duration::from_secs(40),
            super_digest: None,
            user: None,
            reap_interval: Duration::from_secs(60),
            max_packet_bytes: (1 << 20) - 1,
        }
    }
}

impl ZooKeeperConfig {
    /// Returns whether there is an address to listen on.
    pub fn is_enabled(&self) -> bool {
        !self.listen.is_empty()
    }

    /// Fails with the flag whose value cannot be used.
    pub fn validate(&self, max_request_bytes: usize) -> Result<(), StartError> {
        let require = |holds: bool, setting, reason: &str| match holds {
            true => Ok(()),
            false => Err(StartError::config(setting, reason)),
        };
        let prefix = self.prefix.as_bytes();
        require(
            (prefix.is_empty() || prefix.ends_with(b"/")) && !is_reserved(prefix),
            "--zookeeper-prefix",
            "must be empty or end in /, and must lie outside /_cfgstore/",
        )?;
        require(
            (Duration::from_millis(1)..=self.max_session_timeout).contains(&self.min_session_timeout),
            "--zookeeper-min-session-timeout",
            "must be between 1ms and --zookeeper-max-session-timeout",
        )?;
        require(
            self.max_session_timeout <= MAX_SESSION_TIMEOUT,
            "--zookeeper-max-session-timeout",
            "must be at most 596h",
        )?;
        require(
            self.super_digest
                .as_ref()
                .is_none_or(|id| is_digest_id(id.expose())),
            "--zookeeper-super-digest",
            "must be NAME:HASH, where HASH is the SHA-1 of NAME:PASSWORD in base64",
        )?;
        require(
            !self.reap_interval.is_zero(),
            "--zookeeper-reap-interval",
            "must be greater than 0",
        )?;
        require(
            !self.is_enabled() || (MIN_PACKET_BYTES..=max_request_bytes).contains(&self.max_packet_bytes),
            "--zookeeper-max-packet-bytes",
            &format!(
                "must be between {MIN_PACKET_BYTES} and --max-request-bytes, which is {max_request_bytes}"
            ),
        )
    }
}

fn is_digest_id(id: &[u8]) -> bool {
    let hash = id.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default();
    BASE64_STANDARD
        .decode(hash)
        .is_ok_and(|hash| hash.len() == SHA1_OUTPUT_LEN)
}
