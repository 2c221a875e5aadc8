//! The definition of a Consul session: what a client asks for when it creates one. It is also the value of the
//! session's record in the store.
//!
//! A session holds locks on keys until it ends. It ends when its TTL is not renewed, when it is destroyed, or with its
//! host.

use std::ops::RangeInclusive;
use std::time::Duration;

use cfgstore_common::duration;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::wording::ONLY_HOST_CHECK;
use crate::fields::{Fields, decode_error};
use crate::kv::entry::Holder;
use crate::response::ApiError;

const TTL_RANGE: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(24 * 3600);
const DEFAULT_LOCK_DELAY: Duration = Duration::from_secs(15);
pub(super) const MAX_TEXT_BYTES: usize = 512;
/// Consul's name for the check that a host is alive.
const HOST_CHECK: &str = "serfHealth";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SessionDefinition {
    name: String,
    pub(super) node: String,
    /// The TTL as the client wrote it, or empty.
    ttl: String,
    /// Consul's lock-delay: after the session has ended, nobody may lock its keys for this long.
    lock_delay_ns: u64,
    /// Whether its end deletes the keys that it holds, instead of releasing them.
    deletes: bool,
    /// Whether it depends on the health of its host.
    has_host_check: bool,
}

pub(crate) struct Session {
    pub(super) id: String,
    pub(super) definition: SessionDefinition,
    /// The id of the record's lease, or 0 if the session ends only when it is destroyed.
    pub(super) lease: i64,
    /// The revision that created the record.
    pub(super) index: i64,
}

/// Why the definition of a session is refused. `wording.rs` has the sentence and the HTTP status for each.
pub(super) enum InvalidSession<'a> {
    /// It names another node than this host.
    OtherNode {
        node: &'a str,
        host: &'a str,
    },
    TextTooLong,
    UnknownBehavior(&'a str),
    TtlNotDuration(&'a str),
    TtlOutOfRange(Duration),
    UnsupportedCheck(&'a str),
}

impl SessionDefinition {
    pub fn parse(mut fields: Fields, host: &str) -> Result<SessionDefinition, ApiError> {
        let node: String = fields.take_or_default("Node")?;
        if !node.is_empty() && !node.eq_ignore_ascii_case(host) {
            return Err(InvalidSession::OtherNode { node: &node, host }.into());
        }

        let definition = SessionDefinition {
            name: fields.take_or_default("Name")?,
            node: host.to_owned(),
            ttl: fields.take_or_default("TTL")?,
            lock_delay_ns: u64::try_from(parse_lock_delay(&mut fields)?.as_nanos()).unwrap_or(u64::MAX),
            deletes: parse_behavior(&mut fields)?,
            has_host_check: parse_checks(&mut fields)?,
        };
        fields.finish()?;

        if definition.name.len().max(definition.ttl.len()) > MAX_TEXT_BYTES {
            return Err(InvalidSession::TextTooLong.into());
        }
        check_ttl(&definition.ttl)?;
        Ok(definition)
    }

    /// Parses a record. Another client may have written anything to it, so invalid JSON counts as an empty definition.
    pub fn decode(value: &[u8]) -> SessionDefinition {
        serde_json::from_slice(value).unwrap_or_default()
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn ttl(&self) -> Option<Duration> {
        duration::parse(&self.ttl).ok().filter(|ttl| !ttl.is_zero())
    }

    /// Returns whether the session lasts as long as its host, which then renews its lease. A TTL takes precedence.
    pub(super) fn ends_with_host(&self) -> bool {
        self.has_host_check && self.ttl().is_none()
    }
}

impl Session {
    /// Returns the facts that are stored with each key that the session locks. `prefix` is this host's
    /// `--consul-prefix`.
    pub fn holder(&self, prefix: String) -> Holder {
        Holder {
            session: self.id.clone(),
            node: self.definition.node.clone(),
            deletes: self.definition.deletes,
            lock_delay_ms: self.definition.lock_delay_ns / 1_000_000,
            prefix: Some(prefix),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let definition = &self.definition;
        json!({
            "ID": self.id,
            "Name": definition.name,
            "Node": definition.node,
            "LockDelay": definition.lock_delay_ns.min(i64::MAX.unsigned_abs()),
            "Behavior": if definition.deletes { "delete" } else { "release" },
            "TTL": definition.ttl,
            "NodeChecks": definition.has_host_check.then_some(HOST_CHECK).as_slice(),
            "ServiceChecks": null,
            "CreateIndex": self.index,
            "ModifyIndex": self.index,
        })
    }
}

/// Returns whether the end of the session deletes its keys.
fn parse_behavior(fields: &mut Fields) -> Result<bool, ApiError> {
    match &*fields.take_or_default::<String>("Behavior")? {
        "" | "release" => Ok(false),
        "delete" => Ok(true),
        other => Err(InvalidSession::UnknownBehavior(other).into()),
    }
}

fn check_ttl(text: &str) -> Result<(), ApiError> {
    match duration::parse(text) {
        Err(_) if !text.is_empty() => Err(InvalidSession::TtlNotDuration(text).into()),
        Ok(ttl) if !ttl.is_zero() && !TTL_RANGE.contains(&ttl) => {
            Err(InvalidSession::TtlOutOfRange(ttl).into())
        }
        _ => Ok(()),
    }
}

fn parse_lock_delay(fields: &mut Fields) -> Result<Duration, ApiError> {
    let delay = match fields.take_value("LockDelay") {
        None => return Ok(DEFAULT_LOCK_DELAY),
        Some(Value::String(text)) => duration::parse(&text).ok(),
        Some(other) => other
            .as_f64()
            .filter(|number| *number >= 0.0)
            .map(|number| Duration::from_nanos(number as u64)),
    };
    let delay = delay.ok_or_else(|| decode_error("LockDelay is not a duration such as \"15s\""))?;
    // Consul reads a number below 1,000 as seconds, and not as nanoseconds.
    if delay < Duration::from_micros(1) {
        return Ok(Duration::from_secs(delay.subsec_nanos().into()));
    }
    Ok(delay)
}

/// Returns whether the session depends on its host's check, and refuses any other check. A client that sends no list at
/// all gets the host's check, as in Consul.
fn parse_checks(fields: &mut Fields) -> Result<bool, ApiError> {
    fields.reject_if_set("ServiceChecks", ONLY_HOST_CHECK)?;
    let lists: [Option<Vec<String>>; 2] = [fields.take("Checks")?, fields.take("NodeChecks")?];
    let given_lists = lists.iter().flatten();
    let checks = Vec::from_iter(given_lists.flatten());
    match checks.iter().find(|check| **check != HOST_CHECK) {
        Some(other) => Err(InvalidSession::UnsupportedCheck(other).into()),
        None => Ok(!checks.is_empty() || lists == [None, None]),
    }
}

/// Returns a random UUID.
pub(super) fn new_session_id() -> String {
    let mut id = format!("{:032x}", rand::random::<u128>());
    for position in [8, 13, 18, 23] {
        id.insert(position, '-');
    }
    id
}

pub(super) fn is_session_id(text: &str) -> bool {
    text.len() == 36 && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
