//! `cfgctl redact` destroys the old values of a key in the history and in change sets (stored proposals), for example
//! after a password was stored as plaintext. It then lists the places where copies may remain.

mod wording;

use cfgstore_client::Client;
use cfgstore_join::pb::RedactRequest;
use serde_json::json;

use crate::arguments::Redact;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(client: &Client, arguments: &Redact, output: &mut Output) -> Result<(), Failure> {
    let Redact {
        key,
        secrets,
        dry_run,
        comment,
    } = arguments;
    let request = RedactRequest {
        key: key.clone().into(),
        dry_run: *dry_run,
        secrets: *secrets,
    };
    let response = client.redact(&request, comment).await?;

    let copies = wording::describe_remaining_copies(&response, *dry_run, output.is_json());
    let advice = wording::CHANGE_THE_SECRET;
    if output.is_json() {
        return Ok(output.json(&json!({
            "key": key,
            "dry_run": dry_run,
            "revision": response.revision,
            "values": response.values,
            "change_sets": response.change_sets,
            "kept_change_sets": response.kept_change_sets,
            "kept_secrets": response.kept_secrets,
            "is_plaintext": response.is_plaintext,
            "files_replaced": response.files_replaced,
            "copies": copies,
            "advice": advice,
        }))?);
    }
    output.line(&wording::summarize(&response, key, *dry_run))?;
    output.line("Copies may remain in:")?;
    for place in &copies {
        output.line(&format!("  - {place}"))?;
    }
    Ok(output.line(advice)?)
}
