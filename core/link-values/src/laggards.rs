//! Decides which of a host's processes lack the stored values of an environment, such as a worker with an old password.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_common::join_abbreviated;
use cfgstore_links::{PhpCommand, Role, frameworks};
use cfgstore_proto::cfgstore::v1::EnvironmentUsage;

use crate::disk::DiskCopy;
use crate::processes::{Process, ProcessValues};
use crate::{Activity, Cause, Fingerprint, Laggard, Processes, ValuesId};

pub const MAX_NAME_CHARS: usize = 60;
const MAX_HELD_NAMES_CHARS: usize = 250;

/// Returns a laggard that is no process.
pub fn new_laggard(cause: Cause, name: &str) -> Laggard {
    Laggard {
        cause: cause.into(),
        name: name.chars().take(MAX_NAME_CHARS).collect(),
        ..Laggard::default()
    }
}

/// Returns the laggard for the variables that a host holds on to since a restore. Without names, it holds on to all.
pub fn displaced_laggard(names: &[String], revision: i64) -> Laggard {
    Laggard {
        name: join_abbreviated(names.iter().cloned())
            .chars()
            .take(MAX_HELD_NAMES_CHARS)
            .collect(),
        revision,
        ..new_laggard(Cause::Displaced, "")
    }
}

/// Returns the [`displaced_laggard`] for a held copy, with the roles of the access rules that it is lent to.
pub fn held_copy_laggard(copy: &DiskCopy) -> Laggard {
    let loans = copy.loans.iter().filter(|_| !copy.is_held_whole());
    let roles: BTreeSet<_> = loans.flat_map(|loan| &loan.roles).collect();
    let roles = join_abbreviated(roles.into_iter().cloned());
    Laggard {
        rule_roles: roles.chars().take(MAX_HELD_NAMES_CHARS).collect(),
        ..displaced_laggard(&copy.held_names(), copy.revision)
    }
}

/// Returns whether a [`displaced_laggard`] names a variable, or may have left it out.
pub fn may_hold(laggard: &Laggard, variable: &str) -> bool {
    let names = &laggard.name;
    // No name has a space, so only an abbreviated list has this word.
    let is_partial = names.is_empty() || names.contains(" and ") || names.len() >= MAX_HELD_NAMES_CHARS;
    is_partial || names.split(", ").any(|name| name == variable)
}

/// Returns the laggard for the variables that an application has edited in a dotenv file.
pub fn edited_laggard(file: &Path, names: &[String]) -> Laggard {
    let name = format!(
        "{} in {}",
        join_abbreviated(names.iter().cloned()),
        file.display()
    );
    Laggard {
        name: name.chars().take(MAX_HELD_NAMES_CHARS).collect(),
        ..new_laggard(Cause::Edited, "")
    }
}

/// Returns whether a laggard is an [`edited_laggard`] that names a variable, or may have left it out.
pub fn is_edit_of(laggard: &Laggard, variable: &str) -> bool {
    let names = laggard.name.split(" in ").next().unwrap_or_default();
    laggard.cause() == Cause::Edited
        && (names.contains(" and ") || names.split(", ").any(|name| name == variable))
}

/// Returns whether a host reports that it holds on to variables since a restore.
pub fn is_holding(usage: &EnvironmentUsage) -> bool {
    (usage.laggards.iter()).any(|laggard| laggard.cause() == Cause::Displaced)
}

/// Returns whether a laggard ends or restarts without anybody's help.
pub fn resolves_automatically(laggard: &Laggard) -> bool {
    let role = Role::from_number(laggard.role);
    match laggard.cause() {
        Cause::Starting | Cause::Arriving | Cause::Unsaved => true,
        // A launcher lags only if its children do not read the variables themselves.
        Cause::OldValues => role.picks_up_changes() && role != Role::Launcher,
        Cause::Other => laggard.has_transient,
        _ => false,
    }
}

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

/// Returns the processes that have other values than the expected ones, or may have. Similar processes share one
/// laggard, which has the id of the first.
pub fn outdated_processes(processes: &Processes, expected: ValuesId) -> Vec<Laggard> {
    let mut groups = BTreeMap::new();
    for process in &processes.list {
        let Some(cause) = outdated_cause(processes, process, expected) else {
            continue;
        };
        let name = match &process.pool {
            Some(pool) => pool.clone(),
            None => process_display_name(process.id, process.role),
        };
        let first = Laggard {
            role: process.role as u32,
            process: process.id,
            ..new_laggard(cause, &name)
        };
        let key = GroupKey {
            resolves_automatically: resolves_automatically(&first),
            cause,
            role: process.role,
            name,
        };
        groups.entry(key).or_insert(first).count += 1;
    }
    groups.into_values().collect()
}

/// Says why one of the `processes` lacks the expected values. Returns `None` if it has them or needs none.
fn outdated_cause(processes: &Processes, process: &Process, expected: ValuesId) -> Option<Cause> {
    let values = match &process.values {
        ProcessValues::Known(values) => *values,
        ProcessValues::OldExtension => return Some(Cause::OldExtension),
        ProcessValues::Unrecorded(earlier) => {
            let lacks_record =
                earlier.tag == expected.tag.0 && !processes.has_record(process.id, expected.tag);
            return lacks_record.then_some(Cause::Unrecorded);
        }
    };

    // `Fingerprint::NONE` names an environment without holding any of its values, and so is never outdated.
    if values.tag != expected.tag || values == expected || values.fingerprint == Fingerprint::NONE {
        return None;
    }
    if values.fingerprint == Fingerprint::OWN_SECRET {
        return Some(Cause::OwnSecret);
    }
    // A launcher's children do the work, and read the variables themselves.
    if process.role == Role::Launcher && !has_unrecorded_workers(processes, process.id) {
        return None;
    }

    let is_paused = processes.activities.get(&process.id) == Some(&Activity::Paused);
    if is_paused && process.role.picks_up_changes() {
        Some(Cause::Paused)
    } else {
        Some(Cause::OldValues)
    }
}

/// Returns whether the process `launcher` has started the server of Octane (Laravel's application server), and no
/// process below it has a record. That server may run a PHP without the extension, whose workers keep the
/// launcher's old variables.
fn has_unrecorded_workers(processes: &Processes, launcher: u32) -> bool {
    let command = PhpCommand::of_process(launcher);
    if !command.is_some_and(|command| command.subcommand().starts_with("octane:")) {
        return false;
    }

    processes.with_values().all(|(process, _)| {
        let mut ancestors = cfgstore_os::process_and_ancestors(process.id).skip(1);
        ancestors.all(|ancestor| ancestor != launcher)
    })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{EarlierProcess, EnvironmentTag};

    #[test]
    fn a_process_lags_for_one_cause() {
        let id = std::process::id();
        let expected = ValuesId::unpack(1 << 32 | 100);
        let has = |fingerprint| ProcessValues::Known(expected.with_fingerprint(fingerprint));
        let earlier = |tag| ProcessValues::Unrecorded(EarlierProcess::new(id, tag, Role::Command).unwrap());
        let of_neighbour = ProcessValues::Known(ValuesId::unpack(2 << 32 | 99));
        let old = Fingerprint(99);
        let paused = Some(Activity::Paused);

        for (row, (role, values, activity, cause)) in [
            (Role::Worker, has(expected.fingerprint), paused, None),
            (Role::Worker, of_neighbour, None, None),
            (Role::Worker, has(old), None, Some(Cause::OldValues)),
            (Role::Worker, has(old), paused, Some(Cause::Paused)),
            (Role::Command, has(old), paused, Some(Cause::OldValues)),
            (Role::Launcher, has(old), None, None),
            (
                Role::Launcher,
                has(Fingerprint::OWN_SECRET),
                None,
                Some(Cause::OwnSecret),
            ),
            (Role::Request, has(Fingerprint::NONE), None, None),
            (
                Role::Request,
                ProcessValues::OldExtension,
                None,
                Some(Cause::OldExtension),
            ),
            (
                Role::Command,
                earlier(expected.tag),
                None,
                Some(Cause::Unrecorded),
            ),
            (Role::Command, earlier(EnvironmentTag(2)), None, None),
        ]
        .into_iter()
        .enumerate()
        {
            let mut processes = Processes::default();
            processes
                .activities
                .extend(activity.map(|activity| (id, activity)));
            let process = Process::new(id, role, values);
            assert_eq!(outdated_cause(&processes, &process, expected), cause, "row {row}");
        }
    }
}
