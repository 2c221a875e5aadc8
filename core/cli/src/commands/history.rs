//! `cfgctl history`, `log`, `diff`, `blame`, `rollback`, `redact` and `retention`.

mod blame;
mod compare;
mod field;
mod log;
mod redact;
mod retention;

use std::process::ExitCode;

use cfgstore_client::{Client, ErrorKind, HistoryQuery, Range, cause};

use self::field::NamedField;
use crate::arguments::{Connection, Diff, HistoryCommand, Keys, Rollback};
use crate::clients::{connect_with_lazy_keyring, load_keyring};
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;
use crate::steps::hints;
use crate::value::quoted;

pub async fn run(
    connection: &Connection,
    command: HistoryCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    // Keys are read and restored as they are stored. Only a field needs its document decrypted.
    let decrypting = &connect_with_lazy_keyring(connection)?;
    let client = &decrypting.as_stored();
    // Only its patterns are used, so the history stays readable without it.
    let keyring = || match load_keyring(connection) {
        Ok(keyring) => keyring?.for_reading(),
        Err(_) => {
            stderr::say("warning: the keyring cannot be loaded, so its patterns hide no plaintext");
            None
        }
    };
    match command {
        HistoryCommand::History(arguments) => {
            let field = NamedField::find(decrypting, &range(&arguments.keys), &[]).await?;
            log::history(client, field, keyring().as_deref(), &arguments, output).await?
        }
        HistoryCommand::Log(arguments) => log::log(client, keyring().as_deref(), &arguments, output).await?,
        HistoryCommand::Diff(arguments) => {
            let result = diff(decrypting, &arguments, output).await;
            let latest = arguments.from.max(arguments.to.unwrap_or_default());
            return explain_future_revision(client, &arguments.keys, latest, result).await;
        }
        HistoryCommand::Blame { key } => {
            let field = NamedField::find(decrypting, &Range::key(&key), &[]).await?;
            return blame::run(client, field, &key, output).await;
        }
        HistoryCommand::Rollback(arguments) => {
            let result = rollback(decrypting, &arguments, output).await;
            return explain_future_revision(client, &arguments.keys, arguments.to, result).await;
        }
        HistoryCommand::Redact(arguments) => redact::run(client, &arguments, output).await?,
        HistoryCommand::Retention(command) => retention::run(client, command, output).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn diff(decrypting: &Client, arguments: &Diff, output: &mut Output) -> Result<ExitCode, Failure> {
    let Diff { keys, from, to } = arguments;
    let revisions = Vec::from_iter([*from].into_iter().chain(*to));
    let found = match NamedField::find(decrypting, &range(keys), &revisions).await? {
        Some(field) => {
            let found = field.diff(*from, *to).await?;
            if found.keys.is_empty() {
                field.require_known(&keys.key)?;
            }
            found
        }
        None => {
            let client = decrypting.as_stored();
            let found = client.diff(&range(keys), *from, *to).await?;
            if found.keys.is_empty() {
                require_known(&client, keys).await?;
            }
            found
        }
    };
    compare::report_diff(*from, &found, output)
}

async fn rollback(
    decrypting: &Client,
    arguments: &Rollback,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    match NamedField::find(decrypting, &range(&arguments.keys), &[arguments.to]).await? {
        Some(field) => field.rollback(arguments, output).await,
        None => compare::rollback(&decrypting.as_stored(), arguments, output).await,
    }
}

fn range(keys: &Keys) -> Range {
    if keys.prefix {
        Range::prefix(&keys.key)
    } else {
        Range::key(&keys.key)
    }
}

/// Adds a hint to a refusal if the store has not reached the revision that the user has named.
async fn explain_future_revision(
    client: &Client,
    keys: &Keys,
    revision: i64,
    result: Result<ExitCode, Failure>,
) -> Result<ExitCode, Failure> {
    let failure = match result {
        Err(failure) if failure.kind() == ErrorKind::InvalidArgument => failure,
        other => return other,
    };
    let current = match client.range(&range(keys).keys_only().limit(1)).await {
        Ok(present) if present.revision < revision => present.revision,
        _ => return Err(failure),
    };

    let option = if keys.prefix { "--prefix " } else { "" };
    let selection = format!("{option}{}", quoted(&keys.key));
    Err(failure.with_hint(format!(
        "the store is at revision {current}, and `cfgctl history {selection}` shows the revisions to choose from"
    )))
}

/// Fails if neither the store nor its history has the keys, as after a typing mistake.
async fn require_known(client: &Client, keys: &Keys) -> Result<(), Failure> {
    if is_known(client, &range(keys)).await? {
        return Ok(());
    }
    Err(unknown_keys(client, keys).await)
}

async fn is_known(client: &Client, range: &Range) -> Result<bool, Failure> {
    if client.range(&range.clone().keys_only().limit(1)).await?.count > 0 {
        return Ok(true);
    }
    let any_change = HistoryQuery {
        newest_first: true,
        limit: 1,
        ..HistoryQuery::of(range.clone())
    };
    Ok(!client.history(&any_change).await?.is_empty())
}

async fn unknown_keys(client: &Client, keys: &Keys) -> Failure {
    let what = if keys.prefix { "key with the prefix" } else { "key" };
    let failure = Failure::missing(cause!("no {what} {:?} is known, now or in the history", keys.key));
    match hints::find_similar_name(client, &keys.key).await {
        Some(suggestion) => failure.with_hint(suggestion),
        None => failure,
    }
}
