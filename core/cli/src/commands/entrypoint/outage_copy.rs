//! Lets a new container start while its cluster is down, from a file that `cfgctl env export --outage-copy` has
//! written.
//!
//! The exported variables become the saved copy of the container's programs, until the cluster answers.

use std::path::Path;
use std::time::Instant;

use cfgstore_client::autostart::as_owner_of;
use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_link_values::UsageRecord;
use cfgstore_link_values::disk::{AllowedReaders, DiskCopy, FallbackReason, Purpose, SavedFolder};
use cfgstore_local::environment::Variables;
use cfgstore_os::container::explain_unreadable;

use super::reader::{AGENT_SETTLE_TIME, CommandValues, VariableReader};
use super::server::Server;
use super::wording::{Notice, OutageCopyError};
use crate::failure::Failure;
use crate::input::read_file;
use crate::steps::local::path_failure;

/// An exported copy that has been checked against the container's environment and token.
pub struct OutageCopy {
    pub exported: DiskCopy,
    /// The data directory of the container's agent.
    agent_paths: HostPaths,
    /// The folder in which the programs find the copy, once it is served.
    folder: Option<SavedFolder>,
    /// Since when the cluster has answered with nothing but refusals.
    refused_since: Option<Instant>,
}

impl OutageCopy {
    /// Reads the file. The error says why it is not for this container.
    pub fn open(
        file: &Path,
        environment: Option<&Name>,
        agent: Option<&Server>,
    ) -> Result<OutageCopy, String> {
        let (Some(environment), Some(agent), Some(token)) =
            (environment, agent, agent.and_then(Server::token))
        else {
            return Err(OutageCopyError::NoTokenOrEnvironment.to_string());
        };
        let bytes = read_file(file, DiskCopy::MAX_BYTES).map_err(|error| explain_unreadable(&error))?;
        let exported = DiskCopy::decode(Purpose::Exported, environment, &bytes)?;
        if !exported
            .authorities
            .iter()
            .any(|authority| token.names_authority(authority))
        {
            return Err(OutageCopyError::OtherCluster.to_string());
        }

        Ok(OutageCopy {
            exported,
            agent_paths: agent.paths.clone(),
            folder: None,
            refused_since: None,
        })
    }

    /// Writes the copy for the container's programs, and returns its values. `runtime_paths` is the folder of the
    /// agent's socket and mirror. That folder's mode alone decides who can read the copy.
    pub fn serve(&mut self, runtime_paths: &HostPaths) -> Result<CommandValues, Failure> {
        // The programs prefer this copy to any mirror, until `check_cluster` removes it.
        let mut saved = self.exported.clone();
        saved.purpose = Purpose::Saved;
        saved.stands_in = Some(FallbackReason::Environment);

        let dir = runtime_paths.data_dir();
        let folder = self
            .folder
            .insert(SavedFolder::of_mirror(&runtime_paths.mirror_link()));
        let write = || {
            UsageRecord::create_file(dir)?;
            folder.write(&saved)?;
            folder.set_readers(AllowedReaders::Mode(0o755))
        };
        as_owner_of(dir, write).map_err(path_failure(dir))?;
        self.save_in_agent_dir();

        let age_secs = cfgstore_os::now_unix_ms().saturating_sub(self.exported.exported_unix_ms) / 1_000;
        Notice::StartsWithOutageCopy {
            revision: saved.revision,
            age_secs,
        }
        .log();
        Ok(CommandValues::of(Variables::from_saved_copy(
            &saved.environment,
            &saved,
        )?)?)
    }

    /// Also writes the copy among the agent's private copies. If the cluster returns as a store that was restored
    /// from a backup, the agent then holds on to these values.
    fn save_in_agent_dir(&self) {
        let mut private = self.exported.clone();
        private.purpose = Purpose::Private;

        // This is tried twice, because a running agent may remove the first attempt's unfinished file as a leftover.
        let write = || SavedFolder::for_container_server(&self.agent_paths).write(&private);
        if let Err(error) = as_owner_of(self.agent_paths.data_dir(), || write().or_else(|_| write())) {
            Notice::OutageCopyNotSaved { error }.log();
        }
    }

    /// Removes the copy once the cluster gives the variables, and returns whether it is still needed. Fails once the
    /// cluster has refused the container for some time.
    pub fn check_cluster(&mut self, reader: &VariableReader) -> Result<bool, Failure> {
        // The copy was never served, because the container has started without it.
        let Some(folder) = &self.folder else {
            return Ok(false);
        };

        // The cluster has answered in two cases: the agent has published a mirror and reports no error, or the cluster
        // has refused the container, and the agent has emptied the mirror. The generation 0 means that no mirror is
        // published.
        let has_answer = reader.status().is_some_and(|status| {
            status.mirror_generation > 0 && (status.last_error.is_empty() || reader.is_access_revoked())
        });
        if !has_answer {
            self.refused_since = None;
            return Ok(true);
        }

        let is_connected = true;
        match reader.read(is_connected) {
            Ok(_) if folder.remove(&self.exported.environment).is_ok() => {
                Notice::OutageCopyRemoved.log();
                return Ok(false);
            }
            Err(error) if reader.is_denied_by_cluster(&error) => {
                let refused_since = self.refused_since.get_or_insert_with(Instant::now);
                if refused_since.elapsed() > AGENT_SETTLE_TIME {
                    return Err(
                        Failure::from(error).explained("the container stops, because the cluster refuses it")
                    );
                }
            }
            _ => self.refused_since = None,
        }
        Ok(true)
    }
}
