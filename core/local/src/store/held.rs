//! Keeps the variables of a restored backup from a read that has had to ask the server.
//!
//! After a restore, a host holds on to its newer variables, but only in its mirrors. So the last snapshot answers for
//! such an environment, however far it lags, just as it does for `getenv()`.

use cfgstore_client::environment::Name;
use cfgstore_client::{KeyValue, Result};
use cfgstore_mirror::{KeyPrefix, Snapshot};

use super::lookup::Lookup;
use crate::environment::is_held;
use crate::error::from_mirror;

impl Lookup<'_> {
    /// Returns the host's variables that begin with `prefix`, if they outrank those of the store `cluster_id`.
    pub(super) fn held_variables(
        &mut self,
        layer: &KeyPrefix,
        prefix: &[u8],
        cluster_id: u64,
    ) -> Result<Option<Vec<KeyValue>>> {
        let source = self.guard.0.source.as_ref();
        let Some(snapshot) = source.and_then(|source| source.snapshot()).cloned() else {
            return Ok(None);
        };
        let start = [layer.bytes(), prefix].concat();
        let Some((environment, _)) = Name::of_key(&start) else {
            return Ok(None);
        };
        if !may_hold(&snapshot, &environment, cluster_id) {
            return Ok(None);
        }

        let mut variables = Vec::new();
        for entry in snapshot.iter_prefix(&start) {
            let entry = entry.map_err(|error| from_mirror(&error))?;
            variables.push(self.copy_entry(layer, &entry)?);
        }
        Ok(Some(variables))
    }
}

/// Returns whether the host holds on to variables of an environment, or has yet to compare them with a restored store.
fn may_hold(snapshot: &Snapshot, environment: &Name, cluster_id: u64) -> bool {
    !snapshot.is_withdrawn()
        && is_held(snapshot, environment)
            .is_some_and(|is_held| is_held || snapshot.cluster_id() != cluster_id)
}
