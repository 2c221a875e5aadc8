//! `cfgctl ui` serves the web console on this machine, with its caller's rights. A browser gets in through an address
//! with a secret code, which works once.

mod browser;

use std::io::{self, BufRead, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use cfgstore_client::{Client, Message, cause};
use cfgstore_console::{LocalConsole, Page};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::sync::mpsc;

use crate::arguments::Ui;
use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;

/// How often a background job checks whether it has the terminal again.
const TERMINAL_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub async fn run(client: &Client, ui: &Ui, output: &mut Output) -> Result<(), Failure> {
    let page = Page::load().map_err(|error| Failure::internal(Message::ending_in(&error, &error.hint())))?;
    // A wrong address or password is reported in the terminal, where it can be corrected.
    client.member_status().await?;

    let address = ui.listen.unwrap_or(([127, 0, 0, 1], ui.port).into());
    let option = if ui.listen.is_some() {
        "address for --listen"
    } else {
        "--port"
    };
    let failed = |error| {
        Failure::internal(
            cause!("cannot listen on {address}: {error}").hint(format!("choose another {option}")),
        )
    };
    let console = LocalConsole::bind(address, page, client.options())
        .await
        .map_err(failed)?;
    if !address.ip().is_loopback() {
        output.warn("the console has no TLS, so publish its port only on 127.0.0.1");
    }

    let mut signals = Signals::new()?;
    let mut lines = spawn_stdin_reader()?;
    print_new_address(&console, output)?;
    if io::stdin().is_terminal() && !output.is_json() {
        output.line("An address works once. Press Enter for a new one, or Ctrl-C to stop.")?;
    }
    // The file that leads the browser to the console stays until the command ends.
    let _link_file = if ui.no_open {
        None
    } else {
        open_browser(&console, output)?
    };

    let mut serving = pin!(console.clone().serve());
    loop {
        tokio::select! {
            // Serving never ends. Each line of input asks for a new address, and a signal stops the command.
            never = &mut serving => match never {},
            Some(()) = lines.recv() => print_new_address(&console, output)?,
            _ = signals.next() => return Ok(()),
        }
    }
}

/// Opens the console in the user's browser, if there is one. It gets a code of its own, so the printed one stays valid.
fn open_browser(console: &LocalConsole, output: &mut Output) -> Result<Option<NamedTempFile>, Failure> {
    let Some(program) = browser::find_program() else {
        return Ok(None);
    };
    match browser::open(&program, &console.new_login_url()?) {
        Ok(link_file) => Ok(Some(link_file)),
        Err(error) => {
            output.warn(&format!(
                "cannot start {program:?}: {error}; open the address yourself"
            ));
            Ok(None)
        }
    }
}

fn print_new_address(console: &LocalConsole, output: &mut Output) -> Result<(), Failure> {
    let address = console.new_login_url()?;
    output.print(
        format!("The console is at {address}"),
        json!({ "address": address }),
    )
}

/// Returns a channel that gets a message for each line of the standard input, until that ends.
fn spawn_stdin_reader() -> io::Result<mpsc::Receiver<()>> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::Builder::new().spawn(move || {
        // A background job that reads its terminal is stopped by SIGTTIN. With that signal blocked, the read only
        // fails.
        cfgstore_os::block_all_signals();
        let mut stdin = io::stdin().lock();
        loop {
            match stdin.skip_until(b'\n') {
                Ok(1..) if sender.blocking_send(()).is_ok() => {}
                // The job is in the background, and may get the terminal back later.
                Err(_) if stdin.is_terminal() => std::thread::sleep(TERMINAL_POLL_INTERVAL),
                _ => return,
            }
        }
    })?;
    Ok(lines)
}
