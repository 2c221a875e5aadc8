//! Compares the processes, overrides and saved copies of this host with its mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_common::IgnorePoison;
use cfgstore_link_fallback::{SealedOverrides, digest};
use cfgstore_link_usage::notes::Note;
use cfgstore_link_usage::{Cause, Evidence, Fingerprint, Laggard, Records, Survey, Tag, Values, laggard};
use cfgstore_links::file::{self, CHECK_EVERY_MS};
use cfgstore_mirror::Snapshot;
use cfgstore_os::service_links::is_set_by_service;
use cfgstore_proto::cfgstore::v1::EnvironmentUsage;
use cfgstore_releases::canary_key;

use super::layout::Layout;
use super::pools;

/// After this time, every process has noticed a change of the host's files, and has recorded what it read before.
const SETTLING_TIME: Duration = Duration::from_millis(CHECK_EVERY_MS * 3 / 2);
/// No report has room for more.
const MAX_ENVIRONMENTS: usize = 256;

#[derive(Default)]
pub(super) struct Scanner {
    known: BTreeMap<Tag, Known>,
}

/// What a new process gets.
#[derive(Clone, Copy)]
struct Known {
    digest: u64,
    overrides: u64,
    has_release: bool,
    has_secrets: bool,
    /// A container's server has the same variables as its command.
    has_service_link: bool,
    stored: Fingerprint,
    since: Instant,
}

/// What the mirrors show at the start of a scan.
pub(super) struct Shown {
    pub main: Option<Arc<Snapshot>>,
    /// The directory and the snapshot of each mirror, including the main one.
    pub all: Vec<(PathBuf, Arc<Snapshot>)>,
}

/// Starts a scan in the background, unless the last one still runs.
pub(super) fn start(scanner: Arc<Mutex<Scanner>>, layout: Arc<Layout>, shown: Shown) {
    let began = Instant::now();
    tokio::task::spawn_blocking(move || {
        let Ok(mut scanner) = scanner.try_lock() else {
            return;
        };
        let (environments, is_complete) = scanner.scan(&layout, shown);
        if layout.usage.replace(began, environments, is_complete) {
            layout.news.send_replace(());
        }
    });
}

impl Scanner {
    /// Returns the used environments, with their names if the host knows them, and whether they are all. This blocks.
    fn scan(&mut self, layout: &Layout, shown: Shown) -> (Vec<(Option<Name>, EnvironmentUsage)>, bool) {
        let (began, text) = (Instant::now(), file::read(&layout.links_file));
        let links = file::parse(text.as_deref().unwrap_or_default());
        let links = Vec::from_iter(
            links
                .iter()
                .filter_map(|it| Some((it.environment().parse::<Name>().ok()?, it))),
        );
        let survey = survey(layout);
        let used = used(layout, links.iter().map(|it| &it.0), &survey);
        let is_complete = (text.is_ok() || !layout.links_file.exists())
            && !survey.is_incomplete
            && used.len() <= MAX_ENVIRONMENTS;
        let read = |(tag, name): (&Tag, &Option<Name>)| {
            Some((
                *tag,
                Known::read(
                    layout,
                    shown.main.as_deref()?,
                    name.as_ref()?,
                    self.known.get(tag),
                )?,
            ))
        };
        self.known = used.iter().take(MAX_ENVIRONMENTS).filter_map(read).collect();
        // A worker writes its note before its record ends, so the notes must be read after the survey.
        let notes = if used.is_empty() {
            Vec::new()
        } else {
            shown.notes()
        };
        // A site's directory may be on a file system that hangs.
        drop(shown);
        let describe = |(tag, name): (Tag, Option<Name>)| {
            let mut usage = EnvironmentUsage {
                tag: tag.0,
                ..EnvironmentUsage::default()
            };
            match name.as_ref().zip(self.known.get(&tag)) {
                Some((name, known)) => {
                    let wanted = Values {
                        tag,
                        fingerprint: known.stored.overridden(known.overrides),
                    };
                    let own_links = Vec::from_iter(links.iter().filter(|it| it.0 == *name).map(|it| it.1));
                    usage.values = known.stored.0;
                    usage.current = survey.count_current(wanted);
                    usage.laggards = known.laggards(layout, name, !own_links.is_empty(), began);
                    usage
                        .laggards
                        .extend(survey.laggards(wanted, own_links.iter().copied()));
                    for found in &mut usage.laggards {
                        found.has_service_link =
                            known.has_service_link && found.cause() == Cause::OwnVariables;
                    }

                    let all_notes = notes.iter().chain(&survey.container.0);
                    let own_notes = all_notes.filter(|note| note.environment == name.as_str());
                    let evidence = Evidence {
                        notes: own_notes.collect(),
                        links: &own_links,
                    };
                    usage.laggards.extend(evidence.own_caches());
                    usage.remarks = evidence.missing_workers(&survey, tag);
                    usage.remarks.extend(survey.unused_own_variables(tag));
                    usage.remarks.extend(evidence.ignored_edits());
                    usage.remarks.extend(evidence.requests());
                }
                None => usage.laggards.push(laggard(Cause::Unreadable, "")),
            }

            // It comes first, because a report has room for only some warnings.
            if let Some(remark) = name
                .as_ref()
                .and_then(|name| layout.usage.remark_on_restore(name))
            {
                usage.remarks.insert(0, remark);
            }
            (name, usage)
        };
        (
            used.into_iter().take(MAX_ENVIRONMENTS).map(describe).collect(),
            is_complete,
        )
    }
}

impl Shown {
    fn notes(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (dir, snapshot) in &self.all {
            notes.extend(Note::read_all(dir, snapshot).unwrap_or_default());
        }
        notes
    }
}

fn survey(layout: &Layout) -> Survey {
    let mut survey = Survey::of(&layout.group.socket_dir);
    if survey.is_incomplete {
        // The disk may have been full at the start. The report shows another failure.
        let _ = Records::prepare(&layout.group.socket_dir);
    }
    match pools::variables(layout) {
        Ok(workers) => survey.workers = workers,
        Err(_) => survey.is_incomplete = true,
    }
    survey
}

fn used<'a>(
    layout: &Layout,
    linked: impl Iterator<Item = &'a Name>,
    survey: &Survey,
) -> BTreeMap<Tag, Option<Name>> {
    let entry = |name: &Name| (Tag::of(name), Some(name.clone()));
    let granted = || {
        layout
            .decryption
            .lock()
            .ignore_poison()
            .offered
            .clone()
            .unwrap_or_default()
    };
    let mut of_settings = layout.usage.of_settings.lock().ignore_poison();
    of_settings.retain(|it| !lacks_keys(layout, it));
    let mut used = BTreeMap::from_iter(linked.map(entry).chain(of_settings.iter().map(entry)));
    let others = Vec::from_iter(survey.tags().into_iter().filter(|it| !used.contains_key(it)));
    if !others.is_empty() {
        let mut names = BTreeMap::from_iter(granted().iter().filter_map(|it| Some(entry(&it.parse().ok()?))));
        used.extend(others.into_iter().map(|it| (it, names.remove(&it).flatten())));
    }
    // A pool may have no workers for a while.
    of_settings.extend(survey.tags_of_settings().filter_map(|it| used.get(&it)?.clone()));
    used
}

fn lacks_keys(layout: &Layout, name: &Name) -> bool {
    let found = layout.decryption.lock().ignore_poison();
    !found
        .offered
        .as_ref()
        .is_some_and(|it| it.contains(name.as_str()))
}

impl Known {
    fn read(layout: &Layout, snapshot: &Snapshot, name: &Name, last: Option<&Known>) -> Option<Known> {
        let folder = name.folder().into_bytes();
        snapshot
            .get(&folder)
            .ok()?
            .filter(|_| snapshot.covers_prefix(&folder))?;
        let has_release = digest(snapshot, &canary_key(&folder)).ok()? != 0;
        let digest = digest(snapshot, &folder).ok()?;
        let overrides = SealedOverrides::read(&layout.paths, name).ok()?.digest();
        if let Some(last) =
            last.filter(|it| (it.digest, it.overrides, it.has_release) == (digest, overrides, has_release))
        {
            return Some(*last);
        }
        let entries: Vec<_> = snapshot.iter_prefix(&folder).collect::<Result<_, _>>().ok()?;
        Some(Known {
            digest,
            overrides,
            has_release,
            has_secrets: entries.iter().any(|it| is_managed(it.value)),
            has_service_link: entries
                .iter()
                .any(|entry| is_set_by_service(&String::from_utf8_lossy(&entry.key[folder.len()..]))),
            stored: Fingerprint::of_entries(name, entries.iter().map(|it| (it.key, it.value))),
            since: Instant::now(),
        })
    }

    /// Returns why a process that starts after `now` could lack the stored values.
    fn laggards(&self, layout: &Layout, name: &Name, is_linked: bool, now: Instant) -> Vec<Laggard> {
        let mut found = Vec::new();
        if self.overrides != 0 {
            let all = layout.overrides.lock().ignore_poison();
            let own = all.iter().find(|it| it.environment == name.as_str());
            found.push(laggard(
                Cause::Override,
                &own.map(|it| it.names.join(", ")).unwrap_or_default(),
            ));
        }
        found.extend(self.has_release.then(|| laggard(Cause::Release, "")));
        let is_saved = match layout.usage.saved.lock().ignore_poison().get(name) {
            Some(digests) => *digests == BTreeSet::from([self.digest]),
            // A container has only its agent's copy of the whole mirror.
            None if layout.group.admits_all_users => layout
                .metrics
                .saved_until
                .lock()
                .ignore_poison()
                .is_none_or(|it| it > self.since),
            None => !is_linked,
        };
        if self.has_secrets && lacks_keys(layout, name) {
            found.push(laggard(Cause::Unreadable, ""));
        } else if now < self.since + SETTLING_TIME || layout.progress().any(|it| it.publish_failed) {
            found.push(laggard(Cause::Arriving, ""));
        } else if !is_saved
            || layout.fails_to_save_copies.load(Relaxed)
            || layout.metrics.fails_to_save.load(Relaxed)
        {
            found.push(laggard(Cause::Unsaved, ""));
        }
        found
    }
}
