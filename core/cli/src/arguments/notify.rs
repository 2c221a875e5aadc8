//! `cfgctl notify`.

use cfgstore_client::NotificationKind;
use clap::{Args, Subcommand};

fn kind(text: &str) -> Result<NotificationKind, String> {
    let all = NotificationKind::ALL;
    let found = all.into_iter().find(|kind| kind.name() == text);
    found.ok_or_else(|| format!("expected one of {}", all.map(NotificationKind::name).join(", ")))
}

#[derive(Debug, Subcommand)]
pub enum NotifyCommand {
    /// Create or replace a notification rule
    ///
    /// A new rule starts at the next change, and a replaced rule keeps its progress. A rule contains
    /// references to secrets, which each member resolves: env:NAME is an environment variable of cfgstored
    /// that starts with CFGSTORE_SECRET_, and file:PATH is a file in its --notify-secrets-dir.
    Set(Box<SetNotify>),
    /// Remove a rule and discard its pending notifications
    Remove {
        /// The rule
        name: String,
    },
    /// Print the rules, their progress and, if the server is the leader, their last errors
    List,
    /// Print the notifications that could not be delivered
    DeadLetters {
        /// The rule [default: all]
        #[arg(default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Resend dead letters and remove those that are delivered
    Retry {
        /// The rule
        name: String,
        /// The dead letters' ids, as `notify dead-letters` prints them [default: all]
        ids: Vec<u64>,
        /// Discard the dead letters without sending them
        #[arg(long)]
        forget: bool,
    },
}

#[derive(Debug, Args)]
#[group(id = "target", required = true, multiple = false)]
pub struct TargetArguments {
    /// POST JSON to this URL
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
    /// POST in Slack's format to this URL, given directly or as a secret reference
    #[arg(long, value_name = "URL|env:NAME|file:PATH")]
    pub slack: Option<String>,
    /// Send e-mail through this server: smtps://HOST, smtp+starttls://HOST or unencrypted smtp://HOST
    #[arg(long, value_name = "URL", requires = "from", requires = "to")]
    pub smtp: Option<String>,
    /// Send an event to the DogStatsD server that the leader's --dogstatsd-url names
    #[arg(long)]
    pub dogstatsd: bool,
}

#[derive(Debug, Args)]
pub struct SetNotify {
    /// Rule name: letters, digits, '-', '_' and '.'
    pub name: String,
    /// Report changes to keys with this prefix; empty matches all keys
    #[arg(long, value_name = "PREFIX")]
    pub prefix: String,
    /// Kinds of change to report, of put and delete [default: all]
    ///
    /// The steps of change sets are reported only if they are named: proposed, approved, rejected, scheduled,
    /// unscheduled, published and discarded, and of a release: released, advanced, paused, resumed and withdrawn. The
    /// kinds emergency, protection and missed are always reported.
    #[arg(long, value_delimiter = ',', value_parser = kind, value_name = "KIND,…")]
    pub kinds: Vec<NotificationKind>,
    /// Include the old and new values, except sealed ones
    #[arg(long)]
    pub values: bool,
    #[command(flatten)]
    pub target: TargetArguments,
    /// Reference to the secret that signs webhook requests [default: unsigned]
    #[arg(
        long,
        value_name = "env:NAME|file:PATH",
        conflicts_with_all = ["dogstatsd", "slack", "smtp"],
        default_value = ""
    )]
    #[arg(hide_default_value = true)]
    pub secret: String,
    /// Slack channel [default: the webhook's channel]
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "smtp"], default_value = "", hide_default_value = true)]
    pub channel: String,
    /// The sender's address
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"], value_name = "ADDRESS")]
    pub from: Option<String>,
    /// The recipients' addresses, separated by commas
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"], value_delimiter = ',', value_name = "ADDRESSES")]
    pub to: Vec<String>,
    /// SMTP user name [default: no authentication]
    ///
    /// Without this option, --user and --password are the SMTP login if that password starts with env: or file:.
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"], default_value = "", hide_default_value = true)]
    pub smtp_user: String,
    /// Reference to the SMTP password
    #[arg(
        long,
        requires = "smtp_user",
        conflicts_with_all = ["dogstatsd", "webhook", "slack"],
        value_name = "env:NAME|file:PATH",
        default_value = ""
    )]
    #[arg(hide_default_value = true)]
    pub smtp_password: String,
}
