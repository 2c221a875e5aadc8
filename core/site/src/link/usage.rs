//! Finds the processes on this host that have old values of an environment, called *laggards*.
//!
//! A linked command keeps a *record* of the values with which it started. The server reads those records for `cfgctl
//! env status`, and so does this module. Some commands have no record, for example because they began before their
//! link. Only this module finds those, and it can add them to a list for the server.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::environment::Name;
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::wording::describe_laggard;
use cfgstore_link_values::{
    Cause, EarlierProcess, EnvironmentTag, Fingerprint, Laggard, Processes, UsageSnapshot, ValuesId,
    displaced_laggard, resolves_automatically,
};
use cfgstore_links::deployment::list_entries;
use cfgstore_links::{Link, ProcessEnv, Role, file};
use cfgstore_local::Source;
use cfgstore_os::data_dir::LINKED_PROCESSES;
use cfgstore_os::process_and_ancestors;

use super::running::RunningCommand;
use crate::access::{self, resolve_path};
use crate::host_server::with_host_copy;
use crate::php::LoadedExtension;

/// A PHP process of this age has loaded its extensions.
const PHP_STARTUP_TIME: Duration = Duration::from_secs(1);

/// A snapshot of which processes on this host use which values.
pub struct HostUsage {
    options: Options,
    /// The folder with the records.
    folder: PathBuf,
    /// The records, and the commands that are known to have none.
    survey: UsageSnapshot,
    /// The commands that have no record, and are not yet in the server's list of such commands.
    unlisted: Vec<EarlierProcess>,
}

impl HostUsage {
    /// Returns `None` if this host has no server that keeps records.
    pub fn find(options: &Options, commands: &[RunningCommand]) -> Option<HostUsage> {
        let folder = with_host_copy(options.clone(), |source| source.socket_dir())?;
        let records_age = time_since_modified(&folder.join(LINKED_PROCESSES))?;
        let files_age = records_age.min(time_since_modified(&file::path()).unwrap_or(Duration::MAX));

        // Add the commands that have no record, and that the server's list of such commands still lacks.
        let mut survey = UsageSnapshot::read(&folder);
        let mut unlisted = Vec::from_iter(
            commands
                .iter()
                .filter_map(|command| to_unrecorded_process(command, &survey.processes, files_age)),
        );
        unlisted.retain(|command| !survey.processes.has_earlier(command));
        survey.processes.add_earlier(&unlisted);

        Some(HostUsage {
            options: options.clone(),
            folder,
            survey,
            unlisted,
        })
    }

    /// Tells the server of the commands that have no record.
    pub(super) fn save_unrecorded_commands(self) -> std::io::Result<()> {
        EarlierProcess::save_all(&self.folder, self.unlisted)
    }

    /// Returns a finding for each command or cache whose values differ from those in this host's copy of the
    /// environment.
    pub fn findings(&self, name: &Name, links: &[Link]) -> Vec<UsageFinding> {
        describe_all(name, &self.laggards(name, links))
    }

    /// Returns those of the [findings](Self::findings) that do not pass by themselves, so that somebody must act.
    pub fn findings_needing_action(&self, name: &Name, links: &[Link]) -> Vec<UsageFinding> {
        let mut laggards = self.laggards(name, links);
        laggards.retain(|laggard| !resolves_automatically(laggard));
        describe_all(name, &laggards)
    }

    /// Returns the laggards of an environment, or none if this host's copy of it cannot be read.
    fn laggards(&self, name: &Name, links: &[Link]) -> Vec<Laggard> {
        let read = |source: &mut Source| {
            let (variables, _basis) = source.environment(name).ok()?;
            Some(variables)
        };
        let Some(variables) = with_host_copy(self.options.clone(), read).flatten() else {
            return Vec::new();
        };

        let environment_links = links
            .iter()
            .filter(|link| environment_of(link).as_ref() == Some(name));
        let expected = ValuesId::of(name, variables.fingerprint());
        let mut laggards = Vec::from_iter(variables.held().map(|names| displaced_laggard(names, 0)));
        laggards.extend(self.survey.laggards(expected, environment_links));
        laggards
    }

    /// Returns the processes that have any values of an environment, and keep them until somebody acts.
    pub(super) fn processes_keeping_values(&self, name: &Name) -> Vec<UsageFinding> {
        let mut holders = self.survey.laggards(unmatchable_values_id(name), []);
        holders.retain(|holder| holder.cause() == Cause::OldValues && !resolves_automatically(holder));
        describe_all(name, &holders)
    }

    /// Returns the findings about the `unlisted` commands, which the server cannot report because it does not know
    /// them.
    pub fn unreported_findings(self, name: &Name) -> Vec<UsageFinding> {
        let mut survey = UsageSnapshot::default();
        survey.processes.add_earlier(&self.unlisted);
        describe_all(name, &survey.laggards(unmatchable_values_id(name), []))
    }
}

pub fn environment_of(link: &Link) -> Option<Name> {
    link.environment().parse().ok()
}

/// Returns an id that matches no process's values, so that every process of the environment counts as a laggard.
fn unmatchable_values_id(name: &Name) -> ValuesId {
    ValuesId::of(name, Fingerprint::UNKNOWN)
}

fn describe_all(name: &Name, laggards: &[Laggard]) -> Vec<UsageFinding> {
    laggards
        .iter()
        .map(|laggard| describe_laggard(name, laggard))
        .collect()
}

fn time_since_modified(path: &Path) -> Option<Duration> {
    let modified = path.metadata().ok()?.modified().ok()?;
    Some(modified.elapsed().unwrap_or_default())
}

/// Returns the command if it should have a record and has none. `files_age` is the time since the file of links or that
/// of the records last changed.
fn to_unrecorded_process(
    command: &RunningCommand,
    processes: &Processes,
    files_age: Duration,
) -> Option<EarlierProcess> {
    let tag = EnvironmentTag::of(&environment_of(&command.link)?);
    let process = access::Process::find(command.id)?;
    if sees_other_links_file(&process)? || processes.has_record(command.id, tag) {
        return None;
    }

    let lacks_record = if command.role == Role::EnvRun {
        // The record of `env run` is an inherited descriptor, or belongs to an ancestor.
        let is_record = |descriptor: PathBuf| {
            descriptor
                .read_link()
                .is_ok_and(|file| file.ends_with(LINKED_PROCESSES))
        };
        let is_recorded = list_entries(&process.proc_path("fd")).any(is_record)
            || process_and_ancestors(command.id).any(|id| processes.has_record(id, tag));
        let runs_with_this_environment =
            ProcessEnv::with_id(command.id)?.run?.environment == command.link.environment();
        runs_with_this_environment && !is_recorded
    } else {
        // A command counts in two cases: it began before the last change of either file, or its PHP cannot write
        // records. Any other command lacks a record on purpose, for example because it asks for another APP_ENV.
        let age = Duration::from_millis(cfgstore_mirror::boot_ms().saturating_sub(process.started_ms()));
        age > files_age || (age > PHP_STARTUP_TIME && may_lack_extension(&process))
    };
    if lacks_record {
        EarlierProcess::new(command.id, tag, command.role)
    } else {
        None
    }
}

/// Returns whether a process is in a container, where the same path has another file of links. Returns `None` if this
/// host's file of links cannot be found.
fn sees_other_links_file(process: &access::Process) -> Option<bool> {
    let device_and_inode = |path: &Path| {
        path.metadata()
            .ok()
            .map(|metadata| (metadata.dev(), metadata.ino()))
    };
    let root = process.proc_path("root");
    let links = resolve_path(&file::path())?;
    Some(
        root.exists()
            && device_and_inode(&root.join(links.strip_prefix("/").ok()?)) != device_and_inode(&links),
    )
}

/// Returns whether the process lacks the extension, or runs one whose file has been replaced.
fn may_lack_extension(process: &access::Process) -> bool {
    match LoadedExtension::inspect(process) {
        LoadedExtension::Hidden | LoadedExtension::Present => false,
        LoadedExtension::Missing | LoadedExtension::Replaced(_) => true,
    }
}
