//! A host that serves requests during releases. Its mirror and its readers are the real ones, on the virtual clock.
//!
//! Its agent is a model, because the real one needs the members' client services. Like that one, it publishes the
//! changes since its last revision, and copies a store that it cannot follow. It confirms the mirror by linearizable reads,
//! whereas the real one relies on its open watch.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::{Address, Options};
use cfgstore_common::namespace::RELEASE_PREFIX;
use cfgstore_local::releases::ReleaseMode;
use cfgstore_local::{Caller, ReadOptions, Store};
use cfgstore_mirror::releases::{HostSteps, Page, is_release_record};
use cfgstore_mirror::{Change, Entry, Origin, Publisher, PublisherOptions, boot_ms};
use cfgstore_releases::{Host, RunningStep};
use cfgstore_store::{Record, State};
use tempfile::TempDir;

use super::checks::{self, with_prefix};
use super::clock;
use super::releases::candidates;
use super::world::World;

const PREFIX: &[u8] = b"key/";
const EVERY_MS: u64 = 100;
/// Readers check the age of their mirror this often, so they may take that long to notice a change of it.
const CHECK_MS: u64 = 1_000;
const FRESH_MS: u64 = 30_000;
pub(super) const STALE_MS: u64 = FRESH_MS + CHECK_MS;

type Values = BTreeMap<Bytes, Bytes>;

/// A state that was the newest one of its store at some moment after `asked_ms`.
struct Confirmed {
    cluster_id: u64,
    state: Arc<State>,
    asked_ms: u64,
}

/// How often a request has met a release, by what it had to read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub canary: u64,
    pub stable: u64,
    pub stale: u64,
    pub void: u64,
}

pub(super) struct WebHost {
    pub cut_off_until_ms: u64,
    pub seen: Seen,
    publisher: Publisher,
    readers: [(ReleaseMode, Store); 3],
    response: Arc<Mutex<Option<Confirmed>>>,
    shown: Option<Confirmed>,
    /// When a stale mirror last became current again.
    returned_ms: u64,
    _dir: TempDir,
}

impl WebHost {
    pub fn new() -> WebHost {
        let dir = tempfile::tempdir().unwrap();
        let options = PublisherOptions::directory(dir.path().join("mirror"));
        let publisher = Publisher::open(options.clone()).unwrap();
        Page::open(publisher.dir(), &options).unwrap();
        let reader = |release| {
            let options = Options {
                address: Address::Unix(dir.path().join("no-agent.sock")),
                ..Options::default()
            };
            let reads = ReadOptions {
                release,
                ..ReadOptions::default()
            };
            let client = Client::new(options, Mode::NoThread).unwrap();
            (release, Store::new(client, reads, ()).unwrap())
        };
        WebHost {
            cut_off_until_ms: 0,
            seen: Seen::default(),
            publisher,
            readers: [ReleaseMode::Off, ReleaseMode::Request, ReleaseMode::Canary].map(reader),
            response: Arc::default(),
            shown: None,
            returned_ms: 0,
            _dir: dir,
        }
    }

    /// Returns whether the mirror shows a state that was the newest after this time of the boot clock.
    pub fn is_confirmed_since(&self, since_ms: u64) -> bool {
        self.shown
            .as_ref()
            .is_some_and(|shown| shown.asked_ms >= since_ms)
    }

    /// Follows the members and serves a request with each reader, if that is due.
    pub fn turn(&mut self, world: &World) {
        if !world.now_ms.is_multiple_of(EVERY_MS) {
            return;
        }
        clock::take_world_turn(world.now_ms);
        let response = self.response.lock().unwrap().take();
        if world.now_ms >= self.cut_off_until_ms {
            response.into_iter().for_each(|confirmed| self.publish(confirmed));
            self.ask(world);
        }
        self.publisher.heartbeat(boot_ms(), false).unwrap();
        let Some(shown) = &self.shown else { return };
        let is_settled = boot_ms() > self.returned_ms + CHECK_MS;
        for (mode, reader) in &self.readers {
            let caller = Caller::this_thread().id();
            reader.begin_request(caller);
            let found = reader.range(&reader.read().unwrap(), PREFIX, 0).unwrap();
            reader.end_request(caller, &[], false);
            let read = Values::from_iter(found.kvs.into_iter().map(|kv| (kv.key, kv.value)));
            if let Err(fault) = check(shown, *mode, is_settled, &read, &mut self.seen) {
                checks::violated(format!(
                    "at revision {}, a reader in mode {mode:?} {fault}",
                    found.revision
                ));
            }
        }
    }

    fn ask(&self, world: &World) {
        let response = self.response.clone();
        let asked_ms = boot_ms();
        world.request(|member| async move {
            if member.read_barrier().await.is_ok() {
                let cluster_id = member.cluster_id();
                let state = member.state();
                *response.lock().unwrap() = Some(Confirmed {
                    cluster_id,
                    state,
                    asked_ms,
                });
            }
        });
    }

    fn publish(&mut self, new: Confirmed) {
        let cluster_id = new.cluster_id;
        let revision = new.state.revision();
        let old = self.shown.as_ref().filter(|old| old.cluster_id == cluster_id);
        if old.is_some_and(|old| old.state.revision() > revision || old.asked_ms > new.asked_ms) {
            return;
        }
        let changes = old.and_then(|old| new.state.changes(old.state.revision() + 1).ok());
        let is_copy = changes.is_none();
        let copy = || [with_prefix(&new.state, b"/"), with_prefix(&new.state, PREFIX)].concat();
        let mut records = changes.map_or_else(copy, Vec::from_iter);
        records.retain(|record| record.key().starts_with(PREFIX) || is_release_record(record.key()));
        let steps = HostSteps::new(&Host::default(), cluster_id, records.iter().map(entry));
        if is_copy {
            let origin = Origin {
                cluster_id,
                revision,
                restored: false,
            };
            let entries = records.iter().filter_map(|record| steps.entry(entry(record)));
            self.publisher.publish_full(origin, entries).unwrap();
        } else if !records.is_empty() {
            let changes = records.iter().map(|record| steps.change(change(record)));
            self.publisher.publish_changes(revision, changes).unwrap();
        }
        self.publisher.heartbeat(new.asked_ms, true).unwrap();
        if self
            .shown
            .replace(new)
            .is_some_and(|old| boot_ms() - old.asked_ms > FRESH_MS)
        {
            self.returned_ms = boot_ms();
        }
    }
}

fn entry(record: &Record) -> Entry<'_> {
    Entry {
        key: record.key(),
        value: record.value(),
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
    }
}

fn change(record: &Record) -> Change<'_> {
    if record.is_tombstone() {
        return Change::Delete {
            key: record.key(),
            mod_revision: record.mod_revision(),
        };
    }
    Change::Put(entry(record))
}

/// Checks that a request has read the stored values, with all or none of each release's candidates.
fn check(
    shown: &Confirmed,
    mode: ReleaseMode,
    is_settled: bool,
    read: &Values,
    seen: &mut Seen,
) -> Result<(), String> {
    let stored = with_prefix(&shown.state, PREFIX);
    let age_ms = boot_ms() - shown.asked_ms;
    let mut expected = Values::from_iter(
        stored
            .iter()
            .map(|record| (record.key_bytes(), record.value_bytes())),
    );

    for record in with_prefix(&shown.state, RELEASE_PREFIX) {
        let RunningStep { id, cluster_id, .. } = RunningStep::decode(record.value()).unwrap();
        let changes = candidates(&shown.state, id);
        let has_all = changes.iter().all(|(key, value)| read.get(key) == value.as_ref());
        match mode {
            ReleaseMode::Off => {}
            _ if cluster_id != shown.cluster_id => seen.void += 1,
            _ if age_ms > STALE_MS => seen.stale += 1,
            _ if has_all => {
                seen.canary += u64::from(mode == ReleaseMode::Request);
                for (key, value) in changes {
                    expected.remove(&key);
                    expected.extend(value.map(|value| (key, value)));
                }
            }
            ReleaseMode::Canary if is_settled && age_ms <= FRESH_MS => {
                return Err(format!("misses candidates of release {id}"));
            }
            _ => seen.stable += 1,
        }
    }

    match expected
        .keys()
        .chain(read.keys())
        .find(|key| read.get(*key) != expected.get(*key))
    {
        Some(key) => Err(format!(
            "has a wrong value of {key:?} in a mirror that is {age_ms} ms old"
        )),
        None => Ok(()),
    }
}
