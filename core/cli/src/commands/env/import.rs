//! `cfgctl env import` finds the files and documents, and gives them to `cfgstore_import`.

mod documents;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::environments::{VariableResult, WriteVariablesRequest};
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_import::{Choices, Comments, Plan, Reader, Reading, Tool};
use cfgstore_link_fallback::Lack;
use cfgstore_links::deployment::Directory;
use cfgstore_links::file::readable_links;
use cfgstore_links::{Link, Links};
use cfgstore_os::Machine;
use cfgstore_site::access::SiteReader;
use cfgstore_site::application::{self, Framework, Imported};
use cfgstore_site::host_server::{HostServer, with_source};
use cfgstore_site::wording::name_of_framework;
use serde_json::json;

use super::write::write;
use crate::arguments::Connection;
use crate::arguments::env::ImportVariables;
use crate::clients::connect;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::steps::check;
use crate::value::quoted;
use crate::{question, stderr};

/// An import that has not been written yet.
pub struct Prepared {
    pub request: WriteVariablesRequest,
    pub warnings: Vec<String>,
    pub comments: Comments,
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
    site: &SiteReader,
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
        descriptions: arguments.descriptions,
    };
    let (mut reading, mut converts) = (Reading::new(&choices, &stored), false);
    let may_convert =
        dir.is_some() && stored.is_empty() || arguments.path.is_none() && !application::has(path, ".env");
    if may_convert && !arguments.no_documents || !arguments.documents.is_empty() {
        for (name, seen) in documents::read(client, connection, arguments).await? {
            reading.given.entry(name).or_insert(seen);
            converts = true;
        }
    }
    let files = load(site, &mut reading, path, chosen)?;
    if stored.is_empty() || reading.reader != Some(Reader::Compose) {
        let imported = Imported {
            site,
            reading: &reading,
            path,
            files: &files,
        };
        check::print(&imported.compare_with_compose());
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
        application::vault(&values, path).into_iter().partition(|name| {
            stored.contains_key(name) || values.get(name).is_some_and(|it| it.line.source == ".env.local")
        });
    choices.except.extend(in_vault.clone());
    if arguments.before_restore {
        let is_undecided = |name: &&String| {
            values.contains_key(*name) && !choices.plain.contains(name) && !choices.except.contains(name)
        };
        let marked = reading.marked_secrets.iter().filter(is_undecided);
        choices.secret.extend(marked.cloned());
    }
    reading.choices = &choices;
    let plan = Plan::new(&reading, declared)?;
    let has_production_file = dir.is_some_and(|dir| application::has(dir, ".env.production"));
    let mut warnings = reading.surprises(environment, &plan.values, has_production_file)?;
    if dir.is_some() {
        let imported = Imported {
            site,
            reading: &reading,
            path,
            files: &files,
        };
        imported.check_link(environment)?;
        warnings.extend(imported.surprises(&plan.values).iter().map(ToString::to_string));
    }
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
    let (mut request, remarks) = plan.finish(&choices, revealed);
    warnings.extend(remarks);
    if arguments.before_restore {
        check_complete(arguments, &sources, &request)?;
    }

    // An import would skip a value that the last one had, and would outrank the application's files from then on.
    if arguments.before_restore && !stored.is_empty() {
        request.import = false;
        request.overwrite = false;
        request.left_out.clear();
    }

    let comments = Comments::of(&reading, &mut warnings);
    Ok(Prepared {
        request,
        warnings,
        comments,
        sources,
        files,
        is_first: stored.is_empty(),
        converts,
    })
}

/// The file may be the last place of its values, and is deleted after a successful import.
fn check_complete(
    arguments: &ImportVariables,
    sources: &HashMap<String, String>,
    request: &WriteVariablesRequest,
) -> Result<(), Failure> {
    if sources.is_empty() {
        let message = cause!("nothing is imported, because the input has no variables");
        return Err(Failure::invalid(
            message.hint("check that the export has succeeded"),
        ));
    }

    let mut left_out = BTreeSet::from_iter(sources.keys().filter(|name| !arguments.except.contains(name)));
    for variable in &request.variables {
        left_out.remove(&variable.name);
    }
    if left_out.is_empty() {
        return Ok(());
    }

    let (environment, names) = (&arguments.environment, listed(left_out.into_iter().cloned()));
    let message = cause!("nothing is imported, because these variables would be left out: {names}");
    Err(Failure::invalid(message.hint(format!(
        "for a reserved name, run `cfgctl env allow {environment} NAME` and import again; give up any other with --except NAME"
    ))))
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
        let name = name_of_framework(framework);
        check::print(&[format!(
            "{name} has its own way to read a dotenv file, which only `sudo cfgctl env setup ENV DIR` and --reader follow"
        )]);
    }
    let Prepared {
        request,
        warnings,
        comments,
        sources,
        files,
        is_first,
        converts,
    } = prepare(client, connection, arguments, &reader_for(path), &[], output).await?;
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
    if arguments.writing.dry_run {
        return print_descriptions(&comments, &results, output);
    }
    store_descriptions(client, environment, &comments, &results, output).await
}

/// Shows the comments before they are stored, because they may hold old passwords.
pub fn print_descriptions(
    comments: &Comments,
    variables: &[VariableResult],
    output: &mut Output,
) -> Result<(), Failure> {
    let row = |variable: &VariableResult| Some([variable.name.clone(), comments.text(variable)?.clone()]);
    let rows = Vec::from_iter(variables.iter().filter_map(row));
    if !rows.is_empty() && !output.is_json() {
        output.line("descriptions:")?;
        output.table("  ", rows)?;
    }
    Ok(())
}

pub async fn store_descriptions(
    client: &Client,
    environment: &Name,
    comments: &Comments,
    variables: &[VariableResult],
    output: &mut Output,
) -> Result<(), Failure> {
    let descriptions = comments.descriptions(environment, variables);
    if descriptions.is_empty() {
        return Ok(());
    }

    let changed = client.describe_keys(descriptions).await.map_err(|error| {
        let is_old = error.kind == ErrorKind::Unsupported;
        let failure = Failure::from(error).explained("only the descriptions are missing from this import");
        if is_old {
            return failure.with_hint("upgrade all members, and repeat `cfgctl env import --descriptions`");
        }
        failure
    })?;
    if !output.is_json() {
        output.line(&format!("descriptions added or changed: {changed}"))?;
    }
    Ok(())
}

/// A linked directory may have files that only the users of its link can read.
fn reader_for(path: &Path) -> SiteReader {
    let links = Links::new(readable_links());
    let place = std::path::absolute(path)
        .ok()
        .and_then(|path| links.covering(&path));
    place
        .map(|place| SiteReader::of_link(&place.link))
        .unwrap_or_default()
}

/// Returns the names of the files that it has read.
fn load(
    site: &SiteReader,
    reading: &mut Reading<'_>,
    path: &Path,
    chosen: &[String],
) -> Result<Vec<String>, Failure> {
    if path.is_dir() {
        return Ok(application::load_directory(site, reading, path, chosen)?);
    }
    let bytes = if path == Path::new("-") {
        Input::of_file(path)?.bytes
    } else {
        application::read_named(site, path)?
    };
    Ok(vec![application::load_file(site, reading, path, &bytes)?])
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
    for warning in server.exposures_of(environment, &links) {
        output.warn(&format!("warning: {warning}"));
    }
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
