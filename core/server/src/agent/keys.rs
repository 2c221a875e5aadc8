//! The data keys that the members have granted to this host. A file keeps them for a reboot during an outage.

use std::path::PathBuf;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::{Keyring, key_id_of};
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_proto::cfgstore::v1::HostKeys;
use cfgstore_releases::Candidate;
use prost::Message;

use super::backlog::Backlog;
use crate::host::mirrors::Mirrors;
use crate::secrets::MAX_KEY_WAIT;

pub(super) struct Keys {
    path: PathBuf,
    held: HostKeys,
    is_saved: bool,
    waiting_since: Option<Instant>,
}

impl Keys {
    /// Offers the saved keys. Without any, the mirrors keep theirs until a member responds.
    pub fn load(path: PathBuf, mirrors: &mut Mirrors) -> Keys {
        let saved = std::fs::read(&path)
            .ok()
            .and_then(|it| HostKeys::decode(&it[..]).ok());
        saved.iter().for_each(|it| mirrors.offer_saved_keys(it));
        Keys {
            path,
            held: saved.unwrap_or_default(),
            is_saved: true,
            waiting_since: None,
        }
    }

    fn keyring(&self, environment: &str) -> Option<&str> {
        let found = self
            .held
            .environments
            .iter()
            .find(|it| it.environment == environment);
        found.map(|it| it.keyring.as_str())
    }

    /// Follows a member's report. Keys stay as long as their grant, because a restored member may have lost them.
    pub fn set(&mut self, mut reported: HostKeys, mirrors: &mut Mirrors) {
        if reported.withheld {
            reported.environments.clone_from(&self.held.environments);
        }
        for new in &mut reported.environments {
            let both = [self.keyring(&new.environment).unwrap_or_default(), &new.keyring];
            if let Some(all) = both
                .into_iter()
                .filter_map(Keyring::from_line)
                .reduce(Keyring::followed_by)
            {
                new.keyring = all.to_line().to_string();
            }
        }
        let old = std::mem::replace(&mut self.held, reported).environments;
        self.is_saved &= old == self.held.environments;
        if let Err(error) = self.save() {
            tracing::warn!(%error, "the encryption keys were not saved for a restart during an outage; it will be retried");
            if old.iter().any(|it| self.keyring(&it.environment).is_none()) {
                // A revoked key must not remain.
                let _ = std::fs::remove_file(&self.path);
            }
        }
        mirrors.offer_keys(&self.held);
    }

    /// Without a report, saved or new, the mirrors keep their keys.
    pub fn offer_again(&self, mirrors: &mut Mirrors) {
        if self.held.revision != 0 {
            mirrors.offer_keys(&self.held);
        }
    }

    /// Writes the file unless it is current.
    pub fn save(&mut self) -> std::io::Result<()> {
        if !self.is_saved || !(self.held.environments.is_empty() || self.path.exists()) {
            cfgstore_os::replace_file(&self.path, &self.held.encode_to_vec(), 0o600)?;
            self.is_saved = true;
        }
        Ok(())
    }

    /// Returns whether a secret has overtaken its key, which comes on another stream.
    pub fn must_wait(&mut self, backlog: &Backlog) -> bool {
        let copy = backlog.copy.iter().flat_map(|it| it.mirrored(true));
        let changes = backlog.changes.iter().flat_map(|it| &it.changes);
        let mut all = copy
            .map(|it| (it.mod_revision, &it.key, &it.value))
            .chain(changes.map(|it| (it.revision, &it.key, &it.value)));
        let gets_keys = !self.held.withheld && !self.held.environments.is_empty();
        if gets_keys
            && all.any(|(revision, key, value)| {
                revision > self.held.revision && self.opens(key, value) == Some(false)
            })
        {
            return self.waiting_since.get_or_insert_with(Instant::now).elapsed() < MAX_KEY_WAIT;
        }
        self.waiting_since = None;
        false
    }

    /// Returns `None` unless an entry is a secret of an environment that this host was granted.
    fn opens(&self, key: &[u8], value: &[u8]) -> Option<bool> {
        let (key, value) = match key.strip_prefix(CANARY_PREFIX) {
            Some(key) => (key, Candidate::decode(value)?.value?),
            None => (key, value),
        };
        let id = key_id_of(value)?;
        Some(self.keyring(Name::of_key(key)?.0.as_str())?.contains(id))
    }
}
