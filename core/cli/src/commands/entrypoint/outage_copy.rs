//! Lets a new container start while its cluster is down, from a file that `cfgctl env export --outage-copy` has
//! written.
//!
//! An ordinary host keeps a *saved copy* of its variables on disk, to which its programs fall back during an outage.
//! The exported variables are written to that same place, and are removed once the cluster answers. The *agent* is the
//! container's `cfgstored`, and its *mirror* is the copy of the store in shared memory.

use std::path::Path;
use std::time::Instant;

use cfgstore_client::autostart::as_owner_of;
use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_link_fallback::{ExportedCopy, Readers, SavedEnvironment, SavedFolder};
use cfgstore_link_usage::Records;
use cfgstore_local::environment::Variables;
use cfgstore_os::container::explain_unreadable;

use super::reader::{CommandValues, PATIENCE, VariableReader};
use super::server::Server;
use crate::failure::Failure;
use crate::input::read_file;
use crate::steps::local::failed;
use crate::{stderr, time};

/// An exported copy that has been checked against the container's environment and token.
pub struct OutageCopy {
    /// The variables, in the form of a saved copy.
    pub saved: SavedEnvironment,
    name: Name,
    exported_unix_ms: u64,
    /// The data directory of the container's agent.
    agent: HostPaths,
    /// The folder in which the programs find the copy, once it is served.
    folder: Option<SavedFolder>,
    /// Since when the cluster has answered with nothing but refusals.
    refused_since: Option<Instant>,
}

impl OutageCopy {
    /// Reads the file. The error says why it is not for this container.
    pub fn open(file: &Path, name: Option<&Name>, agent: Option<&Server>) -> Result<OutageCopy, String> {
        let (Some(name), Some(agent), Some(token)) = (name, agent, agent.and_then(Server::token)) else {
            return Err("it needs a join token and the name of an environment".into());
        };
        let bytes = read_file(file, ExportedCopy::MAX_BYTES).map_err(|error| explain_unreadable(&error))?;
        let copy = ExportedCopy::decode(&bytes)?;

        if copy.environment != name.as_str() {
            return Err(format!(
                "it has the environment {} instead of {name}",
                copy.environment
            ));
        }
        if !copy
            .authorities
            .iter()
            .any(|authority| token.names_authority(authority))
        {
            return Err(
                "it is from another cluster than the token, or from before a rotation of its CA".into(),
            );
        }

        Ok(OutageCopy {
            saved: copy.to_saved(name)?,
            name: name.clone(),
            exported_unix_ms: copy.unix_ms,
            agent: agent.paths.clone(),
            folder: None,
            refused_since: None,
        })
    }

    /// Writes the copy for the container's programs, and returns its values. `place` is the folder of the agent's
    /// socket and mirror. That folder's mode alone decides who can read the copy.
    pub fn serve(&mut self, place: &HostPaths) -> Result<CommandValues, Failure> {
        let dir = place.data_dir();
        let folder = self.folder.insert(SavedFolder::of_mirror(&place.mirror_link()));
        let write = || {
            Records::prepare(dir)?;
            folder.write(&self.name, &self.saved)?;
            folder.admit(Readers::Mode(0o755))
        };
        as_owner_of(dir, write).map_err(failed(dir))?;
        self.hand_to_agent();

        let age_secs = cfgstore_os::now_unix_ms().saturating_sub(self.exported_unix_ms) / 1_000;
        stderr::say(&format!(
            "warning: starting with the exported copy of revision {}, which is {} old",
            self.saved.revision,
            time::duration_text(age_secs.max(1) * 1_000)
        ));
        Ok(CommandValues::of(Variables::of_saved(&self.name, &self.saved)?)?)
    }

    /// Also writes the copy among the agent's own saved copies. If the cluster returns as a store that was restored
    /// from a backup, the agent then keeps these values for `env export --before-restore`.
    fn hand_to_agent(&self) {
        let mut copy = self.saved.clone();
        // `stands_in` lets readers use a saved copy even though the mirror is current. Only the programs' copy may do
        // that.
        copy.stands_in = None;

        // This is tried twice, because a running agent may remove the first attempt's unfinished file as a leftover.
        let write = || SavedFolder::private(&self.agent).write(&self.name, &copy);
        if let Err(error) = as_owner_of(self.agent.data_dir(), || write().or_else(|_| write())) {
            stderr::say(&format!(
                "warning: after a restore, this container will not keep the values of the exported copy: {error}"
            ));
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
            status.mirror_generation > 0 && (status.last_error.is_empty() || reader.is_withdrawn())
        });
        if !has_answer {
            self.refused_since = None;
            return Ok(true);
        }

        let is_current = true;
        match reader.read(is_current) {
            Ok(_) if folder.remove(&self.name).is_ok() => {
                stderr::say("the cluster has answered, so the exported copy is no longer used");
                return Ok(false);
            }
            Err(error) if reader.is_refusal(&error) => {
                let refused_since = self.refused_since.get_or_insert_with(Instant::now);
                if refused_since.elapsed() > PATIENCE {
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
