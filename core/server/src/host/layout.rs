//! The settings of a host's mirrors, and the state that their thread shares with the rest of the server.
//!
//! A *mirror* is a read-only copy of the store in shared memory. The main one is for the server's own user and perhaps
//! its unix group. Each access [`Rule`] has a further one, with only the keys that its roles may read.
//!
//! A *site* is a directory of PHP scripts that is *linked* to an environment, from which it gets its variables. The
//! unix user of a site gets a rule too.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use cfgstore_client::host::{HostPaths, Subject};
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::{Location, PublisherOptions, Reader, acl, boot_ms};
use cfgstore_proto::cfgstore::v1::local_reader::Kind as ReaderKind;
use cfgstore_proto::cfgstore::v1::{HostOverride, LocalReaders, ReleaseCounts};
use cfgstore_releases::Host;
use tokio::sync::{Notify, watch};

use super::decryption::Decryption;
use super::metrics::HostMetrics;
use super::mirror_writer::{self, MirrorProgress, Reports, dir_mode};
use super::readers::AccountCache;
use super::report::{data_dir_name, host_name};
use super::rule::Rule;
use super::rules::Rules;
use super::usage::Usage;
use crate::config::HostConfig;
use crate::placed::TrackedFile;

/// Whether the server's unix group may use the main mirror. An administrator allows that with the mode of a directory.
pub(super) struct GroupAccess {
    /// Whether the host has access rules. If so, the group is never admitted, whatever the mode.
    has_rules: bool,
    /// In a container, every unix user is admitted like the group.
    pub admits_all_users: bool,
    pub socket_dir: PathBuf,
    /// Whether the mode of `--mirror-dir` admitted the group when the server started. It is not read again, because the
    /// server then sets that mode itself.
    allowed_by_mirror_dir: bool,
}

impl GroupAccess {
    pub fn is_admitted(&self) -> bool {
        !self.has_rules && (self.allowed_by_mirror_dir || acl::group_may_search(&self.socket_dir))
    }
}

/// The settings of a host's mirrors, and the channels on which each one reports its state.
pub(crate) struct MirrorLayout {
    pub(super) paths: HostPaths,
    options: PublisherOptions,
    /// The data directory's lock file. Once it is removed or replaced, this server must leave the directory alone.
    pub(super) lock: TrackedFile,
    pub(super) group: GroupAccess,
    /// The channels of the main mirror.
    pub main: Reports,
    pub rules: Rules,
    /// The open mirrors of the rules, each with the channels on which it reports its state.
    pub(super) filtered: Mutex<Vec<(Arc<Rule>, Reports)>>,
    /// A hash of the file that lists the sites' unix users, and the error that keeps the mirrors from following that
    /// file, if any.
    pub(super) site_status: Mutex<(u64, Option<String>)>,
    /// A cache of the names of unix users and groups.
    accounts: AccountCache,
    pub metrics: Arc<HostMetrics>,
    /// This host's name and labels, by which a gradual release selects it.
    pub host: Host,
    /// The file that links the directories of sites to environments.
    pub links_file: PathBuf,
    /// The environments whose encryption keys the mirrors offer to their readers.
    pub decryption: Mutex<Decryption>,
    /// The request counts of the running releases, as last read from the PHP workers' shared memory.
    pub release_counts: watch::Sender<Vec<ReleaseCounts>>,
    /// Signals that the members should get a report before the next regular one.
    pub news: watch::Sender<()>,
    /// Signals that a mirror has its first PHP worker.
    pub first_worker: Notify,
    /// Signals that a reader may wait for the newest revision.
    pub(super) hurry: Arc<Notify>,
    /// A role that an access rule names and that this host lacks. It is empty if there is none.
    pub missing_role: Mutex<String>,
    /// The variables to which this host gives other values than the store.
    pub overrides: Mutex<Vec<HostOverride>>,
    /// Whether the last attempt to save the linked environments on disk has failed.
    pub fails_to_save_copies: AtomicBool,
    /// Which values this host's processes run with, as of their last inspection.
    pub usage: Usage,
}

impl MirrorLayout {
    pub fn new(config: &HostConfig, rules: &Rules) -> MirrorLayout {
        let paths = config.paths();
        let mirror_dir = config.mirror_dir.as_deref();
        let mut options = mirror_writer::publisher_options(&paths, mirror_dir);
        if config.admits_all_users {
            options.file_mode = 0o644;
        }

        MirrorLayout {
            host: Host::new(
                &host_name(),
                &data_dir_name(paths.data_dir()),
                config.labels.clone(),
            ),
            links_file: cfgstore_links::file::path(),
            decryption: Mutex::default(),
            release_counts: watch::Sender::default(),
            news: watch::Sender::default(),
            first_worker: Notify::default(),
            hurry: Arc::default(),
            missing_role: Mutex::default(),
            overrides: Mutex::default(),
            fails_to_save_copies: AtomicBool::default(),
            usage: Usage::default(),
            options,
            lock: TrackedFile::at(paths.lock()),
            paths,
            group: GroupAccess {
                admits_all_users: config.admits_all_users,
                has_rules: !rules.is_empty(),
                socket_dir: config.socket_path().with_file_name("."),
                allowed_by_mirror_dir: mirror_dir.is_some_and(acl::group_may_search),
            },
            main: Reports::default(),
            metrics: Arc::default(),
            rules: rules.clone(),
            filtered: Mutex::default(),
            site_status: Mutex::default(),
            accounts: AccountCache::default(),
        }
    }

    pub fn rule_mirrors(&self) -> Vec<(Arc<Rule>, Reports)> {
        self.filtered.lock().ignore_poison().clone()
    }

    /// Returns the channels of every mirror.
    pub fn mirrors(&self) -> impl Iterator<Item = Reports> {
        self.rule_mirrors()
            .into_iter()
            .map(|(_, reports)| reports)
            .chain([self.main.clone()])
    }

    /// Refreshes the cached user and group names that [`MirrorLayout::local_readers`] returns. This blocks.
    pub fn look_up_accounts(&self) {
        let admitted_without_rule = if !self.group.is_admitted() {
            None
        } else if self.group.admits_all_users {
            Some(ReaderKind::Everybody)
        } else {
            Some(ReaderKind::Group)
        };
        let has_changed = self.accounts.refresh(&self.rules, admitted_without_rule);
        if has_changed {
            self.news.send_replace(());
        }
    }

    pub fn local_readers(&self) -> Option<LocalReaders> {
        self.accounts.readers(&self.rules)
    }

    /// Returns the progress of every mirror.
    pub fn progress(&self) -> impl Iterator<Item = MirrorProgress> {
        self.mirrors().map(|reports| *reports.progress.borrow())
    }

    /// Returns when a server last confirmed that the main mirror is current, in milliseconds since the boot, so that a
    /// restart does not reset its age. A time of 0 or in the future counts as unknown.
    pub(super) fn confirmed_boot_ms(&self) -> Option<u64> {
        let reader = Reader::open(self.main.directory.borrow().as_ref()?).ok()?;
        Some(reader.heartbeat_boot_ms()).filter(|time| (1..=boot_ms()).contains(time))
    }

    /// Returns the options of the main mirror, whose directory admits the server's group or nobody.
    pub(super) fn main_options(&self) -> PublisherOptions {
        let (Location::Linked { link: dir, .. } | Location::Directory(dir)) = &self.options.location;
        // An existing mirror keeps its present mode until the server has loaded the roles and can decide anew.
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

    /// Returns the symlink at which processes find a rule's mirror. A rule without roles of its own is that of a site's
    /// user.
    pub(super) fn mirror_symlink_path(&self, rule: &Rule) -> PathBuf {
        match rule.subject {
            Subject::User(uid) if rule.roles.is_empty() => self.paths.site_link(uid),
            _ => self.paths.rule_link(&rule.subject),
        }
    }

    /// Returns the options of a rule's mirror, which only that rule's user or group may read, besides the server. With
    /// `None`, only the server may read it. `link` is the symlink at which readers find the mirror.
    pub(super) fn rule_options(&self, link: PathBuf, rule: Option<&Rule>) -> PublisherOptions {
        let root = match &self.options.location {
            Location::Linked { root, .. } => root.clone(),
            Location::Directory(dir) => std::path::absolute(dir).unwrap_or_default().with_file_name(""),
        };
        PublisherOptions {
            location: Location::Linked { link, root },
            // Only the directory restricts access. The files are world-readable, so that a publish need not set an
            // access control list on each new file.
            dir_mode: 0o700,
            file_mode: 0o644,
            reader: rule.map(Rule::grantee),
            ..self.options.clone()
        }
    }
}
