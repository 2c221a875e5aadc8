//! `cfgctl schema` binds JSON Schemas to keys, so that the server refuses values that violate them. It also lists and
//! drafts schemas, and checks a file against those of a key.

use std::io::{IsTerminal, stdout};
use std::path::Path;

use cfgstore_client::paths::{Layers, path};
use cfgstore_client::{BoundSchema, Client, MAX_SCHEMA_TEXT_BYTES, Message, Range, Violations, cause};
use cfgstore_common::printable;
use cfgstore_documents::Format;
use cfgstore_schema::{InferError, Pattern};
use serde_json::{Value, json};

use crate::arguments::{Connection, SchemaCommand};
use crate::clients::{connect, connect_with_keyring, encrypts_key};
use crate::failure::Failure;
use crate::input::{Input, is_json};
use crate::output::Output;
use crate::print::rules::violation_line;
use crate::steps::check::ok_unless_outage;
use crate::steps::hints;
use crate::steps::paths::{refuse_field_path, warn_if_field_path};
use crate::{stderr, value};

pub async fn run(
    connection: &Connection,
    command: SchemaCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    let client = &connect_with_keyring(connection)?;
    match command {
        SchemaCommand::Bind {
            pattern,
            file,
            sealed,
            dry_run,
        } => {
            let schema = BoundSchema {
                schema: match file {
                    Some(file) => read_schema(&file)?.into(),
                    // With --sealed, there is no schema. The binding only demands that the values are encrypted.
                    None => Default::default(),
                },
                sealed,
                pattern,
            };
            bind(client, schema, dry_run, output).await
        }
        SchemaCommand::Unbind { pattern } => {
            client.unbind_schema(&pattern).await?;
            output.print(
                format!("unbound from {pattern}"),
                json!({ "pattern": pattern, "bound": false }),
            )
        }

        // A schema would reveal the structure of a secret, so none is drafted for a key that the keyring encrypts.
        SchemaCommand::Infer { key } if encrypts_key(client, &key) => {
            Err(cannot_infer(&key, &InferError::Sealed))
        }
        // A key outside the keyring's patterns may be encrypted too. A client without a keyring cannot reveal that one.
        SchemaCommand::Infer { key } => infer(&connect(connection)?, &key, output).await,

        SchemaCommand::List => print_schemas(&client.schemas().await?, output),
        SchemaCommand::Check { key, file } => {
            let mut documents = path::documents(key.as_bytes()).map(|(document, _)| document);
            let is_secret =
                encrypts_key(client, &key) || documents.any(|document| encrypts_key(client, document));
            let (value, parse_error) = read_value(&file, is_secret)?;
            let layers = Layers::single(Vec::new());
            let violations = client
                .check_value_of_name(&layers, key.as_bytes(), value.into())
                .await?;
            if violations.count > 0 {
                let lines: Vec<_> = [format_violations(&violations)]
                    .into_iter()
                    .chain(parse_error)
                    .collect();
                return Err(Failure::schema_violation(lines.join("\n")));
            }
            require_key_or_schema(client, &key).await?;
            output.print("valid".to_owned(), json!({ "key": key, "valid": true }))
        }
    }
}

/// Fails for a name that has neither a value nor a schema. It is probably misspelt, and every value would be valid.
async fn require_key_or_schema(client: &Client, name: &str) -> Result<(), Failure> {
    let documents = path::documents(name.as_bytes()).map(|(document, _)| document);
    let keys = Vec::from_iter(documents.chain([name.as_bytes()]));
    let schemas = client.schemas().await?;
    let mut patterns = schemas.iter().flat_map(|schema| Pattern::parse(&schema.pattern));
    if patterns.any(|pattern| keys.iter().any(|key| pattern.matches(key))) {
        return Ok(());
    }
    for key in keys {
        // A user who may only write a key cannot tell whether it exists.
        let found = ok_unless_outage(client.range(&Range::key(key).keys_only()).await)?;
        if found.is_none_or(|found| found.count > 0) {
            return Ok(());
        }
    }
    let message = cause!("nothing was checked, because {name:?} does not exist and has no schema");
    Err(Failure::missing(
        message.hint("`cfgctl schema list` shows the patterns"),
    ))
}

async fn bind(
    client: &Client,
    schema: BoundSchema,
    dry_run: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let warnings = client.bind_schema(&schema, dry_run).await?;

    // Point out a pattern that may not match what the user means.
    let pattern = schema.pattern;
    if pattern.ends_with('/') && !output.is_json() {
        stderr::hint(&format!(
            "this pattern is one key; for the keys below it, write '{pattern}*'"
        ));
    } else if pattern.ends_with("/*") || !pattern.ends_with('*') {
        hints::warn_if_unmatched(client, pattern.trim_end_matches('*'), output).await;
    }
    // Warn if the pattern looks like a path in a document instead of a key, unless the server may have done so already.
    if warnings.is_empty() {
        warn_if_field_path(Some(client), pattern.as_bytes(), output).await;
    }

    let text = if dry_run {
        format!("{pattern} can be bound: no existing value violates it")
    } else {
        format!("bound to {pattern}")
    };
    let mut json = json!({ "pattern": pattern, "bound": !dry_run });
    if !output.is_json() {
        for warning in &warnings {
            output.warn(&format!("warning: {}", printable(warning)));
        }
    } else if !warnings.is_empty() {
        json["warnings"] = warnings.into();
    }
    output.print(text, json)
}

/// Prints a draft of a schema that accepts a key's present value.
async fn infer(client: &Client, key: &str, output: &mut Output) -> Result<(), Failure> {
    let Some(stored) = client.get(key).await? else {
        refuse_field_path(client, key).await?;
        return Err(Failure::not_found(key));
    };
    let schema = cfgstore_schema::infer(&stored.value).map_err(|error| cannot_infer(key, &error))?;
    output.print(format!("{schema:#}"), json!({ "key": key, "schema": schema }))?;
    if stdout().is_terminal() && !output.is_json() {
        stderr::hint("this is a draft; to use it, run `cfgctl schema infer KEY | cfgctl schema bind KEY -`");
    }
    Ok(())
}

fn cannot_infer(key: &str, error: &InferError) -> Failure {
    Failure::invalid(
        cause!("cannot draft a schema for {key:?}").because(Message::ending_in(error, &error.hint())),
    )
}

fn print_schemas(schemas: &[BoundSchema], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        let schema = |schema: &BoundSchema| {
            json!({
                "pattern": schema.pattern,
                "sealed": schema.sealed,
                "schema": serde_json::from_slice::<Value>(&schema.schema).unwrap_or_default(),
            })
        };
        output.json(&json!({ "schemas": schemas.iter().map(schema).collect::<Vec<_>>() }))?;
        return Ok(());
    }
    for schema in schemas {
        let text = if schema.sealed {
            "sealed values only".to_owned()
        } else {
            value::to_line(&schema.schema)
        };
        output.line(&format!("{}\t{}", printable(&schema.pattern), printable(&text)))?;
    }
    Ok(())
}

/// Formats one line per violation.
fn format_violations(violations: &Violations) -> String {
    let mut lines: Vec<String> = violations.list.iter().map(violation_line).collect();
    let more = violations.count - violations.list.len() as u64;
    if more > 0 {
        lines.push(format!("and {more} more"));
    }
    lines.join("\n")
}

fn format_from_extension(file: &Path) -> Format {
    let extension = file.extension().unwrap_or_default().to_string_lossy();
    match Format::of_extension(&extension) {
        Some(Format::Yaml) => Format::Yaml,
        _ => Format::Json,
    }
}

/// Reads a schema, and converts it to JSON. A JSON file is passed on unchanged. If it exceeds the size limit, it is
/// compacted instead, because it may fit without its white space.
fn read_schema(file: &Path) -> Result<Vec<u8>, Failure> {
    let input = Input::from_file(file)?;
    if input.bytes.len() <= MAX_SCHEMA_TEXT_BYTES && is_json(&input.bytes) {
        return Ok(input.bytes);
    }
    let schema = input.document(format_from_extension(file))?;
    // A file without content parses as `{}` with a warning. That schema accepts everything, so it would turn the checks
    // off.
    if schema.to_json() == "{}"
        && format_from_extension(file)
            .warning(&input.bytes, &schema)
            .is_some()
    {
        return Err(
            input.invalid(cause!("it has no schema").hint("write {} for one that accepts every value"))
        );
    }
    Ok(schema.to_json().into_bytes())
}

/// Reads the value for `schema check`, converted to JSON if possible. Text that is no JSON is returned as it is,
/// together with its syntax error, because it is valid for a key without a schema. Invalid YAML is a failure.
fn read_value(file: &Path, is_secret: bool) -> Result<(Vec<u8>, Option<String>), Failure> {
    let input = Input::from_file(file)?.secret(is_secret);
    let format = format_from_extension(file);
    if is_json(&input.bytes) {
        return Ok((input.bytes, None));
    }
    match input.document(format) {
        Ok(value) => Ok((value.to_json().into_bytes(), None)),
        Err(failure) if format == Format::Yaml => Err(failure),
        Err(failure) => Ok((input.bytes, Some(failure.message().to_owned()))),
    }
}
