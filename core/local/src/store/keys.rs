//! Finds the keys with which this process can decrypt an environment's secrets.
//!
//! The host's server writes them into a file beside the mirror of each user who may read that environment.

use std::path::Path;

use cfgstore_client::Result;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;

use super::Store;
use crate::{Source, from_mirror};

/// Returns the keys of an environment that lie beside a mirror. This needs neither the agent nor the members.
///
/// A key arrives before the values that need it, so call this after taking their snapshot. If the process loses a key,
/// the server withdraws that snapshot. A new grant changes no snapshot, so `None` must not be cached.
pub fn environment_keyring(mirror_dir: &Path, environment: &Name) -> Result<Option<Keyring>> {
    let line = cfgstore_mirror::offered_keys(mirror_dir, environment.as_str())
        .map_err(|error| from_mirror(&error))?;
    Ok(line.and_then(|line| Keyring::from_line(&line)))
}

impl Source {
    /// Calls [`environment_keyring`] for the open mirror.
    pub fn environment_keyring(&self, environment: &Name) -> Result<Option<Keyring>> {
        self.mirror_dir()
            .map_or(Ok(None), |dir| environment_keyring(dir, environment))
    }
}

impl Store {
    /// Calls [`environment_keyring`] for this process's mirror. A store without a mirror has no keys.
    pub fn environment_keyring(&self, environment: &Name) -> Result<Option<Keyring>> {
        let state = self.shared.newest()?;
        state
            .source
            .as_ref()
            .map_or(Ok(None), |source| source.environment_keyring(environment))
    }
}
