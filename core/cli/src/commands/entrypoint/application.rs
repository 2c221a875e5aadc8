//! Runs the container's command, and runs it again if it is a worker that has left for a change.

use std::process::{Command, ExitCode};
use std::time::Instant;

use cfgstore_link_usage::Tag;
use cfgstore_link_usage::container::note_outranked;
use cfgstore_links::Link;
use cfgstore_os::service_links;

use super::directory::Directory;
use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::Reader;
use super::settings::Settings;
use super::store::Store;
use super::worker::{Exit, Worker};
use super::{environment, start};
use crate::arguments::Entrypoint;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::program::report_start;
use crate::{stderr, sys, time};

pub struct Application<'a> {
    pub arguments: &'a Entrypoint,
    pub directory: &'a Directory,
    pub store: Store,
    pub link: Option<Link>,
    pub reader: Reader,
    /// `None` once the container has better values.
    pub copy: Option<OutageCopy>,
    pub worker: Worker,
    pub settings: Settings,
    /// Whether the variables may have changed since they were last read.
    pub has_unread_change: bool,
    /// The last list of [`note_outranked`].
    pub outranked: Vec<String>,
}

impl Application<'_> {
    pub fn run(&mut self, processes: &mut Processes, output: &Output) -> Result<ExitCode, Failure> {
        let (line, timeout) = (
            &self.arguments.command,
            time::seconds(self.arguments.start_timeout),
        );
        loop {
            let found = start::wait(processes, &self.store, &self.reader, self.copy.as_mut(), timeout)?;
            start::warn_of_unused_grant(&self.store);
            self.settings.begin(&found);
            self.has_unread_change = true;
            let mut overlaps = found.variables.keys().any(|it| std::env::var_os(it).is_some());
            let variables = match &self.link {
                Some(link) => environment::for_application(link, found.variables, line)
                    .inspect_err(|_| self.worker.announce_failure(found.stored))?,
                None => Some(found.variables),
            };
            // Web requests and cron do not see the container's variables, and would still follow the link.
            if variables.is_none() {
                self.directory.remove_link()?;
                (self.link, overlaps) = (None, false);
            } else {
                self.report_outranked(found.outranked);
            }
            self.worker.announce_launch(line);
            self.directory.finish_start();
            let variables = variables.unwrap_or_default();
            let linked = self.link.as_ref().filter(|_| !variables.is_empty());
            let _record = linked
                .and_then(|it| environment::record(it, found.recorded, self.store.place.data_dir(), line));
            let began = Instant::now();
            let command = match sys::init::spawn(Command::new(&line[0]).args(&line[1..]).envs(variables)) {
                Ok(command) => command,
                Err(error) => return Ok(report_start(&line[0], &error, output)),
            };
            let result = processes.wait_for(command, || self.follow(overlaps));
            if let Ok(status) = result
                && !processes.is_stopping()
                && self.worker.judge(&Exit {
                    command,
                    status,
                    lifetime: began.elapsed(),
                    stored: found.stored,
                })
            {
                sys::init::reclaim_terminal(command);
                processes.end_leftovers();
                if !processes.is_stopping() {
                    continue;
                }
            }
            processes.finish(result.is_ok() && self.copy.is_none());
            return result.map(sys::exit_code);
        }
    }

    /// `overlaps` says whether the container sets any stored variable, which a change may then make differ.
    fn follow(&mut self, overlaps: bool) -> Result<(), Failure> {
        if let Some(copy) = &mut self.copy {
            if !copy.follow(&self.reader)? {
                self.copy = None;
            }
            return Ok(());
        }
        if self.link.is_none() || !self.settings.look_for_names() && !overlaps {
            return Ok(());
        }

        self.has_unread_change |= self.reader.has_changed();
        if self.has_unread_change
            && let Ok(found) = self.reader.read(true)
        {
            self.has_unread_change = false;
            self.settings.compare(&found);
            self.report_outranked(found.outranked);
        }
        if let Some(environment) = &self.reader.name {
            self.settings.report(environment);
        }
        Ok(())
    }

    fn report_outranked(&mut self, names: Vec<String>) {
        let Some(environment) = self.reader.name.as_ref().filter(|_| names != self.outranked) else {
            return;
        };
        let list = names.join(", ");
        let (of_services, own): (Vec<_>, Vec<_>) = names
            .iter()
            .cloned()
            .partition(|name| service_links::is_set_by_service(name));
        if !own.is_empty() {
            stderr::say(&format!(
                "warning: the container's own {} differs from {environment}, and its commands and workers keep that; remove its env_file, envFrom or those variables",
                own.join(", ")
            ));
        }
        if !of_services.is_empty() {
            stderr::say(&format!(
                "warning: Kubernetes sets {} for a Service, and the container's commands and workers get that instead of the value in {environment}; {}",
                of_services.join(", "),
                service_links::ADVICE
            ));
        }
        // With a full /dev/shm, the agent reports that instead.
        let _ = note_outranked(Tag::of(environment), &list);
        self.outranked = names;
    }
}
