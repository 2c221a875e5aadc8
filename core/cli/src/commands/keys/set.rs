//! `cfgctl set` and `cfgctl unset` change one field in a key's JSON document, which a path such as `/shop/db.port`
//! names.

use std::process::ExitCode;

use cfgstore_client::paths::Layers;
use cfgstore_client::{Client, Error, ErrorKind, Txn};

use crate::arguments::{Intent, PathWrite};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check::WriteCheck;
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
        intent: Intent {
            comment,
            proposes,
            strict,
        },
    } = target;

    // Refuse `/app.log.level` if the document has a field named `log.level`, which the user probably means. An error of
    // this read is ignored, because the write below reports it.
    if json.is_some()
        && path.matches('.').count() > 1
        && let Ok(Some(document)) = NameResolver::without_layers(client)?.find(&path).await
        && let Some(meant) = document.suggest_escaped_dots(&path)
    {
        return Err(Failure::invalid(format!(
            "the document has a field with dots in its name, and this would add nested fields beside it; write \
             '{meant}'"
        )));
    }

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

    let mut named = match json {
        Some(json) => Txn::new().set(&path, json),
        None => Txn::new().remove(&path),
    };
    named = named.comment(&comment);
    if let Some(revision) = if_revision {
        named = named.if_revision(&path, revision);
    }
    let layers = Layers::single(client.options().prefix.clone());
    // This reads the document, and yields the transaction that edits it, with the check for warnings.
    let prepare = async {
        let txn = client.resolve_names(&layers, &named).await?;
        Ok::<_, Error>((
            WriteCheck::of_txn(client, &txn, strict)?.with_argument(&path),
            txn,
        ))
    };
    if proposes {
        let (check, txn) = prepare.await?;
        return proposal::propose(check, &txn, &comment, output).await;
    }

    let write = async {
        let (mut check, txn) = prepare.await?;
        check.kinds_to_confirm = super::warnings_to_confirm(yes, output);
        if strict {
            // --strict sends exactly the checked transaction. After a conflict, `write_names` would try again with a
            // document that was not checked.
            Ok::<_, Error>(check.write(client.txn(txn)).await?.revision)
        } else {
            Ok(check
                .write(client.write_names(&layers, named.clone()))
                .await?
                .revision)
        }
    };
    match write.await {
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
            output.written(written?)?;
            Ok(ExitCode::SUCCESS)
        }
    }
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
