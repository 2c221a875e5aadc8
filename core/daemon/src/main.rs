//! `cfgstored`: stores and serves configuration for this host or for a cluster.

mod allocator;

use std::convert::Infallible;
use std::error::Error;
use std::fmt::Debug;
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::RequireEndpoints;
use cfgstore_daemon::{Flags, Hook, Hooks, Logging, WithTraceIds};
use cfgstore_process::{Termination, TerminationSignals};
use cfgstore_server::{Agent, AgentConfig, Config, Listener, Server};
use clap::CommandFactory;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

fn main() -> ExitCode {
    if let Some(code) = cfgstore_process::write_manuals_if_asked(Flags::command, None) {
        return code;
    }
    let flags = match Flags::from_process(cfgstore_process::version!()) {
        Ok(flags) => flags,
        Err(error) => error.exit(),
    };
    let is_json = flags.logging().is_ok_and(|logging| logging.json);
    match run(flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if is_json && tracing::enabled!(tracing::Level::ERROR) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("cfgstored: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(flags: Flags) -> Result<(), Box<dyn Error>> {
    start_logging(&flags.logging()?)?;
    if let Some(file) = &flags.autostart_file {
        tracing::info!(file = %file.display(), "flags are read from a file");
    }
    if !flags.overridden.is_empty() {
        tracing::warn!(
            flags = flags.overridden.join(" "),
            "these flags are ignored because of --config-file or ETCD_CONFIG_FILE; move them into that file"
        );
    }
    if !flags.without_effect().is_empty() {
        tracing::warn!(
            flags = flags.without_effect().join(" "),
            "flags of etcd that have no effect here"
        );
    }
    cfgstore_daemon::raise_open_files_limit();
    let (agent, hooks) = (flags.agent_config()?, flags.hooks()?);
    let runtime = allocator::start_releasing().and_then(|()| cfgstore_server::runtime());
    let runtime = runtime.map_err(|error| {
        format!("no thread can be started: {error}; see ulimit -u, or TasksMax= of the unit")
    })?;
    let listeners = flags.listeners()?;
    match agent {
        Some(config) => runtime.block_on(serve_host(config, listeners, hooks))?,
        None => runtime.block_on(serve(flags.into_config()?, listeners, hooks))?,
    }
    // All required work is complete, so do not wait for background threads.
    runtime.shutdown_background();
    Ok(())
}

async fn serve(
    config: Config,
    listeners: Vec<Box<dyn Listener>>,
    hooks: Vec<Hook>,
) -> Result<(), Box<dyn Error>> {
    let mut signals = TerminationSignals::new()?;
    let server = tokio::select! {
        server = Server::start_with(config, listeners) => server?,
        Termination { name, .. } = signals.next() => return Err(format!("interrupted by {name} during startup").into()),
    };
    let _hooks = Hooks::start(hooks, server.socket(), server.data_dir(), server.registry())?;
    let serving = async {
        server.ready().await;
        if std::env::var_os(cfgstore_client::autostart::PRIVATE_BY_DEFAULT).is_some() {
            tracing::warn!("{}; {}", RequireEndpoints::WARNING, RequireEndpoints::REMEDY);
        }
        announce(
            server.data_dir(),
            server.socket(),
            &[
                ("console", server.listening().of("console")),
                ("consul", server.listening().of("consul")),
                ("dns", server.listening().of("dns")),
                ("zookeeper", server.listening().of("zookeeper")),
                ("urls", server.urls()),
            ],
        );
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        never = serving => match never {},
        Termination { name, .. } = signals.next() => tracing::info!(signal = name, "shutting down"),
        reason = server.displaced() => {
            server.shutdown().await;
            return Err(reason.into());
        }
        // Exit with status 0, like etcd: the removal was intentional, and a supervisor should not restart the
        // process.
        () = server.removed() => tracing::warn!(
            "shutting down: this member was removed from its cluster. Its data directory can no longer be used: \
             remove it before a new member is started there"
        ),
    }
    tokio::select! {
        () = server.shutdown() => Ok(()),
        Termination { name, .. } = signals.next() => Err(format!("shutdown aborted by a second signal, {name}").into()),
    }
}

/// Runs an agent until a signal arrives.
async fn serve_host(
    config: AgentConfig,
    listeners: Vec<Box<dyn Listener>>,
    hooks: Vec<Hook>,
) -> Result<(), Box<dyn Error>> {
    let mut signals = TerminationSignals::new()?;
    let agent = tokio::select! {
        agent = Agent::start_with(config, listeners) => agent?,
        Termination { name, .. } = signals.next() => return Err(format!("interrupted by {name} during startup").into()),
    };
    let _hooks = Hooks::start(hooks, agent.socket(), agent.data_dir(), agent.registry())?;
    let serving = async {
        announce(
            agent.data_dir(),
            agent.socket(),
            &[
                ("consul", agent.listening().of("consul")),
                ("dns", agent.listening().of("dns")),
                ("endpoints", agent.endpoints()),
            ],
        );
        signals.next().await.name
    };
    let name = tokio::select! {
        // An agent that has already been refused must not report that it is ready.
        biased;
        reason = agent.gave_up() => {
            agent.shutdown().await;
            return Err(reason.into());
        }
        name = serving => name,
    };
    tracing::info!(signal = name, "shutting down");
    tokio::select! {
        () = agent.shutdown() => Ok(()),
        Termination { name, .. } = signals.next() => Err(format!("shutdown aborted by a second signal, {name}").into()),
    }
}

fn start_logging(logging: &Logging) -> Result<(), Box<dyn Error>> {
    let filter: Targets = logging
        .filter
        .parse()
        .map_err(|error| format!("--log-level: {error}"))?;
    // These modules log every rejected request as an error, also during a normal stop. The caller receives the
    // error too and decides whether it matters.
    let filter = filter.with_target("openraft::raft::", LevelFilter::OFF);
    let (output, is_terminal) = if logging.stdout {
        (
            BoxMakeWriter::new(std::io::stdout),
            std::io::stdout().is_terminal(),
        )
    } else {
        (
            BoxMakeWriter::new(std::io::stderr),
            std::io::stderr().is_terminal(),
        )
    };
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(is_terminal && !logging.json)
        .with_writer(output);
    let lines = match logging.json {
        true => lines
            .json()
            .flatten_event(true)
            .map_event_format(WithTraceIds)
            .boxed(),
        false => lines.boxed(),
    };
    tracing_subscriber::registry()
        .with(lines)
        .with(SkipRepeatedOutages)
        .with(filter)
        .init();
    Ok(())
}

/// Drops openraft's message about each failed call to a member that is known to be unreachable.
struct SkipRepeatedOutages;

impl<S: Subscriber> Layer<S> for SkipRepeatedOutages {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let mut repeated = false;
        if event.metadata().target().starts_with("openraft") {
            event.record(&mut |_: &Field, value: &dyn Debug| {
                repeated |= format!("{value:?}").contains(cfgstore_replica::ALREADY_LOGGED);
            });
        }
        !repeated
    }
}

/// Prints the line on stdout that signals readiness to the parent process.
fn announce(data_dir: &Path, socket: &Path, addresses: &[(&str, &[String])]) {
    let urls = addresses
        .iter()
        .flat_map(|(_, urls)| urls.iter().cloned())
        .collect::<Vec<_>>();
    // Existing scripts wait for this etcd message.
    tracing::info!(socket = %socket.display(), addresses = urls.join(","), "ready to serve client requests");
    let mut line = format!(
        "cfgstored {} serving: data_dir={} socket={}",
        env!("CARGO_PKG_VERSION"),
        data_dir.display(),
        socket.display()
    );
    for (what, urls) in addresses.iter().filter(|(_, urls)| !urls.is_empty()) {
        line.push_str(&format!(" {what}={}", urls.join(",")));
    }
    line.push('\n');
    // Use a single write, and ignore a closed pipe.
    let mut stdout = std::io::stdout().lock();
    let _ = stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush());
}
