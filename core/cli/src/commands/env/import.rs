//! `cfgctl env import` finds the files and documents, and gives them to `cfgstore_import`.

mod documents;
#[path = "../../../../site/src/application/loading.rs"]
mod files;

#[path = "../../../../site/src/application/surprises.rs"]
mod surprises;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::environments::{Variables, WriteVariablesRequest};
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_import::{APP_ENV, Choices, DUMP, Plan, Reader, Reading, Seen, Tool, Values};
use cfgstore_links::deployment::Directory;
use cfgstore_links::file::readable_links;
use cfgstore_links::{Link, dotenv};
use cfgstore_os::Machine;
use cfgstore_saved::Lack;
use serde_json::json;

use super::compose;
use super::framework::Sources;
use super::write::write;
use crate::arguments::Connection;
use crate::arguments::env::{Framework, ImportVariables};
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;
use crate::value::quoted;
use crate::views::check;
use crate::views::host_copy::with_source;
use crate::views::host_server::HostServer;
use crate::{question, stderr};

/// An import that has not been written yet.
pub struct Prepared {
    pub request: WriteVariablesRequest,
    pub warnings: Vec<String>,
    /// The file of each variable.
    sources: HashMap<String, String>,
    files: Vec<String>,
    is_first: bool,
    converts: bool,
}

/// `chosen` are the files of a directory, if the reader must not choose them.
pub async fn prepare(
    client: &Client,
    connection: &Connection,
    arguments: &ImportVariables,
    chosen: &[String],
    output: &Output,
) -> Result<Prepared, Failure> {
    let environment = &arguments.environment;
    let (declared, stored) = match client.environment(environment).await {
        Err(error) if error.kind == ErrorKind::NotFound => Default::default(),
        found => (found?, client.variables(environment, 0).await?),
    };
    let path = arguments.path.as_deref().unwrap_or(Path::new("."));
    let dir = path.is_dir().then_some(path);
    let choices = Choices {
        tool: Tool::Cfgctl,
        reader: arguments.reader,
        app_env: arguments.app_env.clone(),
        secret: arguments.secret.clone(),
        plain: arguments.plain.clone(),
        except: arguments.except.clone(),
        overwrite: arguments.overwrite,
    };
    let (mut reading, mut converts) = (Reading::new(&choices, &stored), false);
    let may_convert =
        dir.is_some() && stored.is_empty() || arguments.path.is_none() && !files::has(path, ".env");
    if may_convert && !arguments.no_documents || !arguments.documents.is_empty() {
        for (name, seen) in documents::read(client, connection, arguments).await? {
            reading.given.entry(name).or_insert(seen);
            converts = true;
        }
    }
    let files = load(&mut reading, path, chosen)?;
    if stored.is_empty() || reading.reader != Some(Reader::Compose) {
        check::print(&compare_with_compose(path, &files, reading.reader));
    }
    if files.is_empty() && !converts {
        return Err(Failure::invalid(
            cause!("{} has no .env file", path.display())
                .hint("name the application's directory, or one file"),
        ));
    }
    // `secrets:decrypt-to-local` copies the vault into a file. A stored copy would hide each later rotation.
    let (mut choices, values) = (choices.clone(), reading.values()?);
    let (overriding, in_vault): (Vec<_>, Vec<_>) =
        files::vault(&values, path).into_iter().partition(|name| {
            stored.contains_key(name) || values.get(name).is_some_and(|it| it.line.source == ".env.local")
        });
    choices.except.extend(in_vault.clone());
    reading.choices = &choices;
    let plan = Plan::new(&reading, declared)?;
    let mut warnings = surprises::check(arguments, &reading, &plan.values, dir, &files)?;
    if stored.is_empty() && !in_vault.is_empty() {
        warnings.push(format!(
            "these variables are in a vault in config/secrets, and are not imported: {}; keep its decryption key, and any lines for them, such as those that `secrets:decrypt-to-local` writes",
            in_vault.join(", ")
        ));
    }
    if !overriding.is_empty() && !output.is_json() {
        stderr::hint(&format!(
            "{environment} outranks Symfony's vault for {}; remove each from the vault, or with `cfgctl env unset`",
            listed(overriding)
        ));
    }
    let sources = HashMap::from_iter(
        plan.values
            .iter()
            .map(|(name, it)| (name.clone(), it.line.source.clone())),
    );
    let revealed = client.reveal(environment, plan.to_reveal.clone()).await?;
    let (request, remarks) = plan.finish(&choices, revealed);
    warnings.extend(remarks);
    Ok(Prepared {
        request,
        warnings,
        sources,
        files,
        is_first: stored.is_empty(),
        converts,
    })
}

pub async fn run(
    connection: &Connection,
    arguments: &ImportVariables,
    output: &mut Output,
) -> Result<(), Failure> {
    let (client, environment) = (&connect(connection)?, &arguments.environment);
    let path = arguments.path.as_deref().unwrap_or(Path::new("."));
    let dir = path.is_dir().then_some(path);
    if let Some(framework @ (Framework::Codeigniter | Framework::Cakephp)) =
        dir.filter(|_| arguments.reader.is_none()).map(Framework::of)
    {
        let name = framework.name();
        check::print(&[format!(
            "{name} has its own way to read a dotenv file, which only `sudo cfgctl env setup ENV DIR` and --reader follow"
        )]);
    }
    let Prepared {
        request,
        warnings,
        sources,
        files,
        is_first,
        converts,
    } = prepare(client, connection, arguments, &[], output).await?;
    check::refuse_if(arguments.writing.intent.strict, &warnings)?;
    if request.variables.is_empty() {
        check::print(&warnings);
        return match is_first {
            true => Err(Failure::invalid(cause!(
                "{} has no variable to import",
                path.display()
            ))),
            false => output.print("nothing to change".to_owned(), json!({ "variables": [] })),
        };
    }
    if is_first {
        warn_of_saved_copy(client, environment, &sources, arguments.writing.dry_run)?;
    }
    let results = write(client, environment, request, &arguments.writing, &sources, output).await?;
    check::print(&warnings);
    if results.iter().any(|it| it.secret) {
        warn_of_other_users(client, environment, path, output).await;
    }
    if is_first && !arguments.writing.dry_run && !output.is_json() {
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
            "give the variables to the application with {}{also}",
            Machine::this().link(environment.as_str(), &dir)
        ));
        if results.iter().any(|it| it.secret) {
            stderr::hint(
                "before you delete the secrets from the files, save the store's one recovery key with `cfgctl env recovery-key FILE`",
            );
        }
    }
    Ok(())
}

/// A container's variables outrank what its framework reads from the same file.
fn compare_with_compose(path: &Path, imported: &[String], reader: Option<Reader>) -> Vec<String> {
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(path);
    let compare = |file: compose::EnvFile| {
        let name = imported.iter().find(|it| file.is(&dir.join(it)))?;
        let read = |reader| {
            values_from(
                &dir.join(name),
                None,
                &Sources {
                    reader,
                    files: Vec::new(),
                },
            )
        };
        let ours = read(reader.filter(|it| *it != Reader::Compose))?;
        let names = match read(Some(Reader::Compose)) {
            _ if file.is_raw => {
                return Some(format!(
                    "Compose passes {name} on with `format: raw`, so containers have its quotes and comments in their values; compare the result with `docker compose config`"
                ));
            }
            Some(theirs) => listed(
                theirs
                    .into_iter()
                    .filter(|(name, it)| ours.get(name).map(Seen::value) != Some(it.value()))
                    .map(|it| it.0),
            ),
            None => "some lines".to_owned(),
        };
        let advice = match reader {
            Some(Reader::Compose) => {
                "Compose's values are imported, so if PHP runs outside the containers, name its --reader"
            }
            _ => "to store what the containers have, add --reader compose",
        };
        (!names.is_empty()).then(|| {
            format!(
                "{name} is an env_file of Compose, which reads {names} differently than PHP does; {advice}"
            )
        })
    };
    let real = dir.join(".").canonicalize().unwrap_or_default();
    // A project often keeps such a file in a folder such as docker/php.
    let named = BTreeSet::from_iter(real.ancestors().take(3).flat_map(compose::env_files));
    named.into_iter().filter_map(compare).collect()
}

/// The secrets are readable from now on, even before the directory has its link.
async fn warn_of_other_users(client: &Client, environment: &Name, path: &Path, output: &mut Output) {
    let Some(server) = HostServer::of(client.options()).await else {
        return;
    };
    let mut links = readable_links();
    if links.iter().all(|it| it.environment() != environment.as_str())
        && let Ok(path) = std::path::absolute(path)
        && let Ok(directory) = Directory::named(path.parent().filter(|_| path.is_file()).unwrap_or(&path))
    {
        links.push(Link {
            directory: directory.path,
            target: environment.to_string(),
        });
    }
    for warning in server.warnings(&links, &BTreeSet::new(), Some(environment)) {
        output.warn(&format!("warning: {warning}"));
    }
}

/// Returns what an application gets from a file, or from those that `app_env` chooses in a directory, if they can be read.
pub fn own_values(path: &Path, app_env: Option<&String>) -> Option<Values> {
    values_from(path, app_env, &Sources::default())
}

/// Returns the reader of a directory, and all files that have its values.
pub fn find_files(dir: &Path, app_env: Option<&String>, sources: &Sources) -> Result<Sources, Failure> {
    let choices = Choices {
        tool: Tool::Cfgctl,
        reader: sources.reader,
        app_env: app_env.cloned(),
        ..Choices::default()
    };
    let stored = Variables::new();
    let mut reading = Reading::new(&choices, &stored);
    let mut files = load(&mut reading, dir, &sources.files)?;
    // The next dump is made from the files that this one hides.
    if files == [DUMP] && sources.files.is_empty() {
        let hidden = dotenv::files(dir, reading.values()?.get(APP_ENV).map(Seen::value).as_deref());
        files.splice(
            ..0,
            hidden
                .iter()
                .filter_map(|it| Some(it.file_name()?.to_str()?.to_owned())),
        );
    }
    Ok(Sources {
        reader: reading.reader,
        files,
    })
}

/// Like [`own_values`], with a known reader or known files.
pub fn values_from(path: &Path, app_env: Option<&String>, sources: &Sources) -> Option<Values> {
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(path);
    let reader = sources
        .reader
        .or_else(|| files::readers(dir).first().copied())
        .unwrap_or(Reader::Phpdotenv);
    let choices = Choices {
        tool: Tool::Cfgctl,
        reader: Some(reader),
        app_env: app_env.cloned(),
        ..Choices::default()
    };
    let stored = Variables::new();
    let mut reading = Reading::new(&choices, &stored);
    load(&mut reading, path, &sources.files).ok()?.first()?;
    let mut values = reading.values().ok()?;
    // A dump also has the values of the lines that an import cannot resolve.
    reading
        .given
        .retain(|name, it| values.get(name).map(Seen::value) != Some(it.value()));
    values.append(&mut reading.given);
    Some(values)
}

/// Chooses the reader, and returns the names of the files that it has read.
fn load(reading: &mut Reading<'_>, path: &Path, chosen: &[String]) -> Result<Vec<String>, Failure> {
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(path);
    let readers = reading.reader.map_or_else(|| files::readers(dir), |it| vec![it]);
    reading.reader = readers.first().copied();
    let files = match path.is_dir() {
        true if chosen.is_empty() => files::load_directory(reading, path)?,
        true => {
            files::load_existing(reading, path, chosen)?;
            chosen.iter().filter(|it| files::has(path, it)).cloned().collect()
        }
        false => vec![files::load(reading, path)?],
    };
    if let [_, other] = readers[..] {
        let mut alternative = reading.clone();
        alternative.reader = Some(other);
        let (ours, theirs) = (reading.values()?, alternative.values()?);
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

/// After the loss of a store, a site's saved copy may be the only place of its secrets.
fn warn_of_saved_copy(
    client: &Client,
    environment: &Name,
    imported: &HashMap<String, String>,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let saved = with_source(client.options().clone(), |it| it.saved_copy(environment).ok()?).flatten();
    let Some(saved) = saved.filter(|it| it.stands_in == Some(Lack::Environment)) else {
        return Ok(());
    };
    let names = cfgstore_local::environment::Variables::of_saved(environment, &saved)?
        .stored
        .into_keys();
    let lost = listed(names.filter(|it| !imported.contains_key(it)));
    if !lost.is_empty() {
        check::print(&[format!(
            "this import replaces the saved copy on which this host's site runs, and lacks its {lost}; instead import the file of `sudo cfgctl env export {environment} --host-copy -o last.env`"
        )]);
        if !is_dry_run && question::is_typed_at_shell() {
            question::confirm_warning("Lose these values?")?;
        }
    }
    Ok(())
}
