//! Arguments of the history commands.

use clap::{Args, Subcommand};

use crate::time::{Since, Time, max_age, since, time};

#[derive(Debug, Subcommand)]
pub enum HistoryCommand {
    /// Show who changed a key or a field, when and why, newest first
    ///
    /// For a field such as database.host, only the changes of that field are listed. A field of an encrypted document
    /// needs --keyring, and its values stay hidden. A name that has a history both as a key and as a field is refused,
    /// also by `diff`, `blame` and `rollback`: name the document, or select the key with --prefix.
    ///
    /// Names of unauthenticated clients are marked as unverified.
    ///
    /// Times are in UTC. With --json, each change is one object on one line. An unknown key gives a warning and the
    /// exit code 0.
    History(History),
    /// Show the changes to all keys, oldest first
    ///
    /// Times are in UTC. With --json, each change is one object on one line.
    Log(Log),
    /// Compare two revisions of a key, a field or a prefix
    ///
    /// The exit code is 1 if they differ, and 0 otherwise.
    Diff(Diff),
    /// Show who last changed each field of a value
    ///
    /// A `?` stands for a change that is no longer retained. List items are identified by their index.
    Blame {
        /// The key, or a field in dot notation
        key: String,
    },
    /// Roll back a key, a field or a prefix to an earlier revision
    ///
    /// You can name any revision, not only one that changed the key. The rollback is written as one new revision. The
    /// command restores old values, deletes keys that were created since, and leaves unchanged keys alone. It is
    /// atomic, however many keys it changes, and is validated like any write. A dry run fails in the same cases. A
    /// prefix must not cover `/_cfgstore/`. One that ends in a letter or digit, such as /shop/prod, means that key and
    /// the folder below it.
    ///
    /// The rollback of a field restores or removes only that field, and keeps later changes of the others. If its
    /// document has been deleted, it is created with only that field. No rollback replaces an encrypted value with
    /// plaintext; delete the key first if you want that.
    ///
    /// A key that had a TTL or lease at that revision is treated as if it did not exist then. A key that has one now is
    /// left alone, unless it was permanent then. In that case it becomes permanent again, with a warning.
    ///
    /// `cfgctl history KEY` shows the revisions. To undo a published change set and keep later edits, use
    /// `change revert`. To end a running canary release, use `release withdraw`.
    Rollback(Rollback),
    /// Remove a key's old values, such as a leaked password
    ///
    /// Change or delete the key first, because its current value stays. So do authors, times and comments. No rollback or revert can restore a redacted value.
    ///
    /// The command needs the root role, and says where copies remain. `cfgctl history /_cfgstore/redact/last` lists
    /// the redactions.
    Redact(Redact),
    /// Configure how much history is kept
    #[command(subcommand)]
    Retention(RetentionCommand),
}

/// Selects one key, one field or a prefix.
#[derive(Debug, Args)]
pub struct Keys {
    /// The key, or a field in dot notation; with --prefix, a key prefix
    pub key: String,
    /// Take KEY as a prefix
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
    #[arg(short = 'n', long, value_name = "CHANGES", value_parser = clap::value_parser!(u64).range(1..))]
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
    /// Show only changes since this time: 2026-01-31, 2026-01-31T12:00:00Z, or an age such as 90m, 12h, 7d
    #[arg(long, alias = "since", value_name = "TIME", value_parser = time)]
    pub from: Option<Time>,
    /// Show only changes up to this time
    #[arg(long, alias = "until", value_name = "TIME", value_parser = time)]
    pub to: Option<Time>,
    /// Keep printing new changes until stopped
    ///
    /// After a lost connection or blocked output, the command resumes after the last printed revision. It fails if
    /// the history no longer reaches back that far.
    #[arg(short, long, conflicts_with = "to")]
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
    /// The revision to restore, which `cfgctl history` shows
    #[arg(long, aliases = ["rev", "revision"], value_name = "REVISION")]
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    pub to: i64,
    /// Only show the changes; exit with 1 if there are any, otherwise with 0
    #[arg(long, conflicts_with = "propose")]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Args)]
pub struct Redact {
    /// The key, which may be deleted or protected
    pub key: String,
    /// Also destroy a variable's old encrypted values. With an environment's folder, such as /shop/staging/env/, destroy
    /// those of all its secrets
    #[arg(long)]
    pub secrets: bool,
    /// Only show what would be removed
    #[arg(long)]
    pub dry_run: bool,
    /// The reason, which the history keeps
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
}

#[derive(Debug, Subcommand)]
pub enum RetentionCommand {
    /// List the retention rules
    List,
    /// Set the history limits for a prefix; history beyond them is deleted immediately
    ///
    /// Later writes prune gradually, so the history can exceed a rule for a while. Age is measured only while the store
    /// is running, so changes may be kept longer after downtime. There can be 1,000 rules. The whole history is limited
    /// to 32 MiB, where a change counts as its key, its value and 280 bytes.
    ///
    /// An existing rule keeps the limit that you do not name.
    Set {
        /// Key prefix, or empty for all keys; the rule with the longest matching prefix applies
        ///
        /// A prefix that ends in a letter or digit means that key and the folder below it.
        prefix: String,
        /// Maximum number of changes per key; 0 disables history. A new rule needs it
        #[arg(long, value_name = "CHANGES")]
        count: Option<u32>,
        /// Maximum age of a change, such as 90d, 12h, 30m, 45s [default: no limit]
        #[arg(long, value_name = "AGE", value_parser = max_age)]
        max_age: Option<u64>,
        /// Remove the rule's maximum age
        #[arg(long, conflicts_with = "max_age")]
        no_max_age: bool,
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
