//! Arguments with which a write waits for the hosts.

use clap::Args;

use super::{positive_seconds, whole_seconds};

#[derive(Debug, Default, Args)]
pub struct Wait {
    /// Wait until the change has reached every live host that may read it
    ///
    /// For variables, it also waits for running requests and queue workers, and names what needs a person, such as Octane.
    /// Only `cfgctl env status --wait` says that an old password can be dropped.
    ///
    /// On a timeout, the command lists what is behind, and exits with 8. It fails without writing if the
    /// server is etcd, or if you lack permission to write the key or the whole prefix.
    ///
    /// With --json, a second line has `revision`, `confirmed`, `complete` (no host can be missing), `current` (a number
    /// of hosts), the lists `behind` and `not_awaited`, with entries as in `hosts --json` but without pools, and the list
    /// `needs_action`.
    #[arg(long, group = "now_or_later")]
    pub wait: bool,
    /// Timeout for --wait, such as 30 (seconds) or 2m
    #[arg(long, requires = "wait", default_value = "30", value_parser = positive_seconds, value_name = "DURATION")]
    pub wait_timeout: f64,
    /// With --wait, only warn about a host that has been silent for this long, from 10s to 1h
    #[arg(long, requires = "wait", default_value = "300", value_name = "DURATION")]
    #[arg(value_parser = lost_after)]
    pub lost_after: u64,
}

pub fn lost_after(text: &str) -> Result<u64, String> {
    match whole_seconds(text)? {
        secs @ 10..=3600 => Ok(secs),
        _ => Err("expected a duration from 10s to 1h".to_owned()),
    }
}
