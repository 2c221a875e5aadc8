//! Compares a host's processes and notes with the stored values of an environment.

use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_links::{Link, Role};
use cfgstore_proto::cfgstore::v1::EnvironmentUsage;

use crate::laggards::outdated_processes;
use crate::notes::{Notes, kept_cache};
use crate::{Cause, Fingerprint, Laggard, Processes, ValuesId, new_laggard, remarks};

/// All that is known about the values that a host's processes have.
#[derive(Default)]
pub struct UsageSnapshot {
    /// What ends with each process.
    pub processes: Processes,
    /// What outlasts it. Notes must be read after the processes. An exiting worker writes its note before its record
    /// ends, so in this order at least one of the two is seen.
    pub notes: Notes,
}

impl UsageSnapshot {
    /// Reads the files beside a server's socket, and those of the container. The caller may add what the mirrors have.
    pub fn read(folder: &Path) -> UsageSnapshot {
        let processes = Processes::read(folder);
        let notes = Notes::of_container();
        UsageSnapshot { processes, notes }
    }

    /// Returns a host's report about an environment. Every process should have the `stored` values, with the host's
    /// overrides, whose digest is `overrides`. `links` are those of the environment.
    pub fn usage(
        &self,
        environment: &Name,
        stored: Fingerprint,
        overrides: u64,
        links: &[&Link],
    ) -> EnvironmentUsage {
        let expected = ValuesId::of(environment, stored.with_overrides(overrides));
        let notes = remarks::notes_of_existing_links(&self.notes, environment, links);

        let mut laggards = self.laggards(expected, links.iter().copied());
        let starting = remarks::starting_workers(&notes, &self.processes, expected);
        let starting_count: u32 = starting.iter().map(|laggard| laggard.count).sum();
        // These name the workers for which a container would only say that it waits.
        laggards.retain(|laggard| starting.is_empty() || laggard.cause() != Cause::Starting);
        laggards.extend(starting);
        laggards.extend(remarks::unexpected_caches(&notes, links));
        laggards.extend(remarks::undecided_edits(&notes));

        let mut remarks = remarks::missing_workers(&notes, &self.processes, expected.tag);
        remarks.extend(remarks::broken_files(&notes));
        remarks.extend(remarks::request_remarks(&notes, links));

        EnvironmentUsage {
            tag: expected.tag.0,
            values: stored.0,
            current: self.count_current(expected).saturating_sub(starting_count),
            laggards,
            remarks,
        }
    }

    /// Returns the laggards: the caches, settings and processes that lack the expected values. `links` are those of the
    /// environment.
    pub fn laggards<'a>(
        &self,
        expected: ValuesId,
        links: impl IntoIterator<Item = &'a Link>,
    ) -> Vec<Laggard> {
        let processes = outdated_processes(&self.processes, expected);
        let is_starting = self.notes.is_waiting_for_worker(expected.tag) && processes.is_empty();

        let mut laggards = Vec::new();
        for link in links {
            if let Some(cause) = kept_cache::check_framework_cache(link, expected.fingerprint) {
                laggards.push(new_laggard(cause, &link.directory.to_string_lossy()));
            }
        }
        if self.processes.is_incomplete {
            laggards.push(new_laggard(Cause::UnseenProcesses, ""));
        }

        // These three exist only in a container.
        if let Some(names) = self.notes.overridden_variables(expected.tag) {
            laggards.push(new_laggard(Cause::OwnVariables, names));
        }
        if let Some(names) = self.notes.outdated_setting_variables(expected.tag) {
            laggards.push(new_laggard(Cause::OldSettings, names));
        }
        if is_starting {
            laggards.push(new_laggard(Cause::Starting, ""));
        }

        laggards.extend(processes);
        laggards
    }

    /// Counts the commands and queue workers that have these values. Web requests do not count, nor do *launchers*,
    /// which only start children that read the variables themselves.
    fn count_current(&self, expected: ValuesId) -> u32 {
        let current = self.processes.with_values().filter(|(process, values)| {
            *values == expected && !matches!(process.role, Role::Request | Role::Launcher)
        });
        current.count() as u32
    }
}
