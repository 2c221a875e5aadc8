//! Runs the container's command, and runs it again if it is a worker that has left for a change.

use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::{Duration, Instant};

use cfgstore_links::Link;
use cfgstore_os::service_links;
use cfgstore_usage::container::{MainWorker, Stage, note_outranked};
use cfgstore_usage::{Fingerprint, Tag, Values};

use super::directory::Directory;
use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::Reader;
use super::store::Store;
use super::{environment, start};
use crate::arguments::Entrypoint;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::program::report_start;
use crate::{stderr, sys, time};

/// A worker that ends sooner has probably not got along with its values.
const TRIAL: Duration = Duration::from_secs(60);

pub struct Application<'a> {
    pub arguments: &'a Entrypoint,
    pub directory: &'a Directory,
    pub store: Store,
    pub link: Option<Link>,
    pub reader: Reader,
    /// `None` once the container has better values.
    pub copy: Option<OutageCopy>,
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
            let mut overlaps = found.variables.keys().any(|it| std::env::var_os(it).is_some());
            let variables = match &self.link {
                Some(link) => environment::for_application(link, found.variables, line)
                    .inspect_err(|_| self.announce(Stage::Failed, found.stored))?,
                None => Some(found.variables),
            };
            // Web requests and cron do not see the container's variables, and would still follow the link.
            if variables.is_none() {
                self.directory.remove_link()?;
                (self.link, overlaps) = (None, false);
            } else {
                self.report_outranked(found.outranked);
            }
            self.directory.finish_start();
            let variables = variables.unwrap_or_default();
            let linked = self.link.as_ref().filter(|_| !variables.is_empty());
            let _record = linked
                .and_then(|it| environment::record(it, found.recorded, self.store.place.data_dir(), line));
            // PHP announces a worker at once, but a start script may first spend seconds on a value, and then fail.
            if !line.iter().any(|it| {
                Path::new(it)
                    .file_name()
                    .is_some_and(|name| name.as_encoded_bytes().starts_with(b"php"))
            }) {
                self.announce(Stage::Starting, Fingerprint::NONE);
            }
            let began = Instant::now();
            let command = match sys::init::spawn(Command::new(&line[0]).args(&line[1..]).envs(variables)) {
                Ok(command) => command,
                Err(error) => return Ok(report_start(&line[0], &error, output)),
            };
            let result = processes.wait_for(command, || self.follow(overlaps));
            if let Ok(status) = result
                && !processes.is_stopping()
                && self.judge_exit(status, began.elapsed(), found.stored)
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
        } else if overlaps
            && self.reader.has_changed()
            && let Ok(found) = self.reader.read(true)
        {
            self.report_outranked(found.outranked);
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

    /// Speaks for the command, if it is known to be a worker.
    fn announce(&self, stage: Stage, fingerprint: Fingerprint) {
        let is_worker = self.arguments.restart_workers || MainWorker::read().is_some();
        if let Some(name) = self.reader.name.as_ref().filter(|_| is_worker) {
            MainWorker {
                stage,
                values: Values {
                    tag: Tag::of(name),
                    fingerprint,
                },
            }
            .announce();
        }
    }

    /// Returns whether to start the command again. Otherwise the agent's last report says whether it was a worker that failed.
    fn judge_exit(&self, status: ExitStatus, lifetime: Duration, stored: Fingerprint) -> bool {
        let of_worker = MainWorker::read().filter(|it| it.0.values.fingerprint != Fingerprint::NONE);
        let (stage, restarts) = (of_worker.map(|it| it.0.stage), self.arguments.restart_workers);
        if stage == Some(Stage::Leaving) && status.success() {
            if !restarts {
                stderr::say(
                    "warning: the container ends, because its worker has left for a change; set CFGSTORE_RESTART_WORKERS=1, since `--restart on-failure` would not start it again, and Kubernetes only after growing delays",
                );
            }
            self.announce(Stage::Starting, Fingerprint::NONE);
            return restarts;
        }
        // Laravel's worker exits with 0 if its database refuses the login.
        if lifetime < TRIAL && (!status.success() || restarts && stage == Some(Stage::Starting)) {
            self.announce(Stage::Failed, stored);
        }
        false
    }
}
