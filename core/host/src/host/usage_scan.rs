//! Finds out whether everything on this host has the stored values of each environment that it uses.
//!
//! Each process records a fingerprint of the values that it has read. A scan compares those with the host's mirror of
//! the store. It also looks for anything that would give a new process other values, such as an override or an outdated
//! saved copy. Each such finding is a *laggard*. [`super::usage`] keeps the result for the host's reports.
//!
//! An environment's *tag* is the hash of its name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_link_values::disk::{SealedOverrides, digest};
use cfgstore_link_values::{
    Cause, EnvironmentTag, Fingerprint, Laggard, Processes, UsageRecord, UsageSnapshot, held_copy_laggard,
    new_laggard,
};
use cfgstore_links::Link;
use cfgstore_links::file::{self, RELOAD_INTERVAL_MS};
use cfgstore_mirror::Snapshot;
use cfgstore_proto::cfgstore::v1::EnvironmentUsage;
use cfgstore_releases::canary_key;
use tokio::task::JoinHandle;

use super::layout::MirrorLayout;
use super::pools;
use super::shared::SharedHost;
use super::state::HostState;
use super::usage::{ScanResult, ScannedEnvironment, Usage};

/// How long new values count as still arriving. After this time, every process has checked the host's files again, and
/// has recorded any older values that it read just before the change.
const SETTLING_TIME: Duration = Duration::from_millis(RELOAD_INTERVAL_MS * 3 / 2);
/// No report has room for more environments.
const MAX_ENVIRONMENTS: usize = 256;

/// The values that a scan has read, by each environment's tag.
#[derive(Default)]
pub(crate) struct ScannedValues(BTreeMap<EnvironmentTag, HostValues>);

/// The values of one environment that a new process on this host gets.
#[derive(Clone, Copy)]
struct HostValues {
    /// The digest of the variables in the mirror.
    digest: u64,
    /// The digest of the host's overrides, or 0 if there are none.
    overrides: u64,
    /// Whether a gradual release gives some requests other values.
    has_release: bool,
    has_secrets: bool,
    /// The fingerprint of the values in the store, without the overrides.
    stored: Fingerprint,
    /// When a scan first saw these values.
    since: Instant,
}

/// The mirrors' data at the start of a scan.
pub(super) struct MirrorSnapshots {
    pub main: Option<Arc<Snapshot>>,
    /// The directory and the snapshot of each mirror, including the main one.
    pub all: Vec<(PathBuf, Arc<Snapshot>)>,
}

/// Starts a scan in the background. Only one may run at a time, because it builds on the results of the last.
pub(super) fn spawn_scan(host: Arc<SharedHost>, mirrors: MirrorSnapshots) -> JoinHandle<()> {
    let began = Instant::now();
    tokio::task::spawn_blocking(move || {
        let usage = Arc::new(Usage::new(began, scan(&host, mirrors)));
        let former = host.state.update(|state| state.usage.replace(usage.clone()));
        if former.is_none_or(|former| former.summary() != usage.summary()) {
            host.news.send_replace(());
        }
    })
}

/// Examines each environment that the host uses. This blocks.
fn scan(host: &SharedHost, mirrors: MirrorSnapshots) -> ScanResult {
    let began = Instant::now();
    let layout = &host.layout;
    let links_text = file::read(&layout.links_file);
    let all_links = file::parse(links_text.as_deref().unwrap_or_default());
    let links: Vec<(Name, &Link)> = (all_links.iter())
        .filter_map(|link| Some((link.environment().parse().ok()?, link)))
        .collect();

    let mut survey = survey_processes(host);
    let used = used_environments(host, links.iter().map(|(name, _)| name), &survey.processes);
    // A missing file means that there are no links, but an unreadable one hides them.
    let knows_links = links_text.is_ok() || !layout.links_file.exists();
    let is_complete = knows_links && !survey.processes.is_incomplete && used.len() <= MAX_ENVIRONMENTS;

    let values = read_values(host, mirrors.main.as_deref(), &used);
    if !used.is_empty() {
        for (dir, snapshot) in &mirrors.all {
            survey.notes.add_mirror(dir, snapshot);
        }
    }
    // The mirrors are released before any site's directory is read, because that may be on a file system that hangs.
    drop(mirrors);

    let observations = Observations {
        layout,
        began,
        links,
        survey,
    };
    let describe = |(tag, name): (EnvironmentTag, Option<Name>)| {
        let state = host.state.get();
        let mut usage = match (&name, values.0.get(&tag)) {
            (Some(name), Some(values)) => observations.environment_usage(&state, name, values),
            _ => EnvironmentUsage {
                tag: tag.0,
                laggards: vec![new_laggard(Cause::Unreadable, "")],
                ..EnvironmentUsage::default()
            },
        };
        // This comes first, because a report has room for only the first few.
        if let Some(held) = name.as_ref().and_then(|name| state.held.get(name)) {
            usage.laggards.insert(0, held_copy_laggard(held));
        }
        ScannedEnvironment { name, usage }
    };
    ScanResult {
        environments: used.into_iter().take(MAX_ENVIRONMENTS).map(describe).collect(),
        is_complete,
    }
}

/// Reads the used environments from the main mirror, and keeps them for the next scan. Those that cannot be read are
/// left out.
fn read_values(
    host: &SharedHost,
    mirror: Option<&Snapshot>,
    used: &BTreeMap<EnvironmentTag, Option<Name>>,
) -> Arc<ScannedValues> {
    let last = host.state.get().scanned_values.clone();
    let read = |(tag, name): (&EnvironmentTag, &Option<Name>)| {
        let values = HostValues::read(&host.layout, mirror?, name.as_ref()?, last.0.get(tag))?;
        Some((*tag, values))
    };
    let values = Arc::new(ScannedValues(
        used.iter().take(MAX_ENVIRONMENTS).filter_map(read).collect(),
    ));
    host.state.update(|state| state.scanned_values = values.clone());
    values
}

/// One scan's observations of the host's sites and processes.
struct Observations<'a> {
    layout: &'a MirrorLayout,
    began: Instant,
    /// Each link with the environment that it names.
    links: Vec<(Name, &'a Link)>,
    survey: UsageSnapshot,
}

impl Observations<'_> {
    /// Compares the processes that use an environment with the values that a new one would get.
    fn environment_usage(&self, state: &HostState, name: &Name, values: &HostValues) -> EnvironmentUsage {
        let own_links: Vec<&Link> = (self.links.iter())
            .filter(|(environment, _)| environment == name)
            .map(|(_, link)| *link)
            .collect();

        let mut laggards = values.host_laggards(self.layout, state, name, !own_links.is_empty(), self.began);
        let usage = self
            .survey
            .usage(name, values.stored, values.overrides, &own_links);
        laggards.extend(usage.laggards);
        EnvironmentUsage { laggards, ..usage }
    }
}

/// Reads the fingerprints that the host's commands and PHP's workers have recorded.
fn survey_processes(host: &SharedHost) -> UsageSnapshot {
    let socket_dir = &host.layout.group.socket_dir;
    let mut survey = UsageSnapshot::read(socket_dir);
    if survey.processes.is_incomplete {
        // Try again to create the files for the fingerprints, because the disk may have been full at the server's
        // start. The error is ignored, because the report already shows the survey as incomplete.
        let _ = UsageRecord::create_file(socket_dir);
    }
    match pools::variables(&host.state.get()) {
        Ok(workers) => survey.processes.add_web_workers(workers),
        Err(_) => survey.processes.is_incomplete = true,
    }
    survey
}

/// Returns the environments that a link names, a process uses or the host holds on to, by the hashes of their names. A
/// process records only that hash, so a name may be unknown.
fn used_environments<'a>(
    host: &SharedHost,
    linked: impl Iterator<Item = &'a Name>,
    processes: &Processes,
) -> BTreeMap<EnvironmentTag, Option<Name>> {
    let tagged = |name: &Name| (EnvironmentTag::of(name), Some(name.clone()));
    let state = host.state.get();
    let mut pool_environments = BTreeSet::clone(&state.pool_environments);
    // Forget the remembered environments of pools whose encryption keys the host no longer gets.
    pool_environments.retain(|name| !state.lacks_keys(name));
    let mut used = BTreeMap::from_iter(linked.map(tagged).chain(pool_environments.iter().map(tagged)));
    used.extend(state.held.keys().map(tagged));

    // For any other tag that a process uses, look for the name among the environments whose keys the host gets.
    let unnamed = Vec::from_iter(processes.tags().into_iter().filter(|tag| !used.contains_key(tag)));
    if !unnamed.is_empty() {
        let granted = state.offered_keys.as_deref().into_iter().flatten();
        let granted_names = granted.filter_map(|name| name.parse::<Name>().ok());
        let mut names_by_tag =
            BTreeMap::from_iter(granted_names.map(|name| (EnvironmentTag::of(&name), name)));
        used.extend(unnamed.into_iter().map(|tag| (tag, names_by_tag.remove(&tag))));
    }

    // The environments from the settings of pools are remembered, because a pool may have no workers for a while.
    pool_environments.extend(
        processes
            .tags_from_ini_setting()
            .filter_map(|tag| used.get(&tag)?.clone()),
    );
    let remembered = Arc::new(pool_environments);
    host.state
        .update(|state| state.pool_environments = remembered.clone());
    used
}

impl HostValues {
    /// Returns `None` unless the mirror has the whole environment. If nothing has changed, the result is `last`.
    fn read(
        layout: &MirrorLayout,
        snapshot: &Snapshot,
        name: &Name,
        last: Option<&HostValues>,
    ) -> Option<HostValues> {
        let folder = name.folder().into_bytes();
        let is_declared = snapshot.get(&folder).ok()?.is_some();
        if !is_declared || !snapshot.covers_prefix(&folder) {
            return None;
        }

        // The digest of a prefix without keys is 0.
        let has_release = digest(snapshot, &canary_key(&folder)).ok()? != 0;
        let digest = digest(snapshot, &folder).ok()?;
        let overrides = SealedOverrides::read(&layout.paths, name).ok()?.digest();
        if let Some(last) = last
            && last.digest == digest
            && last.overrides == overrides
            && last.has_release == has_release
        {
            return Some(*last);
        }

        let entries: Vec<_> = snapshot.iter_prefix(&folder).collect::<Result<_, _>>().ok()?;
        Some(HostValues {
            digest,
            overrides,
            has_release,
            has_secrets: entries.iter().any(|entry| is_managed(entry.value)),
            stored: Fingerprint::of_entries(name, entries.iter().map(|entry| (entry.key, entry.value))),
            since: Instant::now(),
        })
    }

    /// Returns why a process that starts after `now` could lack the stored values.
    fn host_laggards(
        &self,
        layout: &MirrorLayout,
        state: &HostState,
        name: &Name,
        is_linked: bool,
        now: Instant,
    ) -> Vec<Laggard> {
        let mut laggards = Vec::new();
        if self.overrides != 0 {
            let own = state
                .overrides
                .iter()
                .find(|local| local.environment == name.as_str());
            let names = own.map(|local| local.names.join(", ")).unwrap_or_default();
            laggards.push(new_laggard(Cause::Override, &names));
        }
        if self.has_release {
            laggards.push(new_laggard(Cause::Release, ""));
        }

        // Report only the most serious of three causes: the secrets cannot be decrypted, the values are too new to have
        // reached every process, or they are not yet safe on disk.
        let is_saved = self.is_saved(layout, state, name, is_linked);
        if self.has_secrets && state.lacks_keys(name) {
            laggards.push(new_laggard(Cause::Unreadable, ""));
        } else if now < self.since + SETTLING_TIME || state.fails_to_publish() {
            laggards.push(new_laggard(Cause::Arriving, ""));
        } else if !is_saved || state.fails_to_save() {
            laggards.push(new_laggard(Cause::Unsaved, ""));
        }
        laggards
    }

    /// Returns whether a reboot during an outage would bring back these values, and no older ones.
    fn is_saved(&self, layout: &MirrorLayout, state: &HostState, name: &Name, is_linked: bool) -> bool {
        match state.saved_digests.get(name) {
            Some(digests) => *digests == BTreeSet::from([self.digest]),
            // A container (`admits_all_users`) has only a saved copy of the whole mirror. That must be newer than these
            // values.
            None if layout.group.admits_all_users => {
                state.last_copy_complete_at.is_none_or(|until| until > self.since)
            }
            // Only a linked environment must have a copy.
            None => !is_linked,
        }
    }
}
