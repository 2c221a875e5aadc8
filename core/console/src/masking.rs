//! Takes unencrypted secrets out of the store's responses, for the screens that show many keys at once.
//!
//! A response of the JSON gateway has one message on each line, with keys and values in base64. This module finds the
//! values in it, whatever the call, and replaces each secret with a mark such as `<hidden>`.
//!
//! Masking is no access control, because the same user may open the key and see its value. The page asks for it call by
//! call, and never for an editor, which would write the mark back. *Sealed* means encrypted.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_client::environment::Stored;
use cfgstore_client::seal::is_envelope;
use cfgstore_write_warnings::{HIDDEN, SealedParts, hide_likely_secrets, is_exposed_variable};
use http_body_util::BodyExt;
use hyper::Response;
use serde_json::{Deserializer, Map, Value};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{read_bytes, run_blocking};
use crate::counterparts::{SealedByKey, add_sealed_in_history, find_sealed_in_other_environments};
use crate::store::{MAX_READ_BYTES, UserStore, read_too_large_error};

/// The page asks for masking with this header.
pub(crate) const MASK_HEADER: &str = "cfgstore-mask";

/// The fields in which a message with a `key` has versions of it, the oldest first.
const VALUE_FIELDS: [&str; 6] = ["previous_value", "base", "now", "current", "proposed", "value"];

/// Limits the responses that are masked at once. Further ones wait.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(4);

type Message = Map<String, Value>;

/// Passes a call on to the store, and masks the response.
pub(crate) async fn forward_and_mask(
    store: UserStore<'_>,
    body: &mut Body,
) -> Result<Response<Body>, Status> {
    let response = store.gateway.respond(store.head, body).await;
    if !response.status().is_success() {
        return Ok(response);
    }
    if store.head.uri.path() == "/v3/watch" {
        return Ok(response.map(|body| Body::new(body.map_frame(|frame| frame.map_data(strip_values)))));
    }

    let (head, mut body) = response.into_parts();
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let text = read_bytes(&mut body, MAX_READ_BYTES)
        .await
        .ok_or_else(read_too_large_error)?;
    // The work goes on if the browser disconnects, so it holds the permit.
    let (messages, permit) = run_blocking(move || (parse_lines(&text), permit)).await?;
    let mut messages = messages.map_err(|error| Status::internal(error.to_string()))?;

    // Plaintext is also masked where another environment or a later version of its key is encrypted.
    let PlaintextKeys { keys, past_revisions } = find_plaintext_keys(&mut messages);
    let sealed = find_sealed_in_other_environments(&store, keys).await?;
    let sealed = add_sealed_in_history(&store, past_revisions, sealed).await?;

    let text = run_blocking(move || {
        let _permit = permit;
        mask_all(&mut messages, sealed);
        to_lines(&messages)
    });
    Ok(Response::from_parts(head, Body::new(text.await?)))
}

/// The keys of which a response has a version that is not encrypted as a whole.
#[derive(Default)]
struct PlaintextKeys {
    keys: BTreeSet<Bytes>,
    /// The subset of `keys` that comes from a listing of past changes, each with the revision of its change.
    past_revisions: BTreeMap<Bytes, i64>,
}

/// Collects the keys that may need masking. It changes nothing, and takes `&mut` only because [`visit_objects`] does.
fn find_plaintext_keys(messages: &mut Value) -> PlaintextKeys {
    let mut plaintext = PlaintextKeys::default();
    visit_objects(messages, &[], &mut |key, message| {
        if key.is_empty() || value_versions(message).all(|(_, value)| is_envelope(&value)) {
            return;
        }
        let key = Bytes::copy_from_slice(key);
        // A field `revision` beside a value shows that the message is a past change.
        if let Some(Value::String(revision)) = message.get("revision")
            && let Ok(revision) = revision.parse::<i64>()
        {
            plaintext.past_revisions.insert(key.clone(), revision);
        }
        plaintext.keys.insert(key);
    });
    plaintext
}

/// Masks every message. `sealed` has the parts of each key that are known to be encrypted elsewhere.
fn mask_all(messages: &mut Value, mut sealed: SealedByKey) {
    // The response may itself have sealed versions of a key, also after the plaintext ones.
    visit_objects(messages, &[], &mut |key, message| {
        let parts = sealed.entry(Bytes::copy_from_slice(key)).or_default();
        for (_, value) in value_versions(message) {
            parts.add(&value);
        }
    });
    // The first pass has made an entry for every key.
    visit_objects(messages, &[], &mut |key, message| {
        mask_message(key, message, &sealed[key])
    });
}

/// Masks the values in one message. `key` is empty if the message belongs to no key.
fn mask_message(key: &[u8], message: &mut Message, sealed: &SealedParts) {
    // The result of writing an environment's variable has no `key`. It has the fields `name` and `stored` instead.
    if let (Some(Value::String(name)), Some(stored)) = (message.get("name"), decoded_field(message, "stored"))
        && Stored::parse(&stored).is_ok_and(|variable| is_exposed_variable(name, &variable))
    {
        message["stored"] = BASE64_STANDARD.encode(Value::from(HIDDEN).to_string()).into();
    }
    if key.is_empty() {
        return;
    }

    // Each later version is compared with the oldest, so that its mark can say whether the secret has changed.
    let versions = Vec::from_iter(value_versions(message));
    let mut oldest = None;
    for (field, value) in &versions {
        if let Some(masked) = hide_likely_secrets(key, value, oldest, sealed) {
            message[*field] = BASE64_STANDARD.encode(masked.to_json()).into();
        }
        oldest.get_or_insert(&value[..]);
    }
}

/// Drops all values from one frame of a watch. Each frame is a whole message. The page needs no values there, because
/// it watches only to learn which keys change.
fn strip_values(frame: Bytes) -> Bytes {
    let mut messages = parse_lines(&frame).unwrap_or_default();
    visit_objects(&mut messages, &[], &mut |_, message| {
        message.remove("value");
    });
    to_lines(&messages).into()
}

/// Returns the messages of a response as one list.
fn parse_lines(text: &[u8]) -> serde_json::Result<Value> {
    Deserializer::from_slice(text).into_iter::<Value>().collect()
}

fn to_lines(messages: &Value) -> String {
    let messages = messages.as_array().into_iter().flatten();
    messages.map(|message| format!("{message}\n")).collect()
}

/// Calls `visitor` for each JSON object, however deeply it is nested, with the store key that the object belongs to.
/// That is its own field `key`, or else the `key` of the nearest object around it, or else `outer_key`. An empty key
/// means none.
fn visit_objects(value: &mut Value, outer_key: &[u8], visitor: &mut dyn FnMut(&[u8], &mut Message)) {
    match value {
        Value::Array(items) => {
            for item in items {
                visit_objects(item, outer_key, visitor);
            }
        }
        Value::Object(message) => {
            let own_key = decoded_field(message, "key");
            let key = own_key.as_deref().unwrap_or(outer_key);
            visitor(key, message);
            for field in message.values_mut() {
                visit_objects(field, key, visitor);
            }
        }
        _ => {}
    }
}

fn decoded_field(message: &Message, field: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(message.get(field)?.as_str()?).ok()
}

/// Returns the name and the value of each of the [`VALUE_FIELDS`] that a message has.
fn value_versions(message: &Message) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    VALUE_FIELDS
        .into_iter()
        .filter_map(|field| Some((field, decoded_field(message, field)?)))
}
