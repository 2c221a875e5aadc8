//! `cfgctl env export`: writes an environment as a dotenv file, with its secrets decrypted.
//!
//! The values come from the store, from this host's copy (`--host-copy`), or from the values that the host had before a
//! backup was restored (`--before-restore`). `--outage-copy` writes another format, from which a container can start
//! while the cluster is down.

mod before_restore;
mod outage_copy;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::path::Path;

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::{Client, Error, Message, cause};
use cfgstore_common::join_abbreviated;
use cfgstore_documents::{Dialect, env_entries, is_symfony_name, runs_in_shell};
use cfgstore_import::{DotenvLibrary, MAX_FILE_BYTES, deletions_comment, secrets_comment};
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_write_warnings::is_secret_variable;
use serde_json::json;

use super::held;
use super::reading::EncryptedVariables;
use super::wording::Warning;
use super::wording::export::{ExportError, ExportWarning};
use crate::arguments::env::ExportVariables;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::local::path_failure;
use cfgstore_site::application::ExportTarget;
use cfgstore_site::application::printing::{format_dotenv_line, is_for_symfony, sort_by_dependencies};

pub async fn run(client: &Client, arguments: &ExportVariables, output: &mut Output) -> Result<(), Failure> {
    let environment = &arguments.environment;
    if arguments.outage_copy {
        held::check_nothing_is_held(client, environment).await?;
        let copy = outage_copy::read_copy(client, environment).await?;
        write_outage_copy(&copy, arguments, output)?;
        return outage_copy::record_export(client, environment, &copy).await;
    }

    let (variables, deleted) = read_variables(client, environment, arguments).await?;
    // With --without-secrets, the secrets are emptied before anything is decrypted.
    let mut stored = variables.stored.clone();
    let mut secrets = Vec::new();
    let mut omitted = Vec::new();
    for (name, value) in &mut stored {
        if value.is_secret() && arguments.without_secrets {
            *value = Stored::Plain(Text::default());
            omitted.push(name.clone());
        } else if value.is_secret() {
            secrets.push(name.clone());
        }
    }
    let texts = variables.reveal(stored).await?;

    // An import encrypts variables such as DB_PASSWORD by itself, because they look like secrets. Keep only the other
    // secrets, which a later import would store in plaintext unless it is told.
    secrets.retain(|name| !is_secret_variable(name, &texts[name]));
    let mut header = secrets_header(&secrets, arguments, output);
    if !deleted.is_empty() {
        header += &deletions_comment(&deleted);
    }

    let dialect = DotenvLibrary::dialect(arguments.reader);
    let values = resolve(environment, &texts).map_err(Error::from)?;
    let is_dotenv = target_file(arguments).is_some() || !output.is_json();
    let content = header + &dotenv_lines(&texts, &values, &omitted, dialect, is_dotenv)?;

    match target_file(arguments) {
        Some(path) => {
            write_dotenv_file(path, &content, &values, dialect, arguments.force)?;
            output.print(
                format!("{} variables in {}", values.len(), path.display()),
                json!({ "count": values.len(), "omitted": omitted }),
            )
        }
        None if output.is_json() || io::stdout().is_terminal() => output.print(
            content.trim_end().to_owned(),
            json!({ "variables": values, "omitted": omitted }),
        ),
        // A pipe gets the exact text, without escaping of control characters.
        None => Ok(output.styled_line(content.trim_end())?),
    }
}

/// Returns `None` if the export goes to standard output.
fn target_file(arguments: &ExportVariables) -> Option<&Path> {
    arguments.file.as_deref().filter(|path| *path != Path::new("-"))
}

/// Returns the variables, and the names that only a restored backup has, if the variables are this host's.
async fn read_variables<'a>(
    client: &'a Client,
    environment: &'a Name,
    arguments: &ExportVariables,
) -> Result<(EncryptedVariables<'a>, Vec<String>), Failure> {
    if arguments.before_restore {
        let (displaced, deleted) = before_restore::read_displaced(client.options(), environment).await?;
        return Ok((
            EncryptedVariables::from_local(client, environment, displaced),
            deleted,
        ));
    }
    if arguments.host_copy {
        before_restore::warn_if_displaced(client.options(), environment).await;
    } else if let Some(held) = held::read_held(client, environment).await {
        Warning::HeldHere { environment }.print();
        return Ok((
            EncryptedVariables::from_local(client, environment, held),
            Vec::new(),
        ));
    }

    let newest_revision = 0;
    let variables =
        EncryptedVariables::read(client, environment, newest_revision, arguments.host_copy).await?;
    let deleted = variables.deleted_since_backup();
    Ok((variables, deleted))
}

/// Returns the dotenv lines of all variables, and warns of anything that the file cannot express. `texts` still have
/// their references, as in `${HOST}:80`, and `values` have them resolved. `omitted` names the emptied secrets.
/// If the output `is_dotenv` and not JSON, somebody may source it, so a line that a shell would run is refused.
fn dotenv_lines(
    texts: &BTreeMap<String, Text>,
    values: &BTreeMap<String, String>,
    omitted: &[String],
    dialect: Dialect,
    is_dotenv: bool,
) -> Result<String, Failure> {
    let mut lines = String::new();
    let mut without_references = Vec::new();
    // A variable comes before those that refer to it.
    for name in sort_by_dependencies(texts) {
        let mut line = format_dotenv_line(name, &texts[name], values, dialect);
        // The dialect cannot express this line safely, so try the resolved value instead.
        if line
            .as_deref()
            .is_none_or(|line| is_dotenv && runs_in_shell(line))
        {
            without_references.push(name.clone());
            line = format_dotenv_line(name, &Text::literal(&values[name]), values, dialect);
        }

        if is_dotenv && line.as_deref().is_some_and(runs_in_shell) {
            return Err(ExportError::RunsInShell { name }.into());
        }

        if omitted.contains(name) {
            lines += "# This secret was not exported.\n";
        }
        lines += &line.ok_or_else(|| Failure::from(ExportError::Inexpressible { name, dialect }))?;
    }

    let mut refused_names = Vec::new();
    if is_for_symfony(dialect) {
        refused_names.extend(texts.keys().filter(|name| !is_symfony_name(name)).cloned());
    }
    if !omitted.is_empty() {
        ExportWarning::OmittedSecrets { names: omitted }.print();
    }
    if !without_references.is_empty() {
        ExportWarning::ResolvedReferences {
            names: &without_references,
        }
        .print();
    }
    if !refused_names.is_empty() {
        ExportWarning::RefusedBySymfony {
            names: &refused_names,
        }
        .print();
    }
    Ok(lines)
}

fn write_dotenv_file(
    path: &Path,
    content: &str,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
    overwrite: bool,
) -> Result<(), Failure> {
    let write_error = |error: io::Error| {
        Failure::invalid(cause!("cannot write {}", path.display()).because(Message::of_io(&error)))
    };

    let destination = ExportTarget::resolve(path).map_err(write_error)?;
    if destination.exists {
        check_replaceable(path, &destination, values, dialect)?;
    }
    write_destination(&destination, content, overwrite).map_err(write_error)
}

/// Keeps a later import from storing the secrets `names` in plaintext, and returns the file's first lines.
///
/// For an export with --host-copy or --before-restore, these lines are a comment with the names, which `env import
/// --before-restore` reads. For any other export, the result is empty, and the user is warned instead.
fn secrets_header(names: &[String], arguments: &ExportVariables, output: &Output) -> String {
    if names.is_empty() {
        return String::new();
    }

    let secret_list = names.join(",");
    let has_file = target_file(arguments).is_some();
    let can_mark = (arguments.before_restore || arguments.host_copy) && (has_file || !output.is_json());
    if !can_mark {
        ExportWarning::SecretsUnmarked {
            secret_list: &secret_list,
        }
        .print();
        return String::new();
    }

    if arguments.host_copy {
        ExportWarning::SecretsMarkedForRestore {
            secret_list: &secret_list,
        }
        .print();
    }
    secrets_comment(names)
}

fn write_outage_copy(
    copy: &DiskCopy,
    arguments: &ExportVariables,
    output: &mut Output,
) -> Result<(), Failure> {
    let text = copy.encode()?;
    let count = copy.names().count();

    match target_file(arguments) {
        Some(path) => {
            let destination = ExportTarget::resolve(path).map_err(path_failure(path))?;
            write_destination(&destination, &text, arguments.force).map_err(path_failure(path))?;
            output.print(
                format!("{count} variables in {}", path.display()),
                json!({ "count": count, "revision": copy.revision }),
            )
        }
        None if output.is_json() || io::stdout().is_terminal() => {
            output.print(text.trim_end().to_owned(), json!({ "copy": text }))
        }
        None => Ok(output.styled_line(text.trim_end())?),
    }
}

/// Fails if the existing file has variables that the environment lacks. An import leaves some variables in the file,
/// which may then be their only copy.
fn check_replaceable(
    path: &Path,
    destination: &ExportTarget,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Result<(), Failure> {
    let path = path.display();
    let bytes = destination
        .read(MAX_FILE_BYTES)
        .map_err(|error| Failure::invalid(cause!("cannot read {path}").because(Message::of_io(&error))))?;

    let dialects = [dialect, Dialect::Phpdotenv, Dialect::Symfony];
    let Some(entries) = dialects
        .into_iter()
        .find_map(|dialect| env_entries(&bytes, dialect).ok())
    else {
        return Err(ExportError::InvalidFile { path }.into());
    };

    // An entry without `pieces` is a name without a value.
    let lost = entries
        .into_iter()
        .filter(|entry| entry.pieces.is_some() && !values.contains_key(&entry.name));
    let lost = join_abbreviated(BTreeSet::from_iter(lost.map(|entry| entry.name)));
    if lost.is_empty() {
        return Ok(());
    }

    Err(ExportError::WouldLoseVariables { path, lost }.into())
}

fn write_destination(destination: &ExportTarget, content: &str, overwrite: bool) -> io::Result<()> {
    if destination.exists && !overwrite {
        return Err(io::Error::other(cause!("it exists").hint("add --force")));
    }
    if destination.is_public {
        ExportWarning::PublicFile {
            file: &destination.real,
        }
        .print();
    }
    destination.write(content)
}
