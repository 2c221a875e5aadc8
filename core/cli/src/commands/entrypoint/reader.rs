//! Reads the container's variables from its server.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::{Address, AgentStatus, Error, ErrorKind, Options, cause};
use cfgstore_link_usage::Fingerprint;
use cfgstore_links::Process;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_local::Source;
use cfgstore_local::environment::{self as local, entries};
use cfgstore_mirror::Snapshot;

use super::environment::Variables;

/// For this long, a slow cluster is preferred to an old copy, and a new host's permissions may still arrive.
pub const PATIENCE: Duration = Duration::from_secs(2);

/// What the container's command gets.
pub struct Found {
    pub variables: Variables,
    pub recorded: Fingerprint,
    pub stored: Fingerprint,
    /// The variables as they would be without the container's own.
    pub stored_values: Variables,
    /// The stored variables to which the container gives other values, with the secrets first.
    pub outranked: Vec<String>,
}

impl Found {
    pub fn of(variables: local::Variables) -> Result<Found, Error> {
        let (container, stored) = (Process::current(), variables.clone().resolve(|_, _| None)?);
        let differs = |(name, value): &(String, String)| {
            name != APP_ENV && container.of_shell(name).is_some_and(|it| it != *value)
        };
        let mut outranked = Vec::from_iter(
            stored
                .values
                .clone()
                .into_iter()
                .filter(differs)
                .map(|(name, _)| name),
        );
        outranked.sort_by_key(|it| !stored.secrets.contains(it));
        let own = variables.resolve(|it, _| container.of_shell(it))?;
        Ok(Found {
            variables: own.values,
            recorded: own.fingerprint,
            stored: stored.fingerprint,
            stored_values: stored.values,
            outranked,
        })
    }
}

pub struct Reader {
    pub name: Option<Name>,
    socket: PathBuf,
    client: Client,
    digest: Option<u64>,
}

impl Reader {
    pub fn new(socket: PathBuf, name: Option<Name>) -> Result<Reader, Error> {
        let options = Options {
            address: Address::Unix(socket.clone()),
            call_timeout: PATIENCE,
            ..Options::default()
        };
        Ok(Reader {
            name,
            socket,
            digest: None,
            client: Client::new(options, Mode::NoThread)?,
        })
    }

    pub fn status(&self) -> Option<AgentStatus> {
        // The client's own retries would wait longer than a start takes.
        self.socket.exists().then(|| self.client.agent_status().ok()?)?
    }

    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        Source::with_options(self.client.options().clone(), Mode::NoThread)
            .ok()?
            .newest()
            .ok()
    }

    /// Returns whether the agent has emptied its mirror, as it does when the cluster has removed the container.
    pub fn is_withdrawn(&self) -> bool {
        self.snapshot().is_some_and(|it| it.ranges().is_empty())
    }

    /// Returns whether the stored variables differ from those at the last call.
    pub fn has_changed(&mut self) -> bool {
        let digest = self
            .snapshot()
            .and_then(|it| local::digest(&it, &self.name.as_ref()?.folder(), false).ok());
        std::mem::replace(&mut self.digest, digest) != digest
    }

    pub fn read(&self, is_current: bool) -> Result<Found, Error> {
        let mut source = Source::with_options(self.client.options().clone(), Mode::NoThread)?;
        let snapshot = source.newest()?;
        if snapshot.ranges().is_empty() {
            let message = cause!("the cluster lets this container read nothing");
            return Err(Error::new(
                ErrorKind::Denied,
                message.hint("see the messages above, and use a new token"),
            ));
        }
        let Some(name) = &self.name else {
            return Ok(Found {
                variables: Variables::new(),
                recorded: Fingerprint::NONE,
                stored: Fingerprint::NONE,
                stored_values: Variables::new(),
                outranked: Vec::new(),
            });
        };
        let folder = name.folder();
        let stored = entries(&snapshot, &folder)?;
        let has_secrets = stored
            .iter()
            .any(|it| Stored::parse(it.value).is_ok_and(|it| it.is_secret()));
        if has_secrets && !is_current && source.environment_keyring(name)?.is_none() {
            let message = cause!("the cluster is unreachable, and a seed has no keys for the secrets of {name}")
            .hint("keep /var/lib/cfgstore on a volume, so that only the first start needs the cluster, or set CFGSTORE_OUTAGE_COPY");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        Found::of(
            source
                .variables(name, &stored)?
                .overridden_by(&source.overrides(name)?)?,
        )
    }

    /// Returns whether a read of a current mirror has failed because the cluster withholds the environment. Members
    /// that were restored without the recovery key grant the secrets, but have no keys to give.
    pub fn is_refusal(&self, error: &Error) -> bool {
        let lacks_grant = |name: &Name| {
            let identity = self.client.run(async |client| client.identity().await);
            identity.is_ok_and(|it| !it.roles.contains(&format!("cfgstore:decrypt:{name}")))
        };
        match error.kind {
            ErrorKind::Denied | ErrorKind::NotFound => true,
            ErrorKind::Sealed => self.name.as_ref().is_some_and(lacks_grant),
            _ => false,
        }
    }
}
