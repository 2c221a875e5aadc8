//! `cfgctl env access --reveals`: prints the store's record of who has had secrets decrypted, and when. The record may
//! have gaps, which are printed too, so that nobody takes it for complete.
//!
//! A *reveal* is a request that makes the store decrypt secrets. An empty environment in the record stands for an
//! export of the recovery key, which opens all environments.

use std::collections::BTreeSet;

use cfgstore_client::Client;
use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;
use cfgstore_common::person::display_name;
use cfgstore_join::pb;
use serde_json::{Value, json};

use super::wording::Hint;
use super::wording::reveals::{LogNote, describe_gap};
use crate::failure::Failure;
use crate::output::Output;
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
    let response = client.reveals(&request).await?;
    // If the record has nothing for the environment, check that it exists. Otherwise a misspelt name would look as if
    // nobody had read its secrets. A missing environment is only a warning, because it may have been deleted.
    if let Some(name) = environment
        && response
            .reveals
            .iter()
            .all(|reveal| reveal.environment != name.as_str())
        && let Err(error) = client.environment(&name).await
    {
        output.warn(&format!("warning: {}", error.message));
    }

    if output.is_json() {
        return Ok(output.json(&json!({
            "since": format_time(response.since_unix_ms),
            "reveals": Value::from_iter(response.reveals.iter().map(reveal_json)),
            "gaps": Value::from_iter(response.gaps.iter().map(gap_json)),
        }))?);
    }
    print_reveal_log(&response.reveals, response.since_unix_ms, &response.gaps, output)?;
    if !request.person.is_empty() {
        hint_at_other_names(client, &request, &response.reveals).await;
    }
    Hint::HostDecryptionIsUnrecorded.print();
    Ok(())
}

fn print_reveal_log(
    reveals: &[pb::RecordedReveal],
    since_unix_ms: i64,
    gaps: &[pb::RevealGap],
    output: &mut Output,
) -> Result<(), Failure> {
    if reveals.is_empty() {
        output.line("No such reveal is recorded.")?;
    } else {
        let header = [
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
        output.table("", [header].into_iter().chain(reveals.iter().map(reveal_row)))?;
    }

    match format_time(since_unix_ms) {
        Some(since) => output.line(&LogNote::BeganAt { since }.to_string())?,
        None => output.line(&LogNote::NotBegun.to_string())?,
    }
    for gap in gaps {
        output.line(&format!("Gap: {}.", describe_gap(gap)))?;
    }
    Ok(())
}

/// With `--person`, hints at the other names in the record. One person may have a unix user, a login and an account
/// of the console, and reveals under sudo count as root's.
async fn hint_at_other_names(
    client: &Client,
    request: &pb::ListRevealsRequest,
    shown: &[pb::RecordedReveal],
) {
    let everybody = pb::ListRevealsRequest {
        person: String::new(),
        ..request.clone()
    };
    let all = client.reveals(&everybody).await.unwrap_or_default().reveals;
    let others = all
        .iter()
        .filter(|reveal| shown.iter().all(|own| own.person != reveal.person));
    let names = join_abbreviated(BTreeSet::from_iter(
        others.map(|reveal| display_name(&reveal.person).to_string()),
    ));
    if !names.is_empty() {
        Hint::AskWithoutPerson { names }.print();
    }
}

/// Formats a time, or returns `None` for 0, which the server sends for no time.
fn format_time(unix_ms: i64) -> Option<String> {
    (unix_ms != 0).then(|| utc(unix_ms))
}

fn reveal_row(reveal: &pb::RecordedReveal) -> [String; 8] {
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
        display_name(&reveal.person).to_string(),
        reveal.place.clone(),
        environment.to_owned(),
        reveal.revision.to_string(),
        names,
    ]
}

fn reveal_json(reveal: &pb::RecordedReveal) -> Value {
    json!({
        "person": reveal.person,
        "from": reveal.place,
        "environment": non_empty(&reveal.environment),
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
        "from": format_time(gap.from_unix_ms),
        "until": format_time(gap.until_unix_ms),
        "member": non_empty(&gap.member),
        "user": non_empty(&gap.user),
        "count": (gap.count > 0).then_some(gap.count),
    })
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
