//! For `cfgctl backup restore --prefix`, gives a backup's variables a form that the running store accepts and can
//! decrypt.
//!
//! Each variable is one of three cases:
//!
//! - A secret that can be decrypted here, with the recovery key or this machine's master keys, is encrypted anew by
//!   the store.
//! - Any other secret is restored as ciphertext. That works in the store that took the backup, because a store keeps
//!   all encryption keys that it has ever had.
//! - A plain value is restored as it is. But the store encrypts it if the variable has become a secret since, or if it
//!   looks like a secret.

use cfgstore_backup::Restore;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::{ResultKind, Secrecy, VariableWrite, WriteVariablesRequest};
use cfgstore_client::seal::{is_managed, master::DATA_KEYS_PREFIX};
use cfgstore_client::{Client, KeyDifference, Range, cause};
use cfgstore_store::State;
use cfgstore_write_warnings::is_secret_variable;

use crate::failure::Failure;
use crate::print::secrets::SEALED_PLACEHOLDER;
use crate::steps::check::ok_unless_outage;

/// Has the running store encrypt the restored values that need it, and puts the ciphertext into their `changes`.
///
/// All `changes` belong to `environment`. The store cannot encrypt for an environment that does not exist yet, so
/// without `environment_exists` these values become the placeholder [`SEALED_PLACEHOLDER`]. `was_secret` tells whether
/// a key is encrypted in the store's history.
pub async fn reencrypt(
    client: &Client,
    backup: &Restore,
    environment: &Name,
    environment_exists: bool,
    was_secret: impl Fn(&[u8]) -> bool,
    changes: &mut [KeyDifference],
) -> Result<(), Failure> {
    let state = backup.loaded.store.state();
    let backup_keys = backup.data_keys(environment);
    let store_lacks_keys = lacks_keys_of_backup(client, &state, environment).await?;

    // The request also lists the plain variables, because a secret may refer to one of them.
    let mut request = WriteVariablesRequest::default();
    let mut to_encrypt = Vec::new();
    for (index, change) in changes.iter_mut().enumerate() {
        let key = &change.key;
        let name = String::from_utf8_lossy(&key[environment.folder().len()..]).into_owned();
        let value = state.get(key).map_or(&[][..], |record| record.value());
        // `None` stands for a value that cannot be decrypted here. It is restored as it is, if the store has its key.
        let plaintext = Stored::parse(value)
            .and_then(|stored| stored.open(key, backup_keys.as_ref()))
            .ok();
        if plaintext.is_none() && store_lacks_keys {
            let message = cause!("this store lacks the encryption key of {name} in {environment}");
            return Err(Failure::invalid(
                message.hint("add the backup's --recovery-key FILE"),
            ));
        }

        // The variable is a secret if the store has encrypted it (`is_managed`) in the backup, in the history, or now.
        // Otherwise, `Automatic` lets the store encrypt a value that looks like a secret.
        let is_secret =
            is_managed(value) || was_secret(key) || change.before.as_deref().is_some_and(is_managed);
        let secrecy = if is_secret {
            Secrecy::Secret
        } else if plaintext
            .as_ref()
            .is_some_and(|text| is_secret_variable(&name, text))
        {
            Secrecy::Automatic
        } else {
            Secrecy::Plain
        };
        if plaintext.is_some() && secrecy != Secrecy::Plain {
            change.after = Some(SEALED_PLACEHOLDER);
            to_encrypt.push(index);
        }
        request.variables.push(VariableWrite {
            name,
            template: Some(plaintext.map(|text| text.template()).unwrap_or_default()),
            secrecy: secrecy.into(),
            ..Default::default()
        });
    }
    if !environment_exists {
        return Ok(());
    }

    // A dry run returns each value as the store would keep it.
    request.environment = environment.to_string();
    request.dry_run = true;
    let results = client.write_variables(request, "").await?.results;
    for index in to_encrypt {
        let change = &mut changes[index];
        // If the store has the same plaintext already, `after` becomes `before`, and the caller drops the change.
        change.after = match results.get(index) {
            Some(result) if result.kind() != ResultKind::Unchanged => Some(result.stored.clone()),
            _ => change.before.clone(),
        };
    }
    Ok(())
}

/// Returns whether the store is known to lack the environment's encryption keys from the backup. A store only appends to
/// its record of these keys, so it has them if that record begins with the backup's.
async fn lacks_keys_of_backup(client: &Client, backup: &State, environment: &Name) -> Result<bool, Failure> {
    let record_key = format!("{DATA_KEYS_PREFIX}{environment}");
    let saved = backup
        .get(record_key.as_bytes())
        .map_or(&[][..], |record| record.value());
    let present = ok_unless_outage(client.range(&Range::key(&record_key)).await)?;
    Ok(present.is_some_and(|present| !present.kvs.iter().any(|kv| kv.value.starts_with(saved))))
}
