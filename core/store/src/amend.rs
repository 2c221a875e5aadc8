//! Changes a store that is being restored from a backup.
//!
//! These are no commands, so the store must not be in use yet. They pass no check, because they repeat what a later
//! state of the store has accepted already.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::auth::AuthItem;
use crate::caller::Caller;
use crate::command::Put;
use crate::feature::FeatureLevel;
use crate::redact::RedactionScope;
use crate::store::Store;
use crate::write::{Origin, Writer};

impl Store {
    /// Puts each key that has a value, and deletes the others, in one revision with this comment. `level` is that of the
    /// store from which the values come.
    pub fn overwrite(
        &mut self,
        time_unix_ms: i64,
        comment: &str,
        level: FeatureLevel,
        writes: &BTreeMap<Bytes, Option<Bytes>>,
    ) {
        self.raise_level(level, time_unix_ms);
        let caller = &Caller {
            comment: Some(comment.to_owned()),
            ..Caller::internal()
        };
        let deletions = writes.iter().filter(|(_, value)| value.is_none());
        let deleted = Vec::from_iter(deletions.filter_map(|(key, _)| self.state.get(key).cloned()));

        let mut writer = Writer::new(&mut self.state, Origin { time_unix_ms, caller });
        writer.delete(deleted);
        for (key, value) in writes {
            if let Some(value) = value {
                writer.put(&Put::new(key.clone(), value.clone()));
            }
        }
        self.state.load_environments();
        self.state.load_protections();
    }

    /// Replaces all users and roles, and their status.
    pub fn replace_auth(&mut self, items: impl IntoIterator<Item = AuthItem>) {
        let mut auth = self.state.auth.without_users_and_roles();
        for item in items {
            auth.load(item);
        }
        self.state.auth = Arc::new(auth);
    }

    /// Replaces a notification rule that exists, or removes it.
    pub fn replace_notification(&mut self, name: &str, rule: Option<&Bytes>) {
        let revision = self.state.revision;
        // This fails only if there is nothing to remove, or for a rule that no store would have accepted.
        let _ = self.state.rules.set_notification(name, rule, revision);
    }

    /// Replaces the old values of keys with placeholders, as a redaction does, but leaves no note of it.
    pub fn erase_old_values(&mut self, keys: &BTreeSet<&[u8]>, values: RedactionScope) {
        self.state.erase_old_values(keys, values);
    }
}
