//! The settings of a host's mirrors, which are fixed at the start: where they lie, and who may enter them.

use std::path::PathBuf;

use cfgstore_client::host::{HostPaths, Subject};
use cfgstore_mirror::{Location, PublisherOptions, acl};
use cfgstore_releases::Host;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::placed::TrackedFile;

use super::mirror_writer::{self, dir_mode};
use super::report::{data_dir_name, host_name};
use super::rule::Rule;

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

pub(crate) struct MirrorLayout {
    pub(super) paths: HostPaths,
    options: PublisherOptions,
    /// The data directory's lock file. Once it is removed or replaced, this server must leave the directory alone.
    pub(super) lock: TrackedFile,
    pub(super) group: GroupAccess,
    /// This host's name and labels, by which a gradual release selects it.
    pub(super) release_host: Host,
    /// The file that links the directories of sites to environments.
    pub(super) links_file: PathBuf,
}

impl MirrorLayout {
    pub fn new(config: &HostConfig, has_rules: bool) -> MirrorLayout {
        let paths = config.paths();
        let mirror_dir = config.mirror_dir.as_deref();
        let mut options = mirror_writer::publisher_options(&paths, mirror_dir);
        if config.admits_all_users {
            options.file_mode = 0o644;
        }

        MirrorLayout {
            release_host: Host::new(
                &host_name(),
                &data_dir_name(paths.data_dir()),
                config.labels.clone(),
            ),
            links_file: cfgstore_links::file::path(),
            options,
            lock: TrackedFile::at(paths.lock()),
            paths,
            group: GroupAccess {
                admits_all_users: config.admits_all_users,
                has_rules,
                socket_dir: config.socket_path().with_file_name("."),
                allowed_by_mirror_dir: mirror_dir.is_some_and(acl::group_may_search),
            },
        }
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
