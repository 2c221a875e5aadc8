//! Reads the output of `consul kv export`: a list of objects with a key, flags and a value in base64.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_documents::Value;

/// The only fields that an entry of an export may have.
const ENTRY_FIELDS: [&str; 5] = ["key", "flags", "value", "namespace", "partition"];

pub struct ConsulExport {
    /// The values, byte for byte, by their keys.
    pub values: BTreeMap<String, Bytes>,
    pub warning: Option<String>,
}

/// Returns whether a document has the form of an export.
pub fn is_export(value: &Value) -> bool {
    matches!(value, Value::Array(entries) if are_export_entries(entries))
}

pub fn are_export_entries(entries: &[Value]) -> bool {
    !entries.is_empty() && entries.iter().all(|entry| entry_fields(entry).is_some())
}

/// Returns the key, the flags and the encoded value of an entry.
fn entry_fields(entry: &Value) -> Option<(&str, &str, &str)> {
    let Value::Object(fields) = entry else {
        return None;
    };
    let field = |name: &str| {
        fields
            .iter()
            .find(|(field_name, _)| field_name == name)
            .map(|(_, value)| value)
    };
    let has_only_known_fields = fields
        .iter()
        .all(|(name, _)| ENTRY_FIELDS.contains(&name.as_str()));
    match (field("key")?, field("flags")?, field("value")?) {
        (Value::String(key), Value::Number(flags), Value::String(value)) if has_only_known_fields => {
            Some((key, flags.as_str(), value))
        }
        _ => None,
    }
}

/// Decodes the entries, which must have passed [`are_export_entries`].
pub fn decode_export(entries: Vec<Value>) -> Result<ConsulExport, Message> {
    let mut values = BTreeMap::new();
    let mut flagged = Vec::new();
    for (key, flags, value) in entries.iter().filter_map(entry_fields) {
        // Consul's interface stores a folder as an empty key that ends in a slash.
        if key.ends_with('/') && value.is_empty() {
            continue;
        }
        let value = STANDARD
            .decode(value)
            .map_err(|_| format!("the value of {key:?} is not base64, as `consul kv export` writes it"))?;
        if values.insert(key.to_owned(), value.into()).is_some() {
            return Err(cause!("the key {key:?} occurs twice").hint("export one namespace at a time"));
        }
        if flags != "0" {
            flagged.push(key);
        }
    }

    let warning = flagged.first().map(|first| {
        format!(
            "Consul's flags are not stored; {} keys have some, such as {first:?}",
            flagged.len()
        )
    });
    Ok(ConsulExport { values, warning })
}
