//! Reads a container's variables from the *mirror*: the copy of the store that the container's `cfgstored` publishes in
//! shared memory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::{Address, AgentStatus, Error, ErrorKind, Options, cause};
use cfgstore_link_values::Fingerprint;
use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_links::ProcessEnv;
use cfgstore_local::Source;
use cfgstore_local::environment::{self as local, environment_entries};
use cfgstore_mirror::Snapshot;

use super::environment::Variables;
use crate::steps::hosts::is_held_anywhere;

/// How long a new agent's answers may still change, as it reaches a slow cluster and gets its permissions.
pub const AGENT_SETTLE_TIME: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The values for the container's command.
pub struct CommandValues {
    /// The variables that the command gets.
    pub variables: Variables,
    /// Identifies `variables` in the command's record for `env status`.
    pub fingerprint: Fingerprint,
    /// Identifies the stored values.
    pub stored_fingerprint: Fingerprint,
    /// The variables with which the container was started.
    pub container: ContainerVariables,
    /// Its conflicts with the stored values, with the secrets first.
    pub shadowed: Vec<String>,
    /// Those of its variables that equal the stored ones, and so become conflicts at its first start after a change.
    pub leftovers: Vec<String>,
}

impl CommandValues {
    pub fn of(variables: local::Variables) -> Result<CommandValues, Error> {
        let entrypoint = ProcessEnv::current();
        let known = ContainerVariables::read(&variables.name);
        let is_first_start = known.is_none();
        let mut container =
            known.unwrap_or_else(|| ContainerVariables::of_entrypoint(&variables.name, &entrypoint));

        let variables = variables.with_own_values(&container.exempt);
        let stored = variables.clone().resolve(|_, _| None)?;
        if is_first_start {
            container.add_conflicts(&stored.values);
        }
        let mut shadowed = container.conflicts_of(&entrypoint, &stored.values);
        shadowed.sort_by_key(|name| !stored.secrets.contains(name));

        let is_leftover = |name: &&String| {
            !container.exempt.contains_key(*name)
                && entrypoint.shell_override(name).as_ref() == stored.values.get(*name)
        };
        let leftovers = Vec::from_iter(stored.values.keys().filter(is_leftover).cloned());

        // A PHP command with a conflict is refused. Any other program keeps the container's value, also in references
        // such as `${DB_DATABASE}`, because it may be meant to stay away from the stored database.
        let effective = variables.resolve(|name, _| {
            let is_shadowed = shadowed.iter().any(|shadowed| shadowed == name);
            if is_shadowed {
                entrypoint.own_variable(name)
            } else {
                None
            }
        })?;
        Ok(CommandValues {
            variables: effective.values,
            fingerprint: effective.fingerprint,
            stored_fingerprint: stored.fingerprint,
            container,
            shadowed,
            leftovers,
        })
    }

    /// The values of a container that names no environment.
    fn none() -> CommandValues {
        CommandValues {
            variables: Variables::new(),
            fingerprint: Fingerprint::NONE,
            container: ContainerVariables::default(),
            stored_fingerprint: Fingerprint::NONE,
            shadowed: Vec::new(),
            leftovers: Vec::new(),
        }
    }
}

pub struct VariableReader {
    /// The container's environment.
    pub name: Option<Name>,
    socket: PathBuf,
    client: Client,
    /// A hash of the stored variables at the last call of [`Self::has_changed`].
    digest: Option<u64>,
}

impl VariableReader {
    pub fn new(socket: PathBuf, name: Option<Name>) -> Result<VariableReader, Error> {
        let options = Options {
            address: Address::Unix(socket.clone()),
            call_timeout: CALL_TIMEOUT,
            ..Options::default()
        };
        Ok(VariableReader {
            name,
            socket,
            digest: None,
            client: Client::new(options, Mode::NoThread)?,
        })
    }

    /// Returns `None` while the server does not answer.
    pub fn status(&self) -> Option<AgentStatus> {
        // Without a socket, the client's own retries would wait longer than the server's start takes.
        if !self.socket.exists() {
            return None;
        }
        self.client.agent_status().ok().flatten()
    }

    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        Source::with_options(self.client.options().clone(), Mode::NoThread)
            .ok()?
            .newest()
            .ok()
    }

    /// Returns whether the agent has emptied its mirror, as it does when the cluster has removed the container.
    pub fn is_access_revoked(&self) -> bool {
        self.snapshot()
            .is_some_and(|snapshot| snapshot.ranges().is_empty())
    }

    /// Returns whether other hosts hold on to variables from before a restore, and this container has none to hold.
    pub fn is_held_only_elsewhere(&self, name: &Name) -> Result<bool, Error> {
        if self
            .snapshot()
            .and_then(|snapshot| local::is_held(&snapshot, name))
            == Some(true)
        {
            return Ok(false);
        }
        self.client
            .run(async |client| is_held_anywhere(&client, name).await)
    }

    /// Returns whether the stored variables differ from those at the last call, and remembers them for the next. The
    /// candidate values of a gradual release do not count.
    pub fn has_changed(&mut self) -> bool {
        let with_candidates = false;
        let digest = self.snapshot().and_then(|snapshot| {
            local::digest(&snapshot, &self.name.as_ref()?.folder(), with_candidates).ok()
        });
        std::mem::replace(&mut self.digest, digest) != digest
    }

    /// Reads and decrypts the variables. `is_connected` says whether the agent reaches the cluster. If it does not, the
    /// mirror comes from an earlier copy or from a *seed*, which is a copy that was given to the container in advance.
    pub fn read(&self, is_connected: bool) -> Result<CommandValues, Error> {
        let mut source = Source::with_options(self.client.options().clone(), Mode::NoThread)?;
        let snapshot = source.newest()?;
        // The ranges are the parts of the store that the container may read.
        if snapshot.ranges().is_empty() {
            let message = cause!("the cluster lets this container read nothing");
            return Err(Error::new(
                ErrorKind::Denied,
                message.hint("see the messages above, and use a new token"),
            ));
        }
        let Some(name) = &self.name else {
            return Ok(CommandValues::none());
        };

        let folder = name.folder();
        let stored = environment_entries(&snapshot, &folder)?;
        let has_secrets = stored
            .iter()
            .any(|entry| Stored::parse(entry.value).is_ok_and(|value| value.is_secret()));
        if has_secrets && !is_connected && source.environment_keyring(name)?.is_none() {
            let message = cause!("the cluster is unreachable, and a seed has no keys for the secrets of {name}")
            .hint("keep /var/lib/cfgstore on a volume, so that only the first start needs the cluster, or set CFGSTORE_OUTAGE_COPY");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        let variables = source.variables(name, &stored)?;
        CommandValues::of(variables.overridden_by(&source.overrides(name)?)?)
    }

    /// Returns whether a read of a current mirror has failed because the cluster withholds the environment.
    ///
    /// `Sealed` means that encryption keys are missing. That is a refusal only if the container lacks the role to
    /// decrypt. If it has the role, the cluster itself has lost the keys, as after a restore without the recovery key.
    pub fn is_denied_by_cluster(&self, error: &Error) -> bool {
        let lacks_grant = |name: &Name| {
            let identity = self.client.run(async |client| client.identity().await);
            identity.is_ok_and(|identity| !identity.roles.contains(&format!("cfgstore:decrypt:{name}")))
        };
        match error.kind {
            ErrorKind::Denied | ErrorKind::NotFound => true,
            ErrorKind::Sealed => self.name.as_ref().is_some_and(lacks_grant),
            _ => false,
        }
    }
}
