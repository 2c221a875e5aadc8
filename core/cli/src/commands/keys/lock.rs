//! `cfgctl lock`: runs a program only while a lock is held.

mod groups;
mod job;
mod supervise;

use std::ffi::OsString;
use std::io::Read;
use std::process::{Command, ExitCode};
use std::time::Duration;

use cfgstore_client::{Client, ErrorKind, Lock, LockOptions, cause};
use libc::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH, c_int};

use crate::failure::Failure;
use crate::output::Output;
use crate::signals::Signals;
use crate::stderr::say;
use crate::sys::{self, job_control};
use crate::value::to_text;
use job::{Job, STOP_SIGNALS};
use supervise::Supervisor;

/// These signals are passed on to a job. Without one, they end the command.
const ENDING_SIGNALS: [c_int; 7] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];

pub async fn run(
    client: &Client,
    name: &str,
    options: &LockOptions,
    command: &[OsString],
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let outcome = take_and_hold(client, name, options, command, output).await;
    // Without an agent, nobody else would remove this process from the lock's queue.
    client.finish_releases().await;
    outcome
}

async fn take_and_hold(
    client: &Client,
    name: &str,
    options: &LockOptions,
    command: &[OsString],
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let mut signals = Signals::default();
    signals.add_unless_ignored(&ENDING_SIGNALS)?;
    let mut lock = tokio::select! {
        biased;
        number = signals.next() => return Ok(ExitCode::from(128u8.saturating_add(number as u8))),
        lock = client.lock(name, options) => lock.map_err(Failure::of_lock)?,
    };
    let code = match command.split_first() {
        Some((program, arguments)) => {
            hold_for_job(&lock, options.ttl, program, arguments, &mut signals).await
        }
        None => {
            output.lock(lock.key(), lock.token())?;
            hold_for_input(&mut lock, &mut signals).await
        }
    };

    // After a failure, dropping the lock releases it, without a wait for an agent that may hang.
    let code = code?;
    // The work is done if the lock was valid at its end, even if the release is not confirmed.
    lock.confirm().await.map_err(Failure::of_lock)?;
    let valid_until = lock.valid_until();
    match lock.release().await {
        Ok(()) => {}
        // The lease cannot have expired yet, so it was revoked. A process that was paused has not heard of that.
        Err(error) if error.kind == ErrorKind::LockLost && tokio::time::Instant::now() < valid_until => {
            return Err(Failure::of_lock(error));
        }
        Err(error) => say(&format!(
            "warning: the release of the lock is not confirmed: {error}"
        )),
    }
    Ok(code)
}

async fn hold_for_job(
    lock: &Lock,
    ttl: Duration,
    program: &OsString,
    arguments: &[OsString],
    signals: &mut Signals,
) -> Result<ExitCode, Failure> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("CFGSTORE_LOCK_TOKEN", lock.token().to_string())
        .env("CFGSTORE_LOCK_KEY", to_text(lock.key()).0.as_ref());
    let supervisor = Supervisor::new(lock, ttl)
        .map_err(|error| Failure::new(&format!("cannot supervise a job: {error}")))?;

    signals.add_unless_ignored(&[SIGWINCH])?;
    signals.add_unless_ignored(&STOP_SIGNALS)?;
    let ended = match Job::start(command) {
        Ok(job) => supervisor.run(job, signals).await.map_err(Failure::of_lock),
        Err(error) => Err(Failure::invalid(cause!(
            "cannot run {}: {error}",
            program.display()
        ))),
    };
    // From here on, the terminal stops this process like any other.
    for signal in STOP_SIGNALS {
        if !sys::is_ignored(signal) {
            job_control::reset_signal(signal);
        }
    }
    ended.map(sys::exit_code)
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
