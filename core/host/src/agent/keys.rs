//! Holds the *data keys* that the members have granted to an agent, with which its host decrypts the secrets of
//! environments.
//!
//! The keys arrive in reports from a member. The agent *offers* them to the host's mirrors, from which local processes
//! take them. A file keeps the keys for a reboot during an outage.

use std::path::PathBuf;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::{Keyring, key_id_of};
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_proto::cfgstore::v1::HostKeys;
use cfgstore_releases::Candidate;
use prost::Message;

use super::backlog::Backlog;
use crate::host::applied_rights::MAX_KEY_WAIT;
use crate::host::mirrors::Mirrors;

pub(super) struct GrantedKeys {
    path: PathBuf,
    /// The keys of each granted environment, and the store's revision up to which they are complete. That revision is 0
    /// before the first report. If `withheld` is set, the member has sent no keys, because authentication is off.
    held: HostKeys,
    /// Whether the file has the `held` keys.
    is_saved: bool,
    /// Since when changes have been held back for a secret's key, or `None` if none are. See
    /// [`Self::must_wait_for_key`].
    waiting_since: Option<Instant>,
}

impl GrantedKeys {
    /// Loads the saved keys, and offers them. If there is no readable file, the mirrors keep their keys until a member
    /// responds.
    pub fn load(path: PathBuf, mirrors: &mut Mirrors) -> GrantedKeys {
        let saved = std::fs::read(&path)
            .ok()
            .and_then(|bytes| HostKeys::decode(&bytes[..]).ok());
        if let Some(saved) = &saved {
            mirrors.offer_saved_keys(saved);
        }
        GrantedKeys {
            path,
            held: saved.unwrap_or_default(),
            is_saved: true,
            waiting_since: None,
        }
    }

    /// Returns the keys of one environment as a line of text, or `None` if the host has no grant for it.
    fn keyring(&self, environment: &str) -> Option<&str> {
        let mut granted = self.held.environments.iter();
        let keys = granted.find(|keys| keys.environment == environment)?;
        Some(&keys.keyring)
    }

    /// Takes the keys in a member's report, saves them, and offers them to the mirrors.
    pub fn apply_report(&mut self, mut reported: HostKeys, mirrors: &mut Mirrors) {
        // Without authentication, a member sends no keys over the network, and the host keeps those that it has.
        if reported.withheld {
            reported.environments.clone_from(&self.held.environments);
        }

        // Merge the reported keys with those already held for the environment, because a member that was restored from
        // a backup may have lost some. An environment that the report omits has lost its grant, and its keys are
        // dropped.
        for new in &mut reported.environments {
            let held_and_new = [self.keyring(&new.environment).unwrap_or_default(), &new.keyring];
            let keyrings = held_and_new.into_iter().filter_map(Keyring::from_line);
            if let Some(merged) = keyrings.reduce(Keyring::followed_by) {
                new.keyring = merged.to_line().to_string();
            }
        }

        let former = std::mem::replace(&mut self.held, reported).environments;
        if former != self.held.environments {
            self.is_saved = false;
        }
        if let Err(error) = self.save() {
            tracing::warn!(%error, "the encryption keys were not saved for a restart during an outage; it will be retried");
            // A revoked key must not remain in the old file.
            let has_lost_grant = former
                .iter()
                .any(|keys| self.keyring(&keys.environment).is_none());
            if has_lost_grant {
                let _ = std::fs::remove_file(&self.path);
            }
        }
        mirrors.offer_keys(&self.held);
    }

    /// Offers the same keys once more, after the host's local readers have changed. It does nothing if no report has
    /// been loaded or received yet, because an empty offer would remove the keys that the mirrors still have.
    pub fn offer_again(&self, mirrors: &mut Mirrors) {
        if self.held.revision != 0 {
            mirrors.offer_keys(&self.held);
        }
    }

    /// Writes the file unless it is current.
    pub fn save(&mut self) -> std::io::Result<()> {
        // The file must also be written again if somebody has deleted it.
        let is_current = self.is_saved && (self.held.environments.is_empty() || self.path.exists());
        if !is_current {
            cfgstore_os::replace_file(&self.path, &self.held.encode_to_vec(), 0o600)?;
            self.is_saved = true;
        }
        Ok(())
    }

    /// Returns whether the `backlog`, which holds the changes that are not in the mirror yet, must be held back. Values
    /// and keys come on separate streams, so a secret can arrive before its key. The wait is bounded, because the key
    /// may never come.
    pub fn must_wait_for_key(&mut self, backlog: &Backlog) -> bool {
        let gets_keys = !self.held.withheld && !self.held.environments.is_empty();
        if gets_keys && self.has_secret_before_its_key(backlog) {
            let since = self.waiting_since.get_or_insert_with(Instant::now);
            return since.elapsed() < MAX_KEY_WAIT;
        }
        self.waiting_since = None;
        false
    }

    /// Returns whether the unpublished data, a full copy or single changes, has a secret whose key may still arrive.
    /// That is a secret which is newer than the last report of keys, and which none of the held keys decrypts.
    fn has_secret_before_its_key(&self, backlog: &Backlog) -> bool {
        let precedes_its_key = |revision: i64, key: &[u8], value: &[u8]| {
            // `None` means that the value needs no key on this host, so only `Some(false)` is a reason to wait.
            revision > self.held.revision && self.has_key_for(key, value) == Some(false)
        };
        let has_releases = true;
        let mut copied = backlog.copy.iter().flat_map(|copy| copy.mirrored(has_releases));
        let mut changes = backlog.changes.iter().flat_map(|batch| &batch.changes);
        copied.any(|entry| precedes_its_key(entry.mod_revision, &entry.key, &entry.value))
            || changes.any(|change| precedes_its_key(change.revision, &change.key, &change.value))
    }

    /// Returns whether the held keys include the one that has encrypted a value. `None` means that the value is no
    /// secret, or belongs to an environment for which the host has no grant.
    fn has_key_for(&self, key: &[u8], value: &[u8]) -> Option<bool> {
        // A gradual release stores the value that it tries out as a `Candidate`, under `CANARY_PREFIX` followed by the
        // variable's store key. Unwrap both.
        let (key, value) = match key.strip_prefix(CANARY_PREFIX) {
            Some(key) => (key, Candidate::decode(value)?.value?),
            None => (key, value),
        };
        let key_id = key_id_of(value)?;
        let (environment, _variable) = Name::of_key(key)?;
        Some(self.keyring(environment.as_str())?.contains(key_id))
    }
}
