//! `/console/import` is `cfgctl env import` for one file, with the rights of the page's user. It returns no secret.

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, Name, Stored, Text};
use cfgstore_client::environments::{Environment, Variables};
use cfgstore_client::fleet::Host;
use cfgstore_gateway::response;
use cfgstore_import::{Choices, Comments, Line, Plan, Reading};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_write_warnings::{HIDDEN, Write, is_exposed_variable};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::calls::{from_base64, invalid, off_thread, read_question};
use crate::store::{Revisions, UserStore};
use crate::variables::describe;

/// A chain of references takes cubic time, which a member must not spend on a page.
const MAX_REFERENCES: usize = 256;
const MAX_CHOSEN_NAMES: usize = 1_000;
/// Each line that sets or uses `APP_ENV` copies the chosen value.
const MAX_APP_ENV_BYTES: usize = 255;
const TOO_LARGE: &str =
    "the file is too large for the console, or has too many references; use `cfgctl env import`";

/// Further requests wait, with their bodies unread.
static RUNNING: Semaphore = Semaphore::const_new(2);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Question {
    environment: String,
    file_name: String,
    /// The file's bytes in base64. Without variables, it only creates the environment.
    content: String,
    /// The content was pasted, so it need not be the file that deployments import.
    is_pasted: bool,
    choices: Choices,
    dry_run: bool,
    /// Those of the dry run that the user has seen. The import fails if one of its variables has changed since.
    revisions: Option<Revisions>,
    /// The description of a change set, or nothing.
    proposal: String,
}

pub(crate) async fn import(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let permit = RUNNING.acquire().await;
    let question: Question = read_question(body).await?;
    let environment: Name = question.environment.parse().map_err(invalid)?;
    let all: pb::ListEnvironmentsResponse = store.call("/cfgstore.v1.Environments/List", ()).await?;
    let declared = all
        .environments
        .into_iter()
        .find(|it| it.name == environment.as_str());
    let is_new = declared.is_none();
    let (stored, revisions) = match is_new {
        true => Default::default(),
        false => store.variables(&environment).await?,
    };
    let has_variables = !stored.is_empty();
    let (planned, question, environment, _permit) = off_thread(move || {
        let planned = plan(&question, &environment, declared.unwrap_or_default(), &stored);
        // The work goes on if the browser disconnects, so it holds the permit.
        (planned, question, environment, permit)
    })
    .await?;
    let (plan, comments, mut warnings) = planned?;
    let revealed = store.reveal(&environment, plan.to_reveal.clone()).await?;
    let (mut request, remarks) = plan.finish(&question.choices, revealed);
    warnings.extend(remarks);
    if is_new && !store.below(environment.prefix(), 1).await?.is_empty() {
        let list: pb::HostsResponse = store.call("/cfgstore.v1.Hosts/List", ()).await?;
        let hosts = list
            .hosts
            .into_iter()
            .map(|it| Host::from_wire(it, list.cluster_id));
        warnings
            .push(cfgstore_write_warnings::older_readers(&environment, hosts.collect()).map_err(invalid)?);
    }
    if let Some(seen) = question.revisions.as_ref().filter(|_| !is_new) {
        for variable in &mut request.variables {
            variable.base_revision = Some(seen.get(&variable.name).copied().unwrap_or(0));
        }
    }
    // If pasted lines counted as the last import, the next deployment's unchanged file would look new, and undo them.
    if question.is_pasted && has_variables {
        request.import = false;
        request.left_out.clear();
    }
    request.environment = environment.to_string();
    (request.dry_run, request.proposal) = (question.dry_run, question.proposal);
    let done = write(&store, request).await?;
    if question.dry_run && !is_new {
        let writes = Write::of_variables(&environment, &done.results);
        let facts = store.facts(&writes, false).await?;
        let found = off_thread(move || cfgstore_write_warnings::check(&writes, &facts, None)).await?;
        warnings.extend(found.iter().map(ToString::to_string));
    }
    if !question.dry_run {
        store_descriptions(&store, comments.descriptions(&environment, &done.results)).await?;
    }
    let variables = Value::from_iter(done.results.iter().map(|it| {
        // Whoever has just chosen not to encrypt a value must see what that exposes.
        let is_chosen = question.choices.plain.contains(&it.name);
        let value = Stored::parse(&it.stored).ok().map(|stored| {
            match !is_chosen && is_exposed_variable(&it.name, &stored) {
                true => describe(Stored::Plain(Text::literal(HIDDEN))),
                false => describe(stored),
            }
        });
        let (kind, description) = (it.kind().as_str_name(), comments.text(it));
        json!({ "name": it.name, "kind": kind, "secret": it.secret, "value": value, "description": description })
    }));
    let answer = json!({
        "environment": environment.as_str(),
        "is_new": is_new,
        "revisions": revisions,
        "variables": variables,
        "warnings": warnings,
        "change_set": done.change_set,
    });
    Ok(response::json(StatusCode::OK, answer.to_string()))
}

fn plan(
    question: &Question,
    environment: &Name,
    declared: Environment,
    stored: &Variables,
) -> Result<(Plan, Comments, Vec<String>), Status> {
    let (bytes, choices) = (from_base64(question.content.clone())?, &question.choices);
    let chosen = choices.secret.len() + choices.plain.len() + choices.except.len();
    if bytes.len() > MAX_ENVIRONMENT_BYTES || chosen > MAX_CHOSEN_NAMES {
        return Err(invalid(TOO_LARGE));
    }
    if choices
        .app_env
        .as_ref()
        .is_some_and(|it| it.len() > MAX_APP_ENV_BYTES)
    {
        return Err(invalid(format!("APP_ENV has at most {MAX_APP_ENV_BYTES} bytes")));
    }
    // Every line keeps a copy of the name.
    let (mut reading, source) = (
        Reading::new(choices, stored),
        format!("{:.255}", question.file_name),
    );
    reading.add_file(&source, &bytes).map_err(invalid)?;
    if reading.lines.iter().flat_map(Line::references).count() > MAX_REFERENCES {
        return Err(invalid(TOO_LARGE));
    }
    let plan = Plan::new(&reading, declared).map_err(invalid)?;
    let warnings = reading.surprises(environment, &plan.values, false);
    let mut warnings = warnings.map_err(invalid)?;
    Ok((plan, Comments::of(&reading, &mut warnings), warnings))
}

async fn store_descriptions(store: &UserStore<'_>, descriptions: Vec<pb::Description>) -> Result<(), Status> {
    if descriptions.is_empty() {
        return Ok(());
    }
    let request = pb::DescribeKeysRequest { descriptions };
    let stored = store.call("/cfgstore.v1.Keys/Describe", request).await;
    stored.map_err(|status| {
        let why = match status.code() {
            Code::Unimplemented => {
                "a member is too old for them; upgrade all members, and import the file again"
            }
            _ => status.message().trim_start_matches("cfgstore: "),
        };
        Status::failed_precondition(format!(
            "only the descriptions are missing from this import: {why}"
        ))
    })
}

async fn write(
    store: &UserStore<'_>,
    request: pb::WriteVariablesRequest,
) -> Result<pb::WriteVariablesResponse, Status> {
    if request.variables.is_empty() && request.dry_run {
        return Ok(Default::default());
    } else if request.variables.is_empty() {
        let request = pb::DeclareEnvironmentRequest {
            environment: request.environment,
            ..Default::default()
        };
        let declared = store.call("/cfgstore.v1.Environments/Declare", request).await;
        return declared.map(|()| Default::default());
    }
    let done = store.call("/cfgstore.v1.Environments/Write", request).await;
    done.map_err(|status| match status.message().rsplit_once("; ") {
        // The server's hint names flags of cfgctl.
        Some((cause, hint))
            if hint.contains("--")
                && ErrorCode::from_metadata(status.metadata()) == Some(ErrorCode::KeyChanged) =>
        {
            Status::aborted(format!(
                "{cause}; remove their lines, or let the file replace such values"
            ))
        }
        _ => status,
    })
}
