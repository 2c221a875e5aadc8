//! Finds the unix users that run a site. Only one that can read its files today is proposed.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_common::listed;
use cfgstore_links::deployment::children;
use cfgstore_links::dotenv::text_of;

use cfgstore_links::frameworks::{laravel, symfony};
use cfgstore_os::User;

use super::layout::links_of;
use crate::arguments::env::Framework;
use crate::commands::env::jobs::{SYSTEM_CRONTABS, UNITS, USER_CRONTABS, files, words};
use crate::commands::env::site::Site;
use crate::failure::Failure;
use crate::views::exposure::is_open_to;
use crate::views::links::{Php, running};

const MAX_EXAMINED_FILES: usize = 200;

/// What each user does for the site.
pub type Users = BTreeMap<u32, BTreeSet<String>>;

/// The web servers and pools that can read a site's values today.
#[derive(Default)]
pub struct Servers {
    pub own: Vec<Php>,
    /// A file's group or access list admits these. They keep their access, but the site's code is not run as their user.
    pub admitted: Vec<Php>,
    pub left_out: Vec<Php>,
}

pub struct Search<'a> {
    pub site: &'a Site,
    pub application: &'a Path,
    /// The path that was typed, which cron jobs may use too.
    pub named: &'a Path,
}

pub fn owner(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|it| it.uid())
}

impl Search<'_> {
    pub fn is_mentioned_in(&self, text: &str) -> bool {
        words(text).any(|word| {
            [&*self.site.root, self.named]
                .iter()
                .any(|it| word.starts_with(it))
        })
    }

    /// With a cache, the web server needs no dotenv file.
    fn has_values(&self, uid: u32) -> bool {
        let cache = self.application.join(laravel::CONFIG_CACHE);
        let dump = self.application.join(symfony::DUMP);
        let may_enter = children(self.application)
            .take(MAX_EXAMINED_FILES)
            .any(|it| is_open_to(uid, &it));
        (may_enter || owner(self.application) == Some(uid))
            && self.site.real_files.iter().all(|it| is_open_to(uid, it))
            || [cache, dump].iter().any(|it| it.exists() && is_open_to(uid, it))
    }

    /// Keeps the web servers and pools of this site. `known` are users that somebody has named.
    pub fn own_servers(&self, mut servers: Vec<Php>, known: &BTreeSet<u32>) -> Result<Servers, Failure> {
        servers.retain(|it| {
            it.user
                .is_some_and(|uid| known.contains(&uid) || self.has_values(uid))
        });
        let written = self
            .site
            .framework
            .written_folders()
            .iter()
            .map(|it| self.application.join(it));
        let paths = written.flat_map(|it| children(&it).take(MAX_EXAMINED_FILES).chain([it]));
        let paths = paths
            .chain(self.site.real_files.clone())
            .chain([self.application.to_owned()]);
        // Through a symbolic link, a site could make its code run as the user of another.
        let owners = BTreeSet::from_iter(
            paths
                .flat_map(|it| it.canonicalize())
                .filter(|it| it.starts_with(&self.site.root))
                .filter_map(|it| owner(&it)),
        );
        let has_left_traces = |server: &Php| {
            server
                .user
                .is_some_and(|it| it != 0 && owners.contains(&it) || known.contains(&it))
                || server
                    .pool
                    .iter()
                    .flat_map(|it| it.directives.values())
                    .any(|it| self.is_mentioned_in(it))
        };
        let is_in_group = |server: &Php| {
            let is_closed = |file: &PathBuf| file.metadata().is_ok_and(|it| it.mode() & 0o004 == 0);
            let Some(user) = server.user.filter(|it| *it != 0).and_then(User::with_id) else {
                return false;
            };
            let is_of_group = |file: &PathBuf| file.metadata().is_ok_and(|it| it.gid() == user.gid);
            self.site
                .real_files
                .iter()
                .any(|it| is_of_group(it) || is_closed(it) && is_open_to(user.uid, it))
        };
        if servers.iter().any(has_left_traces) {
            let (own, others): (_, Vec<_>) = servers.into_iter().partition(has_left_traces);
            let (admitted, left_out) = others.into_iter().partition(is_in_group);
            return Ok(Servers {
                own,
                admitted,
                left_out,
            });
        } else if servers.iter().any(is_in_group) {
            let (own, left_out) = servers.into_iter().partition(is_in_group);
            return Ok(Servers {
                own,
                left_out,
                ..Servers::default()
            });
        } else if servers.iter().any(|it| it.user != servers[0].user) {
            let names = listed(servers.into_iter().map(|it| it.name));
            return Err(Failure::invalid(
                cause!("any of these could serve the site: {names}")
                    .hint("name its pool with --pool, or that pool's user with --unix-user"),
            ));
        }
        Ok(Servers {
            own: servers,
            ..Servers::default()
        })
    }

    pub fn users(&self, servers: &Servers) -> Users {
        let mut found = Vec::new();
        for folder in [self.application, &self.site.root] {
            found.push((owner(folder), "deployments"));
        }
        for text in files(&SYSTEM_CRONTABS).map(|it| text_of(&it)) {
            for line in text.lines().filter(|it| self.is_mentioned_in(it)) {
                let name = line
                    .split_whitespace()
                    .nth(if line.trim().starts_with('@') { 1 } else { 5 });
                found.push((name.and_then(User::id_of), "cron"));
            }
        }
        // Any user can start a command or have a crontab, so only the site's own files can vouch for it.
        let has_own_files = self
            .site
            .files
            .iter()
            .any(|it| self.site.framework != Framework::Symfony || !symfony::is_committed(it));
        for file in files(&USER_CRONTABS).filter(|it| has_own_files && self.is_mentioned_in(&text_of(it))) {
            found.push((file.file_name().and_then(|it| User::id_of(it.to_str()?)), "cron"));
        }
        for text in files(&UNITS).map(|it| text_of(&it)) {
            for section in text.split("\n[").filter(|it| self.is_mentioned_in(it)) {
                let mut settings = section.lines().filter_map(|it| it.split_once('='));
                let name = settings
                    .find(|it| it.0.trim().eq_ignore_ascii_case("user"))
                    .and_then(|it| it.1.split_whitespace().next());
                found.push((name.and_then(User::id_of), "workers"));
            }
        }

        for command in running(&links_of(&self.site.directories))
            .iter()
            .filter(|_| has_own_files)
        {
            found.push((
                owner(Path::new(&format!("/proc/{}", command.id))),
                "running commands",
            ));
        }
        found.retain(|it| it.0.is_some_and(|uid| self.has_values(uid)));
        let mut users = Users::new();
        for (uid, task) in servers
            .own
            .iter()
            .chain(&servers.admitted)
            .map(|it| (it.user, &*it.name))
            .chain(found)
        {
            if let Some(uid) = uid {
                users.entry(uid).or_default().insert(task.to_owned());
            }
        }
        users
    }
}
