//! The instances of services that are registered on this host, with the tasks that run their health checks.
//!
//! Each change is first saved on disk, so that it survives a restart. The publisher task asks [`Registry::advance`]
//! which keys the store should have, and writes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use cfgstore_client::services::{Check, Health, Instance, Registration};
use cfgstore_client::{Message, cause};
use cfgstore_common::{IgnorePoison, printable};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tonic::{Code, Status};

use crate::Settings;
use crate::entry::{InstanceRecord, LocalInstance, address_of};
use crate::probe::{Probe, Prober};
use crate::saved::SavedRegistrations;

/// Maximum number of instances on one host.
pub const MAX_INSTANCES: usize = 1_024;

pub(crate) struct Registry {
    settings: Arc<Settings>,
    prober: Arc<Prober>,
    pub saved: SavedRegistrations,
    /// The instances by their ids.
    instances: Mutex<BTreeMap<String, RegisteredInstance>>,
    /// Held during each change that is saved, so that the records are written in the order of the changes.
    save_lock: tokio::sync::Mutex<()>,
    /// Counts the changes that may need a write.
    pub version: watch::Sender<u64>,
}

struct RegisteredInstance {
    entry: LocalInstance,
    /// A cache of the instance's key and encoded value. It is set to `None` when they change.
    published: Option<(Bytes, Bytes)>,
    /// The tasks that run the instance's checks. Dropping the slot ends them.
    checks: JoinSet<()>,
}

/// The keys and values that the store should hold for this host.
pub(crate) struct WantedKeys {
    /// The [`Registry::version`] that they reflect.
    pub version: u64,
    pub values: BTreeMap<Bytes, Bytes>,
    /// When they will next change by themselves, for example because a TTL check expires.
    pub until: Option<Instant>,
}

/// The condition of a compare-and-swap: the store key that an instance's id must still have, or `None` if the id must
/// be unused.
///
/// The key contains the service's name, and the caller's permission was checked for that key. The condition fails if
/// another client has since registered the id for another service.
pub(crate) type ExpectedKey<'a> = Option<&'a str>;

impl Registry {
    /// Resumes the saved registrations.
    pub fn open(settings: Arc<Settings>, prober: Arc<Prober>) -> Arc<Registry> {
        let registry = Arc::new(Registry {
            saved: SavedRegistrations::new(&settings),
            settings,
            prober,
            instances: Mutex::default(),
            save_lock: tokio::sync::Mutex::default(),
            version: watch::Sender::new(0),
        });
        for record in registry.saved.load_records() {
            let id = record.registration.id.clone();
            let probes = if record.is_of_other_host(&registry.settings) {
                Err(Status::failed_precondition("it has the address of another host"))
            } else {
                registry.prepare_probes(&record.registration)
            };
            match probes {
                Ok(probes) => registry.insert(LocalInstance::new(record, Instant::now()), probes),
                Err(refusal) => tracing::error!(
                    id,
                    reason = refusal.message(),
                    "a saved registration is not resumed"
                ),
            }
        }
        registry
    }

    fn instances(&self) -> MutexGuard<'_, BTreeMap<String, RegisteredInstance>> {
        self.instances.lock().ignore_poison()
    }

    fn bump_version(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// Calls `read` on the instance with this id, under the registry's lock. Returns `None` if there is none.
    pub fn with_instance<T>(&self, id: &str, read: impl FnOnce(&LocalInstance) -> T) -> Option<T> {
        self.instances().get(id).map(|registered| read(&registered.entry))
    }

    /// Calls `read` on every instance, under the registry's lock, and returns the results.
    pub fn map_instances<T>(&self, read: impl FnMut(&LocalInstance) -> T) -> Vec<T> {
        self.instances()
            .values()
            .map(|registered| &registered.entry)
            .map(read)
            .collect()
    }

    pub fn key_of(&self, id: &str) -> Option<String> {
        self.with_instance(id, |entry| entry.key(&self.settings))
    }

    fn check_key(&self, id: &str, expected: ExpectedKey<'_>) -> Result<(), Status> {
        match self.key_of(id) {
            found if found.as_deref() == expected => Ok(()),
            None => Err(unknown_instance_error(id)),
            Some(_) => Err(cause!("another client has just registered this id")
                .hint("repeat the call")
                .into_status(Code::AlreadyExists)),
        }
    }

    /// Adds or replaces an instance. `file` is the name of the file that defines it, or `None` for a client's call.
    /// Registering the same again only postpones the removal of a critical instance.
    pub async fn upsert(
        self: &Arc<Self>,
        registration: Registration,
        file: Option<String>,
        expected: ExpectedKey<'_>,
    ) -> Result<(), Status> {
        let id = registration.id.clone();
        let probes = self.prepare_probes(&registration)?;
        let _save_guard = self.save_lock.lock().await;

        // An equal registration succeeds before `expected` is checked, because workers that start together all register
        // the same instance, and only the first finds the id free.
        if let Some(RegisteredInstance { entry, .. }) = self.instances().get_mut(&id)
            && entry.record.registration == registration
            && entry.record.file == file
        {
            entry.postpone_removal(Instant::now());
            return Ok(());
        }

        self.check_key(&id, expected)?;
        if file.is_none() {
            self.check_not_defined_by_file(&id)?;
        }
        self.check_capacity(&registration)?;

        let record = InstanceRecord {
            address_of_host: (registration.address == self.settings.address)
                .then(|| self.settings.host.clone()),
            registration,
            file,
            ..InstanceRecord::default()
        };
        let mut entry = LocalInstance::new(record, Instant::now());
        self.with_instance(&id, |old| entry.take_over_from(old));
        self.saved
            .save_record(&id, Some(&entry.record))
            .await
            .map_err(save_error)?;

        // A heartbeat may have reached the old instance during the save, so its results are taken over again.
        self.with_instance(&id, |old| entry.take_over_from(old));
        entry.postpone_removal(Instant::now());
        self.insert(entry, probes);
        self.bump_version();
        Ok(())
    }

    /// Fails if a file defines the instance, because clients may not replace or remove such an instance.
    pub fn check_not_defined_by_file(&self, id: &str) -> Result<(), Status> {
        match self
            .with_instance(id, |entry| entry.record.file.clone())
            .flatten()
        {
            None => Ok(()),
            Some(file) => Err(cause!(
                "instance \"{id}\" is defined by the agent's file {}",
                printable(&file)
            )
            .hint("change or remove that file")
            .into_status(Code::FailedPrecondition)),
        }
    }

    /// Fails if the host has too many instances, or if another one has a check with the same id.
    fn check_capacity(&self, new: &Registration) -> Result<(), Status> {
        let instances = self.instances();
        if instances.len() >= MAX_INSTANCES && !instances.contains_key(&new.id) {
            let message = cause!("a host has at most {MAX_INSTANCES} instances").hint("deregister some");
            return Err(message.into_status(Code::ResourceExhausted));
        }

        let mut other_checks = instances
            .iter()
            .filter(|(id, _)| **id != new.id)
            .flat_map(|(_, registered)| registered.entry.checks());
        match other_checks.find(|other| new.checks.iter().any(|check| check.id == other.id)) {
            None => Ok(()),
            Some(taken) => Err(
                cause!("another instance of this host has a check \"{}\"", taken.id)
                    .hint("choose another id")
                    .into_status(Code::InvalidArgument),
            ),
        }
    }

    /// Prepares the checks of a registration, in order. A TTL check has nothing to run, and gives `None`.
    fn prepare_probes(&self, registration: &Registration) -> Result<Vec<Option<Probe>>, Status> {
        let address = address_of(registration, &self.settings);
        let prepare = |check: &Check| {
            let probe = self.prober.prepare(check, address, registration.port);
            probe.map_err(|reason| {
                cause!("check \"{}\"", check.id)
                    .because(Message::ending_in(&reason, reason.hint()))
                    .into_status(Code::InvalidArgument)
            })
        };
        registration.checks.iter().map(prepare).collect()
    }

    /// Starts the checks of an instance, and puts it in place of any with the same id.
    fn insert(self: &Arc<Self>, entry: LocalInstance, probes: Vec<Option<Probe>>) {
        let id = entry.record.registration.id.clone();
        let mut checks = JoinSet::new();
        for (check, probe) in entry.checks().iter().zip(probes) {
            if let Some(probe) = probe {
                checks.spawn(run_check_repeatedly(
                    Arc::downgrade(self),
                    id.clone(),
                    check.id.clone(),
                    probe,
                ));
            }
        }
        let registered = RegisteredInstance {
            entry,
            published: None,
            checks,
        };
        self.instances().insert(id, registered);
    }

    /// Removes an instance if `should_remove` holds for it, and otherwise fails as for an unknown id. The condition is
    /// tested under `save_lock`, so the instance cannot be replaced between the test and the removal.
    pub async fn remove(
        &self,
        id: &str,
        should_remove: impl FnOnce(&LocalInstance) -> bool,
    ) -> Result<(), Status> {
        let _save_guard = self.save_lock.lock().await;
        if self.with_instance(id, should_remove) != Some(true) {
            return Err(unknown_instance_error(id));
        }
        self.saved.save_record(id, None).await.map_err(save_error)?;
        self.instances().remove(id);
        self.bump_version();
        Ok(())
    }

    /// Takes an instance out of service for a reason, or with `None` puts it back.
    pub async fn set_maintenance(
        &self,
        id: &str,
        expected: ExpectedKey<'_>,
        reason: Option<String>,
    ) -> Result<(), Status> {
        let _save_guard = self.save_lock.lock().await;
        self.check_key(id, expected)?;
        let mut record = self
            .with_instance(id, |entry| entry.record.clone())
            .ok_or_else(|| unknown_instance_error(id))?;
        record.maintenance = reason;
        self.saved
            .save_record(id, Some(&record))
            .await
            .map_err(save_error)?;
        if let Some(registered) = self.instances().get_mut(id) {
            registered.entry.record.maintenance = record.maintenance;
            registered.published = None;
        }
        self.bump_version();
        Ok(())
    }

    /// Sets the status of one TTL check of an instance, or of all of them if `check` is empty.
    pub fn heartbeat(
        &self,
        id: &str,
        expected: ExpectedKey<'_>,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<(), Status> {
        self.check_key(id, expected)?;
        let is_selected = |own: &Check| own.ttl.is_some() && (check.is_empty() || own.id == check);
        if self.record_check_result(id, is_selected, status, note) == 0 {
            return Err(cause!("instance \"{id}\" has no such TTL check")
                .hint("register it with one")
                .into_status(Code::FailedPrecondition));
        }
        Ok(())
    }

    /// Records a result for the checks that `is_selected` accepts, and returns their number.
    fn record_check_result(
        &self,
        id: &str,
        is_selected: impl Fn(&Check) -> bool,
        status: Health,
        output: &str,
    ) -> usize {
        let mut instances = self.instances();
        let Some(RegisteredInstance { entry, .. }) = instances.get_mut(id) else {
            return 0;
        };
        let selected =
            Vec::from_iter((0..entry.checks().len()).filter(|index| is_selected(&entry.checks()[*index])));
        for index in &selected {
            if entry.record_result(*index, status, output.to_owned(), Instant::now()) {
                self.bump_version();
            }
        }
        selected.len()
    }

    /// Makes every check critical whose last result is from before a restart.
    pub fn fail_results_from_before_restart(&self) {
        self.instances()
            .values_mut()
            .for_each(|registered| registered.entry.fail_results_from_before_restart(Instant::now()));
        self.bump_version();
    }

    /// Removes the instances that have been critical for too long, expires TTL checks, saves the changed states, and
    /// returns the keys that the store should hold.
    pub async fn advance(&self) -> WantedKeys {
        let now = Instant::now();
        let is_due = |entry: &LocalInstance| entry.removal_time().is_some_and(|removal| removal <= now);
        let due = self.map_instances(|entry| is_due(entry).then(|| entry.record.registration.id.clone()));
        for id in due.into_iter().flatten() {
            if self.remove(&id, is_due).await.is_ok() {
                tracing::info!(id, "deregistered an instance that has been critical for too long");
            }
        }

        let (wanted, changed) = self.advance_instances(now);
        for id in changed {
            let _save_guard = self.save_lock.lock().await;
            let record = self.with_instance(&id, |entry| entry.record.clone());
            if let Err(error) = self.saved.save_record(&id, record.as_ref()).await {
                tracing::warn!(id, %error, "the state of an instance cannot be saved");
            }
        }
        wanted
    }

    /// Advances every instance to `now`. Returns the keys that the store should hold, and the ids of the instances
    /// whose published states have changed.
    fn advance_instances(&self, now: Instant) -> (WantedKeys, Vec<String>) {
        let mut instances = self.instances();
        let mut changed = Vec::new();
        let mut wanted = WantedKeys {
            version: *self.version.borrow(),
            values: BTreeMap::new(),
            until: None,
        };
        for (id, RegisteredInstance { entry, published, .. }) in instances.iter_mut() {
            let before = entry.record.states.clone();
            let due = entry.advance(self.settings.recovery_interval, now);
            wanted.until = wanted.until.into_iter().chain(due).min();
            if entry.record.states != before {
                *published = None;
                changed.push(id.clone());
                log_health_change(&entry.with_last_results(&self.settings));
            }
            let encode = || {
                let instance = entry.published(&self.settings);
                (instance.key().into(), instance.to_json().into())
            };
            let (key, value) = published.get_or_insert_with(encode).clone();
            wanted.values.insert(key, value);
        }
        (wanted, changed)
    }

    /// Ends the checks. The registrations stay for the next start.
    pub fn stop(&self) {
        self.instances()
            .values_mut()
            .for_each(|registered| registered.checks.abort_all());
    }
}

/// Logs a change of an instance's health. The store keeps no history of keys with a lease, such as instances, so only
/// the log tells who went down and when.
fn log_health_change(instance: &Instance) {
    let worst = instance.checks.iter().max_by_key(|check| check.status);
    let output = worst.map(|check| &check.output);
    tracing::info!(
        service = &instance.service,
        id = &instance.id,
        status = instance.status.name(),
        output,
        "a check has changed its state"
    );
}

/// Runs one check at its interval, and reports each result.
async fn run_check_repeatedly(registry: Weak<Registry>, id: String, check: String, probe: Probe) {
    let mut ticks = tokio::time::interval(probe.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let (status, output) = probe.run().await;
        let Some(registry) = registry.upgrade() else {
            return;
        };
        registry.record_check_result(&id, |own| own.id == check, status, &output);
    }
}

pub(crate) fn unknown_instance_error(id: &str) -> Status {
    let id = String::from_iter(printable(id).chars().take(128));
    cause!("this host has no instance with the id \"{id}\"")
        .hint("`cfgctl service local` lists the ids")
        .into_status(Code::NotFound)
}

fn save_error(error: std::io::Error) -> Status {
    Status::resource_exhausted(format!(
        "the change cannot be saved in the agent's data directory: {error}"
    ))
}
