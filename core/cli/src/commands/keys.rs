//! The commands that read, write, watch and lock single keys.

mod by_name;
mod lock;
mod locks;
mod set;
mod value;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{Client, Options, Range, Txn, Watch, WatchOptions};

use self::by_name::NamedWrite;
use self::value::{Place, PutValue, read_put_value};
use crate::arguments::{Intent, KeysCommand, TypeChoice, ValueFormat, Wait};
use crate::failure::Failure;
use crate::input::{Input, is_json};
use crate::output::Output;
use crate::steps::check::refuse_warnings_if_strict;
use crate::steps::hints;
use crate::steps::paths::{self, OutputForm};
use crate::steps::wait::{Waiter, report_written};
use crate::time::seconds;
use crate::value::quoted;

/// The arguments of `cfgctl put`.
struct PutArguments {
    key: String,
    value: OsString,
    format: Option<ValueFormat>,
    choice: Option<TypeChoice>,
    /// The revision that the key must have. With 0, it must not exist.
    if_revision: Option<i64>,
    ttl: Option<Duration>,
    plain: bool,
    intent: Intent,
    wait: Wait,
}

/// Runs one of these commands. Throughout, the revision 0 stands for the latest one, and the limit 0 for no limit.
pub async fn run(client: &Client, command: KeysCommand, output: &mut Output) -> Result<ExitCode, Failure> {
    match command {
        KeysCommand::Get {
            key,
            prefix: true,
            rev,
            limit,
            keys_only,
            ..
        } => {
            let mut range = Range::prefix(&key)
                .revision(rev.unwrap_or(0))
                .limit(limit.unwrap_or(0));
            if keys_only {
                range = range.keys_only();
            }
            let found = client.range(&range).await?;
            output.range(&found, keys_only)?;
            // A value that could not be decrypted fails the command, after the others have been printed.
            if found.kvs.iter().any(|kv| kv.unopened.is_some()) {
                return Ok(Failure::code_of_unopened());
            }
            if found.kvs.is_empty() && rev.is_none() && !key.is_empty() {
                hints::warn_if_unmatched(client, &key, output).await;
            }
        }
        KeysCommand::Get {
            key,
            keys_only: true,
            rev,
            ..
        } => {
            let range = Range::key(&key).revision(rev.unwrap_or(0)).keys_only();
            let Some(kv) = client.range(&range).await?.kvs.pop() else {
                let missing = Failure::not_found(&key);
                return Ok(hints::report_missing_key(
                    client,
                    missing,
                    &key,
                    "add --prefix to print them",
                    output,
                )
                .await);
            };
            let keys_only = true;
            output.value(&kv, keys_only)?;
        }
        KeysCommand::Get {
            key,
            rev,
            exact,
            raw,
            format,
            from,
            ..
        } => {
            let shape = match format {
                Some(format) => OutputForm::File(format),
                None if raw => OutputForm::Raw,
                None => OutputForm::Stored,
            };
            return paths::get(client, &key, exact, rev.unwrap_or(0), &from, shape, output).await;
        }

        KeysCommand::Set {
            target, value: None, ..
        } => return set::fold(client, target, output).await,
        KeysCommand::Set {
            target,
            value: Some(value),
            choice,
            text,
            ..
        } => {
            let choice = if text { Some(TypeChoice::String) } else { choice };
            return set::set_field(client, target, &value, choice, output).await;
        }
        KeysCommand::Unset(target) => return set::remove_field(client, target, output).await,
        KeysCommand::Put {
            key,
            value,
            format,
            choice,
            if_revision,
            if_absent,
            ttl,
            plain,
            intent,
            wait,
        } => {
            let arguments = PutArguments {
                key,
                value,
                format,
                choice,
                if_revision: if if_absent { Some(0) } else { if_revision },
                ttl: ttl.map(seconds),
                plain,
                intent,
                wait,
            };
            return put(client, arguments, output).await;
        }
        KeysCommand::Del {
            key,
            if_revision,
            intent,
        } => return delete(client, &key, if_revision, intent, output).await,

        KeysCommand::Watch {
            key,
            prefix,
            from_revision,
            max_changes,
        } => {
            let options = if prefix {
                WatchOptions::prefix(&key)
            } else {
                WatchOptions::key(&key).with_fields()
            };
            let watch = client.watch(options.from_revision(from_revision.unwrap_or(0)))?;
            print_changes_with_hints(client, watch, &key, prefix, max_changes, output).await?;
        }
        KeysCommand::Lock {
            name,
            ttl,
            wait,
            command,
        } => {
            let options = cfgstore_client::LockOptions {
                ttl: seconds(ttl),
                wait: seconds(wait),
            };
            return lock::run(client, &name, &options, &command, output).await;
        }
        KeysCommand::Locks { prefix } => locks::run(client, &prefix, output).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a key or an existing field, or with --propose stores the write for review.
async fn put(client: &Client, arguments: PutArguments, output: &mut Output) -> Result<ExitCode, Failure> {
    let PutArguments {
        key,
        value: argument,
        format,
        choice,
        if_revision,
        ttl,
        plain,
        intent,
        wait,
    } = arguments;
    let input = Input::from_argument(&argument)?;
    let place = Place {
        client,
        name: &key,
        choice,
        intent: &intent,
        must_be_absent: if_revision == Some(0),
        is_from_file: input.is_file(),
    };
    let is_raw = matches!(format, Some(ValueFormat::Raw));
    let input = input.secret(place.is_secret());
    let PutValue {
        bytes: value,
        type_source,
        warning,
    } = read_put_value(&place, input, format).await?;
    refuse_warnings_if_strict(intent.caution.strict, warning.as_slice())?;

    // The present value has been read with the keyring, but --plain writes without it.
    let client = &if plain {
        Client::new(Options {
            keyring: None,
            ..client.options().clone()
        })?
    } else {
        client.clone()
    };
    let warn_of_input = |output: &mut Output| {
        if let Some(warning) = warning {
            output.warn(&format!("warning: {warning}"));
        }
        if !output.is_json() {
            hints::suggest_at_sign_for_file(&argument);
        }
    };

    let txn = if is_raw || !is_json(&value) {
        Txn::new().put_bytes(&key, value, ttl)
    } else {
        Txn::new().put_expiring(&key, value, ttl)
    };
    let write = NamedWrite {
        if_revision,
        type_source,
        is_plain: plain,
        ..NamedWrite::new(client, &key, txn, &intent)
    };
    if intent.proposes {
        let code = write.propose(output).await?;
        warn_of_input(output);
        return Ok(code);
    }

    // With --wait, the command ends only once the hosts have the new value. For a field, they need its document.
    let mut written_key = Bytes::from(key.clone());
    if wait.wait
        && let Some(document) = paths::document_of_field(client, &key).await
    {
        written_key = document;
    }
    let waiter = Waiter::prepare(client, &Range::key(&written_key), [&written_key], &wait).await?;
    let revision = write.write().await?.revision;
    warn_of_input(output);
    report_written(revision, waiter, output).await?;
    Ok(ExitCode::SUCCESS)
}

async fn delete(
    client: &Client,
    key: &str,
    if_revision: Option<i64>,
    intent: Intent,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let write = NamedWrite {
        if_revision,
        ..NamedWrite::new(client, key, Txn::new().delete(key), &intent)
    };
    if intent.proposes {
        return write.propose(output).await;
    }
    let outcome = write.write().await?;
    if outcome.deleted {
        output.written(outcome.revision)?;
        return Ok(ExitCode::SUCCESS);
    }

    // The key did not exist. Skip the search for hints in a script, which may delete absent keys routinely. A name that
    // ends in a slash gets them anyway, because the user probably means a prefix.
    if !key.ends_with('/') && !io::stderr().is_terminal() {
        return Err(Failure::not_found(key));
    }
    let folder = quoted(hints::as_folder(key));
    let empty_directory = "\"$(mktemp -d)\"";
    let advice = format!(
        "`del` takes one key, so apply an empty directory to delete a prefix: \
         `cfgctl apply -f {empty_directory} --prefix {folder} --prune --overwrite --dry-run` shows what would go, and \
         deletes it without --dry-run"
    );
    Ok(hints::report_missing_key(client, Failure::not_found(key), key, &advice, output).await)
}

/// Prints the changes of a watch. Hints about a mistyped key are looked up concurrently, because a delayed watch would
/// miss changes.
async fn print_changes_with_hints(
    client: &Client,
    watch: Watch,
    key: &str,
    is_prefix: bool,
    max_changes: Option<u64>,
    output: &mut Output,
) -> Result<(), Failure> {
    let is_json = output.is_json();
    let hint = async {
        if !is_json && !is_prefix {
            hints::suggest_prefix_watch(client, key).await;
        }
        // This branch never finishes, so that only the printing ends the `select!`.
        std::future::pending().await
    };
    tokio::select! {
        biased;
        printed = print_changes(watch, max_changes.unwrap_or(u64::MAX), output) => printed,
        () = hint => Ok(()),
    }
}

/// Prints the changes of a watch, and returns after `remaining` of them.
async fn print_changes(mut watch: Watch, mut remaining: u64, output: &mut Output) -> Result<(), Failure> {
    while remaining > 0 {
        let batch = watch.next().await?;
        for change in batch
            .changes
            .iter()
            .take(remaining.try_into().unwrap_or(usize::MAX))
        {
            output.change(change)?;
            remaining -= 1;
        }
    }
    Ok(())
}
