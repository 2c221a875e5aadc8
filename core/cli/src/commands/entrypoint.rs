//! `cfgctl entrypoint`: runs a container's application after its agent has started, and before that signs off.

mod directory;
mod volume;

mod server;

mod processes;
mod store;

mod start;

use std::process::{Command, ExitCode};

use cfgstore_client::{cause, container};
use cfgstore_local::links::Link;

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
    let link = match arguments.environment.as_deref().map(str::trim) {
        // Compose turns a missing value into an empty one, and the application would start with its defaults.
        Some("") if !store.is_standalone => {
            let message = cause!("{} is empty", container::ENVIRONMENT_VARIABLE);
            return Err(Failure::invalid(
                message.hint("set it to a name such as shop/prod, or remove it"),
            ));
        }
        name => name.filter(|it| !it.is_empty()).map(Link::of_everything),
    };
    directory.write_links(link.as_ref())?;

    let mut processes = Processes::new(servers);
    let variables = start::wait(
        &mut processes,
        &store,
        link.as_ref(),
        time::seconds(arguments.start_timeout),
    )?;
    let mut command = Command::new(&arguments.command[0]);
    match sys::init::spawn(command.args(&arguments.command[1..]).envs(variables)) {
        Ok(application) => processes.supervise(application).map(sys::exit_code),
        Err(error) => Ok(report_start(&arguments.command[0], &error, output)),
    }
}
