//! `cfgctl entrypoint`: runs a container's application after its agent has started, and before that signs off.

mod directory;
mod environment;
mod volume;

mod server;

mod processes;
mod store;

mod start;

use std::process::{Command, ExitCode};

use crate::arguments::{Connection, Entrypoint};
use crate::failure::Failure;
use crate::output::Output;
use crate::views::program::report_start;
use crate::{sys, time};
use directory::Directory;
use processes::Processes;
use store::Store;

/// It must run on the process's only thread, and outside a runtime.
pub fn run(connection: Connection, arguments: &Entrypoint, output: &Output) -> Result<ExitCode, Failure> {
    sys::init::become_init();
    let directory = Directory::create()?;
    let (store, servers) = Store::prepare(connection, arguments.group.as_deref(), &directory)?;
    let link = environment::link(arguments.environment.as_deref(), store.is_standalone)?;
    // An opt-out depends on the stored APP_ENV. Until that is known, `docker exec` must not run PHP on its defaults.
    directory.write_links(link.as_ref())?;

    let mut processes = Processes::new(servers);
    let (variables, fingerprint) = start::wait(
        &mut processes,
        &store,
        link.as_ref(),
        time::seconds(arguments.start_timeout),
    )?;
    let variables = match &link {
        Some(link) => environment::for_application(link, variables, &arguments.command)?,
        None => Some(variables),
    };
    // Web requests and cron do not see the container's variables, and would still follow the link.
    if variables.is_none() {
        directory.remove_link()?;
    }
    let variables = variables.unwrap_or_default();
    let _record = link
        .filter(|_| !variables.is_empty())
        .and_then(|it| environment::record(&it, fingerprint, store.place.data_dir(), &arguments.command));
    let mut command = Command::new(&arguments.command[0]);
    match sys::init::spawn(command.args(&arguments.command[1..]).envs(variables)) {
        Ok(application) => processes.supervise(application).map(sys::exit_code),
        Err(error) => Ok(report_start(&arguments.command[0], &error, output)),
    }
}
