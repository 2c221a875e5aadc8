//! Runs a container's command with its stored variables, and watches those while it runs.
//!
//! A queue worker leaves by itself when its variables change. If the container asks for that, the command is then run
//! again with the new values.

use std::process::{Command, ExitCode};
use std::time::Instant;

use cfgstore_link_usage::Tag;
use cfgstore_link_usage::container::note_outranked;
use cfgstore_links::Link;
use cfgstore_os::service_links;

use super::directory::ContainerDirectory;
use super::environment::Variables;
use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::VariableReader;
use super::settings::PhpSettings;
use super::store::ContainerStore;
use super::wording::Notice;
use super::worker::{CommandExit, WorkerPolicy};
use super::{environment, start};
use crate::arguments::Entrypoint;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::program::report_start;
use crate::{sys, time};

pub struct Application<'a> {
    pub arguments: &'a Entrypoint,
    pub directory: &'a ContainerDirectory,
    pub store: ContainerStore,
    /// Gives the environment to everything in the container. `None` if the container names none, or has opted out.
    pub link: Option<Link>,
    pub reader: VariableReader,
    /// The exported copy for a start during an outage. `None` once the container has better values.
    pub copy: Option<OutageCopy>,
    pub worker: WorkerPolicy,
    pub php_settings: PhpSettings,
    /// Whether the variables may have changed since they were last read.
    pub has_unread_change: bool,
    /// The stored variables to which the container itself gives other values, as they were last reported.
    pub outranked: Vec<String>,
}

impl Application<'_> {
    /// Returns once the command has ended for good, with its exit code.
    pub fn run(&mut self, processes: &mut Processes, output: &Output) -> Result<ExitCode, Failure> {
        let line = &self.arguments.command;
        let timeout = time::seconds(self.arguments.start_timeout);
        loop {
            let values = start::wait(processes, &self.store, &self.reader, self.copy.as_mut(), timeout)?;
            start::warn_of_unused_grant(&self.store);
            self.php_settings.begin(&values);
            self.has_unread_change = true;

            // Decide which variables the command gets.
            let mut overlaps = values
                .variables
                .keys()
                .any(|name| std::env::var_os(name).is_some());
            let admitted = match &self.link {
                Some(link) => environment::for_application(link, values.variables, line)
                    .inspect_err(|_| self.worker.announce_failure(values.stored_fingerprint))?,
                None => Some(values.variables),
            };
            let variables = if let Some(variables) = admitted {
                self.report_outranked(values.outranked);
                variables
            } else {
                // The container has opted out with its own variables. Web requests and cron do not see those, and
                // would still follow the link.
                self.directory.remove_link()?;
                self.link = None;
                overlaps = false;
                Variables::new()
            };

            // Start the command. Its record tells `env status` which values it has, for as long as it is held.
            self.worker.announce_launch(line);
            self.directory.finish_start();
            let _record = match &self.link {
                Some(link) if !variables.is_empty() => {
                    environment::record(link, values.fingerprint, self.store.place.data_dir(), line)
                }
                _ => None,
            };
            let began = Instant::now();
            let command = match sys::init::spawn(Command::new(&line[0]).args(&line[1..]).envs(variables)) {
                Ok(command) => command,
                Err(error) => return Ok(report_start(&line[0], &error, output)),
            };

            // Wait for its end, and start it again if it was a worker that has left for a change.
            let result = processes.wait_for(command, || self.watch_variables(overlaps));
            if let Ok(status) = result
                && !processes.is_stopping()
                && self.worker.handle_exit(&CommandExit {
                    command,
                    status,
                    lifetime: began.elapsed(),
                    stored: values.stored_fingerprint,
                })
            {
                sys::init::reclaim_terminal(command);
                processes.end_leftovers();
                if !processes.is_stopping() {
                    continue;
                }
            }

            let signs_off = result.is_ok() && self.copy.is_none();
            processes.finish(signs_off);
            return result.map(sys::exit_code);
        }
    }

    /// Is called regularly while the command runs, and reports the changes that cannot reach it.
    ///
    /// `overlaps` says whether the container itself sets any stored variable. A change may then make the two differ.
    fn watch_variables(&mut self, overlaps: bool) -> Result<(), Failure> {
        if let Some(copy) = &mut self.copy {
            let is_still_needed = copy.check_cluster(&self.reader)?;
            if !is_still_needed {
                self.copy = None;
            }
            return Ok(());
        }

        if self.link.is_none() {
            return Ok(());
        }
        let settings_use_variables = self.php_settings.look_for_names();
        if !settings_use_variables && !overlaps {
            return Ok(());
        }

        self.has_unread_change |= self.reader.has_changed();
        if self.has_unread_change
            && let Ok(values) = self.reader.read(true)
        {
            self.has_unread_change = false;
            self.php_settings.compare(&values);
            self.report_outranked(values.outranked);
        }
        if let Some(environment) = &self.reader.name {
            self.php_settings.report(environment);
        }
        Ok(())
    }

    /// Tells the log and the agent to which stored variables the container gives other values, if that list is new.
    fn report_outranked(&mut self, names: Vec<String>) {
        let Some(environment) = &self.reader.name else {
            return;
        };
        if names == self.outranked {
            return;
        }

        let (of_services, own): (Vec<_>, Vec<_>) = names
            .iter()
            .cloned()
            .partition(|name| service_links::is_set_by_service(name));
        if !own.is_empty() {
            let names = own.join(", ");
            Notice::OutrankedByContainer { environment, names }.log();
        }
        if !of_services.is_empty() {
            let names = of_services.join(", ");
            Notice::OutrankedByService { environment, names }.log();
        }

        // The note fails if /dev/shm is full, which the agent reports anyway.
        let _ = note_outranked(Tag::of(environment), &names.join(", "));
        self.outranked = names;
    }
}
