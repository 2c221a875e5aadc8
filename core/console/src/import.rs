//! The call `/console/import`, which stores the variables of one `.env` file in an environment.
//!
//! It does what `cfgctl env import` does, with the rights of the page's user. The page calls it twice: for a dry run,
//! which the user reviews, and then for the import itself. No answer contains a secret.

use cfgstore_client::Message;
use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, Name, Stored, Text};
use cfgstore_client::environments::{Environment, VariableResult, Variables};
use cfgstore_gateway::response;
use cfgstore_import::{Assignment, Comments, DotenvFiles, ImportOptions, ImportPlan};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_vocabulary::{codes, error_detail};
use cfgstore_write_warnings::{HIDDEN, PlannedWrite, Verdict, Warning, is_exposed_variable};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{decode_base64, invalid_argument, read_request, run_blocking};
use crate::store::{Revisions, UserStore};
use crate::variables::describe_variable;

/// Limits the `${NAME}` references in a file. Resolving a chain of them takes cubic time, and this code may run in a
/// server of the cluster.
const MAX_REFERENCES: usize = 256;
const MAX_CHOSEN_NAMES: usize = 1_000;
/// The chosen `APP_ENV` must be short, because each line that sets or uses it gets a copy.
const MAX_APP_ENV_BYTES: usize = 255;
const TOO_LARGE_MESSAGE: &str =
    "the file is too large for the console, or has too many references; use `cfgctl env import`";

/// Limits the imports that run at once. Further ones wait, with their bodies unread.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(2);

/// The body of the request.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Question {
    environment: String,
    file_name: String,
    /// The file's bytes in base64. If the file has no variables, the import only creates the environment.
    content: String,
    /// Whether the user has pasted the lines. They may then differ from the file that deployments import.
    is_pasted: bool,
    /// The user's options, such as which variables to encrypt or to leave out.
    choices: ImportOptions,
    dry_run: bool,
    /// The variables' revisions in the dry run that the user has seen. The import fails if one has changed since.
    revisions: Option<Revisions>,
    /// If this is not empty, the import is proposed for review, as a change set with this description.
    proposal: String,
}

/// The result of reading the file, before the stored secrets have been decrypted for comparison.
struct PlannedImport {
    plan: ImportPlan,
    /// The file's comments, which may become the descriptions of the variables.
    comments: Comments,
    warnings: Vec<String>,
}

/// Plans the import, and either tries it in a dry run or carries it out.
pub(crate) async fn handle_import(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let request: Question = read_request(body).await?;
    let environment: Name = request.environment.parse().map_err(invalid_argument)?;

    // Read what the environment has now.
    let listing: pb::ListEnvironmentsResponse = store.call("/cfgstore.v1.Environments/List", ()).await?;
    let declared = listing
        .environments
        .into_iter()
        .find(|declared| declared.name == environment.as_str());
    let is_new = declared.is_none();
    let (stored, revisions) = if is_new {
        Default::default()
    } else {
        store.read_variables(&environment).await?
    };
    let has_variables = !stored.is_empty();

    // Plan the write. The work goes on if the browser disconnects, so it holds the permit.
    let (planned, request, environment, _permit) = run_blocking(move || {
        let planned = plan_import(&request, &environment, declared.unwrap_or_default(), &stored);
        (planned, request, environment, permit)
    })
    .await?;
    let PlannedImport {
        plan,
        comments,
        mut warnings,
    } = planned?;
    // The plan needs the plaintext of some stored secrets to be completed.
    let revealed = store
        .decrypt_variables(&environment, plan.to_reveal.clone())
        .await?;
    let (mut write_request, plan_warnings) = plan.finish(&request.choices, revealed);
    warnings.extend(plan_warnings);

    // Complete the request, and send it.
    if !is_new && let Some(reviewed) = &request.revisions {
        // Each variable must still have the revision that the user has reviewed. 0 means that it must not exist.
        for variable in &mut write_request.variables {
            variable.base_revision = Some(reviewed.get(&variable.name).copied().unwrap_or(0));
        }
    }
    // Pasted lines are sent as an ordinary write, because the store compares each import with the previous one. If the
    // paste counted as an import, the next deployment's unchanged file would look like a change, and undo the paste.
    if request.is_pasted && has_variables {
        write_request.import = false;
        write_request.left_out.clear();
    }
    write_request.environment = environment.to_string();
    write_request.dry_run = request.dry_run;
    write_request.proposal = request.proposal;
    let written = write_variables(&store, write_request).await?;

    let mut needs_confirmation = false;
    if !request.dry_run {
        store_descriptions(&store, comments.descriptions(&environment, &written.results)).await?;
    } else {
        let found = find_write_warnings(&store, &environment, &written.results).await?;
        needs_confirmation = found
            .iter()
            .any(|warning| warning.kind.verdict() == Verdict::Refuse);
        warnings.extend(found.iter().map(ToString::to_string));
    }

    let variables = written
        .results
        .iter()
        .map(|result| describe_result(result, &request.choices, &comments));
    let response_body = json!({
        "environment": environment.as_str(),
        "is_new": is_new,
        "revisions": revisions,
        "variables": Value::from_iter(variables),
        "warnings": warnings,
        "needs_confirmation": needs_confirmation,
        "change_set": written.change_set,
    });
    Ok(response::json(StatusCode::OK, response_body.to_string()))
}

/// Reads the file within the console's limits, and works out what to store.
fn plan_import(
    request: &Question,
    environment: &Name,
    declared: Environment,
    stored: &Variables,
) -> Result<PlannedImport, Status> {
    let content = decode_base64(request.content.clone())?;
    let choices = &request.choices;
    let chosen_names = choices.secret.len() + choices.plain.len() + choices.except.len();
    if content.len() > MAX_ENVIRONMENT_BYTES || chosen_names > MAX_CHOSEN_NAMES {
        return Err(invalid_argument(TOO_LARGE_MESSAGE));
    }
    if let Some(app_env) = &choices.app_env
        && app_env.len() > MAX_APP_ENV_BYTES
    {
        return Err(invalid_argument(format!(
            "APP_ENV has at most {MAX_APP_ENV_BYTES} bytes"
        )));
    }

    // The file's name is cut, because every line keeps a copy of it.
    let file_name = format!("{:.255}", request.file_name);
    let mut dotenv_files = DotenvFiles::new(choices, stored);
    dotenv_files
        .add_file(&file_name, &content)
        .map_err(invalid_argument)?;
    if dotenv_files.lines.iter().flat_map(Assignment::references).count() > MAX_REFERENCES {
        return Err(invalid_argument(TOO_LARGE_MESSAGE));
    }

    let plan = ImportPlan::new(&dotenv_files, declared).map_err(invalid_argument)?;
    let has_production_file = false;
    let mut warnings = dotenv_files
        .check_target_environment(environment, &plan.values, has_production_file)
        .map_err(invalid_argument)?;
    let comments = Comments::of(&dotenv_files, &mut warnings);
    Ok(PlannedImport {
        plan,
        comments,
        warnings,
    })
}

/// Returns the warnings that any write of these variables would get.
async fn find_write_warnings(
    store: &UserStore<'_>,
    environment: &Name,
    results: &[VariableResult],
) -> Result<Vec<Warning>, Status> {
    let writes = PlannedWrite::of_variables(environment, results);
    let is_change_set = false;
    let store_state = store.read_state_before_write(&writes, is_change_set).await?;
    run_blocking(move || cfgstore_write_warnings::check(&writes, &store_state, None)).await
}

/// Describes what happens to one variable. A likely secret in plaintext is hidden.
fn describe_result(result: &VariableResult, choices: &ImportOptions, comments: &Comments) -> Value {
    // Whoever has just chosen not to encrypt a value must see what that exposes.
    let is_plain_by_choice = choices.plain.contains(&result.name);
    let value = Stored::parse(&result.stored).ok().map(|stored| {
        if !is_plain_by_choice && is_exposed_variable(&result.name, &stored) {
            describe_variable(Stored::Plain(Text::literal(HIDDEN)))
        } else {
            describe_variable(stored)
        }
    });
    json!({
        "name": result.name,
        "kind": result.kind().as_str_name(),
        "secret": result.secret,
        "value": value,
        "description": comments.text(result),
    })
}

/// Stores the descriptions of the variables. The variables themselves have been written already, so the error says that
/// only the descriptions are missing.
async fn store_descriptions(store: &UserStore<'_>, descriptions: Vec<pb::Description>) -> Result<(), Status> {
    if descriptions.is_empty() {
        return Ok(());
    }
    let write_request = pb::DescribeKeysRequest { descriptions };
    let stored = store.call("/cfgstore.v1.Keys/Describe", write_request).await;
    stored.map_err(|status| {
        let reason = status.message().trim_start_matches("cfgstore: ");
        Status::failed_precondition(format!(
            "only the descriptions are missing from this import: {reason}"
        ))
    })
}

/// Writes the variables. Without any, it only creates the environment.
async fn write_variables(
    store: &UserStore<'_>,
    write_request: pb::WriteVariablesRequest,
) -> Result<pb::WriteVariablesResponse, Status> {
    if write_request.variables.is_empty() && write_request.dry_run {
        return Ok(Default::default());
    }
    if write_request.variables.is_empty() {
        let write_request = pb::DeclareEnvironmentRequest {
            environment: write_request.environment,
            ..Default::default()
        };
        let declared = store
            .call("/cfgstore.v1.Environments/Declare", write_request)
            .await;
        return declared.map(|()| Default::default());
    }

    let written = store.call("/cfgstore.v1.Environments/Write", write_request).await;
    written.map_err(|status| {
        if error_detail::of(&status) != Some(codes::IMPORT_CONFLICT) {
            return status;
        }
        // The server's hint names options of cfgctl, which the page lacks.
        let cause = Message::of_status(&status).cause;
        Status::aborted(format!(
            "{cause}; remove their lines, or let the file replace such values"
        ))
    })
}
