//! Feeds damaged requests and records to the parsers of keys and sessions.

use bytes::Bytes;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::Value;

use super::entry::{KvEntry, SideRecord};
use super::operation::Operation;
use super::query::{KvQuery, ResponseFormat};
use crate::fields::Fields;
use crate::request::Query;
use crate::services::fuzz::{mutate_sample, number_from_env, ok_or_client_error};
use crate::session::definition::SessionDefinition;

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
const SIDE_RECORDS: [&str; 1] =
    [r#"{"flags":9,"lock_index":2,"holder":{"session":"s","node":"n","lock_delay_ms":5}}"#];

/// Parses a path with its query as each kind of request. Returns `Some` if it is accepted as a read.
fn parse_target(input: &str, side: SideRecord) -> Option<()> {
    let (name, query) = input.split_once('?').unwrap_or((input, ""));
    let query = ok_or_client_error(input, Query::parse(query))?;
    ok_or_client_error(input, Operation::from_put(name, &query, Bytes::new()));
    ok_or_client_error(input, Operation::from_delete(name, &query));
    let kv_query = ok_or_client_error(input, KvQuery::parse(name, &query))?;
    let entries = [&b""[..], b"\xff/\"\n", input.as_bytes()].map(|rest| KvEntry {
        name: [name.as_bytes(), rest].concat().into(),
        value: Bytes::copy_from_slice(rest),
        side: side.clone(),
        ..KvEntry::default()
    });
    let body = kv_query.render_body(&entries).unwrap();
    if kv_query.format != ResponseFormat::Raw {
        let json: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(json[0].get("Key").unwrap_or(&json[0]), name, "{input:?}");
    }
    Some(())
}

/// Returns `Some` if the definition of a session is accepted, which must then survive encoding and decoding.
fn read_session(input: &str) -> Option<()> {
    let definition =
        match Fields::parse(input.as_bytes()).and_then(|fields| SessionDefinition::parse(fields, "host")) {
            // As in Consul, a wrong TTL or behaviour has this status.
            Err(error) if error.status == 500 && !error.text.contains(char::is_control) => return None,
            outcome => ok_or_client_error(input, outcome)?,
        };
    assert_eq!(
        SessionDefinition::decode(&definition.encode()),
        definition,
        "{input:?}"
    );
    Some(())
}

#[test]
fn damaged_requests_are_read_or_refused() {
    let mut random = StdRng::seed_from_u64(number_from_env("CFGSTORE_FUZZ_SEED", 1));
    let rounds = number_from_env("CFGSTORE_FUZZ_ROUNDS", 4_000);
    let mut accepted = [0; 3];
    for _ in 0..rounds {
        let side = SideRecord::decode(mutate_sample(&mut random, &SIDE_RECORDS).as_bytes());
        assert_eq!(SideRecord::decode(&side.encode()), side);
        let body = mutate_sample(&mut random, &TRANSACTIONS);
        let outcomes = [
            parse_target(&mutate_sample(&mut random, &TARGETS), side),
            read_session(&mutate_sample(&mut random, &SESSIONS)),
            ok_or_client_error(&body, Operation::parse_transaction(body.as_bytes())).map(drop),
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
