//! `cfgctl backup restore` without `--prefix`: replaces the whole store.
//!
//! The command builds the new store in a staging folder of the data directory, from the backup and from what must
//! outlast it. It asks, and only then switches. It does not leave that work to the server, so that a restore also works
//! if the server cannot start.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_backup::{
    Kept, Keys, LoadedBackup, Manifest, Present, Restore, RevisionJump, StoreOverview, first_member,
};
use cfgstore_backup::{keys_changed_after, load_file};
use cfgstore_client::{cause, host::HostPaths};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_join::local::RestoreRequest;
use cfgstore_join::{HOST_USER_PREFIX, IdentityFolder};
use cfgstore_os::Machine;
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_replica::{MemberConfig, StoredMember};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::wording::{self, OtherMembers};
use super::{choice, confirm_restore, connect_as_owner};
use crate::arguments::{BackupRestore, Connection};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::restore::{
    describe_kept, describe_reverted, warn_if_unsealed, warn_of_encryption_keys, warn_of_lost_links,
    warn_of_new_ca, warn_of_unknown_changes, warn_of_unreported_machines,
};
use crate::steps::local::{LocalServer, lock_file, lock_stopped_server, path_failure};
use crate::steps::restore;
use crate::{question, time};

/// The store is built again if access or variables have changed meanwhile, as they may during a question.
const MAX_ATTEMPTS: usize = 5;
/// How long the command waits for the other members. They go on trying afterwards.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The backup, and the options of the command.
struct Source {
    path: PathBuf,
    manifest: Manifest,
    loaded: Loaded,
    /// The present store, if it was read with the backup. Only the first attempt uses it.
    own_store: Option<StoredMember>,
    keys: Keys,
    arguments: BackupRestore,
}

/// The new store in its staging folder, which is removed unless it was committed.
struct StagedStore {
    folder: StagingGuard,
    restored: Restore,
    present: Present,
    kept: Kept,
    reverted_variables: Vec<String>,
    /// `None` for a single host.
    member: Option<first_member::FirstMember>,
}

struct StagingGuard(PathBuf);

impl Drop for StagingGuard {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

pub async fn run(
    connection: &Connection,
    arguments: BackupRestore,
    output: &mut Output,
) -> Result<(), Failure> {
    // The backup and the recovery key may be readable only by root, so both are opened before `connect_as_owner` drops
    // root's rights. If that fails for the backup, as it does for a symlink, the backup is opened again below with the
    // rights of the store's user.
    let mut open_options = File::options();
    open_options.read(true).custom_flags(libc::O_NOFOLLOW);
    let opened_file = arguments
        .file
        .as_ref()
        .and_then(|path| open_options.open(path).ok());
    let mut keys = Keys::read(arguments.recovery_key.as_deref())?;

    let (server, mut host) = connect_as_owner(connection).await?;
    let path = match &arguments.file {
        Some(path) => path.clone(),
        None => choice::choose_for_full_restore(&host)?,
    };
    let file = match opened_file {
        Some(file) => file,
        None => open_backup(&path)?,
    };
    let staging_root = host.data_dir.join(data_dir::STAGED);
    cfgstore_os::create_dirs(&staging_root, 0o700).map_err(path_failure(&staging_root))?;
    let _restore_lock = lock_file(&staging_root, "another restore is in progress")?;

    // Without a server, the lock keeps one from starting and changing the store meanwhile. A switch that waits for the
    // server is completed, so that the present store is in its place.
    let _stopped = if server.is_none() {
        let lock = lock_stopped_server(&HostPaths::new(&host.data_dir))?;
        data_dir::complete_switch(&host.data_dir).map_err(data_dir_failure)?;
        Some(lock)
    } else {
        None
    };

    keys.load_local(&host.data_dir);
    let skip_hash_check = false;
    let backup = load_file(file, &path, &staging_root, skip_hash_check, &keys, Some(&host))
        .map_err(|error| Failure::invalid(error.message()))?;
    warn_if_unsealed(&backup);
    let LoadedBackup {
        manifest,
        loaded,
        own_store,
        ..
    } = backup;
    let mut source = Source {
        path,
        manifest,
        loaded,
        own_store,
        keys,
        arguments,
    };

    for attempt in 0..MAX_ATTEMPTS {
        let staged = source.stage(&host).await?;
        if attempt == 0 {
            source.warn_and_confirm(&staged, &host, output)?;
        }
        let Some(server) = &server else {
            data_dir::commit_staged(&staged.folder.0, ReplaceScope::Store).map_err(data_dir_failure)?;
            return source.report(&staged, &host, None, output);
        };
        if let Some(others) = switch(server, &staged, &host).await? {
            return source.report(&staged, &host, Some(others), output);
        }
        host = server.call("backups", &json!({})).await?;
        source.keys.load_local(&host.data_dir);
    }
    let message = cause!("nothing is restored, because users, rights or variables keep changing");
    Err(Failure::invalid(
        message.hint("stop what changes them, and repeat the command"),
    ))
}

impl Source {
    fn description(&self) -> String {
        format!("the backup of {}", time::utc(self.manifest.time_ms))
    }

    /// Builds the new store in the staging folder.
    async fn stage(&mut self, host: &StoreOverview) -> Result<StagedStore, Failure> {
        let present = Present::find(
            &self.loaded,
            &self.path,
            host,
            self.own_store.take(),
            &self.keys.all(),
        )?;
        let mut manifest = self.manifest.clone();
        present.update_manifest(&mut manifest, &host.data_dir);
        let is_cluster = manifest.keychain.is_some();
        let variables = &mut self.arguments.variables;
        let (mut restored, kept, reverted_variables) =
            restore::merge(self.loaded.clone(), &present, variables, is_cluster, &self.keys)?;

        let folder = data_dir::create_staging_dir(&host.data_dir, StagingPurpose::Restore);
        let folder = StagingGuard(folder.map_err(data_dir_failure)?);
        let jump = RevisionJump::Beyond(present.highest_revision().max(host.revision));
        restored.write(jump, &MemberConfig::new(&folder.0))?;

        // If the result is a cluster, this host becomes its first member.
        let given = &self.arguments.placement;
        let placement = first_member::Placement {
            address: given.member_address(),
            ports: [given.port, given.peer_port],
            name: given.name.clone(),
        };
        let cluster_id = self.loaded.source.cluster_id;
        let member = first_member::create_identity(&manifest, cluster_id, host, &present, placement).await?;
        // If a single host's backup is restored into a cluster, that host's users would gain access to the cluster. So
        // they are checked, unless the operator has passed --keep-users.
        if member.is_some() && self.manifest.keychain.is_none() && !self.arguments.keep_users {
            let backup = self.loaded.store.state();
            let result = restored.loaded.store.state();
            let remaining = backup
                .auth()
                .users()
                .filter(|(name, _)| result.auth().user(name).is_some());
            cfgstore_join::local::check_users(
                remaining.map(|(name, user)| (name, user.password_hash.is_some())),
            )?;
        }
        // The backup's --on-backup command is only saved in a file. A restore never runs it.
        if let Some(hook) = &manifest.hook {
            let file = folder.0.join(data_dir::LOST_BACKUP_HOOK);
            cfgstore_os::replace_file(&file, format!("{hook}\n").as_bytes(), 0o600)
                .map_err(path_failure(&file))?;
        }
        Ok(StagedStore {
            folder,
            restored,
            present,
            kept,
            reverted_variables,
            member,
        })
    }

    fn warn_and_confirm(
        &self,
        staged: &StagedStore,
        host: &StoreOverview,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let restored = &staged.restored;
        let has_new_ca = warn_of_new_ca(&self.manifest, &staged.folder.0, output);
        warn_of_encryption_keys(restored, output);
        warn_of_unknown_changes(restored, &staged.present, output);

        // This is the last chance to name these, because the restored store has no trace of them.
        let state = restored.loaded.store.state();
        let mut environments = host.environments.clone();
        environments.retain(|name| state.environments().all(|kept| kept.as_str() != name));
        let mut hosts = host.hosts.clone();
        hosts.retain(|name| state.auth().user(&format!("{HOST_USER_PREFIX}{name}")).is_none());
        wording::warn_of_losses(environments, hosts, output);

        // A machine without environments is probably a new one.
        if host.environments.is_empty() {
            warn_of_lost_links(restored, output);
        }
        if !staged.takes_members_along()
            && let Ok(first_member) = IdentityFolder::of_host(&staged.folder.0).node()
        {
            warn_of_unreported_machines(restored, &first_member, output);
        }

        // Only a store that nobody has written to is at revision 1, and nothing is lost with that. But a person who
        // is about to lose the CA may just have forgotten the recovery key.
        let is_harmless = host.revision == 1 && !(has_new_ca && question::is_interactive());
        if self.arguments.intent.caution.yes || is_harmless {
            return Ok(());
        }
        let owner = if staged.takes_members_along() {
            "the cluster, on all its members,"
        } else {
            "this host"
        };
        confirm_restore(
            &format!("this replaces all keys of {owner} with {}", self.description()),
            output,
        )
    }

    /// Prints the result. `others` is `None` if no server runs.
    fn report(
        &self,
        staged: &StagedStore,
        host: &StoreOverview,
        others: Option<OtherMembers>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let is_serving = others.is_some();
        let others = others.unwrap_or_default();
        let mut late_keys = BTreeSet::new();
        if host.cluster_id != 0 {
            late_keys = keys_changed_after(&host.data_dir, staged.present.own_revision);
            wording::warn_of_late_writes(&late_keys, output);
        }

        let mut lines = vec![wording::restored(&self.description(), &host.data_dir, is_serving)];
        lines.extend(describe_reverted(&staged.reverted_variables));
        lines.extend(describe_kept(&staged.kept));
        if let Some(member) = &staged.member {
            lines.extend(wording::describe_members(
                member,
                &others,
                staged.present.is_complete(),
            ));
        }
        let json = json!({
            "file": self.path.to_string_lossy(),
            "revision": staged.restored.loaded.store.revision(),
            "serving": is_serving,
            "kept": staged.kept,
            "reverted_variables": staged.reverted_variables,
            "kept_from": staged.present.source().map(Path::to_string_lossy),
            "written_meanwhile": late_keys,
            "joined_members": others.joined,
            "missing_members": ([others.joining, others.down].concat()),
        });
        output.print(lines.join("\n"), json)
    }
}

impl StagedStore {
    fn takes_members_along(&self) -> bool {
        self.member
            .as_ref()
            .is_some_and(|member| member.takes_members_along)
    }
}

/// Has the running server switch to the new store, and waits for the other members. Returns `None` if that store is
/// outdated, and nothing has changed.
async fn switch(
    server: &LocalServer,
    staged: &StagedStore,
    before: &StoreOverview,
) -> Result<Option<OtherMembers>, Failure> {
    let request = RestoreRequest {
        kept_hash: before.kept_hash,
        takes_members_along: staged.takes_members_along(),
    };
    let (_, response) = server.change_role("restore", &request).await?;
    if response.is_outdated {
        return Ok(None);
    }

    let deadline = Instant::now() + JOIN_TIMEOUT;
    let mut others = OtherMembers {
        joining: response.returning_members,
        ..OtherMembers::default()
    };
    if request.takes_members_along {
        others.down.clone_from(&before.other_members);
        others.down.retain(|name| !others.joining.contains(name));
    }
    loop {
        let now: StoreOverview = server.call("backups", &json!({})).await?;
        if now.cluster_id == before.cluster_id {
            let message = cause!("nothing is restored, because the server has stopped before the switch");
            return Err(Failure::unreachable(message.hint("repeat the command")));
        }
        let joined = others
            .joining
            .extract_if(.., |name| now.other_members.contains(name));
        others.joined.extend(joined);
        if others.joining.is_empty() || Instant::now() > deadline {
            return Ok(Some(others));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn data_dir_failure(data_dir::Error(path, error): data_dir::Error) -> Failure {
    path_failure(&path)(error)
}

fn open_backup(path: &Path) -> Result<File, Failure> {
    File::open(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::PermissionDenied => {
            path_failure(path)(error).with_hint(Machine::detect().make_readable_hint())
        }
        _ => path_failure(path)(error),
    })
}
