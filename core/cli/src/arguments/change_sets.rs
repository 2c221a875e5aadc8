//! Arguments of `cfgctl change`, `cfgctl protect` and `--propose`.

use clap::{Args, Subcommand};

use super::releases::Plan;
use crate::time::{Time, duration_ms, with_zone};

#[derive(Debug, Args)]
pub struct Intent {
    /// Reason for the change, recorded in the history
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
    /// Do not write, but create a change set that --comment describes, and print its id
    #[arg(id = "propose", long, requires = "comment", group = "now_or_later")]
    pub proposes: bool,
}

#[derive(Debug, Subcommand)]
pub enum ChangeSetCommand {
    /// Print the change sets that are open or being released, newest first
    List {
        /// Include those that are published, rejected, discarded or withdrawn
        #[arg(long)]
        all: bool,
        /// Maximum number of change sets [default: all]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
        limit: Option<u16>,
    },
    /// Print a change set with its reviews, differences, conflicts and schema violations
    Show {
        /// The change set
        id: i64,
        /// Open sealed values with --keyring, and print their plaintext
        #[arg(long)]
        reveal: bool,
    },
    /// Approve the change set of another user
    Approve(Step),
    /// Reject a change set, which closes it
    Reject(Step),
    /// Close your own change set without publishing it
    Discard(Step),
    /// Write all changes in one revision, and print it
    ///
    /// If a key has changed since the proposal, the command prints its base, current and proposed values and exits
    /// with 4. If approvals are missing, it exits with 9.
    Publish {
        /// The change set
        id: i64,
        /// As root, publish without the approvals; the reason is recorded and notified
        #[arg(long, value_name = "REASON")]
        emergency: Option<String>,
        #[command(flatten)]
        wait: super::Wait,
    },
    /// Publish a change set, or start its release, at a set time
    ///
    /// The command makes the checks of that step now, and the leader makes them again then, with your permissions. If one
    /// fails then, no key changes, and every notification rule for the keys reports the reason.
    #[command(mut_group("Plan", |plan| plan.requires("release")))]
    Schedule {
        /// The change set
        id: i64,
        /// The time with its zone, such as 2027-03-01T02:00+01:00; a further command replaces it
        #[arg(long, value_parser = with_zone, value_name = "TIME")]
        at: Time,
        /// Give up if the step cannot be taken for this long, as during an outage; from 1s to 24h
        #[arg(long, default_value = "15m", value_parser = duration_ms, value_name = "DURATION")]
        grace: u64,
        /// Start a release instead, with the following options
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        plan: Plan,
    },
    /// Remove the set time of a change set, which stays open
    Unschedule(Step),
    /// As root, remove a closed change set and its values, such as a secret that was proposed by mistake
    Erase {
        /// The change set
        id: i64,
    },
}

#[derive(Debug, Args)]
pub struct Step {
    /// The change set
    pub id: i64,
    /// Comment, recorded with the step
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
}

#[derive(Debug, Subcommand)]
pub enum ProtectCommand {
    /// Protect a prefix, or replace its rule
    Set {
        /// Key prefix; a key must satisfy the rules of all its prefixes
        prefix: String,
        /// Number of other users who must approve, up to 5; with 0, a change set needs no second person
        #[arg(long, value_name = "COUNT")]
        approvals: u32,
        /// The role that they must have; required unless --approvals is 0
        #[arg(long, default_value = "", hide_default_value = true)]
        role: String,
        /// Allow a change only through `cfgctl release`, or in an emergency
        #[arg(long)]
        require_release: bool,
    },
    /// Print the rules
    List,
    /// Remove the rule for a prefix
    Remove {
        /// The prefix
        prefix: String,
    },
}
