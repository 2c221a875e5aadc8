//! Feeds damaged requests and records to the parsers of keys and sessions.
//!
//! `damaged` mutates a sample at random. `judged` turns a refusal into `None`, after asserting that it has a 4xx status
//! and a message of one line.

use bytes::Bytes;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::Value;

use super::entry::{KvEntry, SideRecord};
use super::operation::Operation;
use super::question::{Question, Shape};
use crate::fields::Fields;
use crate::request::Query;
use crate::services::fuzz::{damaged, judged, setting};
use crate::session::definition::Definition;

const TARGETS: [&str; 5] = [
    "a/b?cas=7&flags=18446744073709551615",
    "a?acquire=00000000-1111-2222-3333-444444444444",
    "a/?keys&separator=%2F",
    "a?recurse",
    "é?raw",
];
const TRANSACTIONS: [&str; 2] = [
    r#"[{"KV":{"Verb":"cas","Key":"a","Value":"AP8K","Flags":3,"Index":9,"Session":""},"Node":null}]"#,
    r#"[{"kv":{"verb":"lock","key":"a/b","session":"s"}},{"KV":{"Verb":"get-tree","Key":"a/"}}]"#,
];
const SESSIONS: [&str; 2] = [
    r#"{"name":"a","ttl":"15.0s","lockdelay":"0.001s","behavior":"delete","checks":[]}"#,
    r#"{"Node":"host","LockDelay":2000,"NodeChecks":["serfHealth"],"TTL":"1h2m"}"#,
];
const SIDES: [&str; 1] =
    [r#"{"flags":9,"lock_index":2,"holder":{"session":"s","node":"n","lock_delay_ms":5}}"#];

/// Parses a path with its query as each kind of request. Returns `Some` if it is accepted as a read.
fn read_target(input: &str, side: SideRecord) -> Option<()> {
    let (name, query) = input.split_once('?').unwrap_or((input, ""));
    let query = judged(input, Query::parse(query))?;
    judged(input, Operation::of_put(name, &query, Bytes::new()));
    judged(input, Operation::of_delete(name, &query));
    let question = judged(input, Question::parse(name, &query))?;
    let entries = [&b""[..], b"\xff/\"\n", input.as_bytes()].map(|rest| KvEntry {
        name: [name.as_bytes(), rest].concat().into(),
        value: Bytes::copy_from_slice(rest),
        side: side.clone(),
        ..KvEntry::default()
    });
    let body = question.body(&entries).unwrap();
    if question.shape != Shape::Raw {
        let json: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(json[0].get("Key").unwrap_or(&json[0]), name, "{input:?}");
    }
    Some(())
}

/// Returns `Some` if the definition of a session is accepted, which must then survive encoding and decoding.
fn read_session(input: &str) -> Option<()> {
    let definition =
        match Fields::parse(input.as_bytes()).and_then(|fields| Definition::parse(fields, "host")) {
            // As in Consul, a wrong TTL or behaviour has this status.
            Err(refusal) if refusal.status == 500 && !refusal.text.contains(char::is_control) => return None,
            outcome => judged(input, outcome)?,
        };
    assert_eq!(Definition::decode(&definition.encode()), definition, "{input:?}");
    Some(())
}

#[test]
fn damaged_requests_are_read_or_refused() {
    let mut random = StdRng::seed_from_u64(setting("CFGSTORE_FUZZ_SEED", 1));
    let rounds = setting("CFGSTORE_FUZZ_ROUNDS", 4_000);
    let mut accepted = [0; 3];
    for _ in 0..rounds {
        let side = SideRecord::decode(damaged(&mut random, &SIDES).as_bytes());
        assert_eq!(SideRecord::decode(&side.encode()), side);
        let body = damaged(&mut random, &TRANSACTIONS);
        let outcomes = [
            read_target(&damaged(&mut random, &TARGETS), side),
            read_session(&damaged(&mut random, &SESSIONS)),
            judged(&body, Operation::of_transaction(body.as_bytes())).map(drop),
        ];
        for (count, outcome) in accepted.iter_mut().zip(outcomes) {
            *count += u64::from(outcome.is_some());
        }
    }
    // Each parser must accept some inputs. Otherwise the test would only exercise its first checks.
    assert!(
        accepted.iter().all(|count| *count >= rounds / 200),
        "{accepted:?}"
    );
}
