//! Compares two environments for the console's page in the browser, with the rules of `cfgctl promote`.
//!
//! A comparison has a source and a target prefix. Each difference is a row, and the rows that the user selects are
//! merged into writes to the target. Two calls offer this:
//!
//! - `/console/differences`, in `stored.rs`, reads both prefixes from the store.
//! - `/console/compare`, in this file, takes the keys from its request, and reaches no store. The page of 0.3.0 calls
//!   it, also on a server that was upgraded while the page was open.
//!
//! To *promote* a setting is to copy it from the source to the target. The *outer keys* lie above the target's prefix,
//! and may hold lists of the settings that must never be promoted.

mod stored;

use std::cell::Cell;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_client::paths::prefix::is_open_ended;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{LiveKeyring, MAX_KEY_BYTES};
use cfgstore_gateway::response;
use cfgstore_promotion::{
    Budget, Comparison, ComparisonRequest, Error, KeyWithValue, Side, SkipReason, check_prefixes,
    parent_folder_keys,
};
use cfgstore_write_warnings::check_promoted_addresses;
use hyper::{Response, StatusCode};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{read_bytes, run_blocking};
pub(crate) use stored::handle_differences;

const MAX_BODY_BYTES: usize = 32 << 20;
/// A single value has a lower limit, because parsing it takes many times its size in memory.
const MAX_VALUE_BYTES: usize = 4 << 20;
const MAX_RESULT_BYTES: usize = 32 << 20;
const COMPARE_TIMEOUT: Duration = Duration::from_secs(30);
const TOO_LARGE_MESSAGE: &str =
    "the comparison is too large for the console; use longer prefixes, or `cfgctl compare`";

/// Limits the comparisons that run at once. Further ones wait, with their bodies unread.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(2);

/// Bytes that are in base64 in JSON.
#[derive(PartialEq, Eq, Hash)]
struct Base64(Bytes);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Base64, D::Error> {
        match BASE64_STANDARD.decode(String::deserialize(deserializer)?) {
            Ok(bytes) if bytes.len() <= MAX_VALUE_BYTES => Ok(Base64(bytes.into())),
            Ok(_) => Err(de::Error::custom(TOO_LARGE_MESSAGE)),
            Err(error) => Err(de::Error::custom(error)),
        }
    }
}

/// The body of a request. The page makes three requests for one comparison:
///
/// - It sends the prefixes alone, and gets [`CompareResponse::Reads`].
/// - It adds the `stored` keys, and gets [`CompareResponse::Rows`].
/// - It adds the `selected` rows too, and gets [`CompareResponse::Writes`].
#[derive(Deserialize)]
struct Question {
    source: Base64,
    target: Base64,
    /// The keys that the page has read. Without them, the answer names the keys to read.
    stored: Option<Stored>,
    /// The key and the name of each row to merge. Without it, the answer has the rows.
    selected: Option<HashSet<(Base64, Base64)>>,
}

/// The keys that the page has read.
#[derive(Deserialize)]
struct Stored {
    source: Vec<StoredKey>,
    target: Vec<StoredKey>,
    /// The outer keys, each with its content, or with `None` if it does not exist.
    outer: Vec<(Base64, Option<StoredKey>)>,
}

/// The key, its value, and whether it has a lease. The page keeps the revisions.
#[derive(Deserialize)]
struct StoredKey(Base64, Base64, bool);

#[derive(Serialize)]
#[serde(untagged)]
enum CompareResponse {
    /// The prefixes and the outer keys that the page must read.
    Reads {
        source: Base64,
        target: Base64,
        outer: Vec<Base64>,
    },
    /// The differences. `lists` names the keys with lists of never-promoted settings. The result is valid only while
    /// those keys stay unchanged.
    Rows {
        rows: Vec<RowJson>,
        lists: Vec<Base64>,
        warnings: Vec<String>,
    },
    /// The new value of each key. `None` deletes it.
    Writes { writes: Vec<(Base64, Option<Base64>)> },
    /// The comparison has failed, for a reason that the page shows.
    Problem { problem: String },
}

/// One difference, as the page gets it.
#[derive(Serialize)]
struct RowJson {
    /// The key in the target.
    key: Base64,
    /// The row's name, which tells the rows of one key apart.
    name: Base64,
    /// The target's value. `None` if it has none.
    before: Option<Base64>,
    /// The source's value. `None` if it has none.
    after: Option<Base64>,
    /// The reason why the row cannot be promoted, if there is one.
    skipped: Option<&'static str>,
}

/// Handles `/console/compare`. A comparison that fails is no HTTP error, but a [`CompareResponse::Problem`].
pub(crate) async fn handle_compare(
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let request_body = read_bytes(body, MAX_BODY_BYTES).await;
    let request_body = request_body.ok_or_else(|| Status::invalid_argument(TOO_LARGE_MESSAGE))?;

    let text = run_blocking(move || {
        // The work goes on if the browser disconnects, so it holds the permit.
        let _permit = permit;
        let request = serde_json::from_slice(&request_body)?;
        let keyring = keyring.and_then(|keyring| keyring.for_reading());
        let response_body =
            build_response(request, keyring).unwrap_or_else(|error| CompareResponse::Problem {
                problem: error.to_string(),
            });
        serde_json::to_string(&response_body)
    })
    .await?;
    let text = text.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(response::json(StatusCode::OK, text))
}

/// Checks the length of a prefix. It also turns `/shop/prod` into `/shop/prod/`, which leaves out `/shop/production`.
fn normalize_prefix(Base64(prefix): Base64) -> Result<Bytes, Error> {
    match prefix.len() {
        1..MAX_KEY_BYTES if is_open_ended(&prefix) => Ok([&prefix[..], b"/"].concat().into()),
        1..MAX_KEY_BYTES => Ok(prefix),
        _ => Err(Error::Invalid(format!(
            "a prefix must have at least one byte, and fewer than {MAX_KEY_BYTES}"
        ))),
    }
}

/// Converts a key from the request. Its revision is 0, because the page keeps the real one.
fn to_entry(StoredKey(Base64(key), Base64(value), is_leased): StoredKey) -> KeyWithValue {
    KeyWithValue {
        key,
        value,
        revision: 0,
        is_leased,
    }
}

fn validate_prefixes(source: Base64, target: Base64) -> Result<[Bytes; 2], Error> {
    let source = normalize_prefix(source)?;
    let target = normalize_prefix(target)?;
    let is_one_store = true;
    check_prefixes(&source, &target, is_one_store)?;
    Ok([source, target])
}

/// Starts a [`Budget`]: a function that a comparison calls with each size that it produces, and that fails once the
/// comparison has taken too much memory or time.
fn new_budget() -> impl Fn(usize) -> Result<(), Error> {
    let start = Instant::now();
    let used_bytes = Cell::new(0);
    move |bytes| {
        used_bytes.set(used_bytes.get() + bytes);
        if used_bytes.get() > MAX_RESULT_BYTES || start.elapsed() > COMPARE_TIMEOUT {
            return Err(Error::Invalid(TOO_LARGE_MESSAGE.to_owned()));
        }
        Ok(())
    }
}

/// Compares the source with the target. `sides` has the prefix and the keys of each, the source first.
///
/// `only_keys` limits the result to some keys, which are given without their prefix. If it is empty, all keys count.
fn compare_sides(
    sides: [(Bytes, Vec<KeyWithValue>); 2],
    outer: &[(Bytes, Option<KeyWithValue>)],
    only_keys: &HashSet<Bytes>,
    keyring: Option<Arc<Keyring>>,
    budget: Budget,
) -> Result<Comparison, Error> {
    let [source, target] = &sides.map(|(prefix, entries)| Side {
        prefix,
        entries,
        keyring: keyring.clone(),
        revealed: Default::default(),
    });
    let mut comparison = Comparison::new(&ComparisonRequest {
        source,
        target,
        outer,
        only: &[],
        except: &[],
        secrets: false,
        budget,
    })?;

    if !only_keys.is_empty() {
        comparison
            .keys
            .retain(|compared| only_keys.contains(&compared.key[target.prefix.len()..]));
        // As with `cfgctl promote --only`, a named variable is promoted even if the target has its own value.
        for row in comparison.keys.iter_mut().flat_map(|compared| &mut compared.rows) {
            row.skipped.take_if(|reason| *reason == SkipReason::VARIABLE);
        }
    }

    // Warn if the promotion would point the target at the source's data. That search gets a budget of its own, because
    // a warning must not use up that of the comparison.
    let shared_data_warnings = check_promoted_addresses(&comparison, source, target, &new_budget());
    comparison.warnings.extend(shared_data_warnings);
    Ok(comparison)
}

/// Handles whichever of the page's three requests this is.
fn build_response(request: Question, keyring: Option<Arc<Keyring>>) -> Result<CompareResponse, Error> {
    let [source, target] = validate_prefixes(request.source, request.target)?;
    let Some(stored) = request.stored else {
        let outer = parent_folder_keys(&target)
            .map(|key| Base64(target.slice_ref(key)))
            .collect();
        return Ok(CompareResponse::Reads {
            source: Base64(source),
            target: Base64(target),
            outer,
        });
    };

    let sides = [(source, stored.source), (target.clone(), stored.target)];
    let sides = sides.map(|(prefix, keys)| (prefix, keys.into_iter().map(to_entry).collect()));
    let outer = stored
        .outer
        .into_iter()
        .map(|(Base64(key), content)| (key, content.map(to_entry)));
    let budget = new_budget();
    let comparison = compare_sides(sides, &Vec::from_iter(outer), &HashSet::new(), keyring, &budget)?;

    match request.selected {
        Some(selected) => merge_selected_rows(comparison, &target, &selected, &budget),
        None => Ok(rows_response(comparison, &target)),
    }
}

/// Merges the `selected` rows into the target's values.
fn merge_selected_rows(
    mut comparison: Comparison,
    target: &[u8],
    selected: &HashSet<(Base64, Base64)>,
    budget: Budget,
) -> Result<CompareResponse, Error> {
    for compared in &mut comparison.keys {
        let name = &compared.key[target.len()..];
        compared
            .rows
            .retain(|row| selected.contains(&(Base64(compared.key.clone()), Base64(row.name(name)))));
    }

    let mut writes = Vec::new();
    for compared in comparison.changed() {
        let value = compared.merged(budget)?.map(|value| Base64(value.into()));
        writes.push((Base64(compared.key.clone()), value));
    }
    Ok(CompareResponse::Writes { writes })
}

fn rows_response(comparison: Comparison, target: &[u8]) -> CompareResponse {
    let mut rows = Vec::new();
    for compared in comparison.keys {
        rows.extend(compared.rows.into_iter().map(|row| RowJson {
            key: Base64(compared.key.clone()),
            name: Base64(row.name(&compared.key[target.len()..])),
            before: row.before.map(Base64),
            after: row.after.map(Base64),
            skipped: row.skipped.map(|reason| reason.0),
        }));
    }
    CompareResponse::Rows {
        rows,
        lists: comparison.lists.into_iter().map(|(key, _)| Base64(key)).collect(),
        warnings: comparison.warnings,
    }
}
