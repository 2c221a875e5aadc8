//! `cfgctl redact` destroys the old values of a key in the history and in change sets (stored proposals), for example
//! after a password was stored as plaintext. It then lists the places where copies may remain.

use cfgstore_client::{Client, cause};
use cfgstore_common::listed;
use cfgstore_join::pb::{RedactRequest, RedactResponse};
use serde_json::json;

use crate::arguments::Redact;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::way_back;
use crate::value::to_line;

pub async fn run(client: &Client, arguments: &Redact, output: &mut Output) -> Result<(), Failure> {
    let Redact {
        key,
        secrets,
        dry_run,
        comment,
    } = arguments;
    let request = |dry_run| RedactRequest {
        key: key.clone().into(),
        dry_run,
        secrets: *secrets,
    };

    // --secrets also destroys the old encrypted values. An older server would ignore it, which a dry run finds out
    // before anything is destroyed.
    if *secrets && !dry_run {
        let is_dry_run = true;
        let trial = client.redact(&request(is_dry_run), comment).await?;
        check_obeys_secrets(&trial)?;
    }
    // `way_back::watch` warns if the redaction makes the store unreadable for older versions.
    let done = way_back::watch(client, client.redact(&request(*dry_run), comment)).await?;
    if *secrets {
        check_obeys_secrets(&done)?;
    }

    let copies = remaining_copies(&done, *dry_run, output.is_json());
    let advice = "Change the password or token, because somebody may have read it.";
    if output.is_json() {
        return Ok(output.json(&json!({
            "key": key,
            "dry_run": dry_run,
            "revision": done.revision,
            "values": done.values,
            "change_sets": done.change_sets,
            "kept_change_sets": done.kept_change_sets,
            "kept_secrets": done.kept_secrets,
            "is_plaintext": done.is_plaintext,
            "files_replaced": done.files_replaced,
            "copies": copies,
            "advice": advice,
        }))?);
    }
    output.line(&summary(&done, key, *dry_run))?;
    output.line("Copies may remain in:")?;
    for place in &copies {
        output.line(&format!("  - {place}"))?;
    }
    Ok(output.line(advice)?)
}

/// Fails if the server is too old to know --secrets, which shows in a response without the field `kept_secrets`.
fn check_obeys_secrets(done: &RedactResponse) -> Result<(), Failure> {
    if done.kept_secrets.is_none() {
        return Err(Failure::invalid(
            cause!("this member is too old for --secrets").hint("upgrade all members"),
        ));
    }
    Ok(())
}

fn summary(done: &RedactResponse, key: &str, dry_run: bool) -> String {
    let verb = if dry_run { "would redact" } else { "redacted" };
    let mut summary = format!(
        "{verb} {} old value{} of {}",
        done.values,
        plural(done.values),
        to_line(key.as_bytes())
    );
    if !done.change_sets.is_empty() {
        summary += &format!(", and its values in {}", change_sets(&done.change_sets));
    }
    summary
}

/// Describes each place that may still hold the value.
fn remaining_copies(done: &RedactResponse, dry_run: bool, is_json: bool) -> Vec<String> {
    let mut copies = Vec::new();
    // JSON output has the number of kept secrets as a field of its own.
    if done.kept_secrets() > 0 && !is_json {
        copies.push(
            "its old encrypted values, for whoever may reveal the secret: destroy them with --secrets"
                .to_owned(),
        );
    }
    if done.is_plaintext {
        copies.push(
            "the current value, which is plaintext: if it has the secret, change it and redact again"
                .to_owned(),
        );
    }
    if !done.kept_change_sets.is_empty() {
        copies.push(format!(
            "{}, which a publication or an end still needs: finish or discard the key's change sets, and redact again",
            change_sets(&done.kept_change_sets)
        ));
    }

    let files = if done.files_replaced || dry_run {
        "the files of any member that is down, behind or short of disk space, until it recovers"
    } else {
        "each member's files, until it logs \"replaced the files that held redacted values\""
    };
    let elsewhere = [
        files,
        "earlier backups, seeds and exports, and hosts that are offline",
        "each host's shared memory, until its cfgstored restarts",
        "comments, notifications, other keys, and whatever has read the value",
    ];
    copies.extend(elsewhere.map(String::from));
    copies
}

fn change_sets(ids: &[i64]) -> String {
    format!(
        "change set{} {}",
        plural(ids.len() as u64),
        listed(ids.iter().map(i64::to_string))
    )
}

fn plural(count: u64) -> &'static str {
    if count == 1 { "" } else { "s" }
}
