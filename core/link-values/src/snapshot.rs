//! Decides what on a host still lacks the stored values of an environment, such as a worker with an old password.
//!
//! Each such thing is a *laggard*. Commands keep a *record* of their values, and a web server's workers show theirs in
//! shared memory. A [`UsageSnapshot`] collects both, and compares them with the expected values.
//!
//! An *environment* is an application's set of variables, which a *link* gives to a directory. An [`EnvironmentTag`] is
//! a hash of its name, a [`Fingerprint`] is a hash of its values, and a [`ValuesId`] combines both.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_links::{Link, PhpCommand, Role, frameworks};

use crate::container::{self, read_overridden_variables};
use crate::earlier::{self, EarlierProcess};
use crate::{
    Activity, Cause, EnvironmentTag, Fingerprint, Laggard, RecordedProcess, Remark, RemarkKind, UsageRecords,
    ValuesId, kept_cache,
};

const MAX_NAME_CHARS: usize = 60;
/// The process id in a laggard that names no single process.
const NO_PROCESS_ID: u32 = 0;

/// Returns a laggard that is no process.
pub fn new_laggard(cause: Cause, name: &str) -> Laggard {
    Laggard {
        cause: cause.into(),
        name: name.chars().take(MAX_NAME_CHARS).collect(),
        ..Laggard::default()
    }
}

/// Returns whether a laggard ends or restarts without anybody's help.
pub fn resolves_automatically(laggard: &Laggard) -> bool {
    laggard.cause() == Cause::Starting
        || (laggard.cause() == Cause::OldValues && Role::from_number(laggard.role).picks_up_changes())
}

/// A snapshot of the values that a host's processes have.
#[derive(Default)]
pub struct UsageSnapshot {
    /// The records of the processes.
    pub records: UsageRecords,
    /// The commands that began before their link, and so have no record.
    pub earlier: Vec<EarlierProcess>,
    /// One item for each worker of a web server: the name of its pool, and one of these.
    ///
    /// - `Some(id)`: the [packed](ValuesId::pack) id of the values that the worker has.
    /// - `Some(0)`: the worker has no values now.
    /// - `None`: its PHP extension is too old to say.
    ///
    /// [`UsageSnapshot::collect`] leaves this empty, for the caller to fill in.
    pub workers: Vec<(String, Option<u64>)>,
    /// Whether some of these could not be read.
    pub is_incomplete: bool,
    /// When the records were read, in milliseconds since the boot.
    pub boot_ms: u64,
    /// The notes of the container, if this host is one.
    pub container: container::ContainerNotes,
    /// The stored variables to which a container gives its own values: their environment, and a list of their names.
    pub overridden: Option<(EnvironmentTag, String)>,
}

impl UsageSnapshot {
    /// Reads the files beside a server's socket.
    pub fn collect(folder: &Path) -> UsageSnapshot {
        let boot_ms = cfgstore_mirror::boot_ms();
        let records = UsageRecords::read(folder);
        let earlier = earlier::read_running_processes(folder);
        UsageSnapshot {
            is_incomplete: records.is_err() || earlier.is_err(),
            records: records.unwrap_or_default(),
            earlier: earlier.unwrap_or_default(),
            workers: Vec::new(),
            boot_ms,
            // These notes must be read after the records. An exiting worker writes its note before its record ends, so
            // in this order at least one of the two is seen.
            container: container::ContainerNotes::read(),
            overridden: read_overridden_variables(),
        }
    }

    /// Returns the pool and the values of each web worker that shows any.
    fn web_worker_values(&self) -> impl Iterator<Item = (&str, ValuesId)> {
        self.workers
            .iter()
            .filter_map(|(pool, packed_id)| match *packed_id {
                None | Some(0) => None,
                Some(packed_id) => Some((pool.as_str(), ValuesId::unpack(packed_id))),
            })
    }

    /// Returns the environments of all processes.
    pub fn tags(&self) -> BTreeSet<EnvironmentTag> {
        let of_records = self.records.processes.iter().map(|process| process.values.tag);
        let of_requests = self.web_worker_values().map(|(_, values)| values.tag);
        of_records.chain(of_requests).collect()
    }

    /// Returns the environments that pools have from the setting `cfgstore.environment` instead of a link.
    pub fn tags_from_ini_setting(&self) -> impl Iterator<Item = EnvironmentTag> {
        self.web_worker_values()
            .filter(|(_, values)| values.fingerprint == Fingerprint::NONE)
            .map(|(_, values)| values.tag)
    }

    /// Returns whether a process has recorded any values of an environment.
    pub fn has_record(&self, id: u32, tag: EnvironmentTag) -> bool {
        self.records
            .processes
            .iter()
            .any(|process| process.id == id && process.values.tag == tag)
    }

    /// Counts the commands and queue workers that have these values. Web requests do not count, nor do *launchers*,
    /// which only start children that read the variables themselves.
    pub fn count_current(&self, expected: ValuesId) -> u32 {
        let processes = self.records.processes.iter();
        processes
            .filter(|process| {
                process.values == expected && !matches!(process.role, Role::Request | Role::Launcher)
            })
            .count() as u32
    }

    /// Returns the variables of an environment to which the container gives its own values.
    fn overridden_variables(&self, tag: EnvironmentTag) -> Option<&str> {
        let (container_tag, names) = self.overridden.as_ref()?;
        (*container_tag == tag).then_some(names)
    }

    /// Returns whether the host runs commands with an environment. The records alone do not tell, because a scheduler's
    /// loop has no process between two tasks.
    fn has_commands(&self, tag: EnvironmentTag) -> bool {
        let is_command =
            |process: &RecordedProcess| process.values.tag == tag && process.role != Role::Request;
        self.records.processes.iter().any(is_command) || self.container.runs_commands()
    }

    /// Returns the variables that make a container outdated because it overrides their stored values. If it runs
    /// commands, all overridden variables count. A web server's requests get the stored values anyway, so there only
    /// the variables in PHP's settings count.
    fn overridden_variables_in_use(&self, tag: EnvironmentTag) -> Option<&str> {
        if self.has_commands(tag) {
            self.overridden_variables(tag)
        } else {
            self.container.overridden_setting_variables(tag)
        }
    }

    /// Names a container's own variables if they make nothing outdated, because requests get the stored values anyway.
    pub fn harmless_overrides_remark(&self, tag: EnvironmentTag) -> Option<Remark> {
        let names = self.overridden_variables(tag)?;
        if self.overridden_variables_in_use(tag).is_some() {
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
    fn has_unrecorded_workers(&self, launcher: u32) -> bool {
        let command = PhpCommand::of_process(launcher);
        if !command.is_some_and(|command| command.subcommand().starts_with("octane:")) {
            return false;
        }

        let is_below_launcher = |process: &RecordedProcess| {
            let mut ancestors = cfgstore_os::process_and_ancestors(process.id).skip(1);
            ancestors.any(|ancestor| ancestor == launcher)
        };
        !self.records.processes.iter().any(is_below_launcher)
    }

    /// Returns the laggards: the caches, settings and processes that lack the expected values. Similar processes share
    /// one item. `links` are those of the environment.
    pub fn laggards<'a>(
        &self,
        expected: ValuesId,
        links: impl IntoIterator<Item = &'a Link>,
    ) -> Vec<Laggard> {
        let processes = self.outdated_processes(expected);
        let overridden_variables = self.overridden_variables_in_use(expected.tag);
        let is_starting = self.container.is_waiting_for_worker(expected.tag) && processes.is_empty();

        let mut laggards = Vec::new();
        for link in links {
            if let Some(cause) = kept_cache::check_framework_cache(link, expected.fingerprint) {
                laggards.push(new_laggard(cause, &link.directory.to_string_lossy()));
            }
        }
        if self.is_incomplete {
            laggards.push(new_laggard(Cause::UnseenProcesses, ""));
        }

        // These three exist only in a container.
        if let Some(names) = overridden_variables {
            laggards.push(new_laggard(Cause::OwnVariables, names));
        }
        if let Some(names) = self.container.outdated_setting_variables(expected.tag) {
            laggards.push(new_laggard(Cause::OldSettings, names));
        }
        if is_starting {
            laggards.push(new_laggard(Cause::Starting, ""));
        }

        laggards.extend(processes);
        laggards
    }

    /// Returns the processes that have other values than the expected ones, or may have.
    fn outdated_processes(&self, expected: ValuesId) -> Vec<Laggard> {
        let mut groups = ProcessGroups::default();
        // `Fingerprint::NONE` names an environment without holding any of its values, and so is never outdated.
        let is_outdated = |values: ValuesId| {
            values.tag == expected.tag && values != expected && values.fingerprint != Fingerprint::NONE
        };

        // First come the processes with a record, and then those from before their link.
        for process in &self.records.processes {
            if is_outdated(process.values)
                && let Some(cause) = self.outdated_cause(process)
            {
                groups.add(
                    cause,
                    process.role,
                    process.id,
                    process_display_name(process.id, process.role),
                );
            }
        }
        for process in &self.earlier {
            if process.tag == expected.tag.0 && !self.has_record(process.id, expected.tag) {
                let role = Role::from_number(process.role);
                groups.add(
                    Cause::Unrecorded,
                    role,
                    process.id,
                    process_display_name(process.id, role),
                );
            }
        }

        // Web workers are named by their pools.
        for (pool, values) in self
            .web_worker_values()
            .filter(|(_, values)| is_outdated(*values))
        {
            let cause = if values.fingerprint == Fingerprint::OWN_SECRET {
                Cause::OwnSecret
            } else {
                Cause::OldValues
            };
            groups.add(cause, Role::Request, NO_PROCESS_ID, pool.to_owned());
        }
        for (pool, packed_id) in &self.workers {
            if packed_id.is_none() {
                groups.add(Cause::OldExtension, Role::Request, NO_PROCESS_ID, pool.clone());
            }
        }

        groups.0.into_values().collect()
    }

    /// Says why a process has outdated values. Returns `None` if that does not matter.
    fn outdated_cause(&self, process: &RecordedProcess) -> Option<Cause> {
        if process.values.fingerprint == Fingerprint::OWN_SECRET {
            return Some(Cause::OwnSecret);
        }
        // A launcher's children do the work, and read the variables themselves.
        if process.role == Role::Launcher && !self.has_unrecorded_workers(process.id) {
            return None;
        }

        let is_paused = self.records.activities.get(&process.id) == Some(&Activity::Paused);
        if is_paused && process.role.picks_up_changes() {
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
    resolves_automatically: bool,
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
            ..new_laggard(cause, &name)
        };
        let key = GroupKey {
            resolves_automatically: resolves_automatically(&first),
            cause,
            role,
            name,
        };
        self.0.entry(key).or_insert(first).count += 1;
    }
}

/// Names a process by its command line, which every user can read unless `/proc` hides it. The name is empty for the
/// roles that say enough by themselves.
fn process_display_name(id: u32, role: Role) -> String {
    let Some(mut command) = PhpCommand::of_process(id) else {
        return String::new();
    };
    if matches!(
        role,
        Role::Horizon | Role::ManualRestartHorizon | Role::Octane | Role::OctaneSwoole | Role::Request
    ) {
        return String::new();
    }

    // The name is sent to the cluster, so it must not contain a password. Cut the arguments off at the first option
    // without `=`, because the next word may be its value, as in `--password secret`.
    let safe_argument_count = command
        .arguments
        .iter()
        .take_while(|argument| !argument.starts_with('-') || argument.contains('='))
        .count();
    command.arguments.truncate(safe_argument_count);
    frameworks::safe_display_name(&command, command.name())
}
