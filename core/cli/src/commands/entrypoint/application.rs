//! Runs a container's command with its stored variables, and watches those while it runs.
//!
//! A stored variable is shadowed if the container was started with another value for it. PHP's commands are then refused.

use std::process::{Command, ExitCode};
use std::time::Instant;

use cfgstore_link_values::EnvironmentTag;
use cfgstore_link_values::notes::{ContainerFact, save_facts};
use cfgstore_links::Link;

use super::directory::ContainerDirectory;
use super::environment::Variables;
use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::VariableReader;
use super::settings::PhpSettings;
use super::store::ContainerStore;
use super::wording::Notice;
use super::worker::{CommandExit, WorkerReports};
use super::{environment, start};
use crate::arguments::Entrypoint;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::program::report_failed_start;
use crate::{sys, time};

/// The container's command, and the state that is needed to start and watch it.
pub struct Application<'a> {
    pub arguments: &'a Entrypoint,
    pub directory: &'a ContainerDirectory,
    pub store: ContainerStore,
    /// The setting by which PHP's extension gives the environment's variables to every script in the container. It is
    /// `None` if the container names no environment, or has opted out of it.
    pub link: Option<Link>,
    pub reader: VariableReader,
    /// The file from `cfgctl env export --outage-copy`, from which the container can start while the cluster is down.
    /// `None` if there is no such file, or once it is no longer needed.
    pub outage_copy: Option<OutageCopy>,
    pub worker: WorkerReports,
    pub php_settings: PhpSettings,
    /// Whether the variables may have changed since they were last read.
    pub has_unread_change: bool,
    /// The stored variables to which the container itself gives other values, as they were last reported.
    pub shadowed: Vec<String>,
}

impl Application<'_> {
    /// Returns once the command has ended, with its exit code.
    pub fn run(&mut self, processes: &mut Processes, output: &Output) -> Result<ExitCode, Failure> {
        let command_line = &self.arguments.command;
        let timeout = time::seconds(self.arguments.start_timeout);
        let values = start::wait_for_variables(
            processes,
            &self.store,
            &self.reader,
            self.outage_copy.as_mut(),
            timeout,
        )?;
        start::warn_of_unused_grant(&self.store);
        self.php_settings.record_start(&values);
        // Make `watch_variables` read the variables at least once.
        self.has_unread_change = true;

        // Decide which variables the command gets.
        let mut sets_stored_names = !values.shadowed.is_empty();
        if self.link.is_some() {
            self.directory
                .write_variables(&values.container, self.arguments.group.as_deref())?;
        }
        let command_variables = match &self.link {
            Some(link) => {
                environment::variables_for_command(link, values.variables, &values.shadowed, command_line)
                    .inspect_err(|_| self.worker.announce_failure(values.stored_fingerprint))?
            }
            None => Some(values.variables),
        };
        let variables = if let Some(variables) = command_variables {
            self.report_shadowed(values.shadowed);
            if let Some(environment) = &self.reader.name
                && !values.leftovers.is_empty()
            {
                let names = cfgstore_common::join_abbreviated(values.leftovers);
                Notice::LeftoverInContainer { environment, names }.log();
            }
            variables
        } else {
            // The container has opted out of the stored variables, for example by its own APP_ENV. Web requests and
            // cron jobs do not see the container's variables, and would still get the stored ones. So the link is
            // removed.
            self.directory.remove_link()?;
            self.link = None;
            sets_stored_names = false;
            Variables::new()
        };

        // Start the command. Until `_record` is dropped, it tells `env status` which values the command has.
        self.worker.announce_launch(command_line);
        self.directory.finish_start();
        let _record = match &self.link {
            Some(link) if !variables.is_empty() => environment::create_usage_record(
                link,
                values.fingerprint,
                self.store.runtime_paths.data_dir(),
                command_line,
            ),
            _ => None,
        };
        let started_at = Instant::now();
        let command = match sys::init::spawn(
            Command::new(&command_line[0])
                .args(&command_line[1..])
                .envs(variables),
        ) {
            Ok(command) => command,
            Err(error) => return Ok(report_failed_start(&command_line[0], &error, output)),
        };

        let result = processes.supervise(command, || self.watch_variables(sets_stored_names));
        if let Ok(status) = result
            && !processes.is_stopping()
        {
            let exit = CommandExit {
                command,
                status,
                lifetime: started_at.elapsed(),
                stored: values.stored_fingerprint,
                has_conflicts: !self.shadowed.is_empty(),
            };
            let is_connected = true;
            let read_stored = || Some(self.reader.read(is_connected).ok()?.stored_fingerprint);
            self.worker.announce_exit(&exit, read_stored);
        }

        // The agent's sign-off from the cluster is not worth waiting for after a failure, or while the
        // container still runs on the outage copy.
        let should_sign_off = result.is_ok() && self.outage_copy.is_none();
        processes.stop_application(should_sign_off);
        result.map(sys::exit_code)
    }

    /// Reports changes of stored variables that cannot reach the running command. It is called regularly.
    ///
    /// `sets_stored_names` says whether the container was started with shadowed variables, which a change may resolve.
    fn watch_variables(&mut self, sets_stored_names: bool) -> Result<(), Failure> {
        // While the container runs on the outage copy, only watch for the cluster's return.
        if let Some(outage_copy) = &mut self.outage_copy {
            let is_still_needed = outage_copy.check_cluster(&self.reader)?;
            if !is_still_needed {
                self.outage_copy = None;
            }
            return Ok(());
        }

        if self.link.is_none() {
            return Ok(());
        }
        // Reading is worthwhile only if PHP's configuration uses a variable as `${NAME}`, or if one can be shadowed.
        let settings_use_variables = self.php_settings.collect_names();
        if !settings_use_variables && !sets_stored_names {
            return Ok(());
        }

        self.has_unread_change |= self.reader.has_changed();
        let is_connected = true;
        if self.has_unread_change
            && let Ok(values) = self.reader.read(is_connected)
        {
            self.has_unread_change = false;
            self.php_settings.compare_with(&values);
            self.report_shadowed(values.shadowed);
        }
        if let Some(environment) = &self.reader.name {
            self.php_settings.report(environment);
        }
        Ok(())
    }

    /// Reports the `names` of the shadowed variables to the log and to the agent (the container's `cfgstored`), unless
    /// the list is the same as last time.
    fn report_shadowed(&mut self, names: Vec<String>) {
        let Some(environment) = &self.reader.name else {
            return;
        };
        if names == self.shadowed {
            return;
        }

        if !names.is_empty() {
            let names = names.join(", ");
            Notice::ShadowedByContainer { environment, names }.log();
        }

        // The note for the agent is in shared memory. It fails if /dev/shm is full, which the agent reports anyway.
        let fact = ContainerFact::OwnVariables {
            tag: EnvironmentTag::of(environment),
            names: names.join(", "),
        };
        let _ = save_facts(Some(environment), [fact]);
        self.shadowed = names;
    }
}
