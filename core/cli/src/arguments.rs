//! Command-line arguments. The doc comments are the help texts.

mod backup;
mod browse;
mod change;
mod change_sets;
mod cluster;
mod doctor;
mod documents;
mod flags;
mod history;
mod join;
mod keyring;
mod keys;
mod notify;
mod operate;
mod paths;
mod promote;
mod releases;
mod schema;
mod security;
mod services;
mod tls;
mod ui;
mod users;
mod wait;
mod zookeeper;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

pub use backup::{BackupCommand, BackupRestore, Migrate, Restore, SnapshotCommand};
pub use browse::{BrowseCommand, Search};
pub use change::{ChangeCommand, Edit, EditFormat, Exec, SourceAndTarget};
pub use change_sets::{ChangeSetCommand, Intent, ProtectCommand};
pub use cluster::{ClusterCommand, ClusterCreate, ClusterInit};
pub use doctor::DoctorCommand;
pub use documents::{Apply, DocumentsCommand, Export, ValueFormat};
pub use flags::{FlagCommand, FlagEdit};
pub use history::{Diff, History, HistoryCommand, Keys, Log, RetentionCommand, Rollback};
pub use join::{ContextCommand, CreateToken, Join, Placement, TokenCommand};
pub use keyring::KeyringCommand;
pub use keys::KeysCommand;
pub use notify::{NotifyCommand, SetNotify};
pub use operate::{AlarmCommand, EndpointCommand, LeaseCommand, MemberCommand, OperateCommand};
pub use paths::{InLayers, PathWrite};
pub use promote::{Environments, Promote, PromoteCommand};
pub use releases::{Follow, ReleaseCommand};
pub use schema::SchemaCommand;
pub use security::{Security, SourceSecurity};
pub use services::{Fields, Find, Register, ServiceCommand};
pub use tls::{TlsCommand, TlsInit};
pub use ui::Ui;
pub use users::{AuthCommand, PermissionKeys, RoleCommand, UserCommand};
pub use wait::Wait;
pub use zookeeper::{Import, ZookeeperCommand};

const EXAMPLES: &str = "\
Examples:
  cfgctl put database '{\"host\": \"db1\"}'         write a value and print the new revision
  cfgctl get database                             print it
  cfgctl get --prefix feature/                    print every key with this prefix
  cfgctl tree /shop/                              show the keys below a prefix
  cfgctl search db1                               find keys by name or value
  cfgctl edit database                            change a value in $EDITOR
  cfgctl ui                                       open the web console
  cfgctl doctor                                   examine this host
  cfgctl watch --prefix '' --json                 print every change as it happens, one JSON object per line
  cfgctl apply -f config/ --prefix /shop/ --dry-run
                                                  show what a directory of files would change
  cfgctl rollback --prefix /shop/ --to 41 --comment 'bad limits'
                                                  restore keys to an earlier revision
  cfgctl flag init /shop/flags/checkout --share 10%
                                                  give a feature to a tenth of the users
  cfgctl release start 7 --steps 1%,10%,100% --follow
                                                  release change set 7 in steps, and wait for the outcome
  cfgctl lock deploy --wait 30 -- ./deploy.sh     run a program while holding a lock
  cfgctl service find payment                     print the healthy instances of a service
  cfgctl notify set ops --webhook https://ops.example.com/hook --secret env:CFGSTORE_SECRET_OPS --prefix app/
  cfgctl --endpoints http://a:2379,http://b:2379 status
  cfgctl --endpoints https://a:2379 --cacert ca.crt --user root user add shop
  cfgctl --keyring keys.json keys new --pattern '/shop/prod/secret/*'
  cfgctl --endpoints http://a:2379 snapshot save backup.db
  cfgctl --endpoints http://a:2379 mirror save seed.snap
  cfgctl --endpoints http://a:2379 migrate --from http://etcd:2379
  cfgctl --endpoints http://a:2379 zookeeper import --from zk1:2181,zk2:2181 --follow

Without a context, --endpoints and a data directory, cfgctl uses the store that /etc/cfgstore/client.conf (or $CFGSTORE_CONFIG) \
names. By default that is the embedded store of this host, which cfgctl starts if it is not running, as PHP does.

Exit codes:
  0  success                               4  revision conflict, or the name is in use
  1  the key, user or role does not exist  5  permission, login or certificate refused
  2  invalid request                       6  the write may have happened: check before you retry
  3  server unavailable, or timeout        7  the lock was not acquired, or was lost
  10 any other error                       8  --wait: the change is stored, but not confirmed everywhere
  11 --follow: the release was withdrawn   9  the key is protected or frozen, or approvals are missing
`diff`, `compare`, and `apply`, `rollback` and `promote` with --dry-run exit with 1 if there are differences.
`zookeeper import` exits with 8 if it has copied the tree, but the source still changes.
`lock` with a command exits with the command's exit code (128 + the signal number if it was killed).
`exec` exits with the program's exit code, or with 127 if it is not found and 126 if it cannot run.
`ls`, `tree`, `search` and `service find` exit with 1 if they find nothing, and `doctor` if it finds a problem.";

/// Command-line client for cfgstore and etcd.
#[derive(Debug, Parser)]
#[command(name = "cfgctl", version, after_help = EXAMPLES, max_term_width = 110)]
pub struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    /// Print machine-readable JSON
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
    /// Members or a socket: http[s]://host:port[,…] or unix:///path [default: this host's embedded store]
    #[arg(
        long,
        visible_alias = "endpoint",
        env = "CFGSTORE_ENDPOINTS",
        default_value = "",
        global = true
    )]
    #[arg(hide_default_value = true, value_name = "ADDRESS")]
    pub endpoints: String,
    /// Data directory of the embedded store, or the target of a restore; overrides $CFGSTORE_ENDPOINTS
    /// unless it is an agent's [default: $CFGSTORE_DATA_DIR, else the default of `cfgstored`]
    #[arg(long, global = true, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Use this context from `cfgctl login`, or `local` for this host's own store [env: CFGSTORE_CONTEXT]
    #[arg(long = "context", global = true, value_name = "CONTEXT")]
    pub context_name: Option<String>,
    #[arg(skip)]
    pub pin: Option<cfgstore_client::ClusterPin>,
    /// Seal (encrypt) and decrypt values with this keyring: a file, env:NAME or command:PROGRAM ARGUMENT…
    /// [default: none]
    ///
    /// A file must be closed to other users: mode 0600, or 0640 for a group. A command runs without a shell, its
    /// arguments are split at white space, and it must print the keyring within 10 seconds.
    #[arg(
        long,
        env = "CFGSTORE_KEYRING",
        hide_env_values = true,
        global = true,
        value_name = "SOURCE"
    )]
    pub keyring: Option<OsString>,
    /// Do not start the embedded store when it is not running (`status` never does)
    #[arg(long, global = true)]
    pub no_start: bool,
    /// Timeout for each call, in seconds
    #[arg(long, global = true, default_value = "5", value_parser = positive_seconds, value_name = "SECONDS")]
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
    /// Create, change and try feature flags
    #[command(subcommand)]
    Flag(FlagCommand),
    /// Review and publish change sets, which --propose creates
    #[command(subcommand, name = "change")]
    ChangeSet(ChangeSetCommand),
    /// Try a change set on a part of the requests, and withdraw it if they fail
    #[command(subcommand)]
    Release(ReleaseCommand),
    /// Let the keys of a prefix change only through approved change sets
    #[command(subcommand)]
    Protect(ProtectCommand),
    /// Manage keyrings and sealed values
    #[command(name = "keys")]
    Keyring {
        /// Count, reseal and check only the values with this key prefix [default: all]
        #[arg(long, global = true, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(subcommand)]
        command: KeyringCommand,
    },
    /// Open the web console in a browser
    ///
    /// The command serves the console on a loopback port, with your rights, until it is interrupted. It prints an
    /// address that works once, and a new one each time you press Enter. With --keyring, the console can show
    /// and change sealed values.
    Ui(Ui),
    /// Print the server's status
    Status,
    #[command(flatten)]
    Doctor(DoctorCommand),
    /// Stop this host's embedded store or agent, and wait until it has exited
    ///
    /// The command sends SIGTERM to the cfgstored that has locked the data directory, and succeeds if none runs.
    /// Member addresses in --endpoints select this host's agent for those members. The next client starts the
    /// server again, from the file that is installed then. Stop a service with its service manager instead.
    Stop(Stop),
    /// Print the server's metrics in Prometheus' text format
    Metrics,
    /// List the hosts and PHP pools that read the cluster, with their revisions and labels
    ///
    /// The command asks every member, and exits with 3 if hosts may be missing. It requires the root role.
    Hosts,
    /// Create and manage a cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Add this host to a cluster, as a member or an application host
    ///
    /// The token decides which. A member's address defaults to this host's address towards the cluster. Programs need
    /// no other settings and no restart. After an error or a crash, repeat the command.
    Join(Join),
    /// Log in to a cluster, and save it as a context. A CI job sets $CFGSTORE_TOKEN instead
    Login {
        /// The token, @FILE, or - for standard input
        #[arg(value_parser = security::secret)]
        token: cfgstore_client::Secret,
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
    /// Create certificates
    #[command(subcommand)]
    Tls(TlsCommand),
    /// List, take and restore this host's backups
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Back up the store to a file, or restore a new cluster from one
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Copy keys and leases from an etcd, or from a snapshot file, to the server
    ///
    /// Each copied key gets a new revision. The command is safe to repeat, because it writes only keys that
    /// differ. History, schemas, notification rules, users, roles, protection, change sets and releases are not
    /// copied; `snapshot restore` preserves them.
    Migrate(Migrate),
    /// Move from a ZooKeeper ensemble
    #[command(subcommand)]
    Zookeeper(ZookeeperCommand),
    /// Work with this host's shared-memory copy of the store
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Send changes to a webhook, Slack, e-mail or DogStatsD
    #[command(subcommand)]
    Notify(NotifyCommand),
    /// Register services, and find their healthy instances
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Validate values with JSON Schemas
    #[command(subcommand)]
    Schema(SchemaCommand),
    /// Turn authentication on or off
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage users and their roles
    #[command(subcommand)]
    User(UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(RoleCommand),
    #[command(flatten)]
    Operate(OperateCommand),
}

#[derive(Debug, Args)]
pub struct Stop {
    /// Stop the store and every agent that clients have started in its data directory, whatever --endpoints says
    #[arg(long)]
    pub all: bool,
    /// Seconds to wait for the exit
    #[arg(long, default_value = "60", value_parser = positive_seconds, value_name = "SECONDS")]
    pub wait: f64,
}

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Save the mirror as a seed file for another host
    ///
    /// A host started with the file (`cfgstored --endpoints … --seed FILE`, or $CFGSTORE_SEED) serves it
    /// until it first reaches a member. To reach members, this command starts an agent on this host and
    /// leaves it running. The file contains every readable key, so a new one has mode 0600. An older seed is replaced
    /// atomically, but other files are not overwritten.
    Save {
        /// The file
        file: PathBuf,
    },
}

fn seconds(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() && seconds >= 0.0 => Ok(seconds),
        _ => Err("expected a number of seconds".to_owned()),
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

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn bad_times_are_refused() {
        assert_eq!(seconds("0"), Ok(0.0));
        for bad in ["-1", "nan", "inf", "1s", ""] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
        assert!(positive_seconds("0").is_err());
    }
}
