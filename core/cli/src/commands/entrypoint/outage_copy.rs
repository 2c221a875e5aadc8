//! Serves an exported copy until the container has joined. Its programs read it as they would a host's saved copy.

use std::path::Path;
use std::time::Instant;

use cfgstore_client::autostart::as_owner_of;
use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_link_fallback::{ExportedCopy, Folder, Readers, SavedCopy};
use cfgstore_link_usage::Records;
use cfgstore_local::environment::Variables;
use cfgstore_os::container::explain_unreadable;

use super::reader::{Found, PATIENCE, Reader};
use super::server::Server;
use crate::failure::Failure;
use crate::input::read_file;
use crate::steps::local::failed;
use crate::{stderr, time};

pub struct OutageCopy {
    pub saved: SavedCopy,
    name: Name,
    unix_ms: u64,
    /// The data directory of the container's agent.
    agent: HostPaths,
    /// Where it is served.
    folder: Option<Folder>,
    refused_since: Option<Instant>,
}

impl OutageCopy {
    /// Returns why the file is not for this container.
    pub fn open(file: &Path, name: Option<&Name>, agent: Option<&Server>) -> Result<OutageCopy, String> {
        let ((name, token), agent) = name
            .zip(agent.and_then(Server::token))
            .zip(agent)
            .ok_or("it needs a join token and the name of an environment")?;
        let copy = ExportedCopy::decode(
            &read_file(file, ExportedCopy::MAX_BYTES).map_err(|it| explain_unreadable(&it))?,
        )?;
        if copy.environment != name.as_str() {
            return Err(format!(
                "it has the environment {} instead of {name}",
                copy.environment
            ));
        } else if !copy.authorities.iter().any(|it| token.names_authority(it)) {
            return Err(
                "it is from another cluster than the token, or from before a rotation of its CA".into(),
            );
        }
        Ok(OutageCopy {
            saved: copy.to_saved(name)?,
            name: name.clone(),
            unix_ms: copy.unix_ms,
            agent: agent.paths.clone(),
            folder: None,
            refused_since: None,
        })
    }

    /// The mode of `place` decides who reads it, as it does for the mirror.
    pub fn serve(&mut self, place: &HostPaths) -> Result<Found, Failure> {
        let (dir, folder) = (
            place.data_dir(),
            self.folder.insert(Folder::of_mirror(&place.mirror_link())),
        );
        let write = || {
            Records::prepare(dir)?;
            folder.write(&self.name, &self.saved)?;
            folder.admit(Readers::Mode(0o755))
        };
        as_owner_of(dir, write).map_err(failed(dir))?;
        self.hand_to_agent();

        let age_secs = cfgstore_os::now_unix_ms().saturating_sub(self.unix_ms) / 1_000;
        stderr::say(&format!(
            "warning: starting with the exported copy of revision {}, which is {} old",
            self.saved.revision,
            time::duration_text(age_secs.max(1) * 1_000)
        ));
        Ok(Found::of(Variables::of_saved(&self.name, &self.saved)?)?)
    }

    /// Makes it the agent's last copy, whose values the agent keeps if it finds a restored store.
    fn hand_to_agent(&self) {
        let mut copy = self.saved.clone();
        copy.stands_in = None;

        // A running agent may take the first attempt's unfinished file for a leftover.
        let write = || Folder::private(&self.agent).write(&self.name, &copy);
        if let Err(error) = as_owner_of(self.agent.data_dir(), || write().or_else(|_| write())) {
            stderr::say(&format!(
                "warning: after a restore, this container will not keep the values of the exported copy: {error}"
            ));
        }
    }

    /// Returns whether it is still needed. Fails once the cluster has refused the container.
    pub fn follow(&mut self, reader: &Reader) -> Result<bool, Failure> {
        let Some(folder) = &self.folder else {
            return Ok(false);
        };
        let has_answer = reader.status().is_some_and(|it| {
            it.mirror_generation > 0 && (it.last_error.is_empty() || reader.is_withdrawn())
        });
        match has_answer.then(|| reader.read(true)) {
            Some(Ok(_)) if folder.remove(&self.name).is_ok() => {
                stderr::say("the cluster has answered, so the exported copy is no longer used");
                return Ok(false);
            }
            Some(Err(error)) if reader.is_refusal(&error) => {
                if self.refused_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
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
