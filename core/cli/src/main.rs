//! `cfgctl`, the command line of cfgstore.
//!
//! `commands/` has the commands, `steps/` the calls that they share, and `print/` the output that needs none. Every
//! writing command ends in `steps/check.rs`. Whatever concerns a site's files and processes is in `cfgstore_site`.

// Each module imports only the groups before its own, also inside the folders. See `core/common/tests/order.rs`.
mod command_line;
mod retry;
mod server_process;
mod stderr;
mod sys;
mod time;
mod value;

mod arguments;
mod failure;

// What a command reads and writes.
mod input;
mod login;
mod output;
mod prefixes;
mod question;
mod security;
mod signals;

// How it reaches a store, and shows its progress.
mod clients;

mod contexts;
mod joined;
mod progress;

mod endpoints;
mod print;

mod steps;

mod completion;

mod commands;

use std::process::ExitCode;

use clap::FromArgMatches;

use crate::arguments::{Arguments, BackupCommand, Command, SnapshotCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::wrong_store;

fn main() -> ExitCode {
    if let Some(code) = cfgstore_process::write_manuals_if_asked(arguments::command, Some(completion::script))
    {
        return code;
    }
    if let Some(code) = completion::complete_if_asked() {
        return code;
    }
    let matches = arguments::parse(cfgstore_process::version!());
    let mut arguments = Arguments::from_arg_matches(&matches)
        .unwrap_or_else(|error| error.format(&mut arguments::command()).exit());
    let is_restore = matches!(arguments.command, Command::Snapshot(SnapshotCommand::Restore(_)));
    if clients::prefer_data_dir(&mut arguments.connection, &matches) && !is_restore {
        stderr::say("note: --data-dir overrides $CFGSTORE_ENDPOINTS; add --endpoints to use both");
    }
    if arguments.connection.main_server {
        arguments.connection.data_dir = wrong_store::main_server_data_dir();
    }
    let mut output = Output::new(arguments.json);
    if let Command::Entrypoint(entrypoint) = &arguments.command {
        let ended = commands::entrypoint::run(arguments.connection, entrypoint, &output);
        return ended.unwrap_or_else(|failure| failure.report(output.is_json()));
    }
    // One thread: a command waits for one thing at a time.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::new(&format!("cannot set up: {error}")).report(output.is_json()),
    };
    let (name, inner) = matches.subcommand().unwrap_or(("", &matches));
    let names = match &arguments.command {
        // Unlike the rest of `backup`, these choose their store like any write, or need none.
        Command::Backup(BackupCommand::Restore(it)) if it.prefix.is_some() => ["apply", ""],
        Command::Backup(BackupCommand::Verify(it)) if it.file.is_some() => ["snapshot", "status"],
        _ => [name, inner.subcommand_name().unwrap_or_default()],
    };
    let run = async {
        let login = contexts::apply_login(&mut arguments.connection, names).await?;
        let patience = time::seconds(arguments.connection.timeout);
        let doubt = wrong_store::describe(arguments.connection.clone(), name);
        let mut result = commands::run(arguments, &mut output).await;
        if let Some(doubt) = doubt {
            result = result
                .inspect(|_| stderr::say(&format!("warning: {doubt}")))
                .map_err(|it| it.in_wrong_store(doubt));
        }
        // A refused handshake does not say that the login has ended.
        if let Some(login) = login.filter(|_| result.as_ref().is_err_and(Failure::is_refused_handshake)) {
            login.refresh(std::time::Duration::ZERO, patience).await?;
        }
        result
    };
    match runtime.block_on(run) {
        Ok(code) => code,
        Err(failure) => failure.report(output.is_json()),
    }
}
