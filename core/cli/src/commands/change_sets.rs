//! `cfgctl change`.

use cfgstore_client::{ChangeSet, Client, Range, Schedule};

use crate::arguments::{ChangeSetCommand, Connection, Wait};
use crate::clients::{connect, connect_with_keyring};
use crate::failure::Failure;
use crate::output::Output;
use crate::views::change_set::json::{Details, Summary};
use crate::views::change_set::text;
use crate::views::proposal::{UNDECIDED, explain_refusal, warnings};
use crate::views::wait::{Waiter, report_written};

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
        ChangeSetCommand::Schedule {
            id,
            at,
            grace,
            release,
            plan,
        } => {
            let schedule = Schedule {
                at_unix_ms: at.0,
                // The server would take 0 for its default.
                grace_ms: grace.max(1),
                release: release.then(|| plan.into()),
            };
            match client.schedule(id, schedule).await {
                Ok(set) => set,
                Err(error) => return Err(explain_refusal(client, id, error, output).await),
            }
        }
        ChangeSetCommand::Unschedule(step) => client.unschedule(step.id, &step.comment).await?,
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
        true => output.json(&Details::of(&set, warnings))?,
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
