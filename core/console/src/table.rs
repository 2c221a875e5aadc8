//! `/console/table` reads rows of an application's table with the user's rights. It compares the values of each row
//! before it masks them, which the page could not do afterwards.

use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::documents::Value as Document;
use cfgstore_client::seal::is_envelope;
use cfgstore_gateway::response;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_write_warnings::{HIDDEN, SealedParts, hide_likely_secrets};
use hyper::{Response, StatusCode};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{from_base64, invalid, off_thread, read_question};
use crate::store::UserStore;
use crate::versions::first_equal;

const MAX_KEYS: usize = 10_000;

/// Further requests wait, with their bodies unread.
static RUNNING: Semaphore = Semaphore::const_new(4);

/// Takes the keys of each row in base64, and returns one cell for each key, or null if it does not exist.
pub(crate) async fn table(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let permit = RUNNING.acquire().await;
    let rows: Vec<Vec<String>> = read_question(body).await?;
    let lengths = Vec::from_iter(rows.iter().map(Vec::len));
    if lengths.iter().sum::<usize>() > MAX_KEYS {
        return Err(invalid(format!("a request has at most {MAX_KEYS} keys")));
    }
    let keys = Result::<Vec<_>, _>::from_iter(rows.into_iter().flatten().map(from_base64))?;
    let mut stored = store.get_all(&keys).await?.into_iter();
    let text = off_thread(move || {
        // The work goes on if the browser disconnects.
        let _permit = permit;
        let rows = lengths
            .into_iter()
            .map(|length| Vec::from_iter(stored.by_ref().take(length)));
        Value::from_iter(rows.flat_map(|row| cells(&row))).to_string()
    });
    Ok(response::json(StatusCode::OK, text.await?))
}

fn cells(row: &[Option<KeyValue>]) -> Vec<Value> {
    let values = Vec::from_iter(row.iter().flatten().map(|it| &it.value[..]));
    let mut sealed = SealedParts::default();
    values.iter().for_each(|it| sealed.add(it));
    let (mut groups, mut numbers) = (first_equal(&values).into_iter(), HashMap::new());
    let mut cell = |kv: &KeyValue| {
        let mut hidden = hide_likely_secrets(&kv.key, &kv.value, None, &sealed);
        if let Some(hidden) = &mut hidden
            && let Ok(whole) = Document::of_stored(&kv.value)
        {
            number_marks(hidden, &whole, &mut numbers);
        }
        let stored = json!({
            "key": BASE64_STANDARD.encode(&kv.key),
            "value": BASE64_STANDARD.encode(hidden.map_or(kv.value.clone(), |it| it.to_json().into())),
            "create_revision": kv.create_revision.to_string(),
            "mod_revision": kv.mod_revision.to_string(),
            "version": kv.version.to_string(),
            "lease": kv.lease.to_string(),
        });
        json!({ "stored": stored, "group": groups.next().filter(|_| !is_envelope(&kv.value)) })
    };
    row.iter().map(|it| it.as_ref().map(&mut cell).into()).collect()
}

/// Gives equal secrets equal numbers, so that the page can highlight the fields that differ.
fn number_marks(hidden: &mut Document, whole: &Document, numbers: &mut HashMap<String, usize>) {
    match (hidden, whole) {
        (Document::Object(hidden), Document::Object(whole)) => {
            (hidden.iter_mut().zip(whole))
                .for_each(|(hidden, whole)| number_marks(&mut hidden.1, &whole.1, numbers));
        }
        (Document::Array(hidden), Document::Array(whole)) => {
            (hidden.iter_mut().zip(whole)).for_each(|(hidden, whole)| number_marks(hidden, whole, numbers));
        }
        (Document::String(mark), _) if mark == HIDDEN => {
            let next = numbers.len();
            *mark = format!("<hidden {}>", numbers.entry(whole.to_json()).or_insert(next));
        }
        _ => {}
    }
}
