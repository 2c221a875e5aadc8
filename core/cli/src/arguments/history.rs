//! Arguments of the history commands.

use clap::{Args, Subcommand};

use crate::time::{Since, Time, max_age, since, time};

#[derive(Debug, Subcommand)]
pub enum HistoryCommand {
    /// Print a key's changes with their time, author and comment, newest first
    ///
    /// Names of unauthenticated clients are marked as unverified.
    History(History),
    /// Print the changes of all keys, the oldest first
    Log(Log),
    /// Compare two revisions; exit with 1 if they differ, otherwise with 0
    Diff(Diff),
    /// Print the change that last modified each value in a document
    Blame {
        /// The key
        key: String,
    },
    /// Restore keys to an earlier revision, as one new revision
    Rollback(Rollback),
    /// Configure how much history is kept
    #[command(subcommand)]
    Retention(RetentionCommand),
}

/// Selects one key or a prefix.
#[derive(Debug, Args)]
pub struct Keys {
    /// The key, or with --prefix a key prefix
    pub key: String,
    /// Select all keys that start with KEY
    #[arg(long)]
    pub prefix: bool,
}

#[derive(Debug, Args)]
pub struct History {
    #[command(flatten)]
    pub keys: Keys,
    /// Show only changes by this user or client name
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    pub author: String,
    /// Show only changes since a revision, 2026-01-31, 2026-01-31T12:00:00Z, or an age such as 90m, 12h, 7d
    #[arg(long, value_name = "TIME|REVISION", value_parser = since)]
    pub since: Option<Since>,
    /// Maximum number of changes [default: all]
    #[arg(long, value_name = "CHANGES", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct Log {
    /// Show only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: String,
    /// Show only changes by this user or client name
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    pub author: String,
    /// Earliest time: 2026-01-31, 2026-01-31T12:00:00Z, or an age such as 90m, 12h, 7d
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub from: Option<Time>,
    /// Latest time
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub to: Option<Time>,
    /// Keep printing new changes until stopped
    #[arg(long, conflicts_with = "to")]
    pub follow: bool,
}

#[derive(Debug, Args)]
pub struct Diff {
    #[command(flatten)]
    pub keys: Keys,
    /// The earlier revision
    #[arg(value_name = "FROM", value_parser = clap::value_parser!(i64).range(1..))]
    pub from: i64,
    /// The later revision [default: now]
    #[arg(value_name = "TO", value_parser = clap::value_parser!(i64).range(1..))]
    pub to: Option<i64>,
}

#[derive(Debug, Args)]
pub struct Rollback {
    #[command(flatten)]
    pub keys: Keys,
    /// The revision to restore
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub to: i64,
    /// Only show the changes; exit with 1 if there are any, otherwise with 0
    #[arg(long, conflicts_with = "propose")]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Subcommand)]
pub enum RetentionCommand {
    /// Print the rules
    List,
    /// Set the history limits for a prefix; history beyond them is deleted immediately
    Set {
        /// Key prefix, or empty for all keys; the rule with the longest matching prefix applies
        prefix: String,
        /// Maximum number of changes per key; 0 disables history
        #[arg(long, value_name = "CHANGES")]
        count: u32,
        /// Maximum age of a change, such as 90d, 12h, 30m, 45s [default: no limit]
        #[arg(long, value_name = "AGE", value_parser = max_age)]
        max_age: Option<u64>,
        /// Confirm a rule that keeps no history, or less than a day of it
        #[arg(long)]
        yes: bool,
    },
    /// Remove the rule for a prefix; the rule for the empty prefix is reset to the default
    Remove {
        /// The prefix
        prefix: String,
    },
}
