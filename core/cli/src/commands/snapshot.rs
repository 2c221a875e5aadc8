//! `cfgctl snapshot`: backup and restore.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use cfgstore_backup::{RevisionJump, read_recovery_key};
use cfgstore_client::{Client, cause};
use cfgstore_etcd_snapshot::SnapshotFile;
use cfgstore_os::StagedFile;
use cfgstore_replica::{Bootstrap, MemberConfig, initial_cluster};
use cfgstore_site::access::OutputFolder;
use cfgstore_site::application::check_export_folder;
use serde_json::json;

use crate::arguments::{Connection, Restore, SnapshotCommand};
use crate::clients::connect_without_starting;
use crate::failure::Failure;
use crate::output::{Output, human_bytes};
use crate::print::restore::{warn_of_encryption_keys, warn_of_restored_users};
use crate::progress::Progress;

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
        } => status(&file, skip_hash_check, output),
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

fn status(path: &Path, skip_hash_check: bool, output: &mut Output) -> Result<(), Failure> {
    let status = cfgstore_backup::open(path, skip_hash_check, &Default::default())?
        .1
        .status()?;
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
            "--mark-compacted and a --bump-revision above 0 work only together: give both or neither"
                .to_owned(),
        ));
    }
    check_export_folder(data_dir).map_err(io_failure("create", data_dir))?;
    let recovery_key = restore
        .recovery_key
        .as_deref()
        .map(read_recovery_key)
        .transpose()?;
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
    let progress = Progress::spinner(output, "Reading the snapshot");
    let keys = recovery_key.clone().unwrap_or_default();
    let loaded = cfgstore_backup::open(&restore.file, restore.skip_hash_check, &keys)?
        .1
        .load()?;
    drop(progress);
    let mut restored = cfgstore_backup::Restore::new(loaded, recovery_key, Default::default())?;
    let progress = Progress::spinner(output, "Writing the data directory");
    let member = restored.write(RevisionJump::By(restore.bump_revision), &config)?;
    drop(progress);
    warn_of_encryption_keys(&restored, output);
    warn_of_restored_users(&restored, output);
    let state = restored.loaded.store.state();
    if restore.initial_cluster.is_some() && !state.auth().is_enabled() {
        output.warn(
            "warning: authentication is off in this snapshot, so the members lock the ports that other machines \
             can reach, or admit everybody with --allow-anonymous",
        );
    }
    if restore.initial_cluster.is_some() && restore.bump_revision == 0 {
        output.warn(
            "warning: revisions will repeat, so restart etcd's clients, which would miss changes, or restore with \
             --bump-revision and --mark-compacted",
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
    });
    output.print(text, json)
}

fn trimmed(url: &str) -> String {
    url.trim().trim_end_matches('/').to_owned()
}
