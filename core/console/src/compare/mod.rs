//! Compares two environments for the console's page in the browser, with the rules of `cfgctl promote`.
//!
//! A comparison has a source and a target prefix. Each difference is a row, and the rows that the user selects are
//! merged into writes to the target. `stored.rs` has the call, which reads both prefixes from the store.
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
use cfgstore_client::MAX_KEY_BYTES;
use cfgstore_client::paths::prefix::is_open_ended;
use cfgstore_client::seal::Keyring;
use cfgstore_promotion::{
    Budget, Comparison, ComparisonRequest, Error, KeyWithValue, Side, SkipReason, check_prefixes,
};
use cfgstore_write_warnings::check_promoted_addresses;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use tokio::sync::Semaphore;

pub(crate) use stored::handle_differences;

/// The limit for the keys and values below one prefix.
const MAX_PREFIX_BYTES: usize = 32 << 20;
/// A single value has a lower limit, because parsing it takes many times its size in memory.
const MAX_VALUE_BYTES: usize = 4 << 20;
const MAX_RESULT_BYTES: usize = 32 << 20;
const COMPARE_TIMEOUT: Duration = Duration::from_secs(30);
const TOO_LARGE_MESSAGE: &str =
    "the comparison is too large for the console; use longer prefixes, or `cfgctl compare`";

/// Limits the comparisons that run at once. Further ones wait, with their bodies unread.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(2);

/// Bytes that are in base64 in JSON.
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
        unlaunched_flags: &[],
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
