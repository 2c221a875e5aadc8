//! `cfgctl snapshot`: backup and restore.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use cfgstore_backup::{Keys, Present, RevisionJump, StoreOverview, default_dir};
use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::{Client, cause};
use cfgstore_etcd_snapshot::{Loaded, SnapshotFile};
use cfgstore_os::StagedFile;
use cfgstore_replica::{Bootstrap, MemberConfig, initial_cluster};
use cfgstore_site::access::OutputFolder;
use cfgstore_site::application::check_export_folder;
use cfgstore_store::REVISION_BUMP;
use serde_json::json;

use crate::arguments::{Connection, Restore, SnapshotCommand};
use crate::clients::connect_without_starting;
use crate::failure::Failure;
use crate::output::{Output, human_bytes};
use crate::print::restore::{
    describe_changes, describe_kept, describe_reverted, warn_if_unsealed, warn_of_encryption_keys,
    warn_of_unknown_changes,
};
use crate::progress::Progress;
use crate::steps::local::read_master_keys;
use crate::steps::restore::merge;

pub async fn run(
    connection: &Connection,
    command: SnapshotCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save { file } => {
            // A host saves its own keys before it joins.
            cfgstore_client::join_token::ignore();
            save(&connect_without_starting(connection)?, &file, output).await?;
            let text = format!("Snapshot saved at {}", file.display());
            output.print(text, json!({ "saved": file.display().to_string() }))
        }
        SnapshotCommand::Status {
            file,
            skip_hash_check,
            recovery_key,
        } => {
            let keys = read_master_keys(connection, recovery_key.as_deref())?;
            status(&file, skip_hash_check, &keys.all(), output)
        }
        SnapshotCommand::Restore(restore) => {
            let data_dir = connection.data_dir.as_deref();
            let data_dir = data_dir.ok_or_else(|| {
                Failure::invalid("--data-dir is missing: it names the directory to create".to_owned())
            })?;
            self::restore(&restore, data_dir, output)
        }
    }
}

fn io_failure<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Failure + 'a {
    move |error| Failure::internal(cause!("cannot {action} {}: {error}", path.display()))
}

/// Downloads to a temporary file, which gets its final name only after it is synced and verified.
async fn save(client: &Client, path: &Path, output: &Output) -> Result<(), Failure> {
    let exists = || {
        Failure::invalid(
            cause!("{} exists already", path.display()).hint("choose another name, or remove it"),
        )
    };
    if fs::symlink_metadata(path).is_ok() {
        return Err(exists());
    }
    let folder = OutputFolder::of_file(path).map_err(io_failure("create", path))?;
    let progress = Progress::bytes(output, "Saving the snapshot", None);
    let mut snapshot = client.snapshot().await?;
    // The snapshot may hold secrets.
    let mut part =
        StagedFile::with_suffix(&folder.path_of(path), ".part", 0o600).map_err(io_failure("create", path))?;
    while let Some(chunk) = snapshot.next().await? {
        part.file.write_all(&chunk).map_err(io_failure("write", path))?;
        progress.advance(chunk.len() as u64);
    }
    drop(progress);
    let _progress = Progress::spinner(output, "Verifying the snapshot");
    SnapshotFile::open(part.temporary_path(), false)?;
    part.commit_new().map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(),
        _ => io_failure("write", path)(error),
    })
}

fn status(path: &Path, skip_hash_check: bool, keys: &MasterKeys, output: &mut Output) -> Result<(), Failure> {
    let status = cfgstore_backup::open(path, skip_hash_check, keys)?.1.status()?;
    let text = format!(
        "{:x}, {}, {}, {}",
        status.hash,
        status.revision,
        status.total_keys,
        human_bytes(status.total_bytes)
    );
    let json = json!({
        "hash": status.hash,
        "revision": status.revision,
        "total_keys": status.total_keys,
        "total_size_bytes": status.total_bytes,
    });
    output.print(text, json)
}

fn restore(restore: &Restore, data_dir: &Path, output: &mut Output) -> Result<(), Failure> {
    if restore.mark_compacted != (restore.bump_revision > 0) {
        return Err(Failure::invalid(
            cause!("--mark-compacted and a --bump-revision above 0 work only together")
                .hint_after(": ", "give both or neither"),
        ));
    }
    check_export_folder(data_dir).map_err(io_failure("create", data_dir))?;
    let keys = Keys::read(restore.recovery_key.as_deref())?;
    let config = member_config(restore, data_dir)?;
    let progress = Progress::spinner(output, "Reading the snapshot");
    let host = StoreOverview {
        data_dir: data_dir.to_owned(),
        backup_dir: default_dir(data_dir),
        ..StoreOverview::default()
    };
    let backup = cfgstore_backup::load(&restore.file, restore.skip_hash_check, &keys, Some(&host))?;
    drop(progress);
    warn_if_unsealed(&backup);
    let loaded = backup.loaded;
    let present = Present::find(&loaded, &restore.file, &host, backup.own_store, &keys.all())?;
    let has_peers = matches!(&config.bootstrap, Bootstrap::New { members, .. } if members.len() > 1);
    let jump = choose_jump(restore, &loaded, &present, has_peers);
    // Each member of a cluster knows other things of the time since the snapshot, and all must get the same store.
    let nothing = Present::default();
    let merged = if has_peers {
        check_harmless(&loaded, &present, jump.as_ref(), &keys)?;
        &nothing
    } else {
        &present
    };
    if jump.is_none() && (restore.initial_cluster.is_some() || loaded.source.cluster_id != 0) {
        output.warn(
            "warning: revisions will repeat if the store has gone on since this snapshot, so restart etcd's clients, which \
             would miss changes, or restore with --bump-revision and --mark-compacted",
        );
    }
    let is_cluster = false;
    let mut variables = restore.variables;
    let (mut restored, kept, reverted_variables) = merge(loaded, merged, &mut variables, is_cluster, &keys)?;

    let progress = Progress::spinner(output, "Writing the data directory");
    let member = restored.write(jump.unwrap_or(RevisionJump::By(0)), &config)?;
    drop(progress);
    warn_of_encryption_keys(&restored, output);
    warn_of_unknown_changes(&restored, &present, output);
    let state = restored.loaded.store.state();
    if restore.initial_cluster.is_some() && !state.auth().is_enabled() {
        output.warn(
            "warning: authentication is off in this snapshot, so the members lock the ports that other machines \
             can reach, or admit everybody with --allow-anonymous",
        );
    }
    let cluster_id = state.cluster_id(member.group_id);
    let text = format!(
        "Restored {} to {}: {} keys at revision {}, as member {:x} of cluster {:x}",
        restore.file.display(),
        data_dir.display(),
        state.key_count(),
        state.revision(),
        member.member_id,
        cluster_id
    );
    let json = json!({
        "data_dir": data_dir.display().to_string(),
        "keys": state.key_count(),
        "leases": state.leases().count(),
        "revision": state.revision(),
        "member_id": format!("{:x}", member.member_id),
        "cluster_id": format!("{:x}", cluster_id),
        "group_id": format!("{:x}", member.group_id),
        "kept": kept,
        "reverted_variables": reverted_variables,
    });
    let mut lines = vec![text];
    lines.extend(describe_reverted(&reverted_variables));
    lines.extend(describe_kept(&kept));
    output.print(lines.join("\n"), json)
}

/// Returns the settings of the member whose data directory is created.
fn member_config(restore: &Restore, data_dir: &Path) -> Result<MemberConfig, Failure> {
    let mut config = MemberConfig::new(data_dir);
    config.name = restore.name.clone();
    if let Some(list) = &restore.initial_cluster {
        let members = initial_cluster::parse(list)
            .map_err(|reason| Failure::invalid(format!("--initial-cluster {reason}")))?;
        let own = members.iter().find(|member| member.name == restore.name);
        config.peer_urls = if restore.initial_advertise_peer_urls.is_empty() {
            own.map(|member| member.peer_urls.clone()).unwrap_or_default()
        } else {
            restore
                .initial_advertise_peer_urls
                .iter()
                .map(|url| trimmed(url))
                .collect()
        };
        config.bootstrap = Bootstrap::New {
            members,
            token: restore.initial_cluster_token.clone(),
        };
    }
    Ok(config)
}

/// Returns how many revisions the restored store skips, or `None` if it goes on from the snapshot's last one.
fn choose_jump(
    restore: &Restore,
    loaded: &Loaded,
    present: &Present,
    has_peers: bool,
) -> Option<RevisionJump> {
    if restore.bump_revision > 0 {
        return Some(RevisionJump::By(restore.bump_revision));
    }
    let is_of_etcd = loaded.source.cluster_id == 0;
    // Members that are restored one by one must agree, so neither a clock nor their other files may count.
    if has_peers {
        return (!is_of_etcd).then_some(RevisionJump::By(REVISION_BUMP));
    }
    let jumps = loaded.asks_for_jump
        || present.source().is_some()
        || (restore.initial_cluster.is_some() && !is_of_etcd);
    jumps.then_some(RevisionJump::Beyond(present.highest_revision()))
}

/// Fails if this machine knows that the snapshot, as it is, would undo a withdrawal or repeat revisions.
fn check_harmless(
    loaded: &Loaded,
    present: &Present,
    jump: Option<&RevisionJump>,
    keys: &Keys,
) -> Result<(), Failure> {
    let Some(source) = present.source().map(Path::display) else {
        return Ok(());
    };
    let withdrawals = describe_changes(&present.withdrawals(loaded, &keys.all()));
    if !withdrawals.is_empty() {
        let message = cause!(
            "nothing is restored, because a restore on several members would undo what {source} has: {}",
            withdrawals.join("; ")
        );
        return Err(Failure::invalid(message.hint(
            "repeat the command with only this member in --initial-cluster, which keeps that. Then start it, and add \
             the others with `cfgctl member add`; see docs/other/snapshots.md#restore-one-member-and-add-the-others",
        )));
    }

    let used = present.highest_revision().abs_diff(loaded.source.revision);
    if matches!(jump, Some(RevisionJump::By(amount)) if *amount < used) {
        let enough = (used + REVISION_BUMP / 2).next_multiple_of(REVISION_BUMP);
        let message = cause!("nothing is restored, because the cluster would repeat revisions of {source}");
        return Err(Failure::invalid(message.hint(format!(
            "restore every member with --bump-revision {enough} --mark-compacted"
        ))));
    }
    Ok(())
}

fn trimmed(url: &str) -> String {
    url.trim().trim_end_matches('/').to_owned()
}
