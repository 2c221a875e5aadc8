//! `cfgctl backup verify`: restores a backup into a temporary directory, and tries to decrypt every encrypted value.
//!
//! There are two kinds of these. *Secrets* are variables of environments, which the store's master key or the recovery
//! key opens. *Sealed* values were encrypted by clients, with a keyring of their own.

use std::os::unix::fs::PermissionsExt;
use std::process::ExitCode;

use cfgstore_backup::{Manifest, Restore, RevisionJump, load_local_master_keys, read_recovery_key};
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_join::IdentityFolder;
use cfgstore_replica::{MemberConfig, read_restored};
use cfgstore_store::KeyRange;
use serde_json::json;

use super::wording::{Verdict, VerifyWarning};
use super::{choice::find_newest_backup, fetch_overview, host_paths, path_failure, plan::permanent_keys_in};
use crate::arguments::{BackupVerify, Connection};
use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;
use crate::steps::check;
use crate::value::to_line;
use crate::{clients, time};

pub async fn run(
    connection: &Connection,
    arguments: BackupVerify,
    out: &mut Output,
) -> Result<ExitCode, Failure> {
    let keyring = clients::load_keyring(connection)?.and_then(|live| live.for_reading());
    let path = match arguments.file {
        Some(file) => file,
        None => find_newest_backup(&fetch_overview(connection).await?)?,
    };
    let skip_hash_check = false;
    let (manifest, snapshot) = cfgstore_backup::open(&path, skip_hash_check, &Default::default())?;

    // With a recovery key, this machine's own master keys are not used. They would hide that the recovery key is
    // outdated.
    let recovery_key = arguments
        .recovery_key
        .as_deref()
        .map(read_recovery_key)
        .transpose()?;
    let own_keys = match recovery_key {
        Some(_) => Default::default(),
        None => load_local_master_keys(host_paths(connection)?.data_dir()),
    };
    let mut restore = Restore::new(snapshot.load()?, recovery_key, own_keys)?;
    restore_into_temp_dir(&mut restore, &manifest)?;
    let KeyCounts {
        keys,
        secrets,
        sealed,
        undecryptable,
    } = KeyCounts::count_and_decrypt(&restore, keyring.as_deref());

    let mut warnings = Vec::new();
    if secrets > 0 && arguments.recovery_key.is_none() {
        warnings.push(VerifyWarning::NoRecoveryKey);
    }
    if sealed > 0 && keyring.is_none() {
        warnings.push(VerifyWarning::NoKeyring);
    }
    if keys == 0 {
        warnings.push(VerifyWarning::EmptyBackup);
    }

    let verdict = if keys == 0 {
        Verdict::Empty
    } else if !undecryptable.is_empty() {
        Verdict::Undecryptable { keys: &undecryptable }
    } else if !warnings.is_empty() {
        Verdict::SecretsUnproven
    } else {
        Verdict::Verified
    };
    let is_ok = undecryptable.is_empty() && (warnings.is_empty() || !arguments.strict);

    let file = path.to_string_lossy();
    let taken = time::utc(manifest.time_ms);
    let text = format!(
        "{file}\ntaken {taken}; keys: {keys}, secrets: {secrets}, sealed values: {sealed}\n{verdict}"
    );
    let json = json!({
        "ok": is_ok, "file": file, "time_ms": manifest.time_ms, "keys": keys, "secrets": secrets, "sealed": sealed,
        "locked": undecryptable, "warnings": Vec::from_iter(warnings.iter().map(ToString::to_string)),
    });
    // An error of printing is ignored. cfgctl treats a closed pipe as success, which would hide a failed verification.
    let _ = out.print(text, json);
    check::print(&warnings);
    Ok(ExitCode::from(u8::from(!is_ok)))
}

/// The numbers of a backup's keys: all of them, the secrets, and the sealed values.
#[derive(Default)]
struct KeyCounts {
    keys: usize,
    secrets: usize,
    sealed: usize,
    /// The keys whose values could not be decrypted.
    undecryptable: Vec<String>,
}

impl KeyCounts {
    /// Counts the keys, and tries to decrypt each encrypted value. Without a `keyring`, sealed values are only counted.
    fn count_and_decrypt(restore: &Restore, keyring: Option<&Keyring>) -> KeyCounts {
        let state = restore.loaded.store.state();
        // The empty prefix selects all permanent keys.
        let records = permanent_keys_in(&state, "");
        let mut counts = KeyCounts {
            keys: records.len(),
            ..KeyCounts::default()
        };

        for record in records.iter().filter(|record| is_envelope(record.value())) {
            let key = record.key();
            let value = record.value();
            let can_decrypt = if let Some(environment) = state.environment_of(KeyRange::Single(key)) {
                counts.secrets += 1;
                let data_keys = restore.data_keys(environment);
                Stored::parse(value).is_ok_and(|stored| stored.open(key, data_keys.as_ref()).is_ok())
            } else {
                counts.sealed += 1;
                keyring.is_none_or(|keyring| keyring.open(key, value).is_ok())
            };
            if !can_decrypt {
                counts.undecryptable.push(to_line(key));
            }
        }
        counts
    }
}

/// Restores into a temporary directory, and replaces the loaded store with what a member would find there.
fn restore_into_temp_dir(restore: &mut Restore, manifest: &Manifest) -> Result<(), Failure> {
    // The master keys must not be written to the temporary directory.
    let masters = std::mem::take(&mut restore.masters);
    // Signals are caught and ignored, because an interruption would leave the directory behind.
    let _signal_guard = Signals::new()?;
    let private = PermissionsExt::from_mode(0o700);
    let dir = tempfile::Builder::new()
        .permissions(private)
        .tempdir_in(cfgstore_os::scratch_dir());
    let dir = dir.map_err(path_failure(&cfgstore_os::scratch_dir()))?;

    let config = MemberConfig::new(dir.path());
    // No client has seen this store, so there is no known revision to exceed.
    let member = restore.write(RevisionJump::Beyond(0), &config)?;
    // For a cluster's backup, also check that the identity of a first member can be made from its CA.
    if let Some((keychain, (name, address))) = manifest.keychain.as_ref().zip(manifest.members.first()) {
        IdentityFolder::of_host(dir.path()).create_founding_member(name, address.clone(), keychain)?;
    }

    let store = read_restored(&config, member).map_err(|error| Failure::new(&error.to_string()))?;
    restore.loaded.store = store;
    restore.masters = masters;
    Ok(())
}
