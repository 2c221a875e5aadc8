//! Makes a call for shell completion, to the store that the incomplete command line selects with options such as
//! --endpoints or --context. Every failure only means that there are no candidates.

use std::sync::mpsc;
use std::time::Duration;

use cfgstore_client::{Client, Result};
use clap::{Args, Command, FromArgMatches};

use crate::arguments::Connection;

/// How long the store may take. It is short, because the shell is frozen while it waits.
const CALL_TIMEOUT: Duration = Duration::from_millis(700);

/// Makes a call to the store that the command line `words` selects. Returns `None` if it fails or takes too long.
pub fn call_with_timeout<T: Send + 'static>(
    words: &[String],
    call: impl AsyncFnOnce(&Client) -> Result<T> + Send + 'static,
) -> Option<T> {
    let words = words.to_vec();
    let (sender, receiver) = mpsc::channel();
    // A timeout of the client would not cover a file or a name lookup that blocks. The thread ends with the process.
    let _ = std::thread::Builder::new().spawn(move || sender.send(connect_and_call(&words, call)));
    receiver.recv_timeout(CALL_TIMEOUT).ok()?
}

fn connect_and_call<T>(words: &[String], call: impl AsyncFnOnce(&Client) -> Result<T>) -> Option<T> {
    let mut connection = parse_connection_options(words)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    // The scripts redirect standard input, so no password is requested.
    runtime.block_on(async {
        // Completion has neither a command nor a subcommand.
        let no_command = ["", ""];
        crate::contexts::apply_login(&mut connection, no_command)
            .await
            .ok()?;
        let connection = crate::clients::apply_host_settings(connection).ok()?;
        let client = crate::clients::connect_without_starting(&connection).ok()?;
        call(&client).await.ok()
    })
}

/// Parses the connection options of a command line whose other parts may be incomplete.
fn parse_connection_options(words: &[String]) -> Option<Connection> {
    let command = Connection::augment_args(Command::new("cfgctl")).no_binary_name(true);

    // clap would refuse the whole line, so it gets only the options that it knows from `Connection`.
    let mut options = Vec::new();
    let mut words = words.iter().take_while(|word| *word != "--");
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--") else {
            continue;
        };
        let (name, value) = flag
            .split_once('=')
            .map_or((flag, None), |(name, value)| (name, Some(value)));
        let known_option = command.get_arguments().find(|option| {
            option
                .get_long_and_visible_aliases()
                .is_some_and(|names| names.contains(&name))
        });
        match known_option {
            Some(option) if option.get_action().takes_values() => {
                let value = value.or_else(|| words.next().map(String::as_str))?;
                options.push(format!("--{name}={}", expand_tilde(value)));
            }
            Some(_) => options.push(word.clone()),
            None => {}
        }
    }

    // `flag eval` has its own --context, whose JSON value holds attributes and names no store.
    options.retain(|option| !option.starts_with("--context={"));

    let matches = command.try_get_matches_from(options).ok()?;
    let mut connection = Connection::from_arg_matches(&matches).ok()?;
    crate::clients::prefer_data_dir(&mut connection, &matches);
    Some(connection)
}

/// Expands a leading `~/`, as the shell would do when it runs the command.
fn expand_tilde(value: &str) -> String {
    match (value.strip_prefix("~/"), std::env::var("HOME")) {
        (Some(path), Ok(home)) => format!("{home}/{path}"),
        _ => value.to_owned(),
    }
}
