//! Guards the *server's namespaces*: prefixes below `/_cfgstore/` that only
//! [`Command::ServerTxn`](crate::Command::ServerTxn) writes.
//!
//! Each belongs to the server from some [`FeatureLevel`] on. Below that level, clients may write there. Every snapshot and backup has the level.
//!
//! A deletion or rollback affects these keys only if its range lies within one namespace. A wider range, such as that
//! of all keys, skips them. A client's write of a range within one namespace is refused.

use cfgstore_common::namespace::{
    ENVIRONMENT_PREFIX, INVITE_PREFIX, JOIN_PREFIX, NAMESPACES, Namespace, REDACT_PREFIX, Writers,
};

use crate::caller::Caller;
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::{KeyRange, prefix_range_end};
use crate::record::Record;
use crate::state::State;
use crate::write::{Origin, Writer};

/// Returns the prefix of the server's namespace that contains the whole range, if there is one.
pub(crate) fn server_namespace_prefix(keys: KeyRange<'_>) -> Option<&'static [u8]> {
    let namespace = Namespace::of(keys.start()).filter(|namespace| namespace.writers == Writers::Server)?;
    let reaches_beyond = keys.contains(&prefix_range_end(namespace.prefix));
    if reaches_beyond {
        None
    } else {
        Some(namespace.prefix)
    }
}

/// Returns the level from which one of these namespaces belongs to the server.
pub(crate) fn namespace_feature_level(prefix: &[u8]) -> FeatureLevel {
    match prefix {
        ENVIRONMENT_PREFIX | REDACT_PREFIX => FeatureLevel::Environments,
        INVITE_PREFIX => FeatureLevel::Teams,
        JOIN_PREFIX => FeatureLevel::Join,
        _ => FeatureLevel::ServerKeys,
    }
}

impl State {
    /// Returns whether only the server writes a key. Otherwise, a client may have written it.
    pub fn is_server_key(&self, key: &[u8]) -> bool {
        self.check_client_write(KeyRange::Single(key)).is_err()
    }

    /// Checks that a client's write is not aimed at the server's keys.
    ///
    /// # Errors
    /// [`CommandError::ServerKeys`] if the range lies within one of the server's namespaces.
    pub fn check_client_write(&self, keys: KeyRange<'_>) -> Result<(), CommandError> {
        if let Some(prefix) = server_namespace_prefix(keys)
            && self.feature_level >= namespace_feature_level(prefix)
        {
            return Err(CommandError::ServerKeys { prefix });
        }
        Ok(())
    }

    /// Returns the keys that a rise to [`FeatureLevel::BASELINE`] would delete.
    pub fn client_keys_in_server_namespaces(&self) -> Vec<Record> {
        self.keys_taken_over_at(FeatureLevel::BASELINE)
    }

    fn keys_taken_over_at(&self, level: FeatureLevel) -> Vec<Record> {
        let mut client_records = Vec::new();
        for &Namespace { prefix, .. } in NAMESPACES
            .iter()
            .filter(|namespace| namespace.writers == Writers::Server)
        {
            let is_taken_over = self.feature_level < namespace_feature_level(prefix)
                && namespace_feature_level(prefix) <= level;
            if is_taken_over {
                let end = prefix_range_end(prefix);
                client_records.extend(self.live.records(KeyRange::new(prefix, &end)).cloned());
            }
        }
        client_records
    }

    /// Deletes the keys that clients have written in the namespaces that the server takes over at `level`, so that
    /// nobody mistakes them for the server's. Call this before raising the level. The history then still treats these
    /// keys as ordinary ones, and keeps their values.
    pub(crate) fn clear_server_keys(&mut self, level: FeatureLevel, time_unix_ms: i64) {
        let client_records = self.keys_taken_over_at(level);
        let caller = &Caller {
            comment: Some("from this revision on, only the server writes these keys".to_owned()),
            ..Caller::internal()
        };
        Writer::new(self, Origin { time_unix_ms, caller }).delete(client_records);
    }
}
