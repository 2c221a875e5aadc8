//! `cfgctl env access --reveals`: prints the store's record of who has had secrets decrypted, and when. The record may
//! have gaps, which are printed too, so that nobody takes it for complete.
//!
//! A *reveal* is a request that makes the store decrypt secrets. An empty environment in the record stands for an
//! export of the recovery key, which opens all environments.

use std::collections::BTreeSet;

use cfgstore_client::Client;
use cfgstore_client::environment::Name;
use cfgstore_common::listed;
use cfgstore_common::person::readable;
use cfgstore_join::pb;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;
use crate::time::utc;

pub async fn run(
    client: &Client,
    environment: Option<Name>,
    person: Option<String>,
    output: &mut Output,
) -> Result<(), Failure> {
    // A missing environment or person is sent as an empty string, which matches all.
    let request = pb::ListRevealsRequest {
        environment: environment.iter().map(Name::as_str).collect(),
        person: person.unwrap_or_default(),
    };
    let found = client.reveals(&request).await?;
    // If the record has nothing for the environment, check that it exists. Otherwise a misspelt name would look as if
    // nobody had read its secrets. A missing environment is only a warning, because it may have been deleted.
    if let Some(name) = environment
        && found
            .reveals
            .iter()
            .all(|reveal| reveal.environment != name.as_str())
        && let Err(error) = client.environment(&name).await
    {
        output.warn(&format!("warning: {}", error.message));
    }

    if output.is_json() {
        return Ok(output.json(&json!({
            "since": time(found.since_unix_ms),
            "reveals": Value::from_iter(found.reveals.iter().map(reveal_json)),
            "gaps": Value::from_iter(found.gaps.iter().map(gap_json)),
        }))?);
    }
    print_record(&found.reveals, found.since_unix_ms, &found.gaps, output)?;
    if !request.person.is_empty() {
        name_others(client, &request, &found.reveals).await;
    }
    stderr::hint(
        "programs that decrypt on their host leave no record; `cfgctl env access ENV` lists their unix users",
    );
    Ok(())
}

fn print_record(
    reveals: &[pb::RecordedReveal],
    since_unix_ms: i64,
    gaps: &[pb::RevealGap],
    output: &mut Output,
) -> Result<(), Failure> {
    if reveals.is_empty() {
        output.line("No such reveal is recorded.")?;
    } else {
        let head = [
            "FIRST",
            "LAST",
            "TIMES",
            "WHO",
            "FROM",
            "ENVIRONMENT",
            "REVISION",
            "SECRETS",
        ]
        .map(String::from);
        output.table("", [head].into_iter().chain(reveals.iter().map(row)))?;
    }

    match time(since_unix_ms) {
        Some(since) => output.line(&format!("The record began at {since}. Only the members' audit logs have earlier reveals."))?,
        None => output.line("The record has not begun, or was lost with the restore of an earlier backup. It begins with the next reveal while all members run version 0.5. See their audit logs.")?,
    }
    for gap in gaps {
        output.line(&format!("Gap: {}.", describe(gap)))?;
    }
    Ok(())
}

/// With `--person`, hints at the other names in the record. One person may have a unix user, a login and an account
/// of the console, and reveals under sudo count as root's.
async fn name_others(client: &Client, asked: &pb::ListRevealsRequest, shown: &[pb::RecordedReveal]) {
    let everybody = pb::ListRevealsRequest {
        person: String::new(),
        ..asked.clone()
    };
    let all = client.reveals(&everybody).await.unwrap_or_default().reveals;
    let others = all
        .iter()
        .filter(|reveal| shown.iter().all(|own| own.person != reveal.person));
    let names = listed(BTreeSet::from_iter(
        others.map(|reveal| readable(&reveal.person).to_string()),
    ));
    if !names.is_empty() {
        stderr::hint(&format!(
            "the record also names {names}; if this person has used sudo or another of these names, ask again without --person"
        ));
    }
}

/// Formats a time, or returns `None` for 0, which the server sends for no time.
fn time(unix_ms: i64) -> Option<String> {
    (unix_ms != 0).then(|| utc(unix_ms))
}

fn row(reveal: &pb::RecordedReveal) -> [String; 8] {
    let (environment, names) = match reveal.environment.as_str() {
        "" => ("all", "the recovery key".to_owned()),
        name => (name, reveal.names.join(" ")),
    };
    [
        utc(reveal.first_unix_ms),
        if reveal.count > 1 {
            utc(reveal.last_unix_ms)
        } else {
            "-".to_owned()
        },
        reveal.count.to_string(),
        readable(&reveal.person).to_string(),
        reveal.place.clone(),
        environment.to_owned(),
        reveal.revision.to_string(),
        names,
    ]
}

fn describe(gap: &pb::RevealGap) -> String {
    let from = utc(gap.from_unix_ms);
    let until = utc(gap.until_unix_ms);
    match gap.cause.as_str() {
        "dropped" => format!(
            "{} reveals by {} from {from} to {until} gave way to later ones",
            gap.count, gap.user
        ),
        "unwritten" => format!(
            "the member {} may have failed to record reveals from {from} to {until}; see its audit log",
            gap.member
        ),
        "restored" => format!("the store was restored, and lacks any reveal between {from} and that restore"),
        _ => format!("the record was full, and lacks some reveals from {from} to {until}"),
    }
}

fn reveal_json(reveal: &pb::RecordedReveal) -> Value {
    json!({
        "person": reveal.person,
        "from": reveal.place,
        "environment": unless_empty(&reveal.environment),
        "recovery_key": reveal.environment.is_empty(),
        "revision": reveal.revision,
        "names": reveal.names,
        "first": utc(reveal.first_unix_ms),
        "last": utc(reveal.last_unix_ms),
        "count": reveal.count,
    })
}

fn gap_json(gap: &pb::RevealGap) -> Value {
    json!({
        "cause": gap.cause,
        "from": time(gap.from_unix_ms),
        "until": time(gap.until_unix_ms),
        "member": unless_empty(&gap.member),
        "user": unless_empty(&gap.user),
        "count": (gap.count > 0).then_some(gap.count),
    })
}

fn unless_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
