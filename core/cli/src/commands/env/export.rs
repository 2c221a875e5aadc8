//! `cfgctl env export`.

mod before_restore;
mod outage_copy;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::path::Path;

use cfgstore_client::environment::{Stored, Text, resolve};
use cfgstore_client::{Client, Error, cause};
use cfgstore_common::listed;
use cfgstore_documents::{Dialect, env_entries, is_symfony_name};
use cfgstore_import::{MAX_FILE_BYTES, Reader, mark_secrets};
use cfgstore_link_fallback::ExportedCopy;
use cfgstore_write_warnings::is_secret_variable;
use serde_json::json;

use super::reading::Reading;
use crate::arguments::env::ExportVariables;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check;
use crate::steps::local::failed;
use cfgstore_site::application::Destination;
use cfgstore_site::application::printing::{is_for_symfony, line_for, targets_first};

pub async fn run(client: &Client, arguments: &ExportVariables, output: &mut Output) -> Result<(), Failure> {
    if arguments.outage_copy {
        let copy = outage_copy::read(client, &arguments.environment).await?;
        write_copy(&copy, arguments, output)?;
        outage_copy::note(client, &arguments.environment, &copy).await;
        return Ok(());
    }
    let (environment, dialect) = (&arguments.environment, Reader::dialect(arguments.reader));
    let reading = if arguments.before_restore {
        let displaced = before_restore::read(client.options(), environment).await?;
        Reading::of(client, environment, displaced)
    } else {
        Reading::new(client, environment, 0, arguments.host_copy).await?
    };
    if arguments.host_copy {
        before_restore::warn_if_displaced(client.options(), environment).await;
    }

    let (mut stored, mut omitted) = (reading.stored.clone(), Vec::new());
    for (name, value) in stored
        .iter_mut()
        .filter(|it| arguments.without_secrets && it.1.is_secret())
    {
        *value = Stored::Plain(Text::default());
        omitted.push(name.clone());
    }
    let mut chosen = Vec::from_iter(stored.iter().filter(|it| it.1.is_secret()).map(|it| it.0.clone()));
    let texts = reading.reveal(stored).await?;
    chosen.retain(|it| !is_secret_variable(it, &texts[it]));
    let heading = announce_secrets(&chosen, arguments, output);
    let values = resolve(environment, &texts).map_err(Error::from)?;
    let (mut file, mut resolved) = (heading, Vec::new());
    for name in targets_first(&texts) {
        let line = |text: &Text| line_for(name, text, &values, dialect);
        let line = line(&texts[name]).or_else(|| {
            resolved.push(name.clone());
            line(&Text::literal(&values[name]))
        });
        if omitted.contains(name) {
            file += "# This secret was not exported.\n";
        }
        file += &line.ok_or_else(|| unwritable(name, dialect))?;
    }
    let odd = Vec::from_iter(
        texts
            .keys()
            .filter(|it| is_for_symfony(dialect) && !is_symfony_name(it))
            .cloned(),
    );
    for (what, names) in [
        ("these secrets are empty in the file", &omitted),
        (
            "the file cannot express the references of these variables, and has their present values",
            &resolved,
        ),
        ("Symfony refuses a file with these names", &odd),
    ] {
        check::print(
            names
                .first()
                .map(|_| format!("{what}: {}", listed(names.clone())))
                .as_slice(),
        );
    }
    match arguments.file.as_deref().filter(|it| *it != Path::new("-")) {
        Some(path) => {
            let unwritable = |error: io::Error| {
                Failure::invalid(cause!("cannot write {}", path.display()).because(error.to_string()))
            };
            let destination = Destination::of(path).map_err(unwritable)?;
            if destination.exists {
                check_replaceable(path, &destination, &values, dialect)?;
            }
            save(&destination, &file, arguments.force).map_err(unwritable)?;
            output.print(
                format!("{} variables in {}", values.len(), path.display()),
                json!({ "count": values.len(), "omitted": omitted }),
            )
        }
        None if output.is_json() || io::stdout().is_terminal() => output.print(
            file.trim_end().to_owned(),
            json!({ "variables": values, "omitted": omitted }),
        ),
        None => Ok(output.styled_line(file.trim_end())?),
    }
}

/// Returns the file's first lines, and warns of the imports that would store these secrets in plaintext.
fn announce_secrets(names: &[String], arguments: &ExportVariables, output: &Output) -> String {
    if names.is_empty() {
        return String::new();
    }

    let listed = names.join(",");
    let has_file = arguments
        .file
        .as_deref()
        .is_some_and(|path| path != Path::new("-"));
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

fn write_copy(copy: &ExportedCopy, arguments: &ExportVariables, output: &mut Output) -> Result<(), Failure> {
    let (text, count) = (copy.encode(), copy.variables.len());
    match arguments.file.as_deref().filter(|it| *it != Path::new("-")) {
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

fn unwritable(name: &str, dialect: Dialect) -> Failure {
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

/// An import leaves some variables in the file, which may have their only copy.
fn check_replaceable(
    path: &Path,
    destination: &Destination,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Result<(), Failure> {
    let (read, path) = (destination.read(MAX_FILE_BYTES), path.display());
    let bytes = read.map_err(|it| Failure::invalid(cause!("cannot read {path}").because(it.to_string())))?;
    let dialects = [dialect, Dialect::Phpdotenv, Dialect::Symfony];
    let Some(entries) = dialects.into_iter().find_map(|it| env_entries(&bytes, it).ok()) else {
        let cause = cause!("{path} is not replaced, because it is not a valid .env file");
        return Err(Failure::invalid(
            cause.hint("export to another file, or delete this one"),
        ));
    };
    let lost = entries
        .into_iter()
        .filter(|it| it.pieces.is_some() && !values.contains_key(&it.name));
    let lost = listed(BTreeSet::from_iter(lost.map(|it| it.name)));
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
