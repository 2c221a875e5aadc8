//! Keeps the keys of running releases *frozen*, so that only [`Command::Release`](crate::Command::Release) writes them.
//!
//! A *release* tries out new values, its *candidates*, on a part of the requests, and compares those requests with the
//! ones that get the stored values. The stored values must therefore not change meanwhile.
//!
//! A key is frozen while its candidate exists, at [`CANARY_PREFIX`] followed by the key. That is all that the store
//! knows about a release.

use cfgstore_common::namespace::CANARY_PREFIX;

use crate::command::Consent;
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::{KeyRange, prefix_range_end};
use crate::protection::ProtectionError;
use crate::record::Record;
use crate::state::State;

impl State {
    /// Returns whether a release runs.
    pub fn has_frozen_keys(&self) -> bool {
        self.has_frozen_keys
    }

    /// Returns the candidates of the frozen keys in a range.
    pub fn candidates(&self, keys: KeyRange<'_>) -> Vec<&Record> {
        self.first_candidates(keys, usize::MAX)
    }

    fn first_candidates(&self, keys: KeyRange<'_>, limit: usize) -> Vec<&Record> {
        // Until the store has this feature level, keys with that prefix are ordinary ones that a client has written.
        if self.feature_level < FeatureLevel::Releases {
            return Vec::new();
        }
        // Translate the range into the same range below the prefix.
        let start = [CANARY_PREFIX, keys.start()].concat();
        let end = match keys {
            KeyRange::Single(_) => return Vec::from_iter(self.get(&start)),
            KeyRange::From(_) => prefix_range_end(CANARY_PREFIX).into(),
            KeyRange::Between(_, end) => [CANARY_PREFIX, end].concat(),
        };
        self.live
            .records(KeyRange::new(&start, &end))
            .take(limit)
            .collect()
    }

    /// Checks that no key of a range is frozen.
    ///
    /// # Errors
    /// [`ProtectionError::Frozen`].
    #[inline]
    pub fn check_not_frozen(&self, keys: KeyRange<'_>) -> Result<(), ProtectionError> {
        if !self.has_frozen_keys {
            return Ok(());
        }
        let Some(candidate) = self.first_candidates(keys, 1).pop() else {
            return Ok(());
        };

        // A candidate's value begins with the id of its release in decimal digits. Up to 18 digits fit into an `i64`.
        let digits = candidate
            .value()
            .iter()
            .take(18)
            .take_while(|byte| byte.is_ascii_digit());
        Err(ProtectionError::Frozen {
            key: candidate.key_bytes().slice(CANARY_PREFIX.len()..),
            release: digits.fold(0, |id, digit| 10 * id + i64::from(digit - b'0')),
        })
    }

    /// Checks that a release may freeze `key`. `consent` names the author and the approvers of its change.
    ///
    /// # Errors
    /// [`CommandError::Protected`] and [`CommandError::CannotFreeze`].
    pub fn check_freezable(&self, key: &[u8], consent: &Consent) -> Result<(), CommandError> {
        self.check_not_frozen(KeyRange::Single(key))?;
        self.check_approved(key, consent)?;
        let is_leased = self.get(key).is_some_and(|record| record.lease() != 0);
        // A key that the store deletes by itself cannot be frozen. That is a key with a lease, or a *reapable* node of
        // the ZooKeeper tree: a container, or a node with a time to live.
        let is_reapable = || {
            let Some(tree) = &self.tree else { return false };
            tree.reapable_key(|reapable| reapable == key).is_some()
        };
        if is_leased || is_reapable() {
            return Err(CommandError::CannotFreeze {
                key: key.to_vec().into(),
            });
        }
        Ok(())
    }

    /// Recomputes the cached flag `has_frozen_keys`, which spares most writes the search for a candidate.
    pub(crate) fn load_releases(&mut self) {
        self.has_frozen_keys = !self.first_candidates(KeyRange::From(b""), 1).is_empty();
        // The permission checks have their own flag for whether the store supports releases.
        if self.feature_level >= FeatureLevel::Releases && !self.auth.has_releases() {
            self.auth = self.auth.with_releases();
        }
    }
}
