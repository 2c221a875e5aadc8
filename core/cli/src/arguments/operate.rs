//! Arguments of the administration commands, which follow etcdctl.

use clap::Subcommand;

/// Parses a hexadecimal member id.
fn member_id(text: &str) -> Result<u64, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    u64::from_str_radix(digits, 16)
        .ok()
        .filter(|id| *id != 0)
        .ok_or_else(|| "expected an id in hexadecimal, as `member list` prints it".to_owned())
}

/// Parses a hexadecimal lease id. Lease ids are signed on the wire but printed as unsigned.
fn lease_id(text: &str) -> Result<i64, String> {
    member_id(text)
        .map(|id| id as i64)
        .map_err(|_| "expected an id in hexadecimal, as `lease list` prints it".to_owned())
}

#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Print the members
    List,
    /// Add a member, and print the settings to start it with
    Add {
        /// Name of the new member
        name: String,
        /// URLs at which other members reach this member
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS")]
        peer_urls: Vec<String>,
        /// Add it as a learner, which does not vote until it is promoted
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member
    Remove {
        /// Member id, in hexadecimal
        #[arg(value_parser = member_id)]
        id: u64,
    },
    /// Change a member's peer URLs
    Update {
        /// Member id, in hexadecimal
        #[arg(value_parser = member_id)]
        id: u64,
        /// URLs at which other members reach this member
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS")]
        peer_urls: Vec<String>,
    },
    /// Promote a learner to a voter
    Promote {
        /// Member id, in hexadecimal
        #[arg(value_parser = member_id)]
        id: u64,
    },
}

#[derive(Debug, Subcommand)]
pub enum EndpointCommand {
    /// Print the status of each endpoint
    Status {
        /// Use all members of the cluster instead of only --endpoints
        #[arg(long)]
        cluster: bool,
    },
    /// Check that each endpoint can serve a linearizable read and has no alarms
    Health {
        /// Use all members of the cluster instead of only --endpoints
        #[arg(long)]
        cluster: bool,
    },
    /// Print a hash of each endpoint's keys; members with the same data have the same hash
    Hashkv {
        /// Use all members of the cluster instead of only --endpoints
        #[arg(long)]
        cluster: bool,
        /// Hash up to this revision [default: each endpoint's current one]
        #[arg(long, default_value = "0", hide_default_value = true, value_name = "REVISION")]
        #[arg(value_parser = clap::value_parser!(i64).range(0..))]
        rev: i64,
    },
}

#[derive(Debug, Subcommand)]
pub enum AlarmCommand {
    /// Print the active alarms
    List,
    /// Clear all alarms and print them
    Disarm,
}

#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Create a lease
    Grant {
        /// Time to live, such as 60 (seconds) or 5m
        #[arg(value_parser = super::whole_seconds)]
        ttl: u64,
    },
    /// Revoke a lease and delete its keys
    Revoke {
        /// Lease id, in hexadecimal
        #[arg(value_parser = lease_id)]
        id: i64,
    },
    /// Print a lease's remaining time to live
    Timetolive {
        /// Lease id, in hexadecimal
        #[arg(value_parser = lease_id)]
        id: i64,
        /// Also print the attached keys
        #[arg(long)]
        keys: bool,
    },
    /// Print all leases
    List,
    /// Renew a lease until stopped
    KeepAlive {
        /// Lease id, in hexadecimal
        #[arg(value_parser = lease_id)]
        id: i64,
        /// Renew it once and exit
        #[arg(long)]
        once: bool,
    },
}

/// Administration commands.
#[derive(Debug, Subcommand)]
pub enum OperateCommand {
    /// Show or change the members of the cluster
    #[command(subcommand)]
    Member(MemberCommand),
    /// Check the status, health or hash of endpoints
    #[command(subcommand)]
    Endpoint(EndpointCommand),
    /// Show or clear alarms
    #[command(subcommand)]
    Alarm(AlarmCommand),
    /// Create, show and revoke leases
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Free unused disk space on etcd; cfgstore does not need this
    Defrag {
        /// Use all members of the cluster instead of only --endpoints
        #[arg(long)]
        cluster: bool,
    },
    /// Discard old revisions for reads and watches; the history stays
    ///
    /// Afterwards, `get --rev` cannot read an earlier revision, and a watch cannot start at one. The changes that
    /// `cfgctl history` and `cfgctl log` show are kept separately, and `cfgctl retention` sets their limits.
    Compaction {
        /// The oldest revision that stays readable
        #[arg(value_parser = clap::value_parser!(i64).range(1..))]
        revision: i64,
        /// Wait until the space can be reused
        #[arg(long)]
        physical: bool,
    },
    /// Make another member the leader
    MoveLeader {
        /// Member id, in hexadecimal
        #[arg(value_parser = member_id)]
        id: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_hexadecimal() {
        assert_eq!(member_id("8e9e05c52164694d"), Ok(0x8e9e_05c5_2164_694d));
        assert_eq!(lease_id("fffffffffffffffb"), Ok(-5));
        for bad in ["", "0", "x", "10000000000000000", "-1"] {
            assert!(member_id(bad).is_err() && lease_id(bad).is_err(), "{bad}");
        }
    }
}
