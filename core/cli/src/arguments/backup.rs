//! Arguments of `backup`, `snapshot` and `migrate`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use super::{Intent, Placement, SourceSecurity};

/// clap waives a requirement that conflicts with a given option, so --dry-run must conflict with these too.
const OF_WHOLE_RESTORE: [&str; 5] = ["name", "address", "port", "peer_port", "keep_users"];

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the backups, newest first
    List,
    /// Create a backup now, and print its path; works without a quorum
    Create,
    /// Confirm that a backup and the recovery key are on other machines
    ///
    /// On a store with one member, `env clean` refuses and `doctor` reports a problem until you have done this, or
    /// until the command of --on-backup has succeeded for a backup with the present secrets.
    ConfirmCopy {
        /// The backup that you have copied, as `backup create` or `backup list` names it
        file: PathBuf,
    },
    /// Restore one prefix, a single host or a cluster
    ///
    /// Without --prefix, the backup replaces this host's store. The other members of a working cluster follow by
    /// themselves. The name, address and ports default to those of the member in the backup that has this machine's
    /// address.
    ///
    /// The deletions of users, the revocations and the rotations since the backup stay, and so do the hosts that have
    /// joined. If variables differ from the backup, the command asks which ones the sites are to have.
    Restore(BackupRestore),
    /// Open a backup, load its data, and decrypt its secrets; exit with 0 if that works
    ///
    /// Without its key, a sealed backup is only compared with its checksum, and the command fails. On a member, a
    /// --recovery-key that passes counts as saved, so the store seals its backups from then on.
    Verify(BackupVerify),
}

#[derive(Debug, Args)]
pub struct BackupVerify {
    /// The backup or snapshot [default: the newest]
    pub file: Option<PathBuf>,
    /// The file from `cfgctl env recovery-key` [default: this member's own keys]
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
    /// Also fail if the backup is not sealed or was not tried with the recovery key, or sealed values with a --keyring
    #[arg(long)]
    pub strict: bool,
}

#[derive(Debug, Args)]
#[command(mut_arg("yes", |yes| yes.help("Replace existing keys without asking, even if a warning predicts harm")))]
#[command(group(ArgGroup::new("partial").args(["dry_run", "comment", "propose", "strict"]).multiple(true)
    .requires("prefix").conflicts_with_all(OF_WHOLE_RESTORE)))]
pub struct BackupRestore {
    /// The backup or snapshot [default: the newest, or the newest that has the prefix; while the store works, those
    /// that followed a change of variables or access come last]
    pub file: Option<PathBuf>,
    /// Write only this folder or key into the running store, and delete nothing
    #[arg(long, conflicts_with_all = OF_WHOLE_RESTORE)]
    pub prefix: Option<String>,
    /// Only show the changes of --prefix; exit with 1 if there are any, otherwise with 0
    #[arg(long, conflicts_with = "propose")]
    pub dry_run: bool,
    /// The variables that the sites get where they differ from the backup; --yes does not choose
    #[arg(long, value_name = "WHICH")]
    pub variables: Option<RestoredVariables>,
    #[command(flatten)]
    pub intent: Intent,
    #[command(flatten)]
    pub placement: Placement,
    /// Confirm that you trust all users with passwords in a backup that was made before `cluster create`
    #[arg(long)]
    pub keep_users: bool,
    /// The file from `cfgctl env recovery-key`, which a new machine needs for a sealed backup, the secrets and the CA
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum RestoredVariables {
    /// Keep the variables and environments as they are
    Current,
    /// Return to those of the backup
    Backup,
}

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Save the whole store to a file in etcd's snapshot format
    ///
    /// Any member can serve it. The file shows a single revision, however long the transfer takes, and gets its
    /// name only after it was verified and synced. For a large store, raise --timeout, which limits how long the
    /// server may send nothing.
    ///
    /// The file has the keys with their uncompacted revisions, the leases, and the users with their roles and password
    /// hashes. It does not include the member list, the locks that agents hold, or alarms, which are raised again if
    /// their cause persists.
    Save {
        /// The file; it must not exist
        file: PathBuf,
    },
    /// Print a snapshot file's hash, revision, key count and size
    Status {
        /// The snapshot or backup
        file: PathBuf,
        /// Accept a file without a checksum, such as one from etcd's data directory
        #[arg(long)]
        skip_hash_check: bool,
        /// The file from `cfgctl env recovery-key`, for a sealed backup [default: this member's own keys]
        #[arg(long, value_name = "FILE")]
        recovery_key: Option<PathBuf>,
    },
    /// Create the data directory (--data-dir) of a new cluster's member from a snapshot file
    ///
    /// Run this for each member, with the same file and --initial-cluster and the member's own --name. Then
    /// start cfgstored with the same settings. Without --initial-cluster, the result is a standalone store,
    /// such as the embedded one. Members that were restored from different files, or with different bumps,
    /// reject each other.
    ///
    /// The restored store gets a new id and records the old one, which is how clients detect the restore. The command
    /// prints the new id, which is `cluster_id` in responses. The members' logs use the id of the Raft group, which is
    /// `group_id` in the output of --json.
    Restore(Restore),
}

#[derive(Debug, Args)]
pub struct Restore {
    /// A backup, or a snapshot from cfgstore or from etcd
    pub file: PathBuf,
    /// The file from `cfgctl env recovery-key`, which a sealed backup and the secrets need
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
    /// The variables that running sites get where theirs differ from the snapshot. Use the same for all members
    #[arg(long, value_name = "WHICH")]
    pub variables: Option<RestoredVariables>,
    /// Name of the member
    #[arg(long, default_value = "default")]
    pub name: String,
    /// All initial members: name=http://host:port, separated by commas
    #[arg(long, value_name = "MEMBERS")]
    pub initial_cluster: Option<String>,
    /// Token that distinguishes the new cluster from others with the same addresses
    #[arg(long, default_value = "etcd-cluster", value_name = "TOKEN")]
    pub initial_cluster_token: String,
    /// URLs at which other members reach this one [default: from --initial-cluster]
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "URLS",
        requires = "initial_cluster"
    )]
    pub initial_advertise_peer_urls: Vec<String>,
    /// Accept a file without a checksum, such as one from etcd's data directory
    #[arg(long)]
    pub skip_hash_check: bool,
    /// Raise the revision by this amount, which should exceed the number of writes since the snapshot, so that
    /// no client sees the revision fall. Requires --mark-compacted. Use the same amount for all members
    ///
    /// With 0, a snapshot of cfgstore jumps by itself: to a revision from the clock, or by a billion with
    /// several members in --initial-cluster. One of etcd does not.
    ///
    /// Include the bumps of earlier restores since the snapshot. A billion covers a week of 1,600 writes per
    /// second. Keys keep their own revisions.
    #[arg(long, default_value_t = 0, value_name = "REVISIONS")]
    pub bump_revision: u64,
    /// Compact the store at the raised revision, so that watches that resume fail and their clients read again
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    #[arg(action = clap::ArgAction::Set, hide_possible_values = true, hide_default_value = true, value_name = "BOOL")]
    pub mark_compacted: bool,
}

#[derive(Debug, Args)]
pub struct Migrate {
    /// Source: http[s]://host:port[,…] of an etcd or cfgstore cluster, or a snapshot or backup
    #[arg(long, value_name = "SOURCE")]
    pub from: String,
    #[command(flatten)]
    pub source_security: SourceSecurity,
    /// The file from `cfgctl env recovery-key`, for a sealed backup [default: this member's own keys]
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
    /// Copy only keys with this prefix; one that ends in a letter or digit means that key and the folder below it
    /// [default: all]
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Show what would be copied without writing
    #[arg(long)]
    pub dry_run: bool,
    /// Copy even if the target has keys with the prefix; keys that exist only at the target are kept
    ///
    /// Only keys that differ are written, so this also finishes an interrupted copy. Confirm the result with
    /// --dry-run.
    #[arg(long)]
    pub force: bool,
    /// Keep copying changes until stopped, and renew leases while they exist at the source
    ///
    /// A change to more than 100 keys arrives in several parts. Without this option, leases are renewed only while
    /// the copy runs. They keep their ids where those are free.
    #[arg(long)]
    pub follow: bool,
    /// Leave out the variables of environments, which cannot be copied as keys
    #[arg(long)]
    pub skip_variables: bool,
}
