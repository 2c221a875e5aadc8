//! The value with which a caller of a lock describes itself.
//!
//! It is a JSON object: `{"v":1,"host":"web1","pid":4711,"client":"php-cli","since_ms":1798761600000,"instance":"…"}`.
//! A later release may add members, and raises `v` only if this reader would misunderstand the value. Servers store the
//! value without reading it, so a change does not depend on their versions. Any other value stands for an unknown
//! holder.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Result;
use crate::lock_holder::LockHolder;
use crate::sys::{self, ForkLocal};

/// The size of the largest value that a server takes as the description of a lock's holder.
pub const MAX_HOLDER_BYTES: usize = 512;

const VERSION: u32 = 1;
/// The start of the year 10000. Later times are refused, because they cannot be printed in RFC 3339.
const YEAR_10000_UNIX_MS: i64 = 253_402_300_800_000;

/// A random name of this process. Two containers can have the same host name and process id.
static PROCESS_INSTANCE_ID: ForkLocal<String> = ForkLocal::new();

/// The stored form of a [`LockHolder`].
#[derive(Serialize, Deserialize)]
struct HolderRecord {
    v: u32,
    host: String,
    pid: u32,
    client: String,
    since_ms: i64,
    instance: String,
}

/// Describes this process as a caller that asks for a lock now.
pub(crate) fn describe_caller(client: &Client) -> Result<Bytes> {
    let instance =
        PROCESS_INSTANCE_ID.get_or_try_init(|| sys::random().map(|number| format!("{number:016x}")))?;
    let value = HolderRecord {
        v: VERSION,
        host: sanitized(&sys::host_name(), LockHolder::MAX_HOST_BYTES),
        pid: std::process::id(),
        client: sanitized(&client.options().client_name, LockHolder::MAX_CLIENT_BYTES),
        since_ms: now_unix_ms(),
        instance: instance.clone(),
    };
    let json = serde_json::to_vec(&value).expect("the value has only strings and integers");
    Ok(json.into())
}

/// Parses the description of a holder, or returns `None` if it is not valid. The value is untrusted, because anybody
/// who may take the lock can have written it.
pub(crate) fn parse_holder(value: &[u8]) -> Option<LockHolder> {
    if value.len() > MAX_HOLDER_BYTES {
        return None;
    }
    let value: HolderRecord = serde_json::from_slice(value).ok()?;
    if value.v != VERSION || !(0..YEAR_10000_UNIX_MS).contains(&value.since_ms) {
        return None;
    }

    Some(LockHolder {
        host: sanitized(&value.host, LockHolder::MAX_HOST_BYTES),
        pid: value.pid,
        client: sanitized(&value.client, LockHolder::MAX_CLIENT_BYTES),
        since_unix_ms: value.since_ms,
        is_this_process: PROCESS_INSTANCE_ID.get() == Some(&value.instance),
    })
}

/// Returns the holder that a refusal names, given the values of all holders, the oldest first.
pub(crate) fn holder_to_report(values: &[Bytes]) -> Option<LockHolder> {
    LockHolder::pick_for_report(values.iter().filter_map(|value| parse_holder(value)))
}

/// Shortens a text, and replaces everything but printable ASCII, as the history does with a client's name.
fn sanitized(text: &str, max_bytes: usize) -> String {
    let replace = |character| match character {
        ' '..='~' => character,
        _ => '?',
    };
    text.chars().take(max_bytes).map(replace).collect()
}

/// Returns the time. This does not use chrono's clock, which panics before 1970.
fn now_unix_ms() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_description_fits() {
        let value = HolderRecord {
            v: VERSION,
            host: "\"".repeat(LockHolder::MAX_HOST_BYTES),
            pid: u32::MAX,
            client: "\"".repeat(LockHolder::MAX_CLIENT_BYTES),
            since_ms: YEAR_10000_UNIX_MS - 1,
            instance: "f".repeat(16),
        };
        let holder = parse_holder(&serde_json::to_vec(&value).unwrap()).unwrap();
        assert_eq!((holder.host, holder.client), (value.host, value.client));
    }
}
