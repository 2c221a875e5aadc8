//! `cfgctl env import`. The server merges the result with the edits in the store.

mod values;

mod files;

mod documents;
mod surprises;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use cfgstore_client::environment::{Name, check_name};
use cfgstore_client::environments::{Secrecy, VariableWrite, Variables, WriteVariablesRequest};
use cfgstore_client::variables::php::is_reserved;
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use serde_json::json;

use super::write::write;
use crate::arguments::Connection;
use crate::arguments::env::{ImportVariables, Reader};
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;
use crate::value::quoted;
use crate::views::check;
use files::{ABOVE_FILES, APP_ENV};
use values::{Import, Reading, Seen, Values};

/// Symfony's notes about its own work. With the first, it would let the files override the store.
const BOOKKEEPING: [&str; 2] = ["SYMFONY_DOTENV_VARS", "SYMFONY_DOTENV_PATH"];

pub async fn run(
    connection: &Connection,
    arguments: &ImportVariables,
    output: &mut Output,
) -> Result<(), Failure> {
    let (client, environment) = (&connect(connection)?, &arguments.environment);
    let (declared, stored) = match client.environment(environment).await {
        Err(error) if error.kind == ErrorKind::NotFound => Default::default(),
        found => (found?, client.variables(environment, 0).await?),
    };
    let path = arguments.path.as_deref().unwrap_or(Path::new("."));
    let dir = path.is_dir().then_some(path);
    let mut reading = Reading {
        secret: &arguments.secret,
        except: &arguments.except,
        reader: arguments.reader,
        lines: Vec::new(),
        given: Values::new(),
        stored: &stored,
    };
    let may_convert =
        dir.is_some() && stored.is_empty() || arguments.path.is_none() && !files::has(path, ".env");
    if may_convert && !arguments.no_documents || !arguments.documents.is_empty() {
        reading.given = documents::read(client, connection, arguments).await?;
    }
    let converts = !reading.given.is_empty();
    reading.given.extend(
        arguments
            .app_env
            .iter()
            .map(|it| Seen::literal(APP_ENV, it, "--app-env", ABOVE_FILES)),
    );
    let files = load(&mut reading, path)?;
    let mut values = reading.values()?;
    values.retain(|name, _| !BOOKKEEPING.contains(&name.as_str()));
    if files.is_empty() && !converts {
        return Err(Failure::invalid(
            cause!("{} has no .env file", path.display())
                .hint("name the application's directory, or one file"),
        ));
    }
    check_names(arguments, &values, &stored)?;
    let mut warnings = surprises::check(arguments, &reading, &values, dir, &files)?;
    let is_wanted = |name: &String| {
        check_name(name.as_bytes()).is_ok()
            && !is_reserved(name, &declared.allowed)
            && !arguments.except.contains(name)
    };
    let mut imports = reading.imports(&values, is_wanted);
    if !arguments.overwrite {
        keep_unresolved(
            client,
            environment,
            &reading,
            declared.may_reveal,
            &mut imports,
            is_wanted,
        )
        .await?;
    }
    warnings.extend(remarks(arguments, &values, &imports, &declared.allowed));
    check::refuse_if(arguments.writing.intent.strict, &warnings)?;
    if imports.is_empty() {
        check::print(&warnings);
        return match stored.is_empty() {
            true => Err(Failure::invalid(cause!(
                "{} has no variable to import",
                path.display()
            ))),
            false => output.print("nothing to change".to_owned(), json!({ "variables": [] })),
        };
    }
    let sources = HashMap::from_iter(values.into_iter().map(|(name, it)| (name, it.line.source)));
    let results = write(
        client,
        environment,
        request(arguments, imports),
        &arguments.writing,
        &sources,
        output,
    )
    .await?;
    check::print(&warnings);
    if stored.is_empty() && !arguments.writing.dry_run && !output.is_json() {
        let dir = dir
            .and_then(|it| std::path::absolute(it).ok())
            .filter(|_| !files.is_empty());
        let dir = dir.map_or("DIR".to_owned(), |it| quoted(it.to_string_lossy().into_owned()));
        let also = if converts {
            ", and remove cfgstore.env, which outranks a link"
        } else {
            ""
        };
        stderr::hint(&format!(
            "give the variables to the application with `sudo cfgctl env link {environment} {dir}`{also}"
        ));
        if results.iter().any(|it| it.secret) {
            stderr::hint(
                "before you delete the secrets from the files, save the store's one recovery key with `cfgctl env recovery-key FILE`",
            );
        }
    }
    Ok(())
}

/// Returns what an application gets from a file, or from those that `app_env` chooses in a directory, if they can be read.
pub fn own_values(path: &Path, app_env: Option<&String>) -> Option<BTreeMap<String, String>> {
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(path);
    let reader = files::readers(dir).first().copied().unwrap_or(Reader::Phpdotenv);
    let given = app_env
        .map(|it| Seen::literal(APP_ENV, it, "the store", ABOVE_FILES))
        .into_iter()
        .collect();
    let mut reading = Reading {
        secret: &[],
        except: &[],
        reader: Some(reader),
        lines: Vec::new(),
        given,
        stored: &Variables::new(),
    };
    load(&mut reading, path).ok()?.first()?;
    Some(
        reading
            .values()
            .ok()?
            .into_iter()
            .map(|(name, it)| (name, it.value()))
            .collect(),
    )
}

/// Chooses the reader, and returns the names of the files that it has read.
fn load(reading: &mut Reading<'_>, path: &Path) -> Result<Vec<String>, Failure> {
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(path);
    let readers = reading.reader.map_or_else(|| files::readers(dir), |it| vec![it]);
    reading.reader = readers.first().copied();
    let files = match path.is_dir() {
        true => reading.load_directory(path)?,
        false => vec![reading.load(path)?],
    };
    if let [_, other] = readers[..] {
        let (ours, theirs) = (
            reading.values()?,
            Reading {
                reader: Some(other),
                ..reading.clone()
            }
            .values()?,
        );
        let differing = theirs
            .into_iter()
            .filter(|(name, it)| ours.get(name).map(Seen::value) != Some(it.value()));
        let names = listed(differing.map(|it| it.0));
        if !names.is_empty() {
            let cause =
                cause!("vendor/symfony/dotenv is missing, and its version decides the value of {names}");
            return Err(Failure::invalid(cause.hint(
                "run `composer install`, or add --reader symfony or --reader symfony-legacy",
            )));
        }
    }
    Ok(files)
}

/// A misspelt --secret would leave a password in plaintext.
fn check_names(arguments: &ImportVariables, values: &Values, stored: &Variables) -> Result<(), Failure> {
    for name in arguments.secret.iter().chain(&arguments.plain) {
        check_name(name.as_bytes()).map_err(cfgstore_client::Error::from)?;
        if !values.contains_key(name) && !stored.contains_key(name) {
            return Err(Failure::invalid(
                cause!("the files have no variable {name}").hint("correct --secret or --plain"),
            ));
        } else if arguments.secret.contains(name) && arguments.plain.contains(name) {
            return Err(Failure::invalid(cause!(
                "{name} cannot be both --secret and --plain"
            )));
        }
    }
    Ok(())
}

/// A reference to a later line found nothing. It must not start to find a secret when that line is deleted.
async fn keep_unresolved(
    client: &Client,
    environment: &Name,
    reading: &Reading<'_>,
    may_reveal: bool,
    imports: &mut BTreeMap<String, Import>,
    is_wanted: impl Fn(&String) -> bool,
) -> Result<(), Failure> {
    let alone = Reading {
        stored: &Variables::new(),
        ..reading.clone()
    };
    let mut unresolved = alone.imports(&alone.values().unwrap_or_default(), is_wanted);
    let mut suspects = reading.stored.clone();
    suspects.retain(|name, stored| {
        let fits = |all: &BTreeMap<String, Import>| Some(all.get(name)?.text.uses().eq(stored.uses()));
        (fits(&unresolved), fits(imports)) == (Some(true), Some(false)) && (may_reveal || !stored.is_secret())
    });
    for (name, text) in client.reveal(environment, suspects).await? {
        imports.extend(unresolved.remove_entry(&name).filter(|it| it.1.text == text));
    }
    Ok(())
}

/// Names the variables that are left out, or that may not be stored as their author meant them.
fn remarks(
    arguments: &ImportVariables,
    values: &Values,
    imports: &BTreeMap<String, Import>,
    allowed: &[String],
) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<&str>>::new();
    for (name, seen) in values.iter().filter(|it| !arguments.except.contains(it.0)) {
        let remark = match imports.get(name) {
            None if check_name(name.as_bytes()).is_err() => (
                "these names are not valid, and stay in the file",
                "keep their lines",
            ),
            None if is_reserved(name, allowed) => (
                "these names are reserved, and stay in the file",
                "keep their lines, or run `cfgctl env allow` and import again",
            ),
            None => (
                "only the application can resolve the $(command) or reference in these variables, so they stay in the file",
                "keep their lines, or use `cfgctl env set`",
            ),
            Some(_)
                if std::env::var_os(name).is_some_and(|it| it != *seen.value())
                    && seen.line.precedence < ABOVE_FILES =>
            {
                (
                    "this shell has other values for these variables",
                    "if the application gets those too, store them with `cfgctl env set`",
                )
            }
            Some(it) if it.is_detached => (
                "these variables keep today's text, because they refer to a later, overridden or reserved one",
                "`cfgctl env set` can store a reference",
            ),
            Some(_) if seen.lacks_target => (
                "these variables refer to one that the files do not define, and are stored as if it were unset",
                "if the web server sets it, correct them with `cfgctl env set`",
            ),
            Some(it)
                if [":?", ":-"].iter().any(|form| {
                    it.text
                        .template()
                        .split("${$}{")
                        .skip(1)
                        .any(|it| it.contains(form))
                }) =>
            {
                (
                    "${NAME:-text} or ${NAME:?text} stays text in these variables",
                    "if Docker Compose reads the file, --reader symfony-legacy resolves both",
                )
            }
            Some(_) => continue,
        };
        groups.entry(remark).or_default().push(name);
    }
    groups
        .iter()
        .map(|((what, hint), names)| format!("{what}: {}; {hint}", names.join(", ")))
        .collect()
}

fn request(arguments: &ImportVariables, imports: BTreeMap<String, Import>) -> WriteVariablesRequest {
    let variables = imports.into_iter().map(|(name, it)| {
        let secrecy = match it.is_secret || arguments.secret.contains(&name) {
            _ if arguments.plain.contains(&name) => Secrecy::Plain,
            true => Secrecy::Secret,
            false => Secrecy::Automatic,
        };
        VariableWrite {
            name,
            template: Some(it.text.template()),
            secrecy: secrecy.into(),
            precedence: it.precedence,
            ..Default::default()
        }
    });
    WriteVariablesRequest {
        variables: variables.collect(),
        create: true,
        import: true,
        overwrite: arguments.overwrite,
        ..Default::default()
    }
}
