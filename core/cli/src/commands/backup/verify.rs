//! `cfgctl backup verify`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use cfgstore_backup::{Jump, Manifest, Restore, own_master_keys, read_recovery_key};
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::is_envelope;
use cfgstore_common::listed;
use cfgstore_join::Folder;
use cfgstore_replica::{Member, MemberConfig};
use cfgstore_store::{KeyRange, State};
use serde_json::json;

use super::{failed, host_paths, look_up, newest, plan::select};
use crate::arguments::{BackupVerify, Connection};
use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;
use crate::value::to_line;
use crate::views::check;
use crate::{clients, time};

pub async fn run(connection: &Connection, wish: BackupVerify, out: &mut Output) -> Result<ExitCode, Failure> {
    let keyring = clients::live_keyring(connection)?.and_then(|it| it.for_reading());
    let path = match wish.file {
        Some(file) => file,
        None => newest(&look_up(connection).await?)?,
    };
    let (manifest, snapshot) = cfgstore_backup::open(&path, false)?;
    // The member's keys must not hide that a recovery key is outdated.
    let mut restore = match &wish.recovery_key {
        Some(file) => Restore::new(
            snapshot.load()?,
            Some(read_recovery_key(file)?),
            Default::default(),
        )?,
        None => Restore::new(
            snapshot.load()?,
            None,
            own_master_keys(host_paths(connection)?.data_dir()),
        )?,
    };
    // No master key is written to the temporary directory.
    let (masters, mut signals) = (std::mem::take(&mut restore.masters), Signals::new()?);
    let (parent, private) = (std::env::temp_dir(), PermissionsExt::from_mode(0o700));
    let dir = tempfile::Builder::new().permissions(private).tempdir();
    let dir = dir.map_err(failed(&parent))?;
    let state = tokio::select! {
        state = rehearse(&mut restore, &manifest, dir.path()) => state?,
        signal = signals.next() => return Err(Failure::interrupted(signal, "nothing is verified")),
    };
    restore.masters = masters;

    let (all, mut secrets, mut sealed, mut locked) = (select(&state, ""), 0, 0, Vec::new());
    for (key, value) in all
        .iter()
        .map(|it| (it.key(), it.value()))
        .filter(|it| is_envelope(it.1))
    {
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
    let verdict = match () {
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

/// Returns what a member finds in the restored directory. It has no listeners, peers or notifications.
async fn rehearse(restore: &mut Restore, manifest: &Manifest, dir: &Path) -> Result<Arc<State>, Failure> {
    let config = MemberConfig::new(dir);
    restore.write(Jump::Beyond(0), &config)?;
    if let Some((keychain, (name, address))) = manifest.keychain.as_ref().zip(manifest.members.first()) {
        Folder::of_host(dir).found(name, address.clone(), keychain)?;
    }
    let member = Member::open(config).await;
    let member =
        member.map_err(|error| Failure::new(&format!("the restored store does not open: {error}")))?;
    let state = member.state();
    let _ = member.shutdown().await;
    Ok(state)
}
