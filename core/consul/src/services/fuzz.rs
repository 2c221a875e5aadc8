//! Feeds damaged requests to the parsers of the calls about services. `CFGSTORE_FUZZ_ROUNDS` asks for more requests,
//! and `CFGSTORE_FUZZ_SEED` for other ones.

use cfgstore_client::services::Registration;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::query::ListQuery;
use super::{changes, definition};
use crate::blocking;
use crate::fields::Fields;
use crate::head::{self, Target};
use crate::request::Query;
use crate::response::ApiError;

const TARGETS: [&str; 4] = [
    "/v1/health/service/web?passing=1&tag=a%20b&index=7&wait=1m30.5s&dc=dc1",
    "/v1/agent/check/pass/service:a%2Fb:1?note=x+y",
    "/v1/health/state/any?stale&index=18446744073709551615",
    "/v1/kv/a/./b/../c//?recurse",
];
const BODIES: [&str; 3] = [
    r#"{"Name":"a","ID":"b","Port":80,"Tags":["x"],"Meta":{"k":"v"},"Weights":{"Passing":2,"Warning":1}}"#,
    r#"{"name":"a","check":{"ttl":"15.0s"},"checks":[{"HTTP":"http://a/","Interval":1000000000,"Header":{"a":["b"]}}]}"#,
    r#"{"Name":"c","ServiceID":"a","TCP":"a:1","Interval":"1s","Status":"passing","Timeout":"2ms"}"#,
];
const PIECES: &str = "/ // .. . % %2F %2e %ff %00 %0d%0a ? & = + \" \\ \\u0000 \\ud800 { } [ ] , : null true - 0 1e999 \
    99999999999999999999 h µs é \u{202e} _";

/// Reads a number from an environment variable.
pub(crate) fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Returns one of the samples, with up to three places replaced by troublesome pieces.
pub(crate) fn mutate_sample(random: &mut StdRng, samples: &[&str]) -> String {
    let mut bytes = samples.choose(random).unwrap().as_bytes().to_vec();
    // The empty pieces make some of the replacements plain deletions.
    let pieces = Vec::from_iter(PIECES.split(' ').chain([""; 8]));
    for _ in 0..random.random_range(1..4) {
        let start = random.random_range(0..=bytes.len());
        let end = bytes.len().min(start + random.random_range(0..4));
        let piece = pieces
            .choose(random)
            .unwrap()
            .repeat(*[1, 1, 1, 2, 300].choose(random).unwrap());
        bytes.splice(start..end, piece.into_bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the parsed value, or `None` for a refusal. It asserts that a refusal blames the client, in one short line.
pub(crate) fn ok_or_client_error<T>(input: &str, outcome: Result<T, ApiError>) -> Option<T> {
    if let Err(ApiError { status, text }) = &outcome {
        let is_line = text.len() < 4_096 && !text.contains(char::is_control);
        assert!(
            status.is_client_error() && is_line,
            "{input:?}: {status} {text:?}"
        );
    }
    outcome.ok()
}

fn parse_target(input: &str) -> Option<ListQuery> {
    let (path, query) = input.split_once('?').unwrap_or((input, ""));
    let query = ok_or_client_error(input, Query::parse(query))?;
    ok_or_client_error(input, blocking::parse(&query));
    match ok_or_client_error(input, head::parse_target(path))? {
        Target::Moved(clean) => {
            assert!(
                !matches!(head::parse_target(&clean), Ok(Target::Moved(_))),
                "{input:?} moves twice"
            );
            assert!(
                clean.starts_with('/') && !clean.starts_with("//") && clean.is_ascii(),
                "{input:?}"
            );
            None
        }
        Target::Call(path) => {
            changes::parse(path.strip_prefix("agent/").unwrap_or_default());
            let list_query = ok_or_client_error(input, ListQuery::parse(&path, &query))?;
            ok_or_client_error(input, query.check_parameters(list_query.list.parameters()))
                .map(|()| list_query)
        }
    }
}

fn read_body(input: &str) -> Option<Registration> {
    ok_or_client_error(
        input,
        Fields::parse(input.as_bytes()).and_then(definition::parse_standalone_check),
    );
    let registration = ok_or_client_error(
        input,
        Fields::parse(input.as_bytes()).and_then(definition::parse_registration),
    )?;
    // The agent must be able to resume what it has accepted.
    let saved = Registration::parse(registration.to_json().as_bytes()).and_then(Registration::completed);
    assert!(saved.is_ok(), "{input:?}: {saved:?}");
    Some(registration)
}

#[test]
fn damaged_requests_are_read_or_refused() {
    let mut random = StdRng::seed_from_u64(number_from_env("CFGSTORE_FUZZ_SEED", 1));
    let rounds = number_from_env("CFGSTORE_FUZZ_ROUNDS", 5_000);
    let mut list_queries = 0;
    let mut registrations = 0;
    for _ in 0..rounds {
        list_queries += u64::from(parse_target(&mutate_sample(&mut random, &TARGETS)).is_some());
        registrations += u64::from(read_body(&mutate_sample(&mut random, &BODIES)).is_some());
    }
    // Each parser must accept some inputs. Otherwise the test would only exercise its first checks.
    assert!(
        list_queries.min(registrations) >= rounds / 200,
        "{list_queries} {registrations}"
    );
}
