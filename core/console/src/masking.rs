//! Takes unencrypted secrets out of the gateway's responses, for the screens that show many keys at once.
//!
//! This is no permission, because the same user may open the key. The page asks for it call by call, so that no editor
//! writes a mark back.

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

use crate::calls::{off_thread, read_bytes};
use crate::counterparts::{in_environments, in_history};
use crate::store::{MAX_READ_BYTES, UserStore, too_much};

pub(crate) const HEADER: &str = "cfgstore-mask";

/// The fields in which a message with a `key` has versions of it, the oldest first.
const VERSIONS: [&str; 6] = ["previous_value", "base", "now", "current", "proposed", "value"];

/// Further responses wait.
static RUNNING: Semaphore = Semaphore::const_new(4);

type Message = Map<String, Value>;

pub(crate) async fn respond(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let response = store.gateway.respond(store.head, body).await;
    if !response.status().is_success() {
        return Ok(response);
    } else if store.head.uri.path() == "/v3/watch" {
        return Ok(response.map(|body| Body::new(body.map_frame(|it| it.map_data(without_values)))));
    }
    let (head, mut body) = response.into_parts();
    let permit = RUNNING.acquire().await;
    let text = read_bytes(&mut body, MAX_READ_BYTES).await;
    let text = text.ok_or_else(too_much)?;
    // The work goes on if the browser disconnects, so it holds the permit.
    let (messages, permit) = off_thread(move || (parse(&text), permit)).await?;
    let mut messages = messages.map_err(|error| Status::internal(error.to_string()))?;
    let (mut plain, mut past) = (BTreeSet::new(), BTreeMap::new());
    visit(&mut messages, &[], &mut |key, message| {
        if !key.is_empty() && versions(message).any(|it| !is_envelope(&it.1)) {
            let key = Bytes::copy_from_slice(key);
            // Only a change of the history has its own revision.
            let revision = message
                .get("revision")
                .and_then(|it| it.as_str()?.parse::<i64>().ok());
            past.extend(revision.map(|it| (key.clone(), it)));
            plain.insert(key);
        }
    });
    let mut sealed = in_history(&store, past, in_environments(&store, plain).await?).await?;
    let text = off_thread(move || {
        let _permit = permit;
        visit(&mut messages, &[], &mut |key, message| {
            let parts = sealed.entry(Bytes::copy_from_slice(key)).or_default();
            versions(message).for_each(|it| parts.add(&it.1));
        });
        visit(&mut messages, &[], &mut |key, message| {
            mask(key, message, &sealed[key])
        });
        lines(&messages)
    });
    Ok(Response::from_parts(head, Body::new(text.await?)))
}

/// The page watches only to learn which keys have changed. Each frame is a whole message.
fn without_values(frame: Bytes) -> Bytes {
    let mut messages = parse(&frame).unwrap_or_default();
    visit(&mut messages, &[], &mut |_, message| {
        drop(message.remove("value"))
    });
    lines(&messages).into()
}

fn parse(text: &[u8]) -> serde_json::Result<Value> {
    Deserializer::from_slice(text).into_iter::<Value>().collect()
}

fn lines(messages: &Value) -> String {
    messages
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| format!("{it}\n"))
        .collect()
}

/// Visits each message with its key, or with that of the message around it.
fn visit(value: &mut Value, key: &[u8], visitor: &mut dyn FnMut(&[u8], &mut Message)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| visit(it, key, visitor)),
        Value::Object(message) => {
            let own = bytes(message, "key");
            let key = own.as_deref().unwrap_or(key);
            visitor(key, message);
            message.values_mut().for_each(|it| visit(it, key, visitor));
        }
        _ => {}
    }
}

fn bytes(message: &Message, field: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(message.get(field)?.as_str()?).ok()
}

fn versions(message: &Message) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    VERSIONS
        .into_iter()
        .filter_map(|field| Some((field, bytes(message, field)?)))
}

fn mask(key: &[u8], message: &mut Message, sealed: &SealedParts) {
    // The result of writing a variable has a name in place of a key.
    if let (Some(Value::String(name)), Some(stored)) = (message.get("name"), bytes(message, "stored"))
        && Stored::parse(&stored).is_ok_and(|it| is_exposed_variable(name, &it))
    {
        message["stored"] = BASE64_STANDARD.encode(Value::from(HIDDEN).to_string()).into();
    }
    let all = Vec::from_iter(versions(message).filter(|_| !key.is_empty()));
    for (at, (field, value)) in all.iter().enumerate() {
        let old = (at > 0).then(|| &all[0].1[..]);
        if let Some(hidden) = hide_likely_secrets(key, value, old, sealed) {
            message[*field] = BASE64_STANDARD.encode(hidden.to_json()).into();
        }
    }
}
