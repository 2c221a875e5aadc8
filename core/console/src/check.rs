//! The call `/console/check`, with which the page asks for warnings about writes before it makes them.
//!
//! The page is the console's JavaScript in the browser. It gets the same warnings that `cfgctl` prints before a write.
//! The checks need stored keys, schemas and scheduled changes, which are read with the rights of the page's user.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::LiveKeyring;
use cfgstore_gateway::response;
use cfgstore_write_warnings::{PlannedWrite, Verdict, Warning, document_of_new_key};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{decode_base64, read_request, run_blocking};
use crate::store::UserStore;

const MAX_WRITES: usize = 16;

/// Limits the requests that run at once. Further ones wait, with their bodies unread.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(4);

/// The body of the request.
#[derive(Deserialize)]
struct Question {
    writes: Vec<Entry>,
    /// Whether the writes will be proposed for review, as a *change set*. The server then reports clashes with
    /// scheduled changes itself.
    #[serde(default)]
    is_change_set: bool,
}

/// One planned write. The key and the value are in base64, and a secret is encrypted already.
#[derive(Deserialize)]
struct Entry {
    key: String,
    /// `None` deletes the key.
    value: Option<String>,
    /// Whether the key gets or keeps a lease.
    #[serde(default)]
    expires: bool,
    /// Whether the user is about to create this key. It is then refused if its name is that of a field.
    #[serde(default)]
    is_new: bool,
    /// Whether an earlier value returns.
    #[serde(default)]
    is_undo: bool,
}

/// Answers with a JSON list of the warnings. The `keyring` lets the checks look into encrypted values.
pub(crate) async fn handle_check(
    store: UserStore<'_>,
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let request: Question = read_request(body).await?;
    if request.writes.len() > MAX_WRITES {
        return Err(Status::invalid_argument(format!(
            "a request has at most {MAX_WRITES} writes"
        )));
    }
    let are_new = Vec::from_iter(request.writes.iter().map(|entry| entry.is_new));
    let writes = Result::<Vec<_>, _>::from_iter(request.writes.into_iter().map(decode_write))?;

    let store_state = store
        .read_state_before_write(&writes, request.is_change_set)
        .await?;
    let findings = run_blocking(move || {
        // The work goes on if the browser disconnects, so it holds the permit.
        let _permit = permit;
        let keyring = keyring.and_then(|keyring| keyring.for_reading());
        let warnings = cfgstore_write_warnings::check(&writes, &store_state, keyring.as_deref());
        let mut findings = Vec::from_iter(warnings.into_iter().map(warning_json));
        for (write, is_new) in writes.iter().zip(are_new) {
            if is_new && let Some(document) = document_of_new_key(write, &store_state, keyring.as_deref()) {
                findings.push(field_name_json(&write.key, document));
            }
        }
        findings
    })
    .await?;
    Ok(response::json(StatusCode::OK, Value::from(findings).to_string()))
}

/// The page refuses a write with this finding.
fn field_name_json(key: &[u8], document: &[u8]) -> Value {
    let document = String::from_utf8_lossy(document);
    json!({
        "kind": "field_name",
        "verdict": Verdict::Refuse,
        "key": BASE64_STANDARD.encode(key),
        "cause": format!("This name is a field of {document}, which a key would hide."),
        "hint": "Edit that document, or write a slash in place of the dot.",
    })
}

fn warning_json(
    Warning {
        kind,
        key,
        cause,
        hint,
    }: Warning,
) -> Value {
    json!({ "kind": kind, "verdict": kind.verdict(), "key": BASE64_STANDARD.encode(key), "cause": cause, "hint": hint })
}

fn decode_write(
    Entry {
        key,
        value,
        expires,
        is_undo,
        ..
    }: Entry,
) -> Result<PlannedWrite, Status> {
    Ok(PlannedWrite {
        expires,
        // This tells the checks that an encrypted value was encrypted for this very key.
        is_from_store: true,
        is_undo,
        ..PlannedWrite::new(&decode_base64(key)?, value.map(decode_base64).transpose()?)
    })
}
