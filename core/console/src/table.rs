//! The call `/console/table`, which fills the table in which the page shows an application's environments side by side.
//!
//! A row is one setting, and has a key for each environment. The call reads them with the user's rights. It compares
//! the values of a row before it masks their secrets, because the page could not tell afterwards which ones are equal.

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

use crate::calls::{decode_base64, invalid_argument, read_request, run_blocking};
use crate::store::UserStore;
use crate::versions::first_equal_indexes;

const MAX_KEYS: usize = 10_000;

/// Limits the requests that run at once. Further ones wait, with their bodies unread.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(4);

/// Takes a list of rows, each with its keys in base64. Returns one flat list with a cell for each key, which is null if
/// the key does not exist.
pub(crate) async fn handle_table(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let rows: Vec<Vec<String>> = read_request(body).await?;
    let lengths = Vec::from_iter(rows.iter().map(Vec::len));
    if lengths.iter().sum::<usize>() > MAX_KEYS {
        return Err(invalid_argument(format!("a request has at most {MAX_KEYS} keys")));
    }

    let keys = Result::<Vec<_>, _>::from_iter(rows.into_iter().flatten().map(decode_base64))?;
    // All keys are read at once, and then cut into rows again by their `lengths`.
    let mut stored = store.get_all(&keys).await?.into_iter();
    let text = run_blocking(move || {
        // The work goes on if the browser disconnects, so it holds the permit.
        let _permit = permit;
        let rows = lengths
            .into_iter()
            .map(|length| Vec::from_iter(stored.by_ref().take(length)));
        Value::from_iter(rows.flat_map(|row| build_cells(&row))).to_string()
    });
    Ok(response::json(StatusCode::OK, text.await?))
}

/// Returns a cell for each key of a row. Cells with equal values have the same `group`.
fn build_cells(row: &[Option<KeyValue>]) -> Vec<Value> {
    let values = Vec::from_iter(row.iter().flatten().map(|kv| &kv.value[..]));
    // A field that one environment encrypts is masked in the others too.
    let mut sealed = SealedParts::default();
    for value in &values {
        sealed.add(value);
    }

    // A value's group is the index of the first value that equals it: `a, b, a` gives `0, 1, 0`. Missing keys have no
    // value, and so no group.
    let mut groups = first_equal_indexes(&values).into_iter();
    let mut secret_numbers = HashMap::new();
    let mut cell = |kv: &KeyValue| {
        let shown_value = match hide_likely_secrets(&kv.key, &kv.value, None, &sealed) {
            Some(mut masked) => {
                if let Ok(original) = Document::of_stored(&kv.value) {
                    number_placeholders(&mut masked, &original, &mut secret_numbers);
                }
                masked.to_json().into()
            }
            None => kv.value.clone(),
        };
        let stored = json!({
            "key": BASE64_STANDARD.encode(&kv.key),
            "value": BASE64_STANDARD.encode(shown_value),
            "create_revision": kv.create_revision.to_string(),
            "mod_revision": kv.mod_revision.to_string(),
            "version": kv.version.to_string(),
            "lease": kv.lease.to_string(),
        });

        // The iterator must advance for every value. An encrypted one shows no group, however, because ciphertexts
        // cannot be compared.
        let group = groups.next();
        let shown_group = if is_envelope(&kv.value) { None } else { group };
        json!({ "stored": stored, "group": shown_group })
    };
    row.iter()
        .map(|stored| stored.as_ref().map(&mut cell).into())
        .collect()
}

/// Turns each `<hidden>` in `masked` into `<hidden 0>`, `<hidden 1>` and so on. Equal secrets get equal numbers, so
/// that the page can highlight the fields that differ. `original` is the document before masking, and `numbers` maps
/// each secret seen so far to its number.
fn number_placeholders(masked: &mut Document, original: &Document, numbers: &mut HashMap<String, usize>) {
    match (masked, original) {
        (Document::Object(masked_members), Document::Object(original_members)) => {
            for ((_, masked), (_, original)) in masked_members.iter_mut().zip(original_members) {
                number_placeholders(masked, original, numbers);
            }
        }
        (Document::Array(masked_items), Document::Array(original_items)) => {
            for (masked, original) in masked_items.iter_mut().zip(original_items) {
                number_placeholders(masked, original, numbers);
            }
        }
        (Document::String(placeholder), _) if placeholder == HIDDEN => {
            let unused_number = numbers.len();
            let number = numbers.entry(original.to_json()).or_insert(unused_number);
            *placeholder = format!("<hidden {number}>");
        }
        _ => {}
    }
}
