//! `cfgctl set` and `cfgctl unset` change one field in a key's JSON document, which a path such as `/shop/db.port`
//! names.

use std::ffi::OsStr;
use std::process::ExitCode;

use cfgstore_client::{Client, Error, ErrorKind, Txn, cause};

use super::by_name::NamedWrite;
use super::value::{Place, TypeSource};
use crate::arguments::{PathWrite, TypeChoice};
use crate::failure::Failure;
use crate::input::{Input, is_json};
use crate::output::Output;
use crate::steps::check::WriteCheck;
use crate::steps::hiding_key::{HidingKey, Relation};
use crate::steps::paths::NameResolver;
use crate::steps::proposal;

/// Sets a path to the value of an argument.
pub async fn set_field(
    client: &Client,
    target: PathWrite,
    argument: &OsStr,
    choice: Option<TypeChoice>,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let input = Input::from_argument(argument)?;
    let text = input.text()?;
    let place = Place {
        client,
        name: &target.path,
        choice,
        intent: &target.intent,
        must_be_absent: false,
        is_from_file: input.is_file(),
    };
    place.refuse_lost_input(&input).await?;

    let is_like_document = text.trim_ascii_start().starts_with(['[', '{']);
    let is_text = if choice.is_some() {
        false
    } else if is_json(text.as_bytes()) {
        is_like_document && is_variable_with_json(client, &target.path).await?
    } else {
        input.is_file() && !is_like_document
    };
    let (json, type_source) = if is_text {
        (serde_json::Value::String(text).to_string(), TypeSource::Implied)
    } else if choice.is_none() && input.is_json_file() && is_json(text.as_bytes()) {
        (text, TypeSource::Implied)
    } else {
        place.read(&text).await?
    };
    let txn = Txn::new().set(&target.path, json);
    write_field(client, target, txn, type_source, output).await
}

/// The fields of a document such as `/shop/env` are environment variables. If one holds JSON in a string, as in
/// `"HOSTS": "[1]"`, a new value `[2]` is stored as a string too. As a real list, it would reach the program as one
/// variable for each item.
async fn is_variable_with_json(client: &Client, path: &str) -> Result<bool, Error> {
    if !path.contains("/env.") {
        return Ok(false);
    }
    let found = NameResolver::without_layers(client)?.find(path).await;
    Ok(matches!(found, Ok(Some(document)) if document.is_variable_with_json()))
}

pub async fn remove_field(
    client: &Client,
    target: PathWrite,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let txn = Txn::new().remove(&target.path);
    write_field(client, target, txn, TypeSource::Implied, output).await
}

/// Makes the write, or with --propose stores it for review.
async fn write_field(
    client: &Client,
    target: PathWrite,
    txn: Txn,
    type_source: TypeSource,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let PathWrite {
        path,
        if_revision,
        intent,
    } = target;
    let write = NamedWrite {
        if_revision,
        type_source,
        keeps_lease: true,
        ..NamedWrite::new(client, &path, txn, &intent)
    };
    if intent.proposes {
        return write.propose(output).await;
    }
    match write.write().await {
        Err(error) if error.kind == ErrorKind::NotFound => {
            let code = Failure::from(error).report(output.is_json());
            let mut resolver = NameResolver::without_layers(client)?;
            if !output.is_json()
                && let Ok(found) = resolver.find(&path).await
            {
                resolver.print_hint(&path, found, "name one of them").await;
            }
            Ok(code)
        }
        written => {
            output.written(written?.revision)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Moves the value of a key into the field that it hides, and deletes the key in the same revision.
pub async fn fold(client: &Client, target: PathWrite, output: &mut Output) -> Result<ExitCode, Failure> {
    let PathWrite { path, intent, .. } = target;
    let txn = match HidingKey::examine(client, path.as_bytes()).await? {
        Relation::Hides(key) => key.fold(client)?,
        Relation::Undecryptable { error, .. } => return Err(error.into()),
        Relation::Unrelated => {
            let message = cause!("no key {path:?} hides a field").hint("`cfgctl doctor` lists those that do");
            return Err(Error::new(ErrorKind::NotFound, message).into());
        }
    };
    // Readers of the field have had the key's value all along, so its type surprises nobody.
    let check = WriteCheck::of_txn(client, &txn, intent.caution)?
        .with_argument(&path)
        .undoing();
    if intent.proposes {
        return proposal::propose(check, &txn, &intent.comment, output).await;
    }
    let outcome = check.write(client.txn(txn.comment(&intent.comment))).await?;
    output.written(outcome.revision)?;
    Ok(ExitCode::SUCCESS)
}
