//! `cfgctl lock`: runs a program only while a lock is held.

use std::ffi::OsString;
use std::io::Read;
use std::process::{Command, ExitCode};
use std::time::Duration;

use cfgstore_client::{Client, Lock, LockOptions, cause};
use cfgstore_process::Child;

use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;
use crate::sys;
use crate::value::to_text;

/// Time between SIGTERM and SIGKILL after the lock is lost.
const GRACE: Duration = Duration::from_secs(5);

pub async fn run(
    client: &Client,
    name: &str,
    options: &LockOptions,
    command: &[OsString],
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    // Catch signals, so that they stop the program before the lock is released.
    let mut signals = Signals::new()?;
    let mut lock = tokio::select! {
        lock = client.lock(name, options) => lock.map_err(Failure::of_lock)?,
        number = signals.next() => return Ok(ExitCode::from(128u8.saturating_add(number as u8))),
    };
    let outcome = match command.split_first() {
        Some((program, arguments)) => hold_for_program(&mut lock, program, arguments, &mut signals).await,
        None => {
            output.lock(lock.key(), lock.token())?;
            hold_for_input(&mut lock, &mut signals).await
        }
    };
    match lock.release().await {
        Err(error) if outcome.is_ok() => Err(Failure::of_lock(error)),
        _ => outcome,
    }
}

async fn hold_for_program(
    lock: &mut Lock,
    program: &OsString,
    arguments: &[OsString],
    signals: &mut Signals,
) -> Result<ExitCode, Failure> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("CFGSTORE_LOCK_TOKEN", lock.token().to_string())
        .env("CFGSTORE_LOCK_KEY", to_text(lock.key()).0.as_ref());
    sys::terminate_with_parent(&mut command);
    let mut child = Child::spawn(&mut command)
        .map_err(|error| Failure::invalid(cause!("cannot run {}: {error}", program.display())))?;
    loop {
        tokio::select! {
            ended = child.wait() => {
                let ended = ended.map_err(|error| Failure::new(&format!("cannot wait for the program: {error}")))?;
                return Ok(sys::exit_code(ended));
            }
            // The terminal already sends SIGINT to the whole foreground process group.
            number = signals.next() => if number != libc::SIGINT { send(&child, number) },
            error = lock.lost() => {
                terminate(&mut child).await;
                return Err(Failure::of_lock(error));
            }
        }
    }
}

async fn hold_for_input(lock: &mut Lock, signals: &mut Signals) -> Result<ExitCode, Failure> {
    let (ended, has_ended) = tokio::sync::oneshot::channel();
    // A read of stdin cannot be canceled, so it runs on a detached thread.
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin().lock().take(u64::MAX), &mut std::io::sink());
        let _ = ended.send(());
    });
    tokio::select! {
        _ = has_ended => Ok(ExitCode::SUCCESS),
        _ = signals.next() => Ok(ExitCode::SUCCESS),
        error = lock.lost() => Err(Failure::of_lock(error)),
    }
}

async fn terminate(child: &mut Child) {
    send(child, libc::SIGTERM);
    if tokio::time::timeout(GRACE, child.wait()).await.is_err() {
        // This fails harmlessly if the program has just exited.
        let _ = child.kill().await;
    }
}

fn send(child: &Child, signal: libc::c_int) {
    if let Some(process) = child.id() {
        sys::send_signal(process, signal);
    }
}
