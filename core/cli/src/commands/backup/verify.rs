//! `cfgctl backup verify`.

use std::os::unix::fs::PermissionsExt;
use std::process::ExitCode;

use cfgstore_backup::{Jump, Manifest, Restore, own_master_keys, read_recovery_key};
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::is_envelope;
use cfgstore_common::listed;
use cfgstore_join::Folder;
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

pub async fn run(connection: &Connection, wish: BackupVerify, out: &mut Output) -> Result<ExitCode, Failure> {
    let keyring = clients::live_keyring(connection)?.and_then(|it| it.for_reading());
    let path = match wish.file {
        Some(file) => file,
        None => newest(&look_up(connection).await?)?,
    };
    let (manifest, snapshot) = cfgstore_backup::open(&path, false)?;
    // The member's keys must not hide that a recovery key is outdated.
    let recovery_key = wish.recovery_key.as_deref().map(read_recovery_key).transpose()?;
    let own = match recovery_key {
        Some(_) => Default::default(),
        None => own_master_keys(host_paths(connection)?.data_dir()),
    };
    let mut restore = Restore::new(snapshot.load()?, recovery_key, own)?;
    rehearse(&mut restore, &manifest)?;
    let state = restore.loaded.store.state();
    let (all, mut secrets, mut sealed, mut locked) = (select(&state, ""), 0, 0, Vec::new());
    for record in all.iter().filter(|it| is_envelope(it.value())) {
        let (key, value) = (record.key(), record.value());
        let opens = if let Some(environment) = state.environment_of(KeyRange::Single(key)) {
            secrets += 1;
            let keys = restore.data_keys(environment);
            Stored::parse(value).is_ok_and(|it| it.open(key, keys.as_ref()).is_ok())
        } else {
            sealed += 1;
            keyring.as_ref().is_none_or(|it| it.open(key, value).is_ok())
        };
        locked.extend((!opens).then(|| to_line(key)));
    }
    let mut untried = Vec::new();
    if secrets > 0 && wish.recovery_key.is_none() {
        untried.push("only this machine's keys were tried, which are lost with it; add --recovery-key FILE");
    }
    if sealed > 0 && keyring.is_none() {
        untried.push("the sealed values were not decrypted; add --keyring FILE");
    }
    if all.is_empty() {
        untried.push("the backup has no keys; check that it is of the right store");
    }
    let verdict = match () {
        () if all.is_empty() => "It restores, but is empty.".into(),
        () if !locked.is_empty() => format!("Failed: cannot decrypt {}", listed(locked.clone())),
        () if !untried.is_empty() => "The data restores, but its secrets may not on a new machine.".into(),
        () => "Verified: it restores, and every secret in it can be decrypted.".into(),
    };
    let is_ok = locked.is_empty() && (untried.is_empty() || !wish.strict);
    let (file, taken, keys) = (path.to_string_lossy(), time::utc(manifest.time_ms), all.len());
    let text = format!(
        "{file}\ntaken {taken}; keys: {keys}, secrets: {secrets}, sealed values: {sealed}\n{verdict}"
    );
    let json = json!({
        "ok": is_ok, "file": file, "time_ms": manifest.time_ms, "keys": keys, "secrets": secrets, "sealed": sealed,
        "locked": locked, "warnings": untried,
    });
    // A closed output must not turn a failure into a success.
    let _ = out.print(text, json);
    check::print(&untried);
    Ok(ExitCode::from(u8::from(!is_ok)))
}

/// Restores into a temporary directory, and replaces the loaded store with what a member would find there.
fn rehearse(restore: &mut Restore, manifest: &Manifest) -> Result<(), Failure> {
    // The directory gets no master key, and an interruption must not leave it behind.
    let (masters, _ignored) = (std::mem::take(&mut restore.masters), Signals::new()?);
    let private = PermissionsExt::from_mode(0o700);
    let dir = tempfile::Builder::new()
        .permissions(private)
        .tempdir_in(cfgstore_os::scratch_dir());
    let dir = dir.map_err(failed(&cfgstore_os::scratch_dir()))?;
    let config = MemberConfig::new(dir.path());
    let member = restore.write(Jump::Beyond(0), &config)?;
    if let Some((keychain, (name, address))) = manifest.keychain.as_ref().zip(manifest.members.first()) {
        Folder::of_host(dir.path()).found(name, address.clone(), keychain)?;
    }
    let store = read_restored(&config, member).map_err(|error| Failure::new(&error.to_string()))?;
    (restore.loaded.store, restore.masters) = (store, masters);
    Ok(())
}
