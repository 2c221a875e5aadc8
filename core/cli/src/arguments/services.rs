//! Arguments of `cfgctl service`.

use std::ffi::OsString;
use std::time::Duration;

use cfgstore_client::services::Health;
use clap::{Args, Subcommand};

fn health(text: &str) -> Result<Health, String> {
    Health::parse(text).ok_or_else(|| "expected passing, warning or critical".to_owned())
}

fn time(text: &str) -> Result<Duration, String> {
    super::seconds(text).map(crate::time::seconds)
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Register a service instance on this host, or replace the one with the same id
    ///
    /// The host's agent remembers the instance across restarts, and runs its health check. An instance with a check is
    /// critical until the first result or heartbeat. A DURATION is a number of seconds, or text such as 1m30s. A file
    /// can hold all fields, and several checks.
    ///
    /// Like deregister, heartbeat, maintain and local, the command needs this host's agent. If --endpoints names
    /// members, they all use the agent for those members, which only register starts and leaves running. If your agent
    /// has a --data-dir of its own, name its socket in --endpoints, or a second agent starts.
    ///
    /// If the agent has recorded a change but cannot write it to the store yet, the command warns and exits with 0.
    /// With --json, the field `pending` has the reason.
    Register(Box<Register>),
    /// Remove an instance of this host
    Deregister {
        /// The instance
        id: String,
    },
    /// Set the status of an instance's TTL checks, and reset their timers
    Heartbeat {
        /// The instance
        id: String,
        /// passing, warning or critical
        #[arg(long, value_parser = health, default_value = "passing")]
        status: Health,
        /// The id of one check [default: all TTL checks]
        #[arg(long, default_value = "", hide_default_value = true, value_name = "ID")]
        check: String,
        /// The check's output, which `service local` prints
        #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
        note: String,
    },
    /// Put an instance of this host into maintenance mode, or take it out again
    Maintain {
        /// The instance
        id: String,
        /// The reason, which every reader of the service sees
        #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
        reason: String,
        /// End the maintenance
        #[arg(long, conflicts_with = "reason")]
        off: bool,
    },
    /// List the services that you may read, with the number of their instances in each state
    List,
    /// Print the healthy instances of a service
    ///
    /// The command exits with 1 if it finds none. Like list, it reads the keys under /services/, so it works with any
    /// member. If no member responds within --timeout, it warns and prints the last result that this host's agent has
    /// cached. --datacenter and --fallback always ask that agent.
    Find(Find),
    /// List the instances of this host, with the last output of their checks
    Local,
}

#[derive(Debug, Args)]
pub struct Register {
    /// The name of the service, or a whole registration: @FILE, or - for JSON on standard input
    pub name: OsString,
    #[command(flatten)]
    pub fields: Fields,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct Fields {
    /// The id of the instance, unique on this host [default: the name]
    #[arg(long)]
    pub id: Option<String>,
    /// An IP address or a host name [default: the agent's --service-address]
    #[arg(long)]
    pub address: Option<String>,
    /// The port [default: none]
    #[arg(long)]
    pub port: Option<u16>,
    /// A tag that lookups can filter by; repeatable
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    /// Metadata for the instance's clients; repeatable
    #[arg(long, value_parser = pair, value_name = "NAME=VALUE")]
    pub meta: Vec<(String, String)>,
    /// The instance's load-balancing weight while it is passing [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub weight: Option<u16>,
    /// Its weight while a check is in the warning state [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub warning_weight: Option<u16>,
    /// Health check: expect `service heartbeat` within this time
    #[arg(long, group = "check", value_parser = time, value_name = "DURATION")]
    pub ttl: Option<Duration>,
    /// Health check: request this URL, or this path at the instance's address and port
    #[arg(long, group = "check", value_name = "URL|PATH")]
    pub http: Option<String>,
    /// Health check: connect to this address, or to the instance's own if none is given
    #[arg(long, group = "check", num_args = 0..=1, default_missing_value = "", value_name = "HOST:PORT")]
    pub tcp: Option<String>,
    /// Interval between checks [default: 10s]
    #[arg(long, requires = "check", value_parser = time, value_name = "DURATION")]
    pub interval: Option<Duration>,
    /// Timeout of each check [default: 10s, or the interval if that is shorter]
    #[arg(long, requires = "check", value_parser = time, value_name = "DURATION")]
    pub check_timeout: Option<Duration>,
    /// The state until the check's first result: passing, warning or critical [default: critical]
    #[arg(long, requires = "check", value_parser = health)]
    pub status: Option<Health>,
    /// Deregister the instance when the check has been critical for this time [default: never]
    #[arg(long, requires = "check", value_parser = time, value_name = "DURATION")]
    pub remove_after: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct Find {
    /// The service
    pub name: String,
    /// Only instances with this tag; repeatable
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    /// Include critical instances
    #[arg(long)]
    pub all: bool,
    /// Look in this data centre [default: this host's]
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    pub datacenter: String,
    /// Fail over to the other data centres, in order, if no instance is found
    #[arg(long)]
    pub fallback: bool,
    /// Choose one healthy instance by weight, and print its ADDRESS:PORT
    #[arg(long, conflicts_with = "all")]
    pub one: bool,
    /// Print the instances again whenever they change, until interrupted
    #[arg(long, conflicts_with_all = ["one", "datacenter", "fallback"])]
    pub watch: bool,
}
