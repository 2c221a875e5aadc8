//! `cfgctl backup verify`: restores a backup into a temporary directory, and tries to decrypt every encrypted value.
//!
//! There are two kinds of these. *Secrets* are variables of environments, which the store's master key or the recovery
//! key opens. *Sealed* values were encrypted by clients, with a keyring of their own.

use std::os::unix::fs::PermissionsExt;
use std::process::ExitCode;

use cfgstore_backup::{Manifest, Restore, RevisionJump, own_master_keys, read_recovery_key};
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_common::listed;
use cfgstore_join::IdentityFolder;
use cfgstore_replica::{MemberConfig, read_restored};
use cfgstore_store::KeyRange;
use serde_json::json;

use super::{choice::newest, failed, host_paths, look_up, plan::select};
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
    let keyring = clients::live_keyring(connection)?.and_then(|live| live.for_reading());
    let path = match arguments.file {
        Some(file) => file,
        None => newest(&look_up(connection).await?)?,
    };
    let skip_hash_check = false;
    let (manifest, snapshot) = cfgstore_backup::open(&path, skip_hash_check)?;

    // With a recovery key, this machine's own master keys are not used. They would hide that the recovery key is
    // outdated.
    let recovery_key = arguments
        .recovery_key
        .as_deref()
        .map(read_recovery_key)
        .transpose()?;
    let own_keys = match recovery_key {
        Some(_) => Default::default(),
        None => own_master_keys(host_paths(connection)?.data_dir()),
    };
    let mut restore = Restore::new(snapshot.load()?, recovery_key, own_keys)?;
    rehearse(&mut restore, &manifest)?;
    let Contents {
        keys,
        secrets,
        sealed,
        locked,
    } = Contents::decrypt(&restore, keyring.as_deref());

    let mut warnings = Vec::new();
    if secrets > 0 && arguments.recovery_key.is_none() {
        warnings.push("only this machine's keys were tried, which are lost with it; add --recovery-key FILE");
    }
    if sealed > 0 && keyring.is_none() {
        warnings.push("the sealed values were not decrypted; add --keyring FILE");
    }
    if keys == 0 {
        warnings.push("the backup has no keys; check that it is of the right store");
    }

    let verdict = if keys == 0 {
        "It restores, but is empty.".into()
    } else if !locked.is_empty() {
        format!("Failed: cannot decrypt {}", listed(locked.clone()))
    } else if !warnings.is_empty() {
        "The data restores, but its secrets may not on a new machine.".into()
    } else {
        "Verified: it restores, and every secret in it can be decrypted.".into()
    };
    let is_ok = locked.is_empty() && (warnings.is_empty() || !arguments.strict);

    let file = path.to_string_lossy();
    let taken = time::utc(manifest.time_ms);
    let text = format!(
        "{file}\ntaken {taken}; keys: {keys}, secrets: {secrets}, sealed values: {sealed}\n{verdict}"
    );
    let json = json!({
        "ok": is_ok, "file": file, "time_ms": manifest.time_ms, "keys": keys, "secrets": secrets, "sealed": sealed,
        "locked": locked, "warnings": warnings,
    });
    // An error of printing is ignored. cfgctl treats a closed pipe as success, which would hide a failed verification.
    let _ = out.print(text, json);
    check::print(&warnings);
    Ok(ExitCode::from(u8::from(!is_ok)))
}

/// The numbers of a backup's keys: all of them, the secrets, and the sealed values.
#[derive(Default)]
struct Contents {
    keys: usize,
    secrets: usize,
    sealed: usize,
    /// The keys whose values could not be decrypted.
    locked: Vec<String>,
}

impl Contents {
    /// Counts the keys, and tries to decrypt each encrypted value. Without a `keyring`, sealed values are only counted.
    fn decrypt(restore: &Restore, keyring: Option<&Keyring>) -> Contents {
        let state = restore.loaded.store.state();
        // The empty prefix selects all permanent keys.
        let records = select(&state, "");
        let mut contents = Contents {
            keys: records.len(),
            ..Contents::default()
        };

        for record in records.iter().filter(|record| is_envelope(record.value())) {
            let key = record.key();
            let value = record.value();
            let opens = if let Some(environment) = state.environment_of(KeyRange::Single(key)) {
                contents.secrets += 1;
                let data_keys = restore.data_keys(environment);
                Stored::parse(value).is_ok_and(|stored| stored.open(key, data_keys.as_ref()).is_ok())
            } else {
                contents.sealed += 1;
                keyring.is_none_or(|keyring| keyring.open(key, value).is_ok())
            };
            if !opens {
                contents.locked.push(to_line(key));
            }
        }
        contents
    }
}

/// Restores into a temporary directory, and replaces the loaded store with what a member would find there.
fn rehearse(restore: &mut Restore, manifest: &Manifest) -> Result<(), Failure> {
    // The master keys must not be written to the temporary directory.
    let masters = std::mem::take(&mut restore.masters);
    // Signals are caught and ignored, because an interruption would leave the directory behind.
    let _ignored = Signals::new()?;
    let private = PermissionsExt::from_mode(0o700);
    let dir = tempfile::Builder::new()
        .permissions(private)
        .tempdir_in(cfgstore_os::scratch_dir());
    let dir = dir.map_err(failed(&cfgstore_os::scratch_dir()))?;

    let config = MemberConfig::new(dir.path());
    // No client has seen this store, so there is no known revision to exceed.
    let member = restore.write(RevisionJump::Beyond(0), &config)?;
    // For a cluster's backup, also check that the identity of a first member can be made from its CA.
    if let Some((keychain, (name, address))) = manifest.keychain.as_ref().zip(manifest.members.first()) {
        IdentityFolder::of_host(dir.path()).found(name, address.clone(), keychain)?;
    }

    let store = read_restored(&config, member).map_err(|error| Failure::new(&error.to_string()))?;
    restore.loaded.store = store;
    restore.masters = masters;
    Ok(())
}
