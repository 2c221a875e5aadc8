//! Decides what on a host still lacks the stored values of an environment, such as a worker with an old password.
//!
//! Each such thing is a *laggard*. Commands keep a *record* of their values, and a web server's workers show theirs in
//! shared memory. A [`Survey`] collects both, and compares them with the wanted values.
//!
//! An *environment* is an application's set of variables, which a *link* gives to a directory. A [`Tag`] is a hash of
//! its name, a [`Fingerprint`] is a hash of its values, and a *word* packs both into one number.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_links::{Command, Link, Role, frameworks};

use crate::container::{self, outranked};
use crate::earlier::{self, EarlierProcess};
use crate::{
    Activity, Cause, Fingerprint, Holder, Laggard, Records, Remark, RemarkKind, Tag, ValuesId, kept_cache,
};

const MAX_NAME_CHARS: usize = 60;
/// The process id in a laggard that names no single process.
const NO_PROCESS_ID: u32 = 0;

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
        || (laggard.cause() == Cause::OldValues && Role::with_number(laggard.role).follows_changes())
}

/// A snapshot of the values that a host's processes have.
#[derive(Default)]
pub struct Survey {
    /// The records of the processes.
    pub records: Records,
    /// The commands that began before their link, and so have no record.
    pub earlier: Vec<EarlierProcess>,
    /// One item for each worker of a web server: the name of its pool, and one of these.
    ///
    /// - `Some(word)`: the [word](ValuesId::word) of the values that the worker has.
    /// - `Some(0)`: the worker has no values now.
    /// - `None`: its PHP extension is too old to say.
    ///
    /// [`Survey::of`] leaves this empty, for the caller to fill in.
    pub workers: Vec<(String, Option<u64>)>,
    /// Whether some of these could not be read.
    pub is_incomplete: bool,
    /// When the records were read, in milliseconds since the boot.
    pub boot_ms: u64,
    /// The notes of the container, if this host is one.
    pub container: container::Notes,
    /// The stored variables to which a container gives its own values: their environment, and a list of their names.
    pub outranked: Option<(Tag, String)>,
}

impl Survey {
    /// Reads the files beside a server's socket.
    pub fn of(folder: &Path) -> Survey {
        let boot_ms = cfgstore_mirror::boot_ms();
        let records = Records::read(folder);
        let earlier = earlier::read(folder);
        Survey {
            is_incomplete: records.is_err() || earlier.is_err(),
            records: records.unwrap_or_default(),
            earlier: earlier.unwrap_or_default(),
            workers: Vec::new(),
            boot_ms,
            // These notes must be read after the records. An exiting worker writes its note before its record ends, so
            // in this order at least one of the two is seen.
            container: container::Notes::read(),
            outranked: outranked(),
        }
    }

    /// Returns the pool and the values of each web worker that shows any.
    fn requests(&self) -> impl Iterator<Item = (&str, ValuesId)> {
        self.workers.iter().filter_map(|(pool, word)| match *word {
            None | Some(0) => None,
            Some(word) => Some((pool.as_str(), ValuesId::of_word(word))),
        })
    }

    /// Returns the environments of all processes.
    pub fn tags(&self) -> BTreeSet<Tag> {
        let of_records = self.records.holders.iter().map(|holder| holder.values.tag);
        let of_requests = self.requests().map(|(_, values)| values.tag);
        of_records.chain(of_requests).collect()
    }

    /// Returns the environments that pools have from the setting `cfgstore.environment` instead of a link.
    pub fn tags_of_settings(&self) -> impl Iterator<Item = Tag> {
        self.requests()
            .filter(|(_, values)| values.fingerprint == Fingerprint::NONE)
            .map(|(_, values)| values.tag)
    }

    /// Returns whether a process has recorded any values of an environment.
    pub fn has_record(&self, id: u32, tag: Tag) -> bool {
        self.records
            .holders
            .iter()
            .any(|holder| holder.id == id && holder.values.tag == tag)
    }

    /// Counts the commands and queue workers that have these values. Web requests do not count, nor do *launchers*,
    /// which only start children that read the variables themselves.
    pub fn count_current(&self, wanted: ValuesId) -> u32 {
        let holders = self.records.holders.iter();
        holders
            .filter(|holder| {
                holder.values == wanted && !matches!(holder.role, Role::Request | Role::Launcher)
            })
            .count() as u32
    }

    /// Returns the variables of an environment to which the container gives its own values.
    fn own_variables(&self, tag: Tag) -> Option<&str> {
        let (container_tag, names) = self.outranked.as_ref()?;
        (*container_tag == tag).then_some(names)
    }

    /// Returns whether the host runs commands with an environment. The records alone do not tell, because a scheduler's
    /// loop has no process between two tasks.
    fn has_commands(&self, tag: Tag) -> bool {
        let is_command = |holder: &Holder| holder.values.tag == tag && holder.role != Role::Request;
        self.records.holders.iter().any(is_command) || self.container.runs_commands()
    }

    /// Returns the variables that make a container outdated because it overrides their stored values. If it runs
    /// commands, all overridden variables count. A web server's requests get the stored values anyway, so there only
    /// the variables in PHP's settings count.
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
        if self.used_own_variables(tag).is_some() {
            return None;
        }
        Some(Remark {
            kind: RemarkKind::OwnVariables.into(),
            name: names.chars().take(MAX_NAME_CHARS).collect(),
            ..Remark::default()
        })
    }

    /// Returns whether the process `launcher` has started the server of Octane (Laravel's application server), and no
    /// process below it has a record. That server may run a PHP without the extension, whose workers keep the
    /// launcher's old variables.
    fn has_unseen_workers(&self, launcher: u32) -> bool {
        let command = Command::of_process(launcher);
        if !command.is_some_and(|command| command.subcommand().starts_with("octane:")) {
            return false;
        }

        let is_below_launcher = |holder: &Holder| {
            let mut ancestors = cfgstore_os::lineage(holder.id).skip(1);
            ancestors.any(|ancestor| ancestor == launcher)
        };
        !self.records.holders.iter().any(is_below_launcher)
    }

    /// Returns the laggards: the caches, settings and processes that lack the wanted values. Similar processes share
    /// one item. `links` are those of the environment.
    pub fn laggards<'a>(&self, wanted: ValuesId, links: impl IntoIterator<Item = &'a Link>) -> Vec<Laggard> {
        let processes = self.lagging_processes(wanted);
        let own_variables = self.used_own_variables(wanted.tag);
        let is_starting = self.container.awaits_worker(wanted.tag) && processes.is_empty();

        let mut laggards = Vec::new();
        for link in links {
            if let Some(cause) = kept_cache::examine(link, wanted.fingerprint) {
                laggards.push(laggard(cause, &link.directory.to_string_lossy()));
            }
        }
        if self.is_incomplete {
            laggards.push(laggard(Cause::UnseenProcesses, ""));
        }

        // These three exist only in a container.
        if let Some(names) = own_variables {
            laggards.push(laggard(Cause::OwnVariables, names));
        }
        if let Some(names) = self.container.old_settings(wanted.tag) {
            laggards.push(laggard(Cause::OldSettings, names));
        }
        if is_starting {
            laggards.push(laggard(Cause::Starting, ""));
        }

        laggards.extend(processes);
        laggards
    }

    /// Returns the processes that have other values than the wanted ones, or may have.
    fn lagging_processes(&self, wanted: ValuesId) -> Vec<Laggard> {
        let mut groups = ProcessGroups::default();
        // `Fingerprint::NONE` names an environment without holding any of its values, and so is never outdated.
        let is_outdated = |values: ValuesId| {
            values.tag == wanted.tag && values != wanted && values.fingerprint != Fingerprint::NONE
        };

        // First come the processes with a record, and then those from before their link.
        for holder in &self.records.holders {
            if is_outdated(holder.values)
                && let Some(cause) = self.cause_of(holder)
            {
                groups.add(cause, holder.role, holder.id, name_of(holder.id, holder.role));
            }
        }
        for process in &self.earlier {
            if process.tag == wanted.tag.0 && !self.has_record(process.id, wanted.tag) {
                let role = Role::with_number(process.role);
                groups.add(Cause::Unrecorded, role, process.id, name_of(process.id, role));
            }
        }

        // Web workers are named by their pools.
        for (pool, values) in self.requests().filter(|(_, values)| is_outdated(*values)) {
            let cause = if values.fingerprint == Fingerprint::OWN_SECRET {
                Cause::OwnSecret
            } else {
                Cause::OldValues
            };
            groups.add(cause, Role::Request, NO_PROCESS_ID, pool.to_owned());
        }
        for (pool, word) in &self.workers {
            if word.is_none() {
                groups.add(Cause::OldExtension, Role::Request, NO_PROCESS_ID, pool.clone());
            }
        }

        groups.0.into_values().collect()
    }

    /// Says why a process has outdated values. Returns `None` if that does not matter.
    fn cause_of(&self, holder: &Holder) -> Option<Cause> {
        if holder.values.fingerprint == Fingerprint::OWN_SECRET {
            return Some(Cause::OwnSecret);
        }
        // A launcher's children do the work, and read the variables themselves.
        if holder.role == Role::Launcher && !self.has_unseen_workers(holder.id) {
            return None;
        }

        let is_paused = self.records.activities.get(&holder.id) == Some(&Activity::Paused);
        if is_paused && holder.role.follows_changes() {
            Some(Cause::Paused)
        } else {
            Some(Cause::OldValues)
        }
    }
}

/// Counts similar processes in one laggard each.
#[derive(Default)]
struct ProcessGroups(BTreeMap<GroupKey, Laggard>);

/// The properties by which processes are grouped. The groups are sorted by these fields, in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey {
    /// Whether the group needs nobody's help. Groups that do need help sort first, because a long report is cut off at
    /// its end.
    goes_by_itself: bool,
    cause: Cause,
    role: Role,
    name: String,
}

impl ProcessGroups {
    /// Counts one process. A group has the id of its first one.
    fn add(&mut self, cause: Cause, role: Role, process: u32, name: String) {
        let first = Laggard {
            role: role as u32,
            process,
            ..laggard(cause, &name)
        };
        let key = GroupKey {
            goes_by_itself: goes_by_itself(&first),
            cause,
            role,
            name,
        };
        self.0.entry(key).or_insert(first).count += 1;
    }
}

/// Names a process by its command line, which every user can read unless `/proc` hides it. The name is empty for the
/// roles that say enough by themselves.
fn name_of(id: u32, role: Role) -> String {
    let Some(mut command) = Command::of_process(id) else {
        return String::new();
    };
    if matches!(
        role,
        Role::Horizon | Role::StayingHorizon | Role::Octane | Role::OctaneSwoole | Role::Request
    ) {
        return String::new();
    }

    // The name is sent to the cluster, so it must not contain a password. Cut the arguments off at the first option
    // without `=`, because the next word may be its value, as in `--password secret`.
    let harmless_arguments = command
        .arguments
        .iter()
        .take_while(|argument| !argument.starts_with('-') || argument.contains('='))
        .count();
    command.arguments.truncate(harmless_arguments);
    frameworks::public_name(&command, command.name())
}
