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
use cfgstore_client::{Client, Error, cause};
use cfgstore_common::listed;
use cfgstore_documents::{Dialect, env_entries, is_symfony_name};
use cfgstore_import::{MAX_FILE_BYTES, Reader, mark_secrets};
use cfgstore_link_fallback::ExportedCopy;
use cfgstore_write_warnings::is_secret_variable;
use serde_json::json;

use super::reading::ReadVariables;
use crate::arguments::env::ExportVariables;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check;
use crate::steps::local::failed;
use cfgstore_site::application::Destination;
use cfgstore_site::application::printing::{is_for_symfony, line_for, targets_first};

pub async fn run(client: &Client, arguments: &ExportVariables, output: &mut Output) -> Result<(), Failure> {
    let environment = &arguments.environment;
    if arguments.outage_copy {
        let copy = outage_copy::read(client, environment).await?;
        write_outage_copy(&copy, arguments, output)?;
        outage_copy::note(client, environment, &copy).await;
        return Ok(());
    }

    let variables = read_variables(client, environment, arguments).await?;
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
    let heading = announce_secrets(&secrets, arguments, output);

    let dialect = Reader::dialect(arguments.reader);
    let values = resolve(environment, &texts).map_err(Error::from)?;
    let content = heading + &dotenv_lines(&texts, &values, &omitted, dialect)?;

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

async fn read_variables<'a>(
    client: &'a Client,
    environment: &'a Name,
    arguments: &ExportVariables,
) -> Result<ReadVariables<'a>, Failure> {
    let variables = if arguments.before_restore {
        let displaced = before_restore::read(client.options(), environment).await?;
        ReadVariables::of_host(client, environment, displaced)
    } else {
        let newest_revision = 0;
        ReadVariables::read(client, environment, newest_revision, arguments.host_copy).await?
    };

    if arguments.host_copy {
        before_restore::warn_if_displaced(client.options(), environment).await;
    }
    Ok(variables)
}

/// Returns the dotenv lines of all variables, and warns of anything that the file cannot express. `texts` still have
/// their references, as in `${HOST}:80`, and `values` have them resolved. `omitted` names the emptied secrets.
fn dotenv_lines(
    texts: &BTreeMap<String, Text>,
    values: &BTreeMap<String, String>,
    omitted: &[String],
    dialect: Dialect,
) -> Result<String, Failure> {
    let mut lines = String::new();
    let mut without_references = Vec::new();
    // A variable comes before those that refer to it.
    for name in targets_first(texts) {
        let mut line = line_for(name, &texts[name], values, dialect);
        // The dialect cannot express this line, so try the resolved value instead.
        if line.is_none() {
            without_references.push(name.clone());
            line = line_for(name, &Text::literal(&values[name]), values, dialect);
        }

        if omitted.contains(name) {
            lines += "# This secret was not exported.\n";
        }
        lines += &line.ok_or_else(|| inexpressible(name, dialect))?;
    }

    let mut refused_names = Vec::new();
    if is_for_symfony(dialect) {
        refused_names.extend(texts.keys().filter(|name| !is_symfony_name(name)).cloned());
    }
    warn_of_names("these secrets are empty in the file", omitted);
    warn_of_names(
        "the file cannot express the references of these variables, and has their present values",
        &without_references,
    );
    warn_of_names("Symfony refuses a file with these names", &refused_names);
    Ok(lines)
}

fn warn_of_names(what: &str, names: &[String]) {
    if !names.is_empty() {
        check::print(&[format!("{what}: {}", listed(names.to_vec()))]);
    }
}

fn write_dotenv_file(
    path: &Path,
    content: &str,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
    replaces: bool,
) -> Result<(), Failure> {
    let unwritable = |error: io::Error| {
        Failure::invalid(cause!("cannot write {}", path.display()).because(error.to_string()))
    };

    let destination = Destination::of(path).map_err(unwritable)?;
    if destination.exists {
        check_replaceable(path, &destination, values, dialect)?;
    }
    save(&destination, content, replaces).map_err(unwritable)
}

/// Keeps a later import from storing the secrets `names` in plaintext, and returns the file's first lines.
///
/// For an export with --host-copy or --before-restore, these lines are a comment with the names, which `env import
/// --before-restore` reads. For any other export, the result is empty, and the user is warned instead.
fn announce_secrets(names: &[String], arguments: &ExportVariables, output: &Output) -> String {
    if names.is_empty() {
        return String::new();
    }

    let listed = names.join(",");
    let has_file = target_file(arguments).is_some();
    let can_mark = (arguments.before_restore || arguments.host_copy) && (has_file || !output.is_json());
    if !can_mark {
        check::print(&[format!(
            "the file does not say what was encrypted; if you import it, add --secret {listed}"
        )]);
        return String::new();
    }

    if arguments.host_copy {
        check::print(&[format!(
            "only `env import --before-restore` reads what was encrypted; in any other import, add --secret {listed}"
        )]);
    }
    mark_secrets(names)
}

fn write_outage_copy(
    copy: &ExportedCopy,
    arguments: &ExportVariables,
    output: &mut Output,
) -> Result<(), Failure> {
    let text = copy.encode();
    let count = copy.variables.len();

    match target_file(arguments) {
        Some(path) => {
            let destination = Destination::of(path).map_err(failed(path))?;
            save(&destination, &text, arguments.force).map_err(failed(path))?;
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

/// The failure for a variable that no line in this dialect can express.
fn inexpressible(name: &str, dialect: Dialect) -> Failure {
    Failure::invalid(match dialect {
        Dialect::Common | Dialect::Phpdotenv | Dialect::Symfony => cause!(
            "nothing is exported, because phpdotenv and Symfony would not read the value of {name} alike"
        )
        .hint("choose one with --reader"),
        Dialect::Codeigniter => cause!("nothing is exported, because CodeIgniter would not read {name} back")
            .hint("give it a value of one line, without the text ${NAME}, and of at most 6000 bytes"),
        Dialect::Compose => cause!("nothing is exported, because Compose would not read {name} back")
            .hint("remove the control characters from its value"),
        Dialect::Cakephp => cause!("nothing is exported, because CakePHP would not read {name} back")
            .hint("avoid dots and a leading digit in its name, and backslashes and CR in its value"),
    })
}

/// Fails if the existing file has variables that the environment lacks. An import leaves some variables in the file,
/// which may then be their only copy.
fn check_replaceable(
    path: &Path,
    destination: &Destination,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Result<(), Failure> {
    let path = path.display();
    let bytes = destination
        .read(MAX_FILE_BYTES)
        .map_err(|error| Failure::invalid(cause!("cannot read {path}").because(error.to_string())))?;

    let dialects = [dialect, Dialect::Phpdotenv, Dialect::Symfony];
    let Some(entries) = dialects
        .into_iter()
        .find_map(|dialect| env_entries(&bytes, dialect).ok())
    else {
        let cause = cause!("{path} is not replaced, because it is not a valid .env file");
        return Err(Failure::invalid(
            cause.hint("export to another file, or delete this one"),
        ));
    };

    // An entry without `pieces` is a name without a value.
    let lost = entries
        .into_iter()
        .filter(|entry| entry.pieces.is_some() && !values.contains_key(&entry.name));
    let lost = listed(BTreeSet::from_iter(lost.map(|entry| entry.name)));
    if lost.is_empty() {
        return Ok(());
    }

    let cause = cause!("{path} is not replaced, because it has variables that the environment lacks: {lost}");
    Err(Failure::invalid(cause.hint(
        "export to another file and merge the two, or delete those lines if nothing needs them",
    )))
}

fn save(destination: &Destination, content: &str, replaces: bool) -> io::Result<()> {
    if destination.exists && !replaces {
        return Err(io::Error::other("it exists; add --force"));
    }
    if destination.is_public {
        let file = destination.real.display();
        check::print(&[format!("{file} stays readable for all users of this machine")]);
    }
    destination.write(content)
}
