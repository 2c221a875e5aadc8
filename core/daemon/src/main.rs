//! `cfgstored`: stores and serves configuration for this host or for a cluster.

mod allocator;

use std::error::Error;
use std::fmt::Debug;
use std::io::IsTerminal;
use std::process::ExitCode;

use cfgstore_daemon::{Flags, Logging, WithTraceIds};
use clap::CommandFactory;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

fn main() -> ExitCode {
    // The build runs the program in a special mode to generate its manual pages.
    if let Some(code) = cfgstore_process::write_manuals_if_asked(Flags::command, None) {
        return code;
    }
    let flags = match Flags::from_process(cfgstore_process::version!()) {
        Ok(flags) => flags,
        Err(error) => error.exit(),
    };

    // A log in JSON gets the final error as one of its lines, so that it stays parseable.
    let is_json = flags.logging().is_ok_and(|logging| logging.json);
    match run(flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if is_json && tracing::enabled!(tracing::Level::ERROR) => {
            tracing::error!("{error}");
            cfgstore_daemon::exit_code(&*error)
        }
        Err(error) => {
            eprintln!("cfgstored: {error}");
            cfgstore_daemon::exit_code(&*error)
        }
    }
}

fn run(flags: Flags) -> Result<(), Box<dyn Error>> {
    start_logging(&flags.logging()?)?;
    log_flag_sources(&flags);
    cfgstore_daemon::raise_open_files_limit();

    // Both steps start threads: one that returns free memory to the system, and those of the runtime.
    let runtime = allocator::start_releasing().and_then(|()| cfgstore_server_base::runtime::runtime());
    let runtime = runtime.map_err(|error| {
        format!("no thread can be started: {error}; see ulimit -u, or TasksMax= of the unit")
    })?;
    runtime.block_on(cfgstore_daemon::serve(flags))?;
    // All required work is complete, so do not wait for background threads.
    runtime.shutdown_background();
    Ok(())
}

/// Logs where the flags come from, and which of the given settings have no effect.
fn log_flag_sources(flags: &Flags) {
    if let Some(file) = &flags.autostart_file {
        tracing::info!(file = %file.display(), "flags are read from a file");
    }
    if !flags.overridden.is_empty() {
        tracing::warn!(
            flags = flags.overridden.join(" "),
            "these flags are ignored because of --config-file or ETCD_CONFIG_FILE; move them into that file"
        );
    }
    if let Some((cause, remedy)) = &flags.ignored_variables {
        tracing::warn!("{cause}; {remedy}");
    }
    if !flags.without_effect().is_empty() {
        tracing::warn!(
            flags = flags.without_effect().join(" "),
            "flags of etcd that have no effect here"
        );
    }
}

fn start_logging(logging: &Logging) -> Result<(), Box<dyn Error>> {
    let filter: Targets = logging
        .filter
        .parse()
        .map_err(|error| format!("--log-level: {error}"))?;
    // A misspelt level, such as `--log-level warning`, is a valid filter, because it is taken for the name of a module.
    // Warn if the whole filter is one such name.
    let only_module = filter.iter().find(|(module, _)| *module == logging.filter);
    if let Some((word, _)) = only_module
        && !logging.json
    {
        eprintln!(
            "cfgstored: warning: --log-level {word:?} is not debug, info, warn or error, so only a module of that name logs"
        );
    }
    let filter = with_whole_server(filter);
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
    let lines = if logging.json {
        lines
            .json()
            .flatten_event(true)
            .map_event_format(WithTraceIds)
            .boxed()
    } else {
        lines.boxed()
    };

    tracing_subscriber::registry()
        .with(lines)
        .with(SkipRepeatedOutages)
        .with(filter)
        .init();
    Ok(())
}

/// Extends what a filter says about `cfgstore_server`, or one of its modules, to the server's other crates.
fn with_whole_server(filter: Targets) -> Targets {
    let mut extended = filter.clone();
    for (target, level) in &filter {
        let Some(module) = target.strip_prefix("cfgstore_server") else {
            continue;
        };
        for name in ["cfgstore_host", "cfgstore_server_base"] {
            extended = extended.with_target(format!("{name}{module}"), level);
        }
    }
    extended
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
