//! Decides between a stored variable and the value with which a container was started, as by `env_file` or `run -e`.
//!
//! A web request gets the stored value, so a command must not silently get another. The entrypoint sorts the container's
//! variables once, and leaves the result for all its processes:
//!
//! | at the start, the variable | its processes |
//! |---|---|
//! | is *exempt*, because [`EXEMPTION_VARIABLE`] names it | all get the container's value |
//! | is stored with another value, which is a *conflict* | are refused if they are commands, since `run -e DB_DATABASE=scratch` must not reach production |
//! | is equal to the stored one, or is not stored | all get the stored value, also after a change |
//!
//! A value that differs from the container's was set for one command, as by `docker exec -e`, and wins there.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, ErrorKind, cause, container};
use cfgstore_common::join_abbreviated;
use cfgstore_links::ProcessEnv;
use cfgstore_links::dotenv::Values;
use cfgstore_links::mark::hash_variable;
use serde::{Deserialize, Serialize};

/// The container's variable that lists its exempt names.
pub const EXEMPTION_VARIABLE: &str = "CFGSTORE_OWN_VARIABLES";

/// The variables with which a container was started. The default has none, as on a host.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ContainerVariables {
    environment: String,
    /// A hash of each value, by its name.
    hashes: BTreeMap<String, String>,
    conflicts: BTreeSet<String>,
    /// The exempt variables.
    pub exempt: Values,
}

impl ContainerVariables {
    /// The name of their file in the entrypoint's directory.
    pub const FILE: &str = "variables";

    /// Describes the variables of the `entrypoint`. [`ContainerVariables::add_conflicts`] completes the result.
    pub fn of_entrypoint(environment: &Name, entrypoint: &ProcessEnv) -> ContainerVariables {
        let list = entrypoint.own_variable(EXEMPTION_VARIABLE).unwrap_or_default();
        let exempt_names = BTreeSet::from_iter(list.split([',', ' ']));

        let mut variables = ContainerVariables {
            environment: environment.to_string(),
            ..ContainerVariables::default()
        };
        for name in entrypoint.own.keys().filter_map(|name| name.to_str()) {
            let Some(value) = entrypoint.shell_override(name) else {
                continue;
            };
            let hash = hash_variable(name.as_bytes(), value.as_bytes());
            variables.hashes.insert(name.into(), hash);
            if exempt_names.contains(name) {
                variables.exempt.insert(name.into(), value);
            }
        }
        variables
    }

    /// Notes the variables that differ from the `stored` values at the container's start.
    pub fn add_conflicts(&mut self, stored: &Values) {
        for (name, value) in stored {
            if self.hashes.contains_key(name) && !self.was_started_with(name, value) {
                self.conflicts.insert(name.clone());
            }
        }
    }

    /// Returns what the entrypoint has left. Returns `None` on a host, and for another environment than the container's.
    pub fn read(environment: &Name) -> Option<ContainerVariables> {
        let content = std::fs::read(container::file(ContainerVariables::FILE)?).ok()?;
        let variables: ContainerVariables = serde_json::from_slice(&content).ok()?;
        (variables.environment == environment.as_str()).then_some(variables)
    }

    /// Returns the content of the file.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings are JSON")
    }

    fn was_started_with(&self, name: &str, value: &str) -> bool {
        let hash = self.hashes.get(name);
        hash.is_some_and(|hash| *hash == hash_variable(name.as_bytes(), value.as_bytes()))
    }

    /// Returns the value that was set for this very `process`, and so outranks the stored one.
    pub fn own_value(&self, process: &ProcessEnv, name: &str) -> Option<String> {
        let value = process.shell_override(name)?;
        if self.was_started_with(name, &value) {
            return None;
        }
        Some(value)
    }

    /// Returns the conflicts that a `process` has from the container, and that still differ from the `stored` values.
    pub fn conflicts_of(&self, process: &ProcessEnv, stored: &Values) -> Vec<String> {
        let still_differs = |name: &&String| match (process.shell_override(name), stored.get(*name)) {
            (Some(own), Some(stored)) => own != *stored && self.was_started_with(name, &own),
            _ => false,
        };
        self.conflicts.iter().filter(still_differs).cloned().collect()
    }

    /// Fails if the command with the variables of `process` must not run.
    pub fn check_command(&self, process: &ProcessEnv, stored: &Values) -> Result<(), Error> {
        let names = self.conflicts_of(process, stored);
        if names.is_empty() {
            return Ok(());
        }
        Err(conflict_error(&self.environment, &names))
    }
}

/// Returns the error for a command that has conflicts.
pub fn conflict_error(environment: &str, names: &[String]) -> Error {
    let listed = join_abbreviated(names.iter().cloned());
    let message = cause!(
        "the container was started with another {listed} than {environment} has, so this command does not run"
    );
    Error::new(
        ErrorKind::InvalidArgument,
        message.hint(conflict_advice(&names.join(","))),
    )
}

/// Returns the two cures for conflicts. `names` are separated by commas.
pub fn conflict_advice(names: &str) -> String {
    format!(
        "remove the variable from the container's env_file, envFrom or image. If the container is to keep its value, start it with {EXEMPTION_VARIABLE}={}",
        names.replace(' ', "")
    )
}
