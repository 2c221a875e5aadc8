//! `/console/check` returns the warnings of `cfgctl` about writes. It reads the store with the rights of the page's user.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::LiveKeyring;
use cfgstore_gateway::response;
use cfgstore_write_warnings::Write;
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{from_base64, off_thread, read_question};
use crate::store::UserStore;

const MAX_WRITES: usize = 16;

/// Further requests wait, with their bodies unread.
static RUNNING: Semaphore = Semaphore::const_new(4);

#[derive(Deserialize)]
struct Question {
    writes: Vec<Entry>,
    /// The server reports the schedules of a change set itself.
    #[serde(default)]
    is_change_set: bool,
}

/// The key and the value are in base64, and a secret is sealed already.
#[derive(Deserialize)]
struct Entry {
    key: String,
    value: Option<String>,
    #[serde(default)]
    expires: bool,
}

pub(crate) async fn check(
    store: UserStore<'_>,
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = RUNNING.acquire().await;
    let question: Question = read_question(body).await?;
    if question.writes.len() > MAX_WRITES {
        return Err(Status::invalid_argument(format!(
            "a request has at most {MAX_WRITES} writes"
        )));
    }
    let writes = Result::<Vec<_>, _>::from_iter(question.writes.into_iter().map(decode))?;
    let facts = store.facts(&writes, question.is_change_set).await?;
    let warnings = off_thread(move || {
        // The work goes on if the browser disconnects.
        let _permit = permit;
        cfgstore_write_warnings::check(
            &writes,
            &facts,
            keyring.and_then(|it| it.for_reading()).as_deref(),
        )
    });
    let warnings = warnings.await?.into_iter().map(|it| {
        json!({ "kind": it.kind, "key": BASE64_STANDARD.encode(it.key), "cause": it.cause, "hint": it.hint })
    });
    Ok(response::json(
        StatusCode::OK,
        Value::from_iter(warnings).to_string(),
    ))
}

fn decode(Entry { key, value, expires }: Entry) -> Result<Write, Status> {
    Ok(Write {
        expires,
        is_from_store: true,
        ..Write::new(&from_base64(key)?, value.map(from_base64).transpose()?)
    })
}
