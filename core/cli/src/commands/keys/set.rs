//! `cfgctl set` and `cfgctl unset` change one field in a key's JSON document, which a path such as `/shop/db.port`
//! names.

use std::process::ExitCode;

use cfgstore_client::{Client, Error, ErrorKind, Txn, cause};

use super::by_name::NamedWrite;
use crate::arguments::PathWrite;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check::WriteCheck;
use crate::steps::hiding_key::{HidingKey, Relation};
use crate::steps::paths::NameResolver;
use crate::steps::proposal;
use crate::value;

/// Sets a path to the value `json`, or removes it if that is `None`. With --propose, it stores the write for review.
pub async fn write_field(
    client: &Client,
    target: PathWrite,
    mut json: Option<Vec<u8>>,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let PathWrite {
        path,
        if_revision,
        yes,
        intent,
    } = target;

    // The fields of a document such as `/shop/env` are environment variables. If one holds JSON in a string, as in
    // `"HOSTS": "[1]"`, a new value `[2]` is stored as a string too. As a real list, it would reach the program as one
    // variable for each item.
    if let Some(value @ [b'[' | b'{', ..]) = json.as_deref().map(<[u8]>::trim_ascii)
        && path.contains("/env.")
        && let Ok(Some(document)) = NameResolver::without_layers(client)?.find(&path).await
        && document.is_variable_with_json()
    {
        let is_text = true;
        json = Some(argument_to_json(
            String::from_utf8_lossy(value).into_owned(),
            is_text,
        )?);
    }

    let txn = match json {
        Some(json) => Txn::new().set(&path, json),
        None => Txn::new().remove(&path),
    };
    let mut write = NamedWrite {
        if_revision,
        keeps_lease: true,
        ..NamedWrite::new(client, &path, txn, &intent)
    };
    if intent.proposes {
        return write.propose(output).await;
    }
    write.kinds_to_confirm = super::warnings_to_confirm(yes, output);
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
    let check = WriteCheck::of_txn(client, &txn, intent.strict)?.with_argument(&path);
    if intent.proposes {
        return proposal::propose(check, &txn, &intent.comment, output).await;
    }
    let outcome = check.write(client.txn(txn.comment(&intent.comment))).await?;
    output.written(outcome.revision)?;
    Ok(ExitCode::SUCCESS)
}

/// Converts an argument to JSON. Text that is not JSON becomes a string, as readers would take it, and `is_text` forces
/// that. Text that looks like a broken document is refused, because it is more likely a mistake.
pub fn argument_to_json(value: String, is_text: bool) -> Result<Vec<u8>, Failure> {
    if !is_text && let Some(error) = value::json_error(value.as_bytes()) {
        return Err(Failure::invalid(format!(
            "the value is not valid JSON: {error}; put a string in double quotes"
        )));
    }
    if is_text || is_out_of_float_range(&value) || !crate::input::is_json(value.as_bytes()) {
        return Ok(serde_json::Value::String(value).to_string().into());
    }
    Ok(value.into())
}

/// Returns whether a value is valid as a JSON number, but too extreme for a float. Such text is more likely a commit
/// hash: readers would get infinity for 12e4567, and 0 for 0e12345.
pub fn is_out_of_float_range(value: &str) -> bool {
    let Ok(number) = value.trim().parse::<f64>() else {
        return false;
    };
    let (_, exponent) = value.trim().split_once(['e', 'E']).unwrap_or_default();
    let is_zero_with_long_exponent = number == 0.0 && exponent.trim_start_matches(['+', '-']).len() > 2;
    crate::input::is_json(value.as_bytes()) && (number.is_infinite() || is_zero_with_long_exponent)
}
