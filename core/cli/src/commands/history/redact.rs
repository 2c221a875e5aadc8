//! `cfgctl redact` destroys the old values of a key in the history and in change sets (stored proposals), for example
//! after a password was stored as plaintext. It then lists the places where copies may remain.

mod wording;

use cfgstore_client::{Client, cause};
use cfgstore_join::pb::{RedactRequest, RedactResponse};
use serde_json::json;

use crate::arguments::Redact;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::way_back;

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
        let dry_run_response = client.redact(&request(is_dry_run), comment).await?;
        require_secrets_support(&dry_run_response)?;
    }
    let response =
        way_back::run_with_downgrade_warning(client, client.redact(&request(*dry_run), comment)).await?;
    if *secrets {
        require_secrets_support(&response)?;
    }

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

/// Fails if the server is too old to know --secrets, which shows in a response without the field `kept_secrets`.
fn require_secrets_support(response: &RedactResponse) -> Result<(), Failure> {
    if response.kept_secrets.is_none() {
        return Err(Failure::invalid(
            cause!("this member is too old for --secrets").hint("upgrade all members"),
        ));
    }
    Ok(())
}
