//! Parses the writes of Consul's key-value API into [`Operation`]s, within its limits.
//!
//! The body of `PUT txn` is a list of operations. A single `PUT` or `DELETE` counts as a transaction with one of them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::Value;

use super::query::missing_name_error;
use crate::fields::{Fields, decode_error};
use crate::request::Query;
use crate::response::{ApiError, quoted};

const MAX_OPERATIONS: usize = 64;
const MAX_VALUE_BYTES: usize = 512 << 10;
/// The limit on a Consul key. It is well below the 64 KiB that cfgstore's clients accept, because the store's keys for
/// its value and its lock add a prefix and a suffix.
const MAX_NAME_BYTES: usize = 16 << 10;

/// The kind of an operation, as in Consul. `Cas` is check-and-set, and a *tree* is all keys with a prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Verb {
    #[default]
    Set,
    Cas,
    Lock,
    Unlock,
    Delete,
    DeleteCas,
    DeleteTree,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
}

pub(super) const VERBS: [(&str, Verb); 13] = [
    ("set", Verb::Set),
    ("cas", Verb::Cas),
    ("lock", Verb::Lock),
    ("unlock", Verb::Unlock),
    ("delete", Verb::Delete),
    ("delete-cas", Verb::DeleteCas),
    ("delete-tree", Verb::DeleteTree),
    ("get", Verb::Get),
    ("get-or-empty", Verb::GetOrEmpty),
    ("get-tree", Verb::GetTree),
    ("check-index", Verb::CheckIndex),
    ("check-session", Verb::CheckSession),
    ("check-not-exists", Verb::CheckNotExists),
];

impl Verb {
    pub fn is_write(self) -> bool {
        use Verb::{Cas, Delete, DeleteCas, DeleteTree, Lock, Set, Unlock};
        matches!(self, Set | Cas | Lock | Unlock | Delete | DeleteCas | DeleteTree)
    }

    pub fn applies_to_tree(self) -> bool {
        matches!(self, Verb::DeleteTree | Verb::GetTree)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Operation {
    pub verb: Verb,
    /// Consul's key, or for a tree the beginning of the keys.
    pub name: String,
    pub value: Bytes,
    pub flags: u64,
    /// The `ModifyIndex` that a conditional verb expects.
    pub index: u64,
    /// The id of the session that locks, unlocks or is checked. Empty if none is given.
    pub session: String,
}

impl Operation {
    pub fn from_put(name: &str, query: &Query, value: Bytes) -> Result<Operation, ApiError> {
        query.check_parameters(&["flags", "cas", "acquire", "release"])?;
        let choices = [
            ("cas", Verb::Cas),
            ("acquire", Verb::Lock),
            ("release", Verb::Unlock),
        ];
        let session = query.get("acquire").or(query.get("release"));
        let operation = Operation {
            flags: query.number("flags")?.unwrap_or_default(),
            session: session.unwrap_or_default().to_owned(),
            value,
            ..Operation::from_parameters(name, query, Verb::Set, &choices)?
        };
        operation.check_limits()
    }

    pub fn from_delete(name: &str, query: &Query) -> Result<Operation, ApiError> {
        query.check_parameters(&["cas", "recurse"])?;
        let choices = [("cas", Verb::DeleteCas), ("recurse", Verb::DeleteTree)];
        Operation::from_parameters(name, query, Verb::Delete, &choices)?.check_limits()
    }

    /// Returns the operation with the verb that one of the parameters in `choices` selects, or else with
    /// `default_verb`.
    fn from_parameters(
        name: &str,
        query: &Query,
        default_verb: Verb,
        choices: &[(&str, Verb)],
    ) -> Result<Operation, ApiError> {
        let mut selected = choices.iter().filter(|(parameter, _)| query.has(parameter));
        let verb = match (selected.next(), selected.next()) {
            (Some((first, _)), Some((second, _))) => {
                return Err(ApiError::bad_request(format!(
                    "Conflicting flags: {first} and {second}"
                )));
            }
            (choice, _) => choice.map_or(default_verb, |(_, verb)| *verb),
        };
        if name.is_empty() && !verb.applies_to_tree() {
            return Err(missing_name_error());
        }
        Ok(Operation {
            verb,
            name: name.to_owned(),
            index: query.number("cas")?.unwrap_or_default(),
            ..Operation::default()
        })
    }

    /// Parses the body of `PUT txn`. A body of `null` has no operations.
    pub fn parse_transaction(body: &[u8]) -> Result<Vec<Operation>, ApiError> {
        let items: Option<Vec<Value>> = serde_json::from_slice(body).map_err(decode_error)?;
        let items = items.unwrap_or_default();
        if items.len() > MAX_OPERATIONS {
            let count = items.len();
            return Err(too_large(format!(
                "Transaction contains too many operations ({count} > {MAX_OPERATIONS})"
            )));
        }
        items.into_iter().map(Operation::from_json).collect()
    }

    fn from_json(item: Value) -> Result<Operation, ApiError> {
        let mut item = Fields::from_value(item)?;
        for kind in ["Node", "Service", "Check"] {
            item.reject_if_set(
                kind,
                "a transaction has only KV operations; use agent/service/register",
            )?;
        }

        let mut fields = Fields::from_value(item.take_value("KV").unwrap_or_default())?;
        item.finish()?;
        let verb: String = fields.take_or_default("Verb")?;
        let Some(&(_, verb)) = VERBS.iter().find(|(name, _)| *name == verb) else {
            return Err(ApiError::bad_request(format!(
                "unknown KV verb {}",
                quoted(&verb)
            )));
        };

        let value = BASE64_STANDARD.decode(fields.take_or_default::<String>("Value")?);
        let value = value.map_err(|error| decode_error(format!("Value is not base64: {error}")))?;
        let operation = Operation {
            verb,
            name: fields.take_or_default("Key")?,
            value: value.into(),
            flags: fields.take_or_default("Flags")?,
            index: fields.take_or_default("Index")?,
            session: fields.take_or_default("Session")?,
        };
        fields.finish()?;
        operation.check_limits()
    }

    fn check_limits(self) -> Result<Operation, ApiError> {
        for (what, size_bytes, limit) in [
            ("Value", self.value.len(), MAX_VALUE_BYTES),
            ("Key", self.name.len(), MAX_NAME_BYTES),
        ] {
            if size_bytes > limit {
                return Err(too_large(format!(
                    "{what} ({size_bytes} bytes) too large, max size: {limit} bytes"
                )));
            }
        }
        Ok(self)
    }
}

fn too_large(text: String) -> ApiError {
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}
