//! `cfgctl env import`: stores an application's dotenv files, and any JSON documents that it has used as variables, in
//! an environment.
//!
//! This file finds the sources and talks to the store and the user. `cfgstore_import` works out what the application
//! sees in them, and what to encrypt. `env setup` imports through [`prepare_import`] too.
//!
//! The *documents* are keys with JSON objects, which PHP's setting `cfgstore.env` turns into variables.

mod documents;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::environments::{VariableResult, VariableWrite, Variables, WriteVariablesRequest};
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::join_abbreviated;
use cfgstore_import::{Comments, DotenvFiles, DotenvLibrary, ImportOptions, ImportPlan, Tool, Values};
use cfgstore_link_values::disk::FallbackReason;
use cfgstore_links::deployment::LinkDirectory;
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{Link, Links};
use cfgstore_os::Machine;
use cfgstore_site::access::SiteReader;
use cfgstore_site::application::{self, Framework, ImportedFiles};
use cfgstore_site::host_server::{HostServer, with_host_copy};
use cfgstore_site::wording::name_of_framework;
use serde_json::json;

use super::wording::{Hint, Warning};
use super::write::write_and_report;
use crate::arguments::Connection;
use crate::arguments::env::{ImportVariables, Writing};
use crate::clients::connect;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::stderr;
use crate::steps::check;
use crate::value::quoted;

/// An import that has not been written yet.
pub struct PreparedImport {
    pub request: WriteVariablesRequest,
    pub warnings: Vec<String>,
    /// The comments above the variables, which can become their descriptions.
    pub comments: Comments,
    /// The file of each variable.
    sources: HashMap<String, String>,
    /// The names of the files that were read.
    files: Vec<String>,
    /// Whether the environment has no variables yet.
    is_first_import: bool,
    /// Whether some variables come from the JSON documents of PHP's setting `cfgstore.env`.
    converts_documents: bool,
}

/// Reads the sources and builds the request, but writes nothing. If `chosen_files` is empty, the files of a directory
/// are chosen as the application's dotenv library would.
pub async fn prepare_import(
    client: &Client,
    connection: &Connection,
    arguments: &ImportVariables,
    site: &SiteReader,
    chosen_files: &[String],
    output: &Output,
) -> Result<PreparedImport, Failure> {
    let environment = &arguments.environment;
    // A new environment has no declaration and no variables. Revision 0 is the newest.
    let (declared, stored) = match client.environment(environment).await {
        Err(error) if error.kind == ErrorKind::NotFound => Default::default(),
        declared => (declared?, client.variables(environment, 0).await?),
    };
    let is_first_import = stored.is_empty();
    let path = arguments.path.as_deref().unwrap_or(Path::new("."));
    let is_directory = path.is_dir();

    // Read the documents, which outrank the files, and then the files. Documents that the user has named are always
    // read. The usual ones are looked for in two cases: at the first import of a directory, or if no path is given and
    // the working directory has no `.env`.
    let choices = import_choices(arguments);
    let mut dotenv = DotenvFiles::new(&choices, &stored);
    let mut converts_documents = false;
    let may_have_documents = (is_directory && is_first_import)
        || (arguments.path.is_none() && !application::has_file(path, ".env"));
    if (may_have_documents && !arguments.no_documents) || !arguments.documents.is_empty() {
        for (name, seen) in documents::read_variables(client, connection, arguments).await? {
            dotenv.given.entry(name).or_insert(seen);
            converts_documents = true;
        }
    }
    let files = load_files(site, &mut dotenv, path, chosen_files)?;

    // Warn where Docker Compose would read the files differently.
    if is_first_import || dotenv.reader != Some(DotenvLibrary::Compose) {
        let imported = ImportedFiles {
            site,
            reading: &dotenv,
            path,
            files: &files,
        };
        check::advise(arguments.writing.intent.caution, &imported.compare_with_compose())?;
    }
    if files.is_empty() && !converts_documents {
        return Err(Failure::invalid(
            cause!("{} has no .env file", path.display())
                .hint("name the application's directory, or one file"),
        ));
    }

    // Extend the user's choices. Leave out the names in Symfony's vault, which is that framework's own store of
    // secrets. With --before-restore, also encrypt the variables that a comment in the exported file lists as secrets.
    let values = dotenv.values()?;
    let vault = VaultVariables::find(&values, &stored, path);
    let mut choices = choices.clone();
    choices.except.extend(vault.left_out.clone());
    if arguments.before_restore {
        encrypt_marked_secrets(&mut choices, &dotenv.marked_secrets, &values);
    }
    dotenv.choices = &choices;
    let plan = ImportPlan::new(&dotenv, declared)?;

    // Collect the warnings.
    let has_production_file = is_directory && application::has_file(path, ".env.production");
    let mut warnings = dotenv.check_target_environment(environment, &plan.values, has_production_file)?;
    if is_directory {
        let imported = ImportedFiles {
            site,
            reading: &dotenv,
            path,
            files: &files,
        };
        imported.check_linked_environment(environment)?;
        warnings.extend(
            imported
                .find_warnings(&plan.values)
                .iter()
                .map(ToString::to_string),
        );
    }
    if is_first_import && !vault.left_out.is_empty() {
        let names = vault.left_out.join(", ");
        warnings.push(Warning::LeftInVault { names }.to_string());
    }
    if !vault.outranked.is_empty() && !output.is_json() {
        let names = join_abbreviated(vault.outranked);
        Hint::ResolveVaultConflict { environment, names }.print();
    }

    // Build the request.
    let source_of_each = plan
        .values
        .iter()
        .map(|(name, seen)| (name.clone(), seen.line.source.clone()));
    let sources = HashMap::from_iter(source_of_each);
    let revealed = client.reveal(environment, plan.to_reveal.clone()).await?;
    let (mut request, plan_warnings) = plan.finish(&choices, revealed);
    warnings.extend(plan_warnings);
    if arguments.before_restore {
        check_complete(arguments, &sources, &request)?;
    }

    if arguments.before_restore && !is_first_import {
        let is_deleted = |name: &&String| {
            stored.contains_key(*name) && !sources.contains_key(*name) && !arguments.except.contains(*name)
        };
        turn_into_edits(&mut request, dotenv.marked_deletions.iter().filter(is_deleted));
    }

    let comments = Comments::of(&dotenv, &mut warnings);
    Ok(PreparedImport {
        request,
        warnings,
        comments,
        sources,
        files,
        is_first_import,
        converts_documents,
    })
}

/// Makes the request of `--before-restore`, which brings back the values that restoring a backup has reverted. They are
/// written as `env set` would write them, because an import has two unwanted effects: it skips each value that equals
/// the last import's, and its values would outrank the application's files in later imports.
fn turn_into_edits<'a>(request: &mut WriteVariablesRequest, deleted: impl Iterator<Item = &'a String>) {
    request.import = false;
    request.overwrite = false;
    request.left_out.clear();
    request.variables.extend(deleted.map(|name| VariableWrite {
        name: name.clone(),
        delete: true,
        ..Default::default()
    }));
}

fn import_choices(arguments: &ImportVariables) -> ImportOptions {
    ImportOptions {
        tool: Tool::Cfgctl,
        reader: arguments.reader,
        app_env: arguments.app_env.clone(),
        secret: arguments.secret.clone(),
        plain: arguments.plain.clone(),
        except: arguments.except.clone(),
        overwrite: arguments.overwrite,
        descriptions: arguments.descriptions,
    }
}

/// The names in a Symfony application's own vault of secrets.
struct VaultVariables {
    /// The names that the store or `.env.local` defines too. Those values win over the vault's.
    outranked: Vec<String>,
    /// The other names. They are not imported, even if Symfony's `secrets:decrypt-to-local` has copied them into a
    /// file, because a stored value would hide each later change in the vault.
    left_out: Vec<String>,
}

impl VaultVariables {
    fn find(values: &Values, stored: &Variables, directory: &Path) -> VaultVariables {
        let is_outranked = |name: &String| {
            stored.contains_key(name)
                || values
                    .get(name)
                    .is_some_and(|seen| seen.line.source == ".env.local")
        };
        let (outranked, left_out) = application::list_vault_secrets(values, directory)
            .into_iter()
            .partition(is_outranked);
        VaultVariables { outranked, left_out }
    }
}

/// Adds the `marked` names to the variables to encrypt, unless the user has chosen otherwise. An export for recovery
/// marks the variables that were encrypted.
fn encrypt_marked_secrets(choices: &mut ImportOptions, marked: &BTreeSet<String>, values: &Values) {
    for name in marked {
        let is_decided = choices.plain.contains(name) || choices.except.contains(name);
        if values.contains_key(name) && !is_decided {
            choices.secret.push(name.clone());
        }
    }
}

/// Fails unless `--before-restore` imports every variable of its file. The file may be the last copy of these values,
/// and the user deletes it after a successful import.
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

    let environment = &arguments.environment;
    let names = join_abbreviated(left_out.into_iter().cloned());
    let message = cause!("nothing is imported, because these variables would be left out: {names}");
    Err(Failure::invalid(message.hint(format!(
        "for a reserved name, run `cfgctl env allow {environment} NAME` and import again; give up any other with --except NAME"
    ))))
}

/// Runs `cfgctl env import`: prepares the import, writes it, and prints warnings and next steps.
pub async fn run(
    connection: &Connection,
    arguments: &ImportVariables,
    output: &mut Output,
) -> Result<(), Failure> {
    let client = &connect(connection)?;
    let environment = &arguments.environment;
    let is_dry_run = arguments.writing.dry_run;
    let path = arguments.path.as_deref().unwrap_or(Path::new("."));
    let is_directory = path.is_dir();

    if is_directory
        && arguments.reader.is_none()
        && let framework @ (Framework::Codeigniter | Framework::Cakephp) = Framework::of(path)
    {
        let framework = name_of_framework(framework);
        check::advise(
            arguments.writing.intent.caution,
            &[Warning::OwnDotenvReader { framework }],
        )?;
    }

    let chosen_files = &[];
    let import = prepare_import(
        client,
        connection,
        arguments,
        &site_reader_for(path),
        chosen_files,
        output,
    )
    .await?;
    check::refuse_warnings_if_strict(arguments.writing.intent.caution.strict, &import.warnings)?;
    if import.request.variables.is_empty() {
        check::print(&import.warnings);
        if import.is_first_import {
            return Err(Failure::invalid(cause!(
                "{} has no variable to import",
                path.display()
            )));
        }
        return output.print("nothing to change".to_owned(), json!({ "variables": [] }));
    }
    if import.is_first_import {
        protect_saved_copy(client, environment, &import.sources, &arguments.writing)?;
    }

    let results = write_and_report(
        client,
        environment,
        import.request,
        &arguments.writing,
        &import.sources,
        output,
    )
    .await?;
    check::print(&import.warnings);

    let has_secrets = results.iter().any(|variable| variable.secret);
    if has_secrets {
        warn_of_other_users(client, environment, path, output).await;
    }
    if import.is_first_import && !is_dry_run && !output.is_json() {
        let directory = (is_directory && !import.files.is_empty()).then_some(path);
        suggest_link(environment, directory, import.converts_documents);
        if has_secrets {
            Hint::SaveRecoveryKey.print();
        }
    }

    if is_dry_run {
        return print_descriptions(&import.comments, &results, output);
    }
    store_descriptions(client, environment, &import.comments, &results, output).await
}

/// Prints the command that links `directory`, because an import alone changes nothing for the application.
fn suggest_link(environment: &Name, directory: Option<&Path>, converts_documents: bool) {
    let directory = match directory.map(std::path::absolute) {
        Some(Ok(absolute)) => quoted(absolute.to_string_lossy().into_owned()),
        _ => "DIR".to_owned(),
    };
    let also = if converts_documents {
        ", and remove cfgstore.env, which outranks a link"
    } else {
        ""
    };

    stderr::hint(&format!(
        "give the variables to the application with {}{also}",
        Machine::detect().link_hint(environment.as_str(), &directory)
    ));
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

/// Stores the files' comments as the descriptions of the imported variables.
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
        Failure::from(error).explained("only the descriptions are missing from this import")
    })?;
    if !output.is_json() {
        output.line(&format!("descriptions added or changed: {changed}"))?;
    }
    Ok(())
}

/// Returns the reader for the files at `path`. A linked directory may have files that only the users of its link can
/// read.
fn site_reader_for(path: &Path) -> SiteReader {
    let links = Links::new(read_links_or_empty());
    let place = std::path::absolute(path)
        .ok()
        .and_then(|path| links.find_covering(&path));
    place
        .map(|place| SiteReader::for_link(&place.link))
        .unwrap_or_default()
}

/// Adds the files of a directory, one file or standard input to `dotenv`, and returns the names of the files.
fn load_files(
    site: &SiteReader,
    dotenv: &mut DotenvFiles<'_>,
    path: &Path,
    chosen: &[String],
) -> Result<Vec<String>, Failure> {
    if path.is_dir() {
        return Ok(application::load_directory(site, dotenv, path, chosen)?);
    }
    let bytes = if path == Path::new("-") {
        Input::from_file(path)?.bytes
    } else {
        application::read_input_file(site, path)?
    };
    Ok(vec![application::load_file(site, dotenv, path, &bytes)?])
}

/// Warns of this host's other unix users and sites that can read the imported secrets.
async fn warn_of_other_users(client: &Client, environment: &Name, path: &Path, output: &mut Output) {
    let Some(server) = HostServer::discover(client.options()).await else {
        return;
    };

    // The secrets are readable from now on, even if the directory has no link yet. In that case, the check pretends
    // that the link exists, to tell the site's own users from the others.
    let mut links = read_links_or_empty();
    if links
        .iter()
        .all(|link| link.environment() != environment.as_str())
    {
        links.extend(expected_link(environment, path));
    }
    for warning in server.find_exposures_of(environment, &links) {
        output.warn(&format!("warning: {warning}"));
    }
}

/// Returns the link that would give the environment to the imported directory, or to that of the imported file.
fn expected_link(environment: &Name, imported: &Path) -> Option<Link> {
    let imported = std::path::absolute(imported).ok()?;
    let directory = match imported.parent() {
        Some(parent) if imported.is_file() => parent,
        _ => &imported,
    };
    Some(Link {
        directory: LinkDirectory::from_user_path(directory).ok()?.path,
        target: environment.to_string(),
    })
}

/// Refuses a first import that would lose variables which only this host's saved copy has, unless the user insists.
///
/// The *saved copy* is the file in which a host keeps an environment for an outage. After the loss of the store, a site
/// runs on that file, which may hold the only copy of its secrets. The first import replaces the file.
fn protect_saved_copy(
    client: &Client,
    environment: &Name,
    imported: &HashMap<String, String>,
    writing: &Writing,
) -> Result<(), Failure> {
    let saved = with_host_copy(client.options().clone(), |source| {
        source.saved_copy(environment).ok()?
    })
    .flatten();
    // The copy matters only if it is in use because the store lacks the environment.
    let Some(saved) = saved.filter(|copy| copy.stands_in == Some(FallbackReason::Environment)) else {
        return Ok(());
    };

    let in_use = cfgstore_local::environment::Variables::from_saved_copy(environment, &saved)?.stored;
    let lost = join_abbreviated(in_use.into_keys().filter(|name| !imported.contains_key(name)));
    if lost.is_empty() {
        return Ok(());
    }

    let warnings = [Warning::ReplacesSavedCopy { environment, lost }];
    if writing.dry_run {
        return Ok(check::advise(writing.intent.caution, &warnings)?);
    }
    Ok(check::object(writing.intent.caution, &warnings)?)
}
