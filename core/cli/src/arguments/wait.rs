//! Arguments with which a write waits for the hosts.

use clap::Args;

use super::positive_seconds;

#[derive(Debug, Args)]
pub struct Wait {
    /// Wait until every live host that may read the change shows it, or else name the others and exit with 8
    ///
    /// The command fails before it writes if the server is etcd, or if you may not write the key or the whole prefix.
    ///
    /// With --json, a second line has `revision`, `confirmed`, `complete` (no host can be missing), `current` (a number
    /// of hosts), and the lists `behind` and `not_awaited`, with entries as in `hosts --json` but without pools.
    #[arg(long, group = "now_or_later")]
    pub wait: bool,
    /// Seconds until --wait gives up
    #[arg(long, requires = "wait", default_value = "30", value_parser = positive_seconds, value_name = "SECONDS")]
    pub wait_timeout: f64,
    /// Seconds without a report, from 10 to 3600, after which --wait only warns about a host
    #[arg(long, requires = "wait", default_value = "300", value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(10..=3600))]
    pub lost_after: u64,
}
