//! Waits until the application can read its keys and variables.

use std::time::{Duration, Instant};

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::container::{self, ENVIRONMENT_VARIABLE};
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::{Address, Error, ErrorKind, Message, Options, cause, join_token};
use cfgstore_links::{Link, Process};
use cfgstore_local::Source;
use cfgstore_local::environment::entries;
use cfgstore_usage::Fingerprint;

use super::environment::Variables;
use super::processes::Processes;
use super::store::Store;
use crate::failure::Failure;
use crate::stderr;

/// For this long, a slow cluster is preferred to an old copy, and a new host's permissions may still arrive.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns the variables of the linked environment.
pub fn wait(
    processes: &mut Processes,
    store: &Store,
    link: Option<&Link>,
    timeout: Duration,
) -> Result<(Variables, Fingerprint), Failure> {
    let name: Option<Name> = link
        .map(|it| it.environment().parse())
        .transpose()
        .map_err(Error::from)?;
    let options = Options {
        address: Address::Unix(store.place.socket()),
        call_timeout: PATIENCE,
        ..Options::default()
    };
    let (client, began) = (Client::new(options.clone(), Mode::NoThread)?, Instant::now());
    let (mut serving_since, mut has_said_why) = (None, false);
    let variables = loop {
        processes.poll(began.elapsed())?;
        let is_late = began.elapsed() >= timeout;
        // The client's own retries would wait longer than a start takes.
        let status = store
            .place
            .socket()
            .exists()
            .then(|| client.agent_status().ok()?)
            .flatten();
        let is_final = is_late
            || status.is_some() && serving_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE;
        let failure = match status {
            Some(status) if status.publish_failed => {
                return Err(Failure::unreachable(status.last_error).with_hint("give /dev/shm more space, as with --shm-size"));
            }
            Some(status) if status.mirror_generation > 0 => {
                let is_current = status.last_error.is_empty();
                match read(&options, name.as_ref(), is_current) {
                    Ok(variables) if is_current => break variables,
                    Ok(variables) if is_final => {
                        stderr::say(&format!("warning: starting with a stored copy of revision {}", status.mirror_revision));
                        break variables;
                    }
                    Ok(_) => continue,
                    Err(error) if is_current && is_final => return Err(explain(error, store)),
                    Err(error) => {
                        if is_final && !std::mem::replace(&mut has_said_why, true) {
                            stderr::say(&format!("waiting: {error}"));
                        }
                        error.into()
                    }
                }
            }
            _ => Failure::unreachable(
                cause!("the store has not answered within {timeout:?}, and this container has no copy of it")
                    .hint("see the messages above; to start during an outage, keep /var/lib/cfgstore on a volume"),
            ),
        };
        if is_late {
            return Err(failure);
        }
    };
    if !store.is_standalone && container::file(container::LINKS).is_none() {
        let granted = cfgstore_mirror::all_offered_keys(&store.place.mirror_link()).unwrap_or_default();
        if let Some((name, _)) = granted.first() {
            stderr::say(&format!(
                "warning: {ENVIRONMENT_VARIABLE} is not set, so the command does not get the variables of {name}"
            ));
        }
    }
    Ok(variables)
}

fn read(options: &Options, name: Option<&Name>, is_current: bool) -> Result<(Variables, Fingerprint), Error> {
    let mut source = Source::with_options(options.clone(), Mode::NoThread)?;
    let snapshot = source.newest()?;
    if snapshot.ranges().is_empty() {
        let message = cause!("the cluster lets this container read nothing");
        return Err(Error::new(
            ErrorKind::Denied,
            message.hint("see the messages above, and use a new token"),
        ));
    }
    let Some(name) = name else {
        return Ok((Variables::new(), Fingerprint::NONE));
    };
    let folder = name.folder();
    let stored = entries(&snapshot, &folder)?;
    let has_secrets = stored
        .iter()
        .any(|it| Stored::parse(it.value).is_ok_and(|it| it.is_secret()));
    if has_secrets && !is_current && source.environment_keyring(name)?.is_none() {
        let message = cause!("the cluster is unreachable, and a seed has no keys for the secrets of {name}")
            .hint("keep /var/lib/cfgstore on a volume, so that only the first start needs the cluster");
        return Err(Error::new(ErrorKind::Unavailable, message));
    }
    let container = Process::current();
    source
        .variables(name, &stored)?
        .overridden_by(&source.overrides(name)?)?
        .resolve(|it, _| container.of_shell(it))
        .map(|it| (it.values, it.fingerprint))
}

/// The usual advice is for hosts, which outlive a grant.
fn explain(error: Error, store: &Store) -> Failure {
    let hint = match store.is_standalone {
        true => format!(
            "set {}, or import the environment in a container that names none",
            join_token::VARIABLE
        ),
        false => {
            "compare the name with `cfgctl env list`, and use a token that was created with --env for it"
                .to_owned()
        }
    };
    Error::new(error.kind, Message::new(error.exact().cause).hint(hint)).into()
}
