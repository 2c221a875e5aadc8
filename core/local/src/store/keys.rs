//! The data keys that the host offers to this process.

use std::path::Path;

use cfgstore_client::Result;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;

use super::Store;
use crate::{Source, from_mirror};

/// Returns the keys of an environment that lie beside a mirror. This needs neither the agent nor the members.
///
/// A key arrives before the values that need it, so call this after taking their snapshot. The loss of a key withdraws
/// that snapshot. A new grant changes no snapshot, so `None` must not be cached.
pub fn environment_keyring(mirror_dir: &Path, environment: &Name) -> Result<Option<Keyring>> {
    let line =
        cfgstore_mirror::offered_keys(mirror_dir, environment.as_str()).map_err(|it| from_mirror(&it))?;
    Ok(line.and_then(|it| Keyring::from_line(&it)))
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
            .map_or(Ok(None), |it| it.environment_keyring(environment))
    }
}
