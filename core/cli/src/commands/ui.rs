//! `cfgctl ui`, which serves the web console with its caller's rights.

mod browser;

use std::io::{self, BufRead, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use cfgstore_client::Client;
use cfgstore_console::{Local, Page};
use serde_json::json;
use tokio::sync::mpsc;

use crate::arguments::Ui;
use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;

/// How often a background job checks whether it has the terminal again.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(500);

pub async fn run(client: &Client, ui: &Ui, output: &mut Output) -> Result<(), Failure> {
    let page = Page::load().map_err(|error| Failure::new(&error.to_string()))?;
    // A wrong address or password is reported in the terminal, where it can be corrected.
    client.member_status().await?;
    let address = ui.listen.unwrap_or(([127, 0, 0, 1], ui.port).into());
    let option = ui.listen.map_or("--port", |_| "address for --listen");
    let failed = |error| {
        Failure::new(&format!(
            "cannot listen on {address}: {error}; choose another {option}"
        ))
    };
    let console = Local::bind(address, page, client.options())
        .await
        .map_err(failed)?;
    if !address.ip().is_loopback() {
        output.warn("the console has no TLS, so publish its port only on 127.0.0.1");
    }
    let (mut signals, mut lines) = (Signals::new()?, lines_of_stdin()?);
    print_address(&console, output)?;
    if io::stdin().is_terminal() && !output.is_json() {
        output.line("An address works once. Press Enter for a new one, or Ctrl-C to stop.")?;
    }
    // The browser gets a code of its own, so the printed one stays valid.
    let _link = match browser::find().filter(|_| !ui.no_open) {
        Some(program) => browser::open(&program, &console.new_address()?)
            .inspect_err(|error| {
                output.warn(&format!(
                    "cannot start {program:?}: {error}; open the address yourself"
                ))
            })
            .ok(),
        None => None,
    };
    let mut serving = pin!(console.clone().serve());
    loop {
        tokio::select! {
            never = &mut serving => match never {},
            Some(()) = lines.recv() => print_address(&console, output)?,
            _ = signals.next() => return Ok(()),
        }
    }
}

fn print_address(console: &Local, output: &mut Output) -> Result<(), Failure> {
    let address = console.new_address()?;
    output.print(
        format!("The console is at {address}"),
        json!({ "address": address }),
    )
}

/// Reports each line of the standard input, until that ends.
fn lines_of_stdin() -> io::Result<mpsc::Receiver<()>> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::Builder::new().spawn(move || {
        // In a background job, the read then fails instead of stopping the process with SIGTTIN.
        cfgstore_os::block_all_signals();
        let mut stdin = io::stdin().lock();
        loop {
            match stdin.skip_until(b'\n') {
                Ok(1..) if sender.blocking_send(()).is_ok() => {}
                Err(_) if stdin.is_terminal() => std::thread::sleep(BACKGROUND_PAUSE),
                _ => return,
            }
        }
    })?;
    Ok(lines)
}
