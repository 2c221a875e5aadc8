//! `cfgctl entrypoint`: runs a container's application after its agent has started, and before that signs off.

mod directory;
mod environment;
mod tree;
mod volume;
mod worker;

mod core_files;
mod reader;
mod respite;
mod server;
mod settings;
mod unguarded;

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
use cfgstore_link_usage::container;

use crate::arguments::{Connection, Entrypoint};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::local::failed;
use crate::{stderr, sys};
use application::Application;
use directory::Directory;
use outage_copy::OutageCopy;
use processes::Processes;
use reader::Reader;
use server::Server;
use settings::Settings;
use store::Store;
use worker::Worker;

/// It must run on the process's only thread, and outside a runtime.
pub fn run(connection: Connection, arguments: &Entrypoint, output: &Output) -> Result<ExitCode, Failure> {
    sys::init::become_init();
    let directory = Directory::create()?;
    let (store, mut servers) = Store::prepare(connection, arguments.group.as_deref(), &directory)?;
    let link = environment::link(arguments.environment.as_deref(), store.is_standalone)?;
    // An opt-out depends on the stored APP_ENV. Until that is known, `docker exec` must not run PHP on its defaults.
    directory.write_links(link.as_ref())?;
    container::prepare().map_err(failed(&directory.path))?;

    let name: Option<Name> = link
        .as_ref()
        .map(|it| it.environment().parse())
        .transpose()
        .map_err(Error::from)?;
    let file = arguments.outage_copy.as_ref().filter(|it| !it.is_empty());
    let copy = file.and_then(|it| open_copy(Path::new(it), name.as_ref(), &mut servers));
    let worker = Worker::new(name.clone(), arguments.restart_workers);
    let reader = Reader::new(store.socket.clone(), name)?;
    let mut processes = Processes::new(servers);
    let mut application = Application {
        arguments,
        directory: &directory,
        store,
        link,
        reader,
        copy,
        worker,
        settings: Settings::default(),
        has_unread_change: false,
        outranked: Vec::new(),
    };
    application.run(&mut processes, output)
}

/// A wrong copy must not stop a container whose cluster works.
fn open_copy(file: &Path, name: Option<&Name>, servers: &mut [Server]) -> Option<OutageCopy> {
    match OutageCopy::open(file, name, servers.first()) {
        Ok(copy) => {
            servers[0].exported_from = Some(copy.saved.cluster_id);
            Some(copy)
        }
        // The setting is not quoted, because somebody may have given it the copy's text.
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
