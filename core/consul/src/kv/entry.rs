//! An entry of Consul's key-value API: a key of the store, together with its *side record*.
//!
//! The side record is a second key with the fields that Consul has and the store lacks: flags, a lock index, and the
//! session that holds the key.
//!
//! cfgstore's native clients write the key without updating the record. So the revisions of the two decide which fields
//! of the record still count:
//!
//! - Equal revisions: both were written together, and all fields count.
//! - The key is newer: a plain put has reset the flags and the lock index, as in Consul. The holder stays.
//! - The record is newer: the holder's session has ended, and there is no holder.
//! - The record is older than the key's creation: the key was deleted in between, and the record is ignored.

use std::fmt::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use cfgstore_proto::mvccpb::KeyValue;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};

use crate::response::ApiError;

pub(super) const MAX_LISTED_KEYS: usize = 200_000;
const MAX_LISTED_BYTES: usize = 32 << 20;

/// The fields of an entry that the store has no place for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SideRecord {
    pub flags: u64,
    /// Consul's `LockIndex`, which counts the acquisitions of the key's lock.
    pub lock_index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<Box<Holder>>,
}

/// The session that holds a key. It repeats facts from the session's own record, because they are needed when the
/// session has ended, and that record is gone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Holder {
    pub session: String,
    pub node: String,
    /// Whether the end of the session deletes the key, instead of releasing it.
    pub deletes: bool,
    pub lock_delay_ms: u64,
    /// The `--consul-prefix` below which the session's record is. If it is absent, each host assumes its own.
    pub prefix: Option<String>,
}

impl SideRecord {
    /// Parses a record. Another client may have written anything to it, so invalid JSON counts as an empty record.
    pub fn decode(value: &[u8]) -> SideRecord {
        serde_json::from_slice(value).unwrap_or_default()
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KvEntry {
    pub name: Bytes,
    pub value: Bytes,
    pub side: SideRecord,
    pub create_index: i64,
    pub modify_index: i64,
    /// Whether the key is attached to a lease. A put detaches it, so a put changes such a key even if the value is
    /// equal.
    pub is_leased: bool,
}

impl KvEntry {
    /// Combines a stored key with its side record. A record from before the key's creation is a leftover, and is
    /// ignored.
    pub fn from_stored(name: Bytes, stored: &KeyValue, record: Option<&KeyValue>) -> KvEntry {
        let mut entry = KvEntry {
            name,
            value: stored.value.clone(),
            side: SideRecord::default(),
            create_index: stored.create_revision,
            modify_index: stored.mod_revision,
            is_leased: stored.lease != 0,
        };
        if let Some(record) = record.filter(|record| record.mod_revision >= stored.create_revision) {
            entry.side = SideRecord::decode(&record.value);
            if record.mod_revision < stored.mod_revision {
                // Another client has put the value since.
                entry.side.flags = 0;
                entry.side.lock_index = 0;
            } else if record.mod_revision > stored.mod_revision {
                // Only the end of a session writes the record alone.
                entry.side.holder = None;
                entry.modify_index = record.mod_revision;
            }
        }
        entry
    }

    /// Returns the id of the holder, or an empty text.
    pub fn session(&self) -> &str {
        self.side.holder.as_ref().map_or("", |holder| &holder.session)
    }

    /// Appends the entry in Consul's JSON.
    pub fn render(&self, json: &mut String) {
        let SideRecord {
            flags, lock_index, ..
        } = self.side;
        json.reserve(160 + self.name.len() + self.value.len() / 3 * 4);
        let _ = write!(json, r#"{{"LockIndex":{lock_index},"Key":"#);
        render_string(&self.name, json);
        let _ = write!(json, r#","Flags":{flags},"Value":"#);
        if self.value.is_empty() {
            json.push_str("null");
        } else {
            json.push('"');
            BASE64_STANDARD.encode_string(&self.value, json);
            json.push('"');
        }
        if self.side.holder.is_some() {
            json.push_str(r#","Session":"#);
            render_string(self.session().as_bytes(), json);
        }
        let created = self.create_index;
        let modified = self.modify_index;
        let _ = write!(json, r#","CreateIndex":{created},"ModifyIndex":{modified}}}"#);
    }
}

/// Appends a JSON string. Like Go, it replaces what is not UTF-8.
pub(super) fn render_string(text: &[u8], json: &mut String) {
    json.push_str(&serde_json::to_string(&String::from_utf8_lossy(text)).unwrap_or_default());
}

/// Appends a JSON array.
pub(super) fn render_array<T>(items: &[T], json: &mut String, render: impl Fn(&T, &mut String)) {
    json.push('[');
    for (position, item) in items.iter().enumerate() {
        json.push_str(if position == 0 { "" } else { "," });
        render(item, json);
    }
    json.push(']');
}

/// Refuses a result that is too large for one response.
pub(super) fn check_result_size(entries: &[KvEntry]) -> Result<(), ApiError> {
    let sizes = entries.iter().map(|entry| entry.name.len() + entry.value.len());
    if entries.len() > MAX_LISTED_KEYS || sizes.sum::<usize>() > MAX_LISTED_BYTES {
        return Err(result_too_large());
    }
    Ok(())
}

pub(super) fn result_too_large() -> ApiError {
    let mib = MAX_LISTED_BYTES >> 20;
    ApiError::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        format!("a result has at most {MAX_LISTED_KEYS} keys and {mib} MiB; ask for a longer prefix"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_decide_what_of_a_record_counts() {
        let stored = KeyValue {
            create_revision: 5,
            mod_revision: 7,
            ..KeyValue::default()
        };
        let read = |mod_revision| {
            let record = KeyValue {
                value: r#"{"flags":9,"lock_index":2,"holder":{"session":"s"}}"#.into(),
                mod_revision,
                ..KeyValue::default()
            };
            let entry = KvEntry::from_stored("a".into(), &stored, Some(&record));
            let SideRecord {
                flags, lock_index, ..
            } = entry.side;
            format!("{flags} {lock_index} {} {}", entry.session(), entry.modify_index)
        };
        assert_eq!([4, 5, 7, 8].map(read), ["0 0  7", "0 0 s 7", "9 2 s 7", "9 2  8"]);
    }

    #[test]
    fn a_result_is_limited_in_keys_and_bytes() {
        let large = KvEntry {
            value: vec![0; 1 << 20].into(),
            ..KvEntry::default()
        };
        check_result_size(&vec![large.clone(); 32]).unwrap();
        assert_eq!(check_result_size(&vec![large; 33]).unwrap_err().status, 413);
        assert!(check_result_size(&vec![KvEntry::default(); MAX_LISTED_KEYS + 1]).is_err());
    }
}
