//! `cfgctl change`, and `--propose` of the commands that write.

mod json;
mod text;

use std::process::ExitCode;

use cfgstore_client::{ChangeSet, ChangeSetState, Client, Error, ErrorKind, Range, Txn};

use crate::arguments::{ChangeSetCommand, Connection, Wait};
use crate::failure::Failure;
use crate::hosts::{Waiter, report_written};
use crate::output::Output;
use crate::{connect, connect_with_keyring, hints, paths, releases};
pub use json::Summary;
pub use text::{keys_text, title};

/// The states of a change set that may still be published.
pub const UNDECIDED: &[ChangeSetState] = &[ChangeSetState::Open, ChangeSetState::Releasing];
/// One page of a listing.
const RECENT_SETS: usize = 100;

pub async fn run(
    connection: &Connection,
    command: ChangeSetCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    // The environment may name a keyring, and the output may go to a log.
    let client = &match command {
        ChangeSetCommand::Show { reveal: true, .. } => connect_with_keyring(connection)?,
        _ => connect(connection)?,
    };
    let set = match command {
        ChangeSetCommand::List { all, limit } => return list(client, all, limit, output).await,
        ChangeSetCommand::Show { id, reveal } => return show(client, id, reveal, output).await,
        ChangeSetCommand::Publish { id, emergency, wait } => {
            return publish(client, id, emergency, &wait, output).await;
        }
        ChangeSetCommand::Erase { id } => {
            client.erase_change_set(id).await?;
            let text = format!("change set {id} erased; its values leave the store with the next compaction");
            return output.print(text, serde_json::json!({ "id": id, "erased": true }));
        }
        ChangeSetCommand::Approve(step) => client.approve(step.id, &step.comment).await?,
        ChangeSetCommand::Reject(step) => client.reject(step.id, &step.comment).await?,
        ChangeSetCommand::Discard(step) => client.discard(step.id, &step.comment).await?,
    };
    match output.is_json() {
        true => Ok(output.json(&Summary::of(&set))?),
        false => Ok(output.line(&text::heading(&set))?),
    }
}

async fn list(client: &Client, all: bool, limit: Option<u16>, output: &mut Output) -> Result<(), Failure> {
    let states = if all { &[] } else { UNDECIDED };
    let sets = client.change_sets(states, limit.map_or(0, usize::from)).await?;
    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(Summary::of));
        return Ok(output.json(&serde_json::json!({ "change_sets": sets }))?);
    }
    Ok(text::list(&sets, output)?)
}

async fn show(client: &Client, id: i64, reveal: bool, output: &mut Output) -> Result<(), Failure> {
    if reveal && client.options().keyring.is_none() {
        return Err(Failure::invalid(
            "--reveal needs a keyring: use --keyring FILE, or set $CFGSTORE_KEYRING".to_owned(),
        ));
    }
    let set = client.change_set(id).await?;
    let warnings = warnings(client, &set).await;
    match output.is_json() {
        true => output.json(&json::Details::of(&set, warnings))?,
        false => text::details(&set, &warnings, output)?,
    }
    let unopened = set.differences.into_iter().find_map(|it| it.change.unopened);
    unopened.map_or(Ok(()), |error| Err((*error).into()))
}

async fn publish(
    client: &Client,
    id: i64,
    emergency: Option<String>,
    wait: &Wait,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut waiter = None;
    if wait.wait {
        let ChangeSet { keys, prefix, .. } = client.change_set(id).await?;
        let range = if keys == 1 {
            Range::key(&prefix)
        } else {
            Range::prefix(&prefix)
        };
        waiter = Waiter::prepare(client, &range, wait).await?;
    }
    match client.publish(id, emergency.as_deref()).await {
        Ok(set) => report_written(set.revision, waiter, output).await,
        Err(error) => Err(explain_refusal(client, id, error, output).await),
    }
}

/// Adds a hint to the error of a publication or of the start of a release, or prints the conflicts.
pub async fn explain_refusal(client: &Client, id: i64, error: Error, output: &mut Output) -> Failure {
    if error.kind == ErrorKind::Protected && releases::hint(&error.message).is_none() {
        return Failure::from(error).with_hint("another user approves it with `cfgctl change approve ID`");
    }
    if error.kind == ErrorKind::SchemaViolation {
        return Failure::from(error)
            .with_hint("a change set cannot be amended: discard it, and propose a valid value");
    }
    if error.kind == ErrorKind::Conflict
        && let Ok(set) = client.change_set(id).await
    {
        // A closed output must not turn the refusal into a success.
        let _ = match output.is_json() {
            true => output.json(&json::Details::of(&set, Vec::new())),
            false => text::conflicts(&set, output),
        };
    }
    error.into()
}

/// Ends a command with `--propose`.
pub async fn propose(
    client: &Client,
    txn: &Txn,
    description: &str,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    report_proposed(client, &client.propose(txn, description).await?, output).await
}

/// Prints the id and no value, because the client may have opened sealed ones.
pub async fn report_proposed(
    client: &Client,
    set: &ChangeSet,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    for warning in warnings(client, set).await {
        output.warn(&format!("warning: {warning}"));
    }
    if !output.is_json() {
        hint_if_repeated(client, set).await;
    }
    if set.violations.count > 0 && !output.is_json() {
        let violations = text::violations(set).join("\n");
        output.warn(&format!(
            "warning: the schemas refuse its publication:\n{violations}"
        ));
    }
    let json =
        serde_json::json!({ "change_set": set.id, "keys": set.keys, "violations": set.violations.count });
    output.print(format!("change set {}", set.id), json)?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the warnings about keys that would hide a field of a document.
async fn warnings(client: &Client, set: &ChangeSet) -> Vec<String> {
    let changes = set.differences.iter().filter(|_| UNDECIDED.contains(&set.state));
    paths::shadowing(
        client,
        changes.map(|it| (&it.change.key[..], it.change.after.clone())),
        &[],
    )
    .await
}

/// A proposal whose response was lost may have been stored.
async fn hint_if_repeated(client: &Client, set: &ChangeSet) {
    let recent = client.change_sets(&[ChangeSetState::Open], RECENT_SETS).await;
    let is_twin = |it: &&ChangeSet| {
        it.id < set.id
            && (&it.author.user, &it.description, &it.prefix, it.keys)
                == (&set.author.user, &set.description, &set.prefix, set.keys)
    };
    if let Some(ChangeSet { id, .. }) = recent.iter().flatten().find(is_twin) {
        hints::hint(&format!(
            "change set {id} is open with the same author and comment; if this one repeats it, run `cfgctl change discard {id}`"
        ));
    }
}

fn state_name(set: &ChangeSet) -> String {
    set.state.as_str_name().to_lowercase()
}
