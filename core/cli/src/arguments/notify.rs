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
    /// A new rule starts at the next change, and an existing rule keeps its progress and the optional settings that you
    /// do not name. An empty --secret, --channel or --smtp-user removes that setting. A rule contains
    /// references to secrets, which each member resolves: env:NAME is an environment variable of cfgstored
    /// that starts with CFGSTORE_SECRET_, and file:PATH is a file in its --notify-secrets-dir.
    ///
    /// Secrets are read for each message, and a symlink must not lead out of that directory. Passwords and Slack URLs
    /// are sent only over TLS or to the local host. A URL has at most 2,048 bytes, and no user name or password. A
    /// rule has at most 64 KiB. Logs and errors show no secrets, only the host of a URL, and of a response only the
    /// HTTP status or the SMTP rejection.
    Set(Box<SetNotify>),
    /// Remove a rule and discard its pending notifications
    Remove {
        /// The rule
        name: String,
    },
    /// List the rules and their delivery progress; on the leader, also their last errors
    List,
    /// Print the notifications that could not be delivered
    ///
    /// A failed attempt is repeated after 1 second, then 2, 4 and so on up to 5 minutes, each shortened at random by
    /// up to half. Retry-After is honoured up to one hour. A message becomes a dead letter after five rejections, or
    /// after failing under one leader for its --notify-give-up-after.
    ///
    /// Rejections are redirects, SMTP 5xx replies, and HTTP 4xx statuses other than 408, 425 and 429. Each rule keeps
    /// its newest 1,000 dead letters.
    DeadLetters {
        /// The rule [default: all]
        #[arg(default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Resend dead letters and remove those that are delivered
    ///
    /// The messages are rebuilt from the history, and are sent outside the normal order.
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
    ///
    /// The text is one escaped code block without link previews, so keys and comments cannot mention users or use
    /// Markdown. It has at most 4,000 characters, and 100 for each value.
    #[arg(long, value_name = "URL|env:NAME|file:PATH")]
    pub slack: Option<String>,
    /// Send e-mail through this server: smtps://HOST, smtp+starttls://HOST or unencrypted smtp://HOST
    ///
    /// The mail is plain text, with at most 500 characters for each value. Its Message-ID is `<DELIVERY@cfgstore>`,
    /// with the id of the message.
    #[arg(long, value_name = "URL", requires = "from", requires = "to")]
    pub smtp: Option<String>,
    /// Send an event to the DogStatsD server that the leader's --dogstatsd-url names
    ///
    /// The title is "configuration changed" or names the event, and the text has the author, the comment and the
    /// revision. The tags are `source:cfgstore`, `rule:NAME`, `change` and those of --metrics-tags. A comment cannot
    /// notify anybody with @. The list of allowed targets does not apply.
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
    /// Further events to report, and which of put and delete [default: all]
    ///
    /// Other events are reported only if you list them. Change sets have proposed, approved, rejected, scheduled,
    /// unscheduled, published, ended and discarded. Canary releases have released, advanced, paused, resumed and
    /// withdrawn. The events emergency, protection, missed and conflict are always reported.
    ///
    /// A message about a change set never includes the proposed values. It lists the published keys only if the rule
    /// also reports put and delete. For protection, the description is the new rule, such as `approvals=2 role=leads`
    /// or `approvals=2 release role=leads`, or `removed`. For missed, the author is "the scheduler", and the comment is
    /// the reason.
    ///
    /// For released, the comment lists the planned steps. For advanced, published and withdrawn, it gives the result of
    /// the canary analysis, or the reason of the user who rolled the release back. In JSON, canary analysis appears as
    /// the client `judge`, without a user or an address.
    #[arg(long, value_delimiter = ',', value_parser = kind, value_name = "KIND,…")]
    pub kinds: Vec<NotificationKind>,
    /// Include the old and new values, except encrypted secrets
    #[arg(long)]
    pub values: bool,
    /// Stop including the values
    #[arg(long, conflicts_with = "values")]
    pub no_values: bool,
    #[command(flatten)]
    pub target: TargetArguments,
    /// Reference to the secret that signs webhook requests [default: unsigned]
    #[arg(
        long,
        value_name = "env:NAME|file:PATH",
        conflicts_with_all = ["dogstatsd", "slack", "smtp"]
    )]
    pub secret: Option<String>,
    /// Channel for Mattermost and similar servers; refused for Slack's own webhooks, which ignore it [default: the
    /// webhook's channel]
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "smtp"])]
    pub channel: Option<String>,
    /// The sender's address
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"], value_name = "ADDRESS")]
    pub from: Option<String>,
    /// The recipients' addresses, separated by commas
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"], value_delimiter = ',', value_name = "ADDRESSES")]
    pub to: Vec<String>,
    /// SMTP user name [default: no authentication]
    ///
    /// Without this option, --user and --password are the SMTP login if that password starts with env: or file:.
    #[arg(long, conflicts_with_all = ["dogstatsd", "webhook", "slack"])]
    pub smtp_user: Option<String>,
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
