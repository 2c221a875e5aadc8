//! Gives a backup's environment variables a form that the running store accepts and can decrypt.

use cfgstore_backup::Restore;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::{ResultKind, Secrecy, VariableWrite, WriteVariablesRequest};
use cfgstore_client::seal::{is_managed, master::DATA_KEYS_PREFIX};
use cfgstore_client::{Client, KeyDifference, Range, cause};
use cfgstore_write_warnings::is_secret_variable;

use crate::failure::Failure;
use crate::print::secrets::HIDDEN;
use crate::steps::check::unless_refused;

/// A store keeps every encryption key, so its own secrets return as they are. It encrypts those that the recovery key
/// opens, and plaintext that it would refuse. Until the environment `exists`, these get a placeholder.
pub async fn adapt(
    client: &Client,
    backup: &Restore,
    environment: &Name,
    exists: bool,
    was_secret: impl Fn(&[u8]) -> bool,
    changes: &mut [KeyDifference],
) -> Result<(), Failure> {
    let (state, record) = (
        backup.loaded.store.state(),
        format!("{DATA_KEYS_PREFIX}{environment}"),
    );
    let keys = backup.data_keys(environment);
    let saved = state.get(record.as_bytes()).map_or(&[][..], |it| it.value());
    let present = unless_refused(client.range(&Range::key(&record)).await)?;
    let is_foreign = present.is_some_and(|it| !it.kvs.iter().any(|kv| kv.value.starts_with(saved)));
    let (mut request, mut rewritten) = (WriteVariablesRequest::default(), Vec::new());
    for KeyDifference {
        key, before, after, ..
    } in changes
    {
        let name = String::from_utf8_lossy(&key[environment.folder().len()..]).into_owned();
        let value = state.get(key).map_or(&[][..], |it| it.value());
        let text = Stored::parse(value)
            .and_then(|it| it.open(key, keys.as_ref()))
            .ok();
        let secrecy = match &text {
            None if is_foreign => {
                let message = cause!("this store lacks the encryption key of {name} in {environment}");
                return Err(Failure::invalid(
                    message.hint("add the backup's --recovery-key FILE"),
                ));
            }
            _ if is_managed(value) || was_secret(key) || before.as_deref().is_some_and(is_managed) => {
                Secrecy::Secret
            }
            Some(text) if is_secret_variable(&name, text) => Secrecy::Automatic,
            _ => Secrecy::Plain,
        };
        if text.is_some() && secrecy != Secrecy::Plain {
            *after = Some(HIDDEN);
            rewritten.push((request.variables.len(), before, after));
        }
        // The others are listed only as the targets of references.
        request.variables.push(VariableWrite {
            name,
            template: Some(text.map(|it| it.template()).unwrap_or_default()),
            secrecy: secrecy.into(),
            ..Default::default()
        });
    }
    if exists {
        (request.environment, request.dry_run) = (environment.to_string(), true);
        let results = client.write_variables(request, "").await?.results;
        for (at, before, after) in rewritten {
            let changed = results.get(at).filter(|it| it.kind() != ResultKind::Unchanged);
            *after = changed.map(|it| it.stored.clone()).or(before.clone());
        }
    }
    Ok(())
}
