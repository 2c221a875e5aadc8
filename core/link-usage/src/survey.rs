//! Decides which processes of a host lack the values of an environment.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_links::{Command, Link, Role, frameworks};

use crate::container::{self, outranked};
use crate::earlier::{self, Earlier};
use crate::{
    Activity, Cause, Fingerprint, Holder, Laggard, Records, Remark, RemarkKind, Tag, Values, kept_cache,
};

const MAX_NAME_CHARS: usize = 60;

/// Returns a laggard that is no process.
pub fn laggard(cause: Cause, name: &str) -> Laggard {
    Laggard {
        cause: cause.into(),
        name: name.chars().take(MAX_NAME_CHARS).collect(),
        ..Laggard::default()
    }
}

/// Returns whether a laggard ends or restarts without anybody's help.
pub fn goes_by_itself(laggard: &Laggard) -> bool {
    laggard.cause() == Cause::Starting
        || laggard.cause() == Cause::OldValues && Role::with_number(laggard.role).follows_changes()
}

/// What is known about the processes of a host at one moment.
#[derive(Default)]
pub struct Survey {
    /// What the processes have recorded.
    pub records: Records,
    /// The commands that have no record.
    pub earlier: Vec<Earlier>,
    /// The pool and the word of each worker in the mirrors' pages. An older extension has no word.
    pub workers: Vec<(String, Option<u64>)>,
    /// Whether some of these could not be read.
    pub is_incomplete: bool,
    /// When the records were read, in milliseconds since the boot.
    pub boot_ms: u64,
    /// The notes of the container, if this host is one.
    pub container: container::Notes,
    /// The names to which a container gives its own values.
    pub outranked: Option<(Tag, String)>,
}

impl Survey {
    /// Reads the files beside a server's socket.
    pub fn of(folder: &Path) -> Survey {
        let boot_ms = cfgstore_mirror::boot_ms();
        let (records, earlier) = (Records::read(folder), earlier::read(folder));
        Survey {
            is_incomplete: records.is_err() || earlier.is_err(),
            records: records.unwrap_or_default(),
            earlier: earlier.unwrap_or_default(),
            workers: Vec::new(),
            boot_ms,
            // A worker says that it leaves before its record ends, so this must be read last.
            container: container::Notes::read(),
            outranked: outranked(),
        }
    }

    fn requests(&self) -> impl Iterator<Item = (&str, Values)> {
        self.workers
            .iter()
            .filter_map(|(pool, word)| Some((&**pool, Values::of_word(word.filter(|it| *it != 0)?))))
    }

    /// Returns the environments of all processes.
    pub fn tags(&self) -> BTreeSet<Tag> {
        let held = self.records.holders.iter().map(|it| it.values);
        held.chain(self.requests().map(|it| it.1))
            .map(|it| it.tag)
            .collect()
    }

    /// Returns those that pools have from a setting instead of a link.
    pub fn tags_of_settings(&self) -> impl Iterator<Item = Tag> {
        self.requests()
            .filter(|it| it.1.fingerprint == Fingerprint::NONE)
            .map(|it| it.1.tag)
    }

    /// Returns whether a process has recorded any values of an environment.
    pub fn has_record(&self, id: u32, tag: Tag) -> bool {
        self.records
            .holders
            .iter()
            .any(|it| it.id == id && it.values.tag == tag)
    }

    /// Counts the commands and workers that have these values.
    pub fn count_current(&self, wanted: Values) -> u32 {
        let holders = self.records.holders.iter();
        holders
            .filter(|it| it.values == wanted && !matches!(it.role, Role::Request | Role::Launcher))
            .count() as u32
    }

    fn own_variables(&self, tag: Tag) -> Option<&str> {
        let (of_container, names) = self.outranked.as_ref()?;
        (*of_container == tag).then_some(names)
    }

    /// A scheduler's loop has no process between two tasks.
    fn has_commands(&self, tag: Tag) -> bool {
        let is_command = |holder: &Holder| holder.values.tag == tag && holder.role != Role::Request;
        self.records.holders.iter().any(is_command) || self.container.runs_commands()
    }

    /// Returns those of a container's own variables that make it outdated.
    fn used_own_variables(&self, tag: Tag) -> Option<&str> {
        if self.has_commands(tag) {
            self.own_variables(tag)
        } else {
            self.container.own_settings(tag)
        }
    }

    /// Names a container's own variables if they make nothing outdated, because requests get the stored values anyway.
    pub fn unused_own_variables(&self, tag: Tag) -> Option<Remark> {
        let names = self.own_variables(tag)?;
        self.used_own_variables(tag).is_none().then(|| Remark {
            kind: RemarkKind::OwnVariables.into(),
            name: names.chars().take(MAX_NAME_CHARS).collect(),
            ..Remark::default()
        })
    }

    /// Octane's server may have a PHP without the extension, which keeps the variables that it has inherited.
    fn has_unseen_workers(&self, launcher: u32) -> bool {
        let is_its = |id: u32| cfgstore_os::lineage(id).skip(1).any(|it| it == launcher);
        Command::of_process(launcher).is_some_and(|it| it.subcommand().starts_with("octane:"))
            && !self.records.holders.iter().any(|it| is_its(it.id))
    }

    /// Returns what lacks these values, with similar processes in one item. `links` are those of the environment.
    pub fn laggards<'a>(&self, wanted: Values, links: impl IntoIterator<Item = &'a Link>) -> Vec<Laggard> {
        let mut groups = BTreeMap::new();
        let mut add = |cause: Cause, role: Role, process: u32, name: String| {
            let first = Laggard {
                role: role as u32,
                process,
                ..laggard(cause, &name)
            };
            // Those that need a person come first, because a report may lose the last ones.
            groups
                .entry((goes_by_itself(&first), cause, role, name))
                .or_insert(first)
                .count += 1;
        };
        let is_other =
            |it: Values| it.tag == wanted.tag && it != wanted && it.fingerprint != Fingerprint::NONE;
        for holder in self.records.holders.iter().filter(|it| is_other(it.values)) {
            let cause = match holder.values.fingerprint {
                Fingerprint::OWN_SECRET => Cause::OwnSecret,
                _ if holder.role == Role::Launcher && !self.has_unseen_workers(holder.id) => continue,
                _ if holder.role.follows_changes()
                    && self.records.activities.get(&holder.id) == Some(&Activity::Paused) =>
                {
                    Cause::Paused
                }
                _ => Cause::OldValues,
            };
            add(cause, holder.role, holder.id, name_of(holder.id, holder.role));
        }
        for it in self
            .earlier
            .iter()
            .filter(|it| it.tag == wanted.tag.0 && !self.has_record(it.id, wanted.tag))
        {
            let role = Role::with_number(it.role);
            add(Cause::Unrecorded, role, it.id, name_of(it.id, role));
        }
        for (pool, values) in self.requests().filter(|it| is_other(it.1)) {
            let cause = if values.fingerprint == Fingerprint::OWN_SECRET {
                Cause::OwnSecret
            } else {
                Cause::OldValues
            };
            add(cause, Role::Request, 0, pool.to_owned());
        }
        for (pool, _) in self.workers.iter().filter(|it| it.1.is_none()) {
            add(Cause::OldExtension, Role::Request, 0, pool.clone());
        }
        let cache = |link: &Link| {
            Some(laggard(
                kept_cache::examine(link, wanted.fingerprint)?,
                &link.directory.to_string_lossy(),
            ))
        };
        let outranked = self.used_own_variables(wanted.tag);
        let old_settings = self.container.old_settings(wanted.tag);
        let starting = (self.container.awaits_worker(wanted.tag) && groups.is_empty())
            .then(|| laggard(Cause::Starting, ""));
        let unseen = self.is_incomplete.then(|| laggard(Cause::UnseenProcesses, ""));
        links
            .into_iter()
            .filter_map(cache)
            .chain(unseen)
            .chain(outranked.map(|names| laggard(Cause::OwnVariables, names)))
            .chain(old_settings.map(|names| laggard(Cause::OldSettings, names)))
            .chain(starting)
            .chain(groups.into_values())
            .collect()
    }
}

/// Every user can read a command line, unless `/proc` hides it.
fn name_of(id: u32, role: Role) -> String {
    let is_one_program = matches!(
        role,
        Role::Horizon | Role::StayingHorizon | Role::Octane | Role::OctaneSwoole | Role::Request
    );
    let Some(mut command) = Command::of_process(id).filter(|_| !is_one_program) else {
        return String::new();
    };
    // This name leaves the host, and the word after an option may be its value.
    let certain = command
        .arguments
        .iter()
        .take_while(|it| !it.starts_with('-') || it.contains('='))
        .count();
    command.arguments.truncate(certain);
    frameworks::public_name(&command, command.name())
}
