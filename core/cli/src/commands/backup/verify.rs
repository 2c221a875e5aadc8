//! `cfgctl backup verify`: restores a backup in memory, and tries to decrypt every encrypted value. Nothing of a sealed
//! backup reaches a disk unencrypted.
//!
//! There are two kinds of encrypted values. *Secrets* are variables of environments, which the store's master key or the
//! recovery key opens. *Sealed* values were encrypted by clients, with a keyring of their own.

use std::path::Path;
use std::process::ExitCode;

use cfgstore_backup::{Keys, LoadedBackup, OpenError, Restore};
use cfgstore_client::Client;
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_join::pb;
use cfgstore_store::KeyRange;
use serde_json::json;

use super::wording::{SEALING_BEGINS, Verdict, VerifyWarning};
use super::{choice::find_newest_backup, fetch_overview, host_paths, plan::permanent_keys_in};
use crate::arguments::{BackupVerify, Connection};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check;
use crate::steps::local::locate_own_store;
use crate::value::to_line;
use crate::{clients, stderr, time};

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

    // With a recovery key, this machine's own master keys are not used. They would hide that the recovery key is
    // outdated.
    let mut master_keys = Keys::read(arguments.recovery_key.as_deref())?;
    if master_keys.recovery_key.is_none() {
        master_keys.load_local(host_paths(connection)?.data_dir());
    }
    let recovery_key = &master_keys.recovery_key;

    let host = locate_own_store(connection).await;
    let skip_hash_check = false;
    let LoadedBackup {
        manifest,
        loaded,
        may_be_substitute,
        ..
    } = match cfgstore_backup::load(&path, skip_hash_check, &master_keys, host.as_ref()) {
        Err(error @ OpenError::NeedsKey { .. }) => return Ok(report_only_checksum(&path, &error, out)),
        backup => backup?,
    };
    let restore = Restore::new(loaded, &master_keys)?.rehearse()?;
    // A restored cluster must be able to sign with its CA.
    if let Some(keychain) = manifest.usable_keychain()? {
        keychain.sign_claim("verify")?;
    }
    let counts = KeyCounts::count_and_decrypt(&restore, keyring.as_deref());

    let needs_key = counts.secrets > 0 || manifest.is_sealed || manifest.sealed_ca_keys.is_some();
    let warnings = [
        (needs_key && recovery_key.is_none(), VerifyWarning::NoRecoveryKey),
        (counts.sealed > 0 && keyring.is_none(), VerifyWarning::NoKeyring),
        (manifest.lacks_ca_key(), VerifyWarning::NoCaKey),
        (may_be_substitute, VerifyWarning::Unsealed),
        (counts.keys == 0, VerifyWarning::EmptyBackup),
    ];
    let warnings = Vec::from_iter(
        warnings
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, warning)| warning),
    );
    let verdict = choose_verdict(&counts, &warnings);
    let KeyCounts {
        keys,
        secrets,
        sealed,
        undecryptable,
    } = &counts;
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

    // The verification needs no store, so it does not fail with one.
    if let Some(key) = recovery_key
        && !manifest.is_sealed
    {
        let _ = show_key_to_store(connection, restore.loaded.source.cluster_id, key).await;
    }
    Ok(ExitCode::from(u8::from(!is_ok)))
}

fn choose_verdict<'a>(counts: &'a KeyCounts, warnings: &[VerifyWarning]) -> Verdict<'a> {
    let has = |warning| warnings.contains(&warning);
    if counts.keys == 0 {
        Verdict::Empty
    } else if !counts.undecryptable.is_empty() {
        Verdict::Undecryptable {
            keys: &counts.undecryptable,
        }
    } else if has(VerifyWarning::NoKeyring) || (has(VerifyWarning::NoRecoveryKey) && counts.secrets > 0) {
        Verdict::SecretsUnproven
    } else if has(VerifyWarning::NoRecoveryKey) || has(VerifyWarning::NoCaKey) {
        Verdict::KeyUnproven
    } else {
        Verdict::Verified
    }
}

/// Reports on a sealed backup whose key is missing, and returns the code of a failure.
fn report_only_checksum(path: &Path, error: &OpenError, out: &mut Output) -> ExitCode {
    let file = path.to_string_lossy();
    let verdict = Verdict::OnlyChecksum;
    let json = json!({ "ok": false, "file": file, "warnings": [error.to_string(), verdict.to_string()] });
    let _ = out.print(format!("{file}\n{verdict}"), json);
    stderr::say(&error.to_string());
    ExitCode::FAILURE
}

/// If this host's member has the store with this id, and waits for proof that its recovery key is saved, gives it that
/// proof.
async fn show_key_to_store(
    connection: &Connection,
    cluster_id: u64,
    key: &MasterKeys,
) -> Result<(), Failure> {
    let overview = fetch_overview(connection).await?;
    if !overview.awaits_recovery_key || overview.is_cut_off || overview.cluster_id != cluster_id {
        return Ok(());
    }
    let autostart = false;
    let client = Client::new(clients::client_options(connection, autostart)?)?;
    let content = key.to_text().to_string();
    client.unlock_secrets(&pb::MasterKeysFile { content }).await?;

    // A key that has been replaced is accepted too, but proves nothing.
    if !fetch_overview(connection).await?.awaits_recovery_key {
        stderr::say(SEALING_BEGINS);
    }
    Ok(())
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
