//! Reads an environment for `env get`, `list`, `export` and `run`, either from the store or from this host's copy.
//!
//! The host's copy has the values that its sites get, and can be read while the store is down. It includes the
//! *overrides*, which are values that outrank the stored ones on this host alone.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, Options, Result};
use cfgstore_common::join_abbreviated;
use cfgstore_local::environment::{self as local, EnvironmentCopy};

use super::wording::Warning;
use crate::failure::is_outage;
use crate::steps::check;
use cfgstore_site::host_server::{missing_copy_error, with_host_copy};

/// An environment's variables, whose secrets are still encrypted, and the means to decrypt them.
pub struct EncryptedVariables<'a> {
    pub stored: Variables,
    client: &'a Client,
    environment: &'a Name,
    /// The host's copy with its encryption keys, or `None` if the variables come from the store.
    host_copy: Option<local::Variables>,
}

impl<'a> EncryptedVariables<'a> {
    /// Reads the variables, and warns if this host overrides some. A `revision` of 0 is the newest.
    pub async fn read(
        client: &'a Client,
        environment: &'a Name,
        revision: i64,
        from_host_copy: bool,
    ) -> Result<EncryptedVariables<'a>> {
        if from_host_copy {
            let (variables, _) = read_host_copy(client.options(), environment)?;
            warn_of_overrides(&variables);
            return Ok(EncryptedVariables::from_local(client, environment, variables));
        }

        let is_newest = revision == 0;
        let stored = match client.variables(environment, revision).await {
            Err(error) if is_newest => return Err(suggest_host_copy(error)),
            result => result?,
        };
        // The store's values are returned, but this host's sites may have others. The host's copy is read only to name
        // those in a warning, so a failure to read it is ignored.
        if is_newest
            && has_overrides(client.options(), environment)
            && let Ok((variables, _)) = read_host_copy(client.options(), environment)
        {
            let names = join_abbreviated(variables.overridden);
            Warning::OverriddenHere { names }.print();
        }

        Ok(EncryptedVariables {
            stored,
            client,
            environment,
            host_copy: None,
        })
    }

    /// Takes variables from this host, which come with their encryption keys.
    pub fn from_local(
        client: &'a Client,
        environment: &'a Name,
        variables: local::Variables,
    ) -> EncryptedVariables<'a> {
        EncryptedVariables {
            stored: variables.stored.clone(),
            client,
            environment,
            host_copy: Some(variables),
        }
    }

    /// Returns the names that a restore has brought back, and that this host's copy hides.
    pub fn deleted_since_backup(&self) -> Vec<String> {
        let held = self.host_copy.as_ref().and_then(local::Variables::held);
        let mut names = held.unwrap_or_default().to_vec();
        names.retain(|name| !self.stored.contains_key(name));
        names
    }

    /// Decrypts the `wanted` part of the variables, with the host's keys or else by asking the store.
    pub async fn reveal(&self, wanted: Variables) -> Result<BTreeMap<String, Text>> {
        if let Some(host_copy) = &self.host_copy {
            return wanted
                .into_iter()
                .map(|(name, stored)| host_copy.open(&name, stored).map(|text| (name, text)))
                .collect();
        }

        let revealed = self.client.reveal(self.environment, wanted).await;
        revealed.map_err(suggest_host_copy)
    }
}

/// If a read has failed because the store is down, adds a hint at `--host-copy`.
pub fn suggest_host_copy(error: Error) -> Error {
    if !is_outage(&error) {
        return error;
    }
    error.with_hint(
        "on a host with a site, --host-copy reads its last values; `cfgctl doctor` looks for the cause",
    )
}

/// If a write has failed because the store is down, adds a hint at `env override`.
pub fn suggest_override(error: Error) -> Error {
    if !is_outage(&error) {
        return error;
    }
    error.with_hint(
        "`sudo cfgctl env override` changes one host without the store; `cfgctl doctor` looks for the cause",
    )
}

/// Reads this host's copy with its overrides. The [`EnvironmentCopy`] says whether it comes from shared memory or from
/// a file.
pub fn read_host_copy(options: &Options, environment: &Name) -> Result<(local::Variables, EnvironmentCopy)> {
    match with_host_copy(options.clone(), |source| source.environment(environment)) {
        None => Err(missing_copy_error(environment)),
        Some(Err(error)) if is_outage(&error) => Err(missing_copy_error(environment)),
        Some(result) => result,
    }
}

/// Returns whether this host overrides any variable. Overrides that cannot be read count too.
pub fn has_overrides(options: &Options, environment: &Name) -> bool {
    let answer = with_host_copy(options.clone(), |source| {
        !source
            .overrides(environment)
            .is_ok_and(|overrides| overrides.is_empty())
    });
    // `None` means that this machine has no copy, and so no overrides.
    answer == Some(true)
}

pub fn warn_of_overrides(variables: &local::Variables) {
    if !variables.overridden.is_empty() {
        check::print(&[format!(
            "this host overrides {}",
            join_abbreviated(variables.overridden.clone())
        )]);
    }
}
