//! All mirrors of a host: the main one, and a filtered copy of it for each [rule](super::rules).
//!
//! The mirrors of the rules are published first. A write that has waited for the main mirror is therefore
//! visible in all of them.
//!
//! POSIX ACLs on a rule's mirror, the socket, its directory and the data directory admit the readers, which needs no
//! privileges. The other files stay private. A new data directory has mode 0700 and the socket 0660, and a running
//! server follows a changed mode of the socket's directory within about a second.
//!
//! When a permission is withdrawn, the affected mirrors are replaced and their old files removed, and pinned views
//! move to the newest revision. An agent receives permissions and values on separate streams, possibly from different
//! members, so a value can overtake a withdrawal. A view that is pinned on a mirror whose directory was deleted misses
//! later withdrawals until it is refreshed, but receives no new values.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use cfgstore_client::host::HostPaths;
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::releases::HostSteps;
use cfgstore_mirror::{
    Change, Entry, KeyRanges, Location, Origin, PublishError, Publisher, PublisherOptions, Reader, acl,
    boot_ms,
};
use cfgstore_proto::cfgstore::v1::{EnvironmentKeys, HostKeys, ReadableRange, ReleaseCounts};
use cfgstore_releases::Host;
use tokio::sync::{Notify, watch};

use super::decryption::Decryption;
use super::metrics::HostMetrics;
use super::mirror_writer::{self, MirrorProgress, MirrorWriter, Reports, dir_mode};
use super::report::{data_dir_name, host_name};
use super::rules::{Rule, Rules};
use crate::config::HostConfig;
use crate::placed::Placed;

/// What the readers of a host may read. By default, that is nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Rights {
    /// Whether the members report neither roles nor whether authentication is enabled.
    pub is_etcd: bool,
    /// The keys of the main mirror.
    pub readable: KeyRanges,
    /// The keys of each role that the host may give to its processes.
    pub roles: BTreeMap<String, KeyRanges>,
    /// Whether the store has authentication enabled.
    pub auth_enabled: bool,
    /// Whether only the server can have written the records of releases.
    pub has_releases: bool,
    /// An agent's copy from before this revision may hold a redacted value. 0 if the members do not tell.
    pub redacted_before: i64,
}

impl Rights {
    /// Explains why a rule grants nothing, if one of its roles is unavailable.
    pub fn refusal_of(&self, rule: &Rule) -> Option<String> {
        let role = rule.roles.iter().find(|role| !self.roles.contains_key(*role))?;
        Some(format!(
            "cfgstore: the rule for {} grants nothing, because the role {role:?} is unavailable: it must exist in \
             a cfgstore cluster, and an agent's user must have it",
            rule.name
        ))
    }
}

/// Reads the ranges in which members report rights.
pub(crate) fn key_ranges(ranges: Vec<ReadableRange>) -> KeyRanges {
    KeyRanges::from_pairs(ranges.into_iter().map(|range| (range.key, range.range_end)))
}

/// The modes with which an administrator admits the server's group.
#[derive(Clone)]
struct GroupAccess {
    has_rules: bool,
    socket_dir: PathBuf,
    /// The mode of `--mirror-dir` counts only at the start, because the server sets it afterwards.
    by_mirror_dir: bool,
}

impl GroupAccess {
    fn is_admitted(&self) -> bool {
        !self.has_rules && (self.by_mirror_dir || acl::group_may_search(&self.socket_dir))
    }
}

/// The settings of a host's mirrors, and the channels on which each one reports its state.
pub(crate) struct Layout {
    paths: HostPaths,
    options: PublisherOptions,
    lock: Placed,
    group: GroupAccess,
    pub main: Reports,
    pub rules: Vec<(Arc<Rule>, Reports)>,
    pub metrics: Arc<HostMetrics>,
    pub host: Host,
    pub links_file: PathBuf,
    pub decryption: Arc<Mutex<Decryption>>,
    /// The requests in the running releases, as of the last scan.
    pub release_counts: watch::Sender<Vec<ReleaseCounts>>,
    /// Signals that the members should get a report before the next regular one.
    pub news: watch::Sender<()>,
    /// Signals that a mirror has its first PHP worker.
    pub first_worker: Arc<Notify>,
    pub missing_role: Arc<Mutex<String>>,
}

impl Layout {
    pub fn new(config: &HostConfig, rules: &Rules) -> Layout {
        let (paths, mirror_dir) = (config.paths(), config.mirror_dir.as_deref());
        let mut options = mirror_writer::publisher_options(&paths, mirror_dir);
        if config.admits_all_users {
            options.file_mode = 0o644;
        }
        Layout {
            host: Host::new(
                &host_name(),
                &data_dir_name(paths.data_dir()),
                config.labels.clone(),
            ),
            links_file: cfgstore_links::file::path(),
            decryption: Arc::default(),
            release_counts: watch::Sender::default(),
            news: watch::Sender::default(),
            first_worker: Arc::default(),
            missing_role: Arc::default(),
            options,
            lock: Placed::at(paths.lock()),
            paths,
            group: GroupAccess {
                has_rules: !rules.is_empty(),
                socket_dir: config.socket_path().with_file_name("."),
                by_mirror_dir: mirror_dir.is_some_and(acl::group_may_search),
            },
            main: Reports::default(),
            metrics: Arc::default(),
            rules: rules
                .iter()
                .map(|rule| (rule.clone(), Reports::default()))
                .collect(),
        }
    }

    /// Returns the channels of every mirror.
    pub fn mirrors(&self) -> impl Iterator<Item = &Reports> {
        self.rules.iter().map(|(_, reports)| reports).chain([&self.main])
    }

    /// Returns the progress of every mirror.
    pub fn progress(&self) -> impl Iterator<Item = MirrorProgress> {
        self.mirrors().map(|reports| *reports.progress.borrow())
    }

    /// Returns when a process last confirmed the main mirror, so that a restart does not reset its age.
    fn confirmed_boot_ms(&self) -> Option<u64> {
        let reader = Reader::open(self.main.directory.borrow().as_ref()?).ok()?;
        Some(reader.heartbeat_boot_ms()).filter(|time| (1..=boot_ms()).contains(time))
    }

    fn main_options(&self) -> PublisherOptions {
        let (Location::Linked { link: dir, .. } | Location::Directory(dir)) = &self.options.location;
        // An existing mirror keeps its readers until the rights are known.
        let is_shared = if dir.exists() {
            acl::group_may_search(dir)
        } else {
            self.group.is_admitted()
        };
        PublisherOptions {
            dir_mode: dir_mode(&self.options, is_shared),
            ..self.options.clone()
        }
    }

    fn rule_options(&self, link: PathBuf, rule: Option<&Rule>) -> PublisherOptions {
        let root = match &self.options.location {
            Location::Linked { root, .. } => root.clone(),
            Location::Directory(dir) => std::path::absolute(dir).unwrap_or_default().with_file_name(""),
        };
        PublisherOptions {
            location: Location::Linked { link, root },
            // The directory alone decides who reads, so that a publish sets no access control list.
            dir_mode: 0o700,
            file_mode: 0o644,
            reader: rule.map(Rule::grantee),
            ..self.options.clone()
        }
    }
}

/// The write side of all mirrors. Only the mirror thread uses it.
pub(crate) struct Mirrors {
    pub main: MirrorWriter,
    pub metrics: Arc<HostMetrics>,
    rules: Vec<RuleMirror>,
    decryption: Arc<Mutex<Decryption>>,
    host: Host,
    first_worker: Arc<Notify>,
    missing_role: Arc<Mutex<String>>,
    lock: Placed,
    group: GroupAccess,
    /// Whether the store lets an admitted group read. `None` until the rights are known.
    group_may_read: Option<bool>,
}

struct RuleMirror {
    rule: Arc<Rule>,
    writer: MirrorWriter,
    /// `None` until the rights are known.
    readable: Option<KeyRanges>,
    /// Whether it has received every change since its last full copy.
    is_synced: bool,
    /// Whether the last process ended between publishing this mirror and the main one. Copying the main mirror
    /// would take back a revision that readers have seen, so this one waits for the first full copy.
    is_ahead: bool,
}

impl Mirrors {
    /// Opens all mirrors, and removes those of rules that no longer exist.
    pub fn open(layout: &Layout) -> Result<Mirrors, PublishError> {
        let main = MirrorWriter::open(layout.main_options(), layout.lock.clone(), layout.main.clone())?;
        let mut obsolete = layout.paths.rule_links();
        let mut rules = Vec::new();
        for (rule, reports) in &layout.rules {
            let link = layout.paths.rule_link(&rule.subject);
            obsolete.retain(|other| *other != link);
            let options = layout.rule_options(link, Some(rule));
            let writer = MirrorWriter::open(options, layout.lock.clone(), reports.clone())?;
            let is_ahead = writer
                .current()
                .zip(main.current())
                .is_some_and(|(own, main)| own.revision() > main.revision());
            rules.push(RuleMirror {
                rule: rule.clone(),
                writer,
                is_ahead,
                readable: None,
                is_synced: false,
            });
        }
        for link in obsolete {
            Publisher::open(layout.rule_options(link, None))?.remove()?;
        }
        let confirmed_boot_ms = layout.confirmed_boot_ms().unwrap_or_else(boot_ms);
        layout.metrics.confirmed_boot_ms.store(confirmed_boot_ms, Relaxed);
        Ok(Mirrors {
            main,
            metrics: layout.metrics.clone(),
            rules,
            decryption: layout.decryption.clone(),
            host: layout.host.clone(),
            first_worker: layout.first_worker.clone(),
            missing_role: layout.missing_role.clone(),
            lock: layout.lock.clone(),
            group: layout.group.clone(),
            group_may_read: None,
        })
    }

    /// Takes from each mirror what its readers may no longer read, and extends the mirrors of the rules. The
    /// main mirror grows only with the next full copy.
    pub fn set_rights(&mut self, rights: &Rights, group_may_read: bool) {
        let mut named = self.rules.iter().flat_map(|it| &it.rule.roles);
        let missing = named.find(|it| rights.auth_enabled && !rights.roles.contains_key(*it));
        *self.missing_role.lock().ignore_poison() =
            missing.map(|it| format!("{it:.200}")).unwrap_or_default();
        for mirror in &mut self.rules {
            let refusal = rights.refusal_of(&mirror.rule);
            let roles = mirror.rule.roles.iter().filter(|_| refusal.is_none());
            let readable = KeyRanges::from_pairs(roles.flat_map(|role| rights.roles[role].pairs()))
                .intersection(&rights.readable);
            if mirror.readable.as_ref() != Some(&readable) {
                mirror.writer.limit_to(&readable);
                mirror.readable = Some(readable);
                mirror.is_synced = false;
            }
            mirror.writer.reports().refusal.send_replace(refusal);
        }
        self.main.limit_to(&rights.readable);
        // Readers that lose the main mirror to a new rule must find that rule's mirror filled.
        self.sync_rules();
        self.group_may_read = Some(group_may_read);
        self.main
            .share_with_group(group_may_read && self.group.is_admitted());
    }

    /// Gives the readers of each mirror their data keys.
    pub fn offer_keys(&mut self, keys: &HostKeys) {
        self.offer_with(keys, MirrorWriter::offer_keys);
    }

    /// Offers keys from the disk. If that was full, those that a mirror still has are newer, so they stay.
    pub fn offer_saved_keys(&mut self, saved: &HostKeys) {
        self.offer_with(saved, |writer, granted| {
            let mut keys = BTreeMap::from_iter(granted);
            for (name, kept) in writer.offered_keys() {
                // The mirror's rule may have lost a role with this start.
                if keys.contains_key(&name) || saved.environments.iter().all(|it| it.environment != name) {
                    keys.insert(name, kept);
                }
            }
            writer.offer_keys(keys.into_iter().collect());
        });
    }

    fn offer_with(&mut self, keys: &HostKeys, offer: impl Fn(&mut MirrorWriter, Vec<(String, String)>)) {
        let select = |is_offered: &dyn Fn(&EnvironmentKeys) -> bool| {
            let offered = keys
                .environments
                .iter()
                .filter(|it| !it.keyring.is_empty() && is_offered(it));
            offered
                .map(|it| (it.environment.clone(), it.keyring.clone()))
                .collect()
        };
        for RuleMirror { rule, writer, .. } in &mut self.rules {
            offer(
                writer,
                select(&|it| rule.roles.iter().any(|role| it.roles.contains(role))),
            );
        }
        offer(&mut self.main, select(&|it| it.without_rule));
        let all = keys.environments.iter();
        let granted = all.filter(|it| it.without_rule || !it.roles.is_empty());
        self.decryption.lock().ignore_poison().offered =
            Some(granted.map(|it| it.environment.clone()).collect());
    }

    /// Returns whether the data directory was taken from this server.
    pub fn is_displaced(&self) -> bool {
        self.lock.is_displaced()
    }

    /// Publishes a full copy of `ranges`. Returns whether that succeeded for the main mirror.
    pub fn publish_full(&mut self, origin: Origin, ranges: &KeyRanges, entries: &[Entry<'_>]) -> bool {
        let began = Instant::now();
        self.metrics.known_revision.store(origin.revision, Relaxed);
        let steps = HostSteps::new(&self.host, origin.cluster_id, entries.iter().copied());
        let publish = |writer: &mut MirrorWriter, ranges: &KeyRanges| {
            let entries = entries.iter().filter_map(|entry| steps.entry(*entry));
            writer.publish(|publisher| publisher.publish_ranges(origin, ranges, entries))
        };
        for mirror in &mut self.rules {
            if let Some(readable) = &mirror.readable {
                mirror.is_synced = publish(&mut mirror.writer, &readable.intersection(ranges));
                mirror.is_ahead = false;
            }
        }
        let is_published = publish(&mut self.main, ranges);
        self.metrics.record_publish(began.elapsed());
        self.metrics
            .reloads
            .fetch_add((is_published && !origin.restored).into(), Relaxed);
        is_published
    }

    /// Publishes the changes since the main mirror's revision. Returns whether that succeeded for it.
    pub fn publish_changes(&mut self, revision: i64, changes: &[Change<'_>]) -> bool {
        let began = Instant::now();
        let puts = changes.iter().filter_map(|change| match change {
            Change::Put(entry) => Some(*entry),
            Change::Delete { .. } => None,
        });
        let steps = HostSteps::new(&self.host, self.main.progress().borrow().cluster_id, puts);
        let changes = &Vec::from_iter(changes.iter().map(|change| steps.change(*change)));
        for mirror in self.rules.iter_mut().filter(|mirror| mirror.is_synced) {
            mirror.is_synced = mirror.writer.publish_changes(revision, changes);
        }
        let is_published = self.main.publish_changes(revision, changes);
        self.metrics.record_publish(began.elapsed());
        is_published
    }

    /// Copies the main mirror into those that have missed changes.
    fn sync_rules(&mut self) {
        // A failing main mirror may be older than the others.
        let Some(main) = self.main.current().filter(|_| !self.main.is_failing()) else {
            return;
        };
        for mirror in self
            .rules
            .iter_mut()
            .filter(|mirror| !mirror.is_synced && !mirror.is_ahead && mirror.writer.may_try())
        {
            if let Some(readable) = &mirror.readable {
                mirror.is_synced = mirror
                    .writer
                    .publish(|publisher| publisher.publish_part_of(main, readable));
            }
        }
    }

    /// See [`MirrorWriter::heartbeat`]. The result is that of the main mirror.
    pub fn heartbeat(&mut self, is_current: bool) -> bool {
        // This follows a changed mode. A directory that is missing has none.
        if let Some(may_read) = self.group_may_read.filter(|_| self.group.socket_dir.exists()) {
            self.main.share_with_group(may_read && self.group.is_admitted());
        }
        let is_current = is_current && !self.main.is_failing();
        if is_current {
            self.metrics.confirmed_boot_ms.store(boot_ms(), Relaxed);
        }
        for mirror in &mut self.rules {
            mirror.is_synced &= mirror.writer.heartbeat(is_current && mirror.is_synced);
        }
        self.sync_rules();
        let has_first_worker = |writer: &MirrorWriter| writer.reports().pools.has_first_worker();
        if has_first_worker(&self.main) || self.rules.iter().any(|mirror| has_first_worker(&mirror.writer)) {
            self.first_worker.notify_one();
        }
        self.main.heartbeat(is_current)
    }

    /// See [`MirrorWriter::close`].
    pub fn close(self) {
        self.rules.into_iter().for_each(|mirror| mirror.writer.close());
        self.main.close();
    }
}
