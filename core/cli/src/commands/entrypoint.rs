//! `cfgctl entrypoint`: the first process of a container, and the parent of its `cfgstored` and of its application.
//!
//! It starts the server, waits until the application's variables can be read, and runs the application with them.
//! Meanwhile it passes on signals and restarts a crashed server. The server stops last, so that it can tell
//! the cluster that this container has ended.
//!
//! The variables come from an *environment*, a named set of variables in the store, such as `shop/prod`. The server is
//! either a standalone store or an *agent*, which keeps a local copy of a cluster's store.

// Each module imports only the groups before its own.
mod directory;
mod tree;
mod volume;
mod wording;

mod environment;
mod worker;

mod core_files;
mod draining;
mod reader;
mod server;

mod cluster_wait;
mod hold_wait;
mod settings;
mod signals;

mod outage_copy;
mod processes;
mod store;

mod start;

mod application;

use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::Error;
use cfgstore_client::environment::Name;
use cfgstore_link_values::notes::create_container_page;

use crate::arguments::{Connection, Entrypoint};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::local::path_failure;
use crate::{stderr, sys};
use application::Application;
use directory::ContainerDirectory;
use outage_copy::OutageCopy;
use processes::Processes;
use reader::VariableReader;
use server::Server;
use settings::PhpSettings;
use store::ContainerStore;
use worker::WorkerReports;

/// Runs the container until its command has ended. This must be called on the process's only thread, and outside an
/// async runtime.
pub fn run(connection: Connection, arguments: &Entrypoint, output: &Output) -> Result<ExitCode, Failure> {
    sys::init::become_init();
    let directory = ContainerDirectory::create()?;
    let (store, mut servers) = ContainerStore::prepare(connection, arguments.group.as_deref(), &directory)?;

    // The *link* is the setting by which PHP's extension gives the environment's variables to every script in the
    // container. It is written before the store is up, so that PHP in an early `docker exec` does not run on the
    // application's defaults. It is removed later if the container turns out to opt out of the variables. That decision
    // needs the stored APP_ENV, which cannot be read yet.
    let link = environment::parse_link(arguments.environment.as_deref(), store.is_standalone)?;
    directory.write_links(link.as_ref())?;
    create_container_page().map_err(path_failure(&directory.path))?;

    let name: Option<Name> = match &link {
        Some(link) => Some(link.environment().parse().map_err(Error::from)?),
        None => None,
    };
    let copy_file = arguments.outage_copy.as_ref().filter(|file| !file.is_empty());
    let outage_copy =
        copy_file.and_then(|file| open_outage_copy(Path::new(file), name.as_ref(), &mut servers));

    let worker = WorkerReports::new(name.clone(), &arguments.command);
    let reader = VariableReader::new(store.socket.clone(), name)?;
    let mut processes = Processes::new(servers);
    let mut application = Application {
        arguments,
        directory: &directory,
        store,
        link,
        reader,
        outage_copy,
        worker,
        php_settings: PhpSettings::default(),
        has_unread_change: false,
        shadowed: Vec::new(),
    };
    application.run(&mut processes, output)
}

/// Opens the exported copy from which the container can start during an outage. A wrong file gives only a warning,
/// because it must not stop a container whose cluster works.
fn open_outage_copy(file: &Path, name: Option<&Name>, servers: &mut [Server]) -> Option<OutageCopy> {
    match OutageCopy::open(file, name, servers.first()) {
        Ok(outage_copy) => {
            // `open` has checked that the first server exists, and is an agent.
            servers[0].exported_from = Some(outage_copy.exported.cluster_id);
            Some(outage_copy)
        }
        // The message does not quote the value of CFGSTORE_OUTAGE_COPY. Somebody may have set it to the copy's text,
        // with its secrets, in place of a path.
        Err(reason) => {
            stderr::say(&format!(
                "warning: the file in CFGSTORE_OUTAGE_COPY is refused: {reason}"
            ));
            stderr::hint(
                "to start during an outage, mount the output of `cfgctl env export ENV --outage-copy` there",
            );
            None
        }
    }
}
