//! Service discovery on one host.
//!
//! An instance is a key below `/services/` that is attached to its host's lease. The *registry* holds the host's own
//! instances and runs their checks, and the *publisher* writes those that differ from the store. A [`Catalogue`] holds
//! the instances of all hosts of a data centre, for DNS and for Consul's API. Programs read them from the *mirror*, the
//! host's copy of the store in shared memory. A host runs either a *member* of the cluster, or an *agent*, which
//! forwards to the members.
//!
//! In the key `/services/NAME/ID@HOST`, the name is in lower case, and unusual characters are percent-encoded. Other
//! keys below `/services/` are ignored. Names and tags match without regard to ASCII case. A caller's permissions come
//! from the members, and are remembered for 1 s, or for as long as no member responds.
//!
//! A host starts to follow another data centre at the first look-up there, and keeps its last copy only in memory. An
//! agent connects there with its own certificates and login. A member connects without any.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod caller;
mod catalogue;
mod entry;
mod files;
mod host_keys;
mod probe;
mod publisher;
mod registry;
mod saved;
mod settings;
mod table;
mod wording;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_client::services::{Health, Instance, Query, Registration, ServiceChange, key_of, prefix_of};
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::printable;
use futures_util::future::join_all;
use tokio::sync::watch;
use tonic::{Code, Status};

pub use caller::{AllowedKeys, Caller, PortAuthenticator};
pub use catalogue::Catalogue;
use probe::Prober;
use publisher::{PublishProgress, Publisher};
pub use registry::MAX_INSTANCES;
use registry::{Registry, unknown_instance_error};
pub use settings::{IpNet, Mirror, ServerHandles, Settings, is_wildcard, parse_network};
pub use table::{Service, Table, TableEntry};

/// How long a change waits for the store before it is reported as pending.
const PUBLICATION_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer notes and reasons are cut. A heartbeat must not fail for the length of its note.
const MAX_NOTE_CHARS: usize = 1_024;

/// The services of one host, and its view of all others.
pub struct Discovery {
    settings: Arc<Settings>,
    handles: ServerHandles,
    registry: Arc<Registry>,
    /// The publisher's report of how far the store has followed the registry.
    progress: watch::Sender<PublishProgress>,
    bad_files: AtomicUsize,
    own_catalogue: Catalogue,
    /// The other data centres, each with a client for its members.
    other_catalogues: Vec<(Catalogue, Client)>,
}

/// The figures for metrics.
pub struct Statistics {
    /// The number of this host's instances in each state of [`Health::ALL`].
    pub instances: [usize; 3],
    /// The number of keys that were written or deleted.
    pub writes: u64,
    /// Whether the store lacks a change, or does not renew the lease.
    pub is_unpublished: bool,
    /// The number of files that are not applied.
    pub bad_files: usize,
}

impl Discovery {
    /// Resumes the saved registrations. It needs a tokio runtime. Fails if the settings for a data centre are wrong.
    pub fn open(settings: Settings, handles: ServerHandles) -> Result<Arc<Discovery>, Error> {
        let other = |(name, options): &(String, cfgstore_client::Options)| {
            Ok((Catalogue::new(name), Client::new(options.clone())?))
        };
        let other_catalogues = settings
            .other_datacenters
            .iter()
            .map(other)
            .collect::<Result<_, Error>>()?;
        let prober = Prober::new(&settings);
        let settings = Arc::new(settings);
        Ok(Arc::new(Discovery {
            registry: Registry::open(settings.clone(), prober),
            own_catalogue: Catalogue::new(&settings.datacenter),
            settings,
            handles,
            progress: watch::Sender::default(),
            bad_files: AtomicUsize::new(0),
            other_catalogues,
        }))
    }

    /// Does all background work until `stopped`. The lease stays, so that a restart within its TTL goes unnoticed.
    pub async fn run(&self, stopped: impl Future<Output = ()>) {
        let publisher = Publisher::new(
            self.registry.clone(),
            self.settings.clone(),
            &self.handles,
            self.progress.clone(),
        );
        let work = async {
            tokio::join!(
                publisher.run(),
                files::watch_folder(
                    &self.registry,
                    self.settings.services_dir.clone(),
                    &self.bad_files
                ),
                self.own_catalogue.follow_mirror(&*self.handles.mirror),
                join_all(
                    self.other_catalogues
                        .iter()
                        .map(|(catalogue, client)| catalogue.follow_members(client))
                ),
            )
        };
        tokio::select! {
            _ = work => {}
            () = stopped => self.registry.stop(),
        }
    }

    /// Returns the host's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns a client with the host's own rights.
    pub fn client(&self) -> &Client {
        &self.handles.client
    }

    /// Returns the client that renews leases. On an agent, it switches to another member if one does not respond.
    pub fn leases(&self) -> &Client {
        &self.handles.leases
    }

    /// Adds an instance to this host, or replaces the one with the same id.
    pub async fn register(
        &self,
        caller: &dyn Caller,
        registration: Registration,
    ) -> Result<ServiceChange, Status> {
        let registration = registration
            .completed()
            .map_err(|error| error.exact().into_status(Code::InvalidArgument))?;
        if registration.checks.iter().any(|check| check.command.is_some()) {
            let message = "only the files in the agent's --services-dir may have a check that runs a command";
            return Err(Status::invalid_argument(message));
        }

        // The caller needs the permission for the new key, and for the old one if the id is moving to another service.
        let id = registration.id.clone();
        let key = key_of(&registration.name, &id, &self.settings.host);
        let old_key = self.registry.key_of(&id);
        check_writable(caller, &key).await?;
        if let Some(old_key) = &old_key
            && *old_key != key
        {
            check_writable(caller, old_key).await?;
        }

        // `upsert` is a compare-and-swap, which fails unless the id still has the expected key. A concurrent call may
        // have registered the id during the permission check. If that call used `key`, which the caller may write,
        // expect `key`. Otherwise expect the old key, whose permission was checked.
        let old_key = self
            .registry
            .key_of(&id)
            .filter(|present| *present == key)
            .or(old_key);
        let registry = self.registry.clone();
        let expected = old_key.clone();
        // `None` says that no file defines the instance.
        run_to_completion(async move { registry.upsert(registration, None, expected.as_deref()).await })
            .await?;
        let change = self.await_publication(&id, &key).await;

        // The store may have refused the key. A clash with another host and a full store end without the program's
        // help, so the instance then stays registered, and the change is reported as pending.
        let refusal = self.progress.borrow().refused.get(key.as_bytes()).cloned();
        let is_final = |error: &Error| !matches!(error.kind, ErrorKind::Conflict | ErrorKind::Exhausted);
        let Some(refusal) = refusal.filter(is_final) else {
            return Ok(change);
        };

        // The store will never accept the instance, so a new one is taken back.
        if old_key.is_none() {
            // Another call may have removed it already.
            let _ = self.remove(&id, key.clone()).await;
            self.await_publication(&id, &key).await;
        }
        let message =
            cause!("the store refuses the agent's write of the instance, which it makes as its own user")
                .because(refusal.exact());
        Err(message.into_status(match refusal.kind {
            ErrorKind::Denied => Code::PermissionDenied,
            _ => Code::FailedPrecondition,
        }))
    }

    /// Removes an instance of this host.
    pub async fn deregister(&self, caller: &dyn Caller, id: &str) -> Result<ServiceChange, Status> {
        let key = self.writable_key_of(caller, id).await?;
        self.registry.check_not_defined_by_file(id)?;
        self.remove(id, key.clone()).await?;
        Ok(self.await_publication(id, &key).await)
    }

    /// Removes an instance, but only if it still has `key`, for which the caller's permission was checked.
    async fn remove(&self, id: &str, key: String) -> Result<(), Status> {
        let registry = self.registry.clone();
        let settings = self.settings.clone();
        let id = id.to_owned();
        run_to_completion(async move { registry.remove(&id, |entry| entry.key(&settings) == key).await })
            .await
    }

    /// Sets the status of one TTL check of an instance, or of all if `check` is empty, and restarts their time.
    pub async fn heartbeat(
        &self,
        caller: &dyn Caller,
        id: &str,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<ServiceChange, Status> {
        let key = self.writable_key_of(caller, id).await?;
        self.registry
            .heartbeat(id, Some(&key), check, status, &truncate_note(note))?;
        Ok(self.await_publication(id, &key).await)
    }

    /// Takes an instance out of service for a reason, or with `None` puts it back.
    pub async fn maintain(
        &self,
        caller: &dyn Caller,
        id: &str,
        reason: Option<&str>,
    ) -> Result<ServiceChange, Status> {
        let key = self.writable_key_of(caller, id).await?;
        let expected = key.clone();
        let registry = self.registry.clone();
        let owned_id = id.to_owned();
        let reason = reason.map(truncate_note);
        run_to_completion(async move { registry.set_maintenance(&owned_id, Some(&expected), reason).await })
            .await?;
        Ok(self.await_publication(id, &key).await)
    }

    /// Returns the key of an instance of this host, if the caller may write it.
    async fn writable_key_of(&self, caller: &dyn Caller, id: &str) -> Result<String, Status> {
        let key = self
            .registry
            .key_of(id)
            .ok_or_else(|| unknown_instance_error(id))?;
        check_writable(caller, &key).await?;
        Ok(key)
    }

    /// Waits until the store has every change so far. During an outage, it returns at once. The result's `pending` is
    /// empty if the key is published, and otherwise says why it is not.
    async fn await_publication(&self, id: &str, key: &str) -> ServiceChange {
        let version = *self.registry.version.borrow();
        let mut progress = self.progress.subscribe();
        let settled = progress.wait_for(|latest| latest.version >= version || latest.failure.is_some());
        let pending = match tokio::time::timeout(PUBLICATION_TIMEOUT, settled).await {
            Ok(Ok(latest)) if latest.version >= version => {
                let refusal = latest.refused.get(key.as_bytes());
                refusal.map_or_else(String::new, |error| format!("the store refuses it: {error}"))
            }
            Ok(Ok(latest)) => latest.failure.iter().map(ToString::to_string).collect(),
            _ => "the store has not responded yet".to_owned(),
        };
        ServiceChange {
            id: id.to_owned(),
            pending,
        }
    }

    /// Returns the instances of this host, with the last results of their checks.
    pub fn local(&self) -> Vec<Instance> {
        self.registry
            .map_instances(|entry| entry.with_last_results(&self.settings))
    }

    /// Returns the registration of an instance of this host.
    pub fn registration(&self, id: &str) -> Option<Registration> {
        self.registry
            .with_instance(id, |entry| entry.record.registration.clone())
    }

    fn catalogues(&self) -> impl Iterator<Item = &Catalogue> {
        std::iter::once(&self.own_catalogue)
            .chain(self.other_catalogues.iter().map(|(catalogue, _)| catalogue))
    }

    /// Returns the name of this data centre, and then those of the others in the order of a fallback.
    pub fn datacenters(&self) -> Vec<String> {
        self.catalogues()
            .map(|catalogue| catalogue.name().to_owned())
            .collect()
    }

    /// Returns the catalogue of a data centre. An empty name stands for this one.
    pub fn catalogue(&self, datacenter: &str) -> Result<&Catalogue, Status> {
        let is_wanted = |catalogue: &&Catalogue| {
            datacenter.is_empty() || catalogue.name().eq_ignore_ascii_case(datacenter)
        };
        self.catalogues().find(is_wanted).ok_or_else(|| {
            cause!(
                "there is no data centre \"{}\"; the agent knows {}, and --other-datacenter adds one",
                printable(&truncate_note(datacenter)),
                self.datacenters().join(", ")
            )
            .into_status(Code::NotFound)
        })
    }

    /// Returns the matching instances of a service. With `query.fallback`, the other data centres are tried in order
    /// until one has some. One that cannot be read is skipped, and its error is returned only if none has any.
    pub async fn find(&self, caller: &dyn Caller, query: &Query) -> Result<Vec<Instance>, Status> {
        let first = self.catalogue(&query.datacenter)?;
        let readable = caller.readable().await?;
        let prefix = prefix_of(&query.name);
        if readable.is_some_and(|readable| !readable.contains_prefix(prefix.as_bytes())) {
            return Err(
                cause!("a look-up needs the permission to read {prefix}").into_status(Code::PermissionDenied)
            );
        }

        let rest = self
            .catalogues()
            .filter(|other| query.fallback && other.name() != first.name());
        let mut outcome = Ok(Vec::new());
        for catalogue in Vec::from_iter(std::iter::once(first).chain(rest)) {
            let table = match catalogue.table().await {
                Ok(table) => table,
                Err(status) => {
                    outcome = Err(status);
                    continue;
                }
            };

            let Some(service) = table.service(&query.name) else {
                continue;
            };
            let matching = service
                .instances
                .iter()
                .filter(|entry| query.matches(&entry.instance));
            let found: Vec<Instance> = matching
                .map(|entry| Instance {
                    datacenter: catalogue.name().to_owned(),
                    ..Instance::clone(&entry.instance)
                })
                .collect();
            if !found.is_empty() {
                return Ok(found);
            }
        }
        outcome
    }

    /// Returns the figures for metrics.
    pub fn statistics(&self) -> Statistics {
        let states = self
            .registry
            .map_instances(|entry| entry.published(&self.settings).status);
        let progress = self.progress.borrow();
        Statistics {
            instances: Health::ALL.map(|health| states.iter().filter(|state| **state == health).count()),
            writes: progress.writes,
            is_unpublished: progress.failure.is_some() || !progress.refused.is_empty(),
            bad_files: self.bad_files.load(Relaxed),
        }
    }
}

async fn check_writable(caller: &dyn Caller, key: &str) -> Result<(), Status> {
    // `None` means that the caller may write all keys.
    match caller.writable().await? {
        Some(keys) if !keys.contains(key.as_bytes()) => Err(cause!(
            "changing this instance needs the permission to write {key}"
        )
        .into_status(Code::PermissionDenied)),
        _ => Ok(()),
    }
}

/// Completes a change even if its client leaves and the call is dropped. The saved records would otherwise differ from
/// the registry.
async fn run_to_completion(
    change: impl Future<Output = Result<(), Status>> + Send + 'static,
) -> Result<(), Status> {
    let ended = tokio::spawn(change).await;
    ended.map_err(|_| Status::unavailable("cfgstored is stopping"))?
}

fn truncate_note(text: &str) -> String {
    text.chars().take(MAX_NOTE_CHARS).collect()
}
