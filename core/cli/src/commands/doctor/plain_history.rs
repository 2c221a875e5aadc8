//! The part of `cfgctl doctor` that finds secrets whose history still has plaintext.
//!
//! The members redact a variable when it becomes a secret. They leave the secrets of earlier releases alone, and those
//! whose redaction a crash has prevented.

use std::collections::BTreeSet;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::redaction::is_plaintext;
use cfgstore_client::{ChangeKind, Client, Error, ErrorKind, HistoryQuery, Options, Range};

use super::report::Report;
use super::search::{is_refusal, run_search};
use super::wording::plain_history::ExposedSecrets;

/// Examines the environments that the caller may read. The search ends after one `--timeout`.
pub async fn examine_plain_history(options: &Options, report: &mut Report) {
    let options = Options {
        keyring: None,
        ..options.clone()
    };
    run_search(options, "unencrypted versions of secrets", report, search).await;
}

async fn search(client: &Client, report: &mut Report) -> Result<(), Error> {
    let environments = match client.environments().await {
        // etcd has no environments.
        Err(error) if error.kind == ErrorKind::Unsupported => return Ok(()),
        listed => listed?,
    };
    for environment in environments.iter().filter_map(|known| known.name.parse().ok()) {
        match find_exposed_secrets(client, &environment).await {
            Ok(names) if names.is_empty() => {}
            Ok(names) => ExposedSecrets { environment, names }.add_to(report),
            Err(error) if is_refusal(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the names of the secrets that have a version in plaintext.
async fn find_exposed_secrets(client: &Client, environment: &Name) -> Result<Vec<String>, Error> {
    let variables = client.variables(environment, 0).await?;
    let history = client
        .history(&HistoryQuery::of(Range::prefix(environment.folder())))
        .await?;
    let exposed_keys: BTreeSet<&[u8]> = history
        .iter()
        .filter(|change| change.kind == ChangeKind::Put && is_plaintext(&change.value))
        .map(|change| &change.key[..])
        .collect();

    let mut names = Vec::new();
    for (name, value) in variables {
        if matches!(value, Stored::Secret { .. }) && exposed_keys.contains(environment.key(&name).as_bytes())
        {
            names.push(name);
        }
    }
    Ok(names)
}
