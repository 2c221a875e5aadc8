//! The instances of services that are registered on this host, with the tasks that run their health checks.
//!
//! Each change is first saved on disk, so that it survives a restart. The publisher task asks [`Registry::advance`]
//! which keys the store should have, and writes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::services::{Check, Health, Instance, Registration};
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
    slots: Mutex<BTreeMap<String, Slot>>,
    /// Held during each change that is saved, so that the records are written in the order of the changes.
    saving: tokio::sync::Mutex<()>,
    /// Counts the changes that may need a write.
    pub version: watch::Sender<u64>,
}

struct Slot {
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
pub(crate) type Expected<'a> = Option<&'a str>;

impl Registry {
    /// Resumes the saved registrations.
    pub fn open(settings: Arc<Settings>, prober: Arc<Prober>) -> Arc<Registry> {
        let registry = Arc::new(Registry {
            saved: SavedRegistrations::of(&settings),
            settings,
            prober,
            slots: Mutex::default(),
            saving: tokio::sync::Mutex::default(),
            version: watch::Sender::new(0),
        });
        for record in registry.saved.records() {
            let id = record.registration.id.clone();
            let probes = if record.is_of_other_host(&registry.settings) {
                Err(Status::failed_precondition("it has the address of another host"))
            } else {
                registry.probes(&record.registration)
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

    fn slots(&self) -> MutexGuard<'_, BTreeMap<String, Slot>> {
        self.slots.lock().ignore_poison()
    }

    fn note_change(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// Calls `read` on the instance with this id, under the registry's lock. Returns `None` if there is none.
    pub fn read<T>(&self, id: &str, read: impl FnOnce(&LocalInstance) -> T) -> Option<T> {
        self.slots().get(id).map(|slot| read(&slot.entry))
    }

    /// Calls `read` on every instance, under the registry's lock, and returns the results.
    pub fn each<T>(&self, read: impl FnMut(&LocalInstance) -> T) -> Vec<T> {
        self.slots().values().map(|slot| &slot.entry).map(read).collect()
    }

    pub fn key_of(&self, id: &str) -> Option<String> {
        self.read(id, |entry| entry.key(&self.settings))
    }

    fn check_key(&self, id: &str, expected: Expected<'_>) -> Result<(), Status> {
        match self.key_of(id) {
            found if found.as_deref() == expected => Ok(()),
            None => Err(unknown(id)),
            Some(_) => Err(Status::already_exists(
                "another client has just registered this id; repeat the call",
            )),
        }
    }

    /// Adds or replaces an instance. `file` is the name of the file that defines it, or `None` for a client's call.
    /// Registering the same again only postpones the removal of a critical instance.
    pub async fn set(
        self: &Arc<Self>,
        registration: Registration,
        file: Option<String>,
        expected: Expected<'_>,
    ) -> Result<(), Status> {
        let id = registration.id.clone();
        let probes = self.probes(&registration)?;
        let _saving = self.saving.lock().await;

        // An equal registration succeeds before `expected` is checked, because workers that start together all register
        // the same instance, and only the first finds the id free.
        if let Some(Slot { entry, .. }) = self.slots().get_mut(&id)
            && entry.record.registration == registration
            && entry.record.file == file
        {
            entry.postpone_removal(Instant::now());
            return Ok(());
        }

        self.check_key(&id, expected)?;
        if file.is_none() {
            self.check_not_of_file(&id)?;
        }
        self.check_room(&registration)?;

        let record = InstanceRecord {
            address_of_host: (registration.address == self.settings.address)
                .then(|| self.settings.host.clone()),
            registration,
            file,
            ..InstanceRecord::default()
        };
        let mut entry = LocalInstance::new(record, Instant::now());
        self.read(&id, |old| entry.take_over_from(old));
        self.saved
            .set(&id, Some(&entry.record))
            .await
            .map_err(not_saved)?;

        // A heartbeat may have reached the old instance during the save, so its results are taken over again.
        self.read(&id, |old| entry.take_over_from(old));
        entry.postpone_removal(Instant::now());
        self.insert(entry, probes);
        self.note_change();
        Ok(())
    }

    /// Fails if a file defines the instance, because clients may not replace or remove such an instance.
    pub fn check_not_of_file(&self, id: &str) -> Result<(), Status> {
        match self.read(id, |entry| entry.record.file.clone()).flatten() {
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
    fn check_room(&self, new: &Registration) -> Result<(), Status> {
        let slots = self.slots();
        if slots.len() >= MAX_INSTANCES && !slots.contains_key(&new.id) {
            let message = format!("a host has at most {MAX_INSTANCES} instances; deregister some");
            return Err(Status::resource_exhausted(message));
        }

        let mut other_checks = slots
            .iter()
            .filter(|(id, _)| **id != new.id)
            .flat_map(|(_, slot)| slot.entry.checks());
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
    fn probes(&self, registration: &Registration) -> Result<Vec<Option<Probe>>, Status> {
        let address = address_of(registration, &self.settings);
        let prepare = |check: &Check| {
            let probe = self.prober.prepare(check, address, registration.port);
            probe.map_err(|reason| {
                cause!("check \"{}\"", check.id)
                    .because(reason.to_string())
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
        let slot = Slot {
            entry,
            published: None,
            checks,
        };
        self.slots().insert(id, slot);
    }

    /// Removes an instance if `should_remove` holds for it, and otherwise fails as for an unknown id. The condition is
    /// tested under the `saving` lock, so the instance cannot be replaced between the test and the removal.
    pub async fn remove(
        &self,
        id: &str,
        should_remove: impl FnOnce(&LocalInstance) -> bool,
    ) -> Result<(), Status> {
        let _saving = self.saving.lock().await;
        if self.read(id, should_remove) != Some(true) {
            return Err(unknown(id));
        }
        self.saved.set(id, None).await.map_err(not_saved)?;
        self.slots().remove(id);
        self.note_change();
        Ok(())
    }

    /// Takes an instance out of service for a reason, or with `None` puts it back.
    pub async fn maintain(
        &self,
        id: &str,
        expected: Expected<'_>,
        reason: Option<String>,
    ) -> Result<(), Status> {
        let _saving = self.saving.lock().await;
        self.check_key(id, expected)?;
        let mut record = self
            .read(id, |entry| entry.record.clone())
            .ok_or_else(|| unknown(id))?;
        record.maintenance = reason;
        self.saved.set(id, Some(&record)).await.map_err(not_saved)?;
        if let Some(slot) = self.slots().get_mut(id) {
            slot.entry.record.maintenance = record.maintenance;
            slot.published = None;
        }
        self.note_change();
        Ok(())
    }

    /// Sets the status of one TTL check of an instance, or of all of them if `check` is empty.
    pub fn heartbeat(
        &self,
        id: &str,
        expected: Expected<'_>,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<(), Status> {
        self.check_key(id, expected)?;
        let is_selected = |own: &Check| own.ttl.is_some() && (check.is_empty() || own.id == check);
        if self.report(id, is_selected, status, note) == 0 {
            return Err(cause!("instance \"{id}\" has no such TTL check")
                .hint("register it with one")
                .into_status(Code::FailedPrecondition));
        }
        Ok(())
    }

    /// Records a result for the checks that `is_selected` accepts, and returns their number.
    fn report(&self, id: &str, is_selected: impl Fn(&Check) -> bool, status: Health, output: &str) -> usize {
        let mut slots = self.slots();
        let Some(Slot { entry, .. }) = slots.get_mut(id) else {
            return 0;
        };
        let selected =
            Vec::from_iter((0..entry.checks().len()).filter(|index| is_selected(&entry.checks()[*index])));
        for index in &selected {
            if entry.report(*index, status, output.to_owned(), Instant::now()) {
                self.note_change();
            }
        }
        selected.len()
    }

    /// Makes every check critical whose last result is from before a restart.
    pub fn forget_inherited(&self) {
        self.slots()
            .values_mut()
            .for_each(|slot| slot.entry.forget_inherited(Instant::now()));
        self.note_change();
    }

    /// Removes the instances that have been critical for too long, expires TTL checks, saves the changed states, and
    /// returns the keys that the store should hold.
    pub async fn advance(&self) -> WantedKeys {
        let now = Instant::now();
        let is_due = |entry: &LocalInstance| entry.removal().is_some_and(|removal| removal <= now);
        let due = self.each(|entry| is_due(entry).then(|| entry.record.registration.id.clone()));
        for id in due.into_iter().flatten() {
            if self.remove(&id, is_due).await.is_ok() {
                tracing::info!(id, "deregistered an instance that has been critical for too long");
            }
        }

        let (wanted, changed) = self.advance_instances(now);
        for id in changed {
            let _saving = self.saving.lock().await;
            let record = self.read(&id, |entry| entry.record.clone());
            if let Err(error) = self.saved.set(&id, record.as_ref()).await {
                tracing::warn!(id, %error, "the state of an instance cannot be saved");
            }
        }
        wanted
    }

    /// Advances every instance to `now`. Returns the keys that the store should hold, and the ids of the instances
    /// whose published states have changed.
    fn advance_instances(&self, now: Instant) -> (WantedKeys, Vec<String>) {
        let mut slots = self.slots();
        let mut changed = Vec::new();
        let mut wanted = WantedKeys {
            version: *self.version.borrow(),
            values: BTreeMap::new(),
            until: None,
        };
        for (id, Slot { entry, published, .. }) in slots.iter_mut() {
            let before = entry.record.states.clone();
            let due = entry.advance(self.settings.recovery_interval, now);
            wanted.until = wanted.until.into_iter().chain(due).min();
            if entry.record.states != before {
                *published = None;
                changed.push(id.clone());
                log(&entry.present(&self.settings));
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
        self.slots().values_mut().for_each(|slot| slot.checks.abort_all());
    }
}

/// Logs a change of an instance's health. The store keeps no history of keys with a lease, such as instances, so only
/// the log tells who went down and when.
fn log(instance: &Instance) {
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
        registry.report(&id, |own| own.id == check, status, &output);
    }
}

pub(crate) fn unknown(id: &str) -> Status {
    let id = String::from_iter(printable(id).chars().take(128));
    cause!("this host has no instance with the id \"{id}\"")
        .hint("`cfgctl service local` lists the ids")
        .into_status(Code::NotFound)
}

fn not_saved(error: std::io::Error) -> Status {
    Status::resource_exhausted(format!(
        "the change cannot be saved in the agent's data directory: {error}"
    ))
}
