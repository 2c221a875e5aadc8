//! Command-line arguments. The doc comments are the help texts.

mod aliases;
mod backup;
mod browse;
mod change;
mod change_sets;
mod cluster;
mod doctor;
mod documents;
mod entrypoint;
pub mod env;
mod examples;
mod flags;
mod help;
mod history;
mod join;
mod keyring;
mod keys;
mod mistakes;
mod notify;
mod operate;
mod paths;
mod promote;
mod releases;
mod schema;
mod security;
mod services;
#[cfg(test)]
mod tests;
mod tls;
mod ui;
mod users;
mod wait;
mod zookeeper;

use std::ffi::OsString;
use std::mem::ManuallyDrop;
use std::path::PathBuf;

use clap::{ArgMatches, Args, CommandFactory, Parser, Subcommand};

pub use backup::{
    BackupCommand, BackupRestore, BackupVerify, Migrate, Restore, RestoredVariables, SnapshotCommand,
};
pub use browse::{BrowseCommand, Search};
pub use change::{ChangeCommand, Edit, EditFormat, Exec, Running, SourceAndTarget};
pub use change_sets::{Caution, ChangeSetCommand, Intent, ProtectCommand, Step};
pub use cluster::{ClusterCommand, ClusterCreate, ClusterInit};
pub use doctor::DoctorCommand;
pub use documents::{Apply, DocumentsCommand, Export, ValueFormat};
pub use entrypoint::Entrypoint;
pub use flags::{FlagCommand, FlagEdit};
pub use history::{Diff, History, HistoryCommand, Keys, Log, Redact, RetentionCommand, Rollback};
pub use join::{ContextCommand, CreateToken, Join, Placement, TokenCommand};
pub use keyring::KeyringCommand;
pub use keys::KeysCommand;
pub use mistakes::NOT_THE_KEYRING;
pub use notify::{NotifyCommand, SetNotify};
pub use operate::{AlarmCommand, EndpointCommand, LeaseCommand, MemberCommand, OperateCommand};
pub use paths::{InLayers, PathWrite, TypeChoice};
pub use promote::{Environments, Promote, PromoteCommand};
pub use releases::{Follow, ReleaseCommand};
pub use schema::SchemaCommand;
pub use security::{Security, SourceSecurity};
pub use services::{Fields, Find, Register, ServiceCommand};
pub use tls::{TlsCommand, TlsInit};
pub use ui::{ConsoleCommand, EnableConsole, Ui};
pub use users::{AuthCommand, InviteCommand, PermissionKeys, RoleCommand, UserCommand};
pub use wait::Wait;
pub use zookeeper::{Import, ZookeeperCommand};

/// Returns the parser, with the aliases and the complete help.
pub fn command() -> clap::Command {
    help::attach(examples::attach(without_help()))
}

/// Parses this process's command line, or prints the help, the version or the mistake and exits.
pub fn parse(version: &'static str) -> ArgMatches {
    // Laying out the help takes longer than most commands, so only a command line that needs it pays for it.
    // Freeing the parser would take a quarter of the rest.
    let mut parser = ManuallyDrop::new(without_help().version(version));
    match parser.try_get_matches_from_mut(std::env::args_os()) {
        Ok(matches) if matches.subcommand_name() == Some(VERSION_COMMAND) => command()
            .version(version)
            .get_matches_from(["cfgctl", "--version"]),
        Ok(matches) => matches,
        Err(_) => command()
            .version(version)
            .try_get_matches()
            .unwrap_or_else(|error| exit_with_hints(error)),
    }
}

/// Prints the help, the version or the mistake as clap does, and then names the command that was probably meant.
fn exit_with_hints(mut error: clap::Error) -> ! {
    let words = Vec::from_iter(std::env::args_os());
    let hints = mistakes::explain(without_help(), &words, &mut error);

    // The reader may have closed the stream, as `head` does.
    let _ = error.print();
    hints.unwrap_or_default().lines().for_each(crate::stderr::hint);
    std::process::exit(error.exit_code())
}

fn without_help() -> clap::Command {
    let program = Arguments::command().subcommand(clap::Command::new(VERSION_COMMAND).hide(true));
    aliases::attach(program, "")
}

/// The same as `--version`. It has no variant in [`Command`].
const VERSION_COMMAND: &str = "version";

/// Manage configuration in cfgstore or etcd
///
/// Without a context, --endpoints or a data directory, cfgctl uses the store named in /etc/cfgstore/client.conf (or
/// $CFGSTORE_CONFIG). By default that is this host's embedded store, which cfgctl starts on demand, as PHP does.
/// Without a terminal, it creates a new store only in a data directory that you name.
#[derive(Debug, Parser)]
#[command(name = "cfgctl", version, max_term_width = 110)]
pub struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    /// Print the output as JSON
    ///
    /// JSON values are embedded unchanged. Other text becomes a string with "encoding": "text", and binary
    /// data becomes base64 with "encoding": "base64".
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

/// Connection options shared by all commands.
#[derive(Clone, Debug, Args)]
pub struct Connection {
    /// Servers to connect to
    ///
    /// Give the URLs of cluster members, as http[s]://host:port[,…], or a socket, as unix:///path [default: this host's
    /// embedded store] [env: CFGSTORE_ENDPOINTS]
    #[arg(
        long,
        visible_alias = "endpoint",
        env = "CFGSTORE_ENDPOINTS",
        default_value = "",
        global = true
    )]
    #[arg(hide_default_value = true, hide_env = true, value_name = "ADDRESS")]
    pub endpoints: String,
    /// Data directory of the embedded store
    ///
    /// It is also the target of a restore. It overrides $CFGSTORE_ENDPOINTS, unless the directory belongs to an agent
    /// [default: $CFGSTORE_DATA_DIR, else the default of `cfgstored`]
    #[arg(long, global = true, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Use a cluster that you have logged in to
    ///
    /// Name a context that `cfgctl login` has saved, or `local` for this host's own store [env: CFGSTORE_CONTEXT]
    #[arg(long = "context", global = true, value_name = "CONTEXT")]
    pub context_name: Option<String>,
    #[arg(skip)]
    pub pin: Option<cfgstore_client::ClusterPin>,
    /// Keyring that encrypts and decrypts secrets
    ///
    /// The source is a file, env:NAME or command:PROGRAM ARGUMENT… Other users must have no access to the file: use
    /// mode 0600, or 0640 for a group. A command runs without a shell, its arguments are split at white space, and it
    /// must print the keyring within 10 seconds [default: none] [env: CFGSTORE_KEYRING]
    #[arg(
        long,
        env = "CFGSTORE_KEYRING",
        hide_env = true,
        global = true,
        value_name = "SOURCE"
    )]
    pub keyring: Option<OsString>,
    /// Do not start the embedded store when it is not running (`status` never does)
    #[arg(long, global = true)]
    pub no_start: bool,
    /// Use the server that is this container's command, wherever its data directory is
    #[arg(long, hide = true)]
    pub main_server: bool,
    /// Timeout per call, such as 30 or 2m
    ///
    /// A plain number means seconds. Every duration can use the units ms, s, m, h, d and w, as in 1h30m.
    #[arg(long, global = true, default_value = "5", value_parser = positive_seconds, value_name = "DURATION")]
    pub timeout: f64,
    #[command(flatten)]
    pub security: Security,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Keys(KeysCommand),
    #[command(flatten)]
    Browse(BrowseCommand),
    #[command(flatten)]
    Change(ChangeCommand),
    #[command(flatten)]
    Documents(DocumentsCommand),
    #[command(flatten)]
    History(HistoryCommand),
    #[command(flatten)]
    Promote(PromoteCommand),
    /// Manage an application's environment variables and secrets
    ///
    /// An environment such as shop/prod takes the place of a .env file. Each variable is the key /shop/prod/env/NAME,
    /// so history, rollback, approvals, schedules and canary releases work for it. The cluster encrypts the secrets.
    #[command(subcommand)]
    Env(env::EnvCommand),
    /// Run a container's application with its agent
    ///
    /// The agent joins with $CFGSTORE_JOIN_TOKEN or $CFGSTORE_JOIN_TOKEN_FILE, or follows --endpoints. Without those,
    /// the container has a standalone store. All its processes use that store, also under cron and `docker exec`.
    ///
    /// The application starts once it can read its keys and variables. It gets all signals, and not the token. When it
    /// exits, the agent releases the locks, saves its copy and signs off, and cfgctl exits with the application's code.
    Entrypoint(Entrypoint),
    /// Manage feature flags: kill switches, percentages and targeting
    #[command(subcommand)]
    Flag(FlagCommand),
    /// Review, approve, schedule and publish change sets (proposals)
    ///
    /// A change set is what the console and the manual call a proposal. A write with --propose creates one, and it
    /// works like a pull request.
    #[command(subcommand, name = "change")]
    ChangeSet(ChangeSetCommand),
    /// Roll out a change as a canary release, with automatic rollback
    ///
    /// A release gives a change set to a growing percentage of requests (the canary), and compares them with the rest
    /// (the baseline). If the canary fails or slows down, the release is rolled back (withdrawn).
    #[command(subcommand)]
    Release(ReleaseCommand),
    /// Require approval for changes to the keys under a prefix
    #[command(subcommand)]
    Protect(ProtectCommand),
    /// Encrypt values with a keyring that the servers never see
    ///
    /// A keyring holds the encryption keys, and patterns that say which values to encrypt (seal). Pass it with
    /// --keyring. To list the keys in the store, use `ls` instead.
    #[command(name = "keys")]
    Keyring {
        /// Count, re-encrypt and check only the values with this key prefix [default: all]
        #[arg(long, global = true, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(subcommand)]
        command: KeyringCommand,
    },
    /// Open the web console in a browser, or serve it to your team
    ///
    /// The command serves the console on a loopback port, with your permissions, until it is interrupted. It prints an
    /// address that works once, and a new one each time you press Enter. With --keyring, the console can show and
    /// change encrypted secrets.
    ///
    /// With `cfgctl ui enable`, a member serves the console to your team for good. `console` is an alias of `ui`.
    Ui {
        #[command(subcommand)]
        command: Option<ConsoleCommand>,
        #[command(flatten)]
        ui: Ui,
    },
    /// Print the server's status
    ///
    /// Also names the keys that use most of the history and of the old revisions, among those that you may read.
    ///
    /// If something does not work, run `cfgctl doctor` first.
    Status,
    #[command(flatten)]
    Doctor(DoctorCommand),
    /// Stop this host's embedded store or agent
    ///
    /// The command sends SIGTERM to the cfgstored that has locked the data directory, and waits for it to exit. It also
    /// succeeds if none is running. If --endpoints names members, it stops this host's agent for those members.
    ///
    /// The next client starts the server again, using the binary that is installed at that time. If cfgstored runs as a
    /// service, stop it with the service manager instead.
    Stop(Stop),
    /// Print the server's metrics in Prometheus' text format
    Metrics,
    /// List the hosts and PHP pools, with their revisions and labels
    ///
    /// The command asks every member, and exits with 3 if hosts may be missing. It requires the root role.
    Hosts,
    /// Create and manage a high-availability cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Add this host to a cluster, as a member or an application host
    ///
    /// The token determines which of the two it becomes. A member's address defaults to the one from which this host
    /// reaches the cluster. Your programs need no new settings and no restart. After an error or a crash, run the
    /// command again.
    ///
    /// A host that has joined already takes the token's role and rights, and finds its cluster at the token's
    /// addresses.
    Join(Join),
    /// Leave the cluster, and give this host an empty store
    Leave {
        /// Do not tell the cluster, as on a copied machine. This also works while the server cannot start
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation at a terminal
        #[arg(long)]
        yes: bool,
    },
    /// Let a store that has lost its data serve as an empty one
    ///
    /// A store that starts empty beside the backups of an earlier one, or with --require-membership, serves no data. To
    /// get the data back, run `backup restore` or `join` instead of this command.
    ///
    /// This deletes no backup, and refuses a store that has data.
    StartFresh,
    /// Log in to a cluster, and save the login as a context
    ///
    /// In a CI job, set $CFGSTORE_TOKEN instead.
    Login {
        /// @FILE, or the token itself, which other users can see [default: ask for it, or read standard input]
        #[arg(value_parser = security::secret)]
        token: Option<cfgstore_client::Secret>,
        /// Name of the context. Only your first login becomes the current context
        #[arg(long, default_value = "default", value_name = "CONTEXT")]
        name: String,
    },
    /// Switch between the clusters that you have logged in to
    #[command(subcommand)]
    Context(ContextCommand),
    /// Manage the tokens for `join` and `login`
    #[command(subcommand)]
    Token(TokenCommand),
    /// Create TLS certificates
    #[command(subcommand)]
    Tls(TlsCommand),
    /// List, create, verify and restore this host's backups
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Save the store to a snapshot file, or restore a cluster from one
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Copy keys and leases from etcd or from a snapshot file
    ///
    /// Each copied key gets a new revision. The command is safe to repeat, because it writes only keys that
    /// differ. History, schemas, notification rules, users, roles, protection, change sets and releases are not
    /// copied; `snapshot restore` preserves them.
    Migrate(Migrate),
    /// Migrate from a ZooKeeper ensemble
    #[command(subcommand)]
    Zookeeper(ZookeeperCommand),
    /// Save this host's copy of the store, to seed another host
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Report changes by webhook, Slack, e-mail or DogStatsD
    #[command(subcommand)]
    Notify(NotifyCommand),
    /// Register services, and discover their healthy instances
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Validate values with JSON Schema
    #[command(subcommand)]
    Schema(SchemaCommand),
    /// Turn authentication on or off
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage users and their roles
    #[command(subcommand)]
    User(UserCommand),
    /// Invite colleagues to the console by a link
    #[command(subcommand)]
    Invite(InviteCommand),
    /// Manage roles and their permissions (RBAC)
    #[command(subcommand)]
    Role(RoleCommand),
    #[command(flatten)]
    Operate(OperateCommand),
}

#[derive(Debug, Args)]
pub struct Stop {
    /// Stop the store and every agent that clients have started in its data directory, regardless of --endpoints
    #[arg(long)]
    pub all: bool,
    /// How long to wait for the server to exit, such as 90 or 2m
    #[arg(long, default_value = "60", value_parser = positive_seconds, value_name = "DURATION")]
    pub wait: f64,
}

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Save the mirror, this host's shared-memory copy of the store, as a seed file for another host
    ///
    /// A host started with the file (`cfgstored --endpoints … --seed FILE`, or $CFGSTORE_SEED) serves it until it first
    /// reaches a member. To reach members, this command starts an agent on this host and leaves it running. The file
    /// contains every readable key, so it is created with mode 0600. An existing seed or empty file is replaced
    /// atomically, and keeps its owner unless root replaces it in a folder that other users can write to. Another file
    /// with content is not overwritten.
    Save {
        /// The file
        file: PathBuf,
    },
}

/// Parses a number of seconds, or a duration with units.
fn seconds(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() && seconds >= 0.0 => Ok(seconds),
        _ => crate::time::duration(text)
            .map(|duration| duration.as_secs_f64())
            .map_err(|_| {
                "expected a number of seconds, or a duration such as 90s, 5m, 1h30m or 7d".to_owned()
            }),
    }
}

fn positive_seconds(text: &str) -> Result<f64, String> {
    seconds(text).and_then(|seconds| {
        if seconds > 0.0 {
            Ok(seconds)
        } else {
            Err("expected more than zero seconds".to_owned())
        }
    })
}

fn whole_seconds(text: &str) -> Result<u64, String> {
    match positive_seconds(text)? {
        seconds if seconds.fract() == 0.0 => Ok(text.parse().unwrap_or(seconds as u64)),
        _ => Err("expected a whole number of seconds".to_owned()),
    }
}
