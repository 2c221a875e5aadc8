//! Runs the program of `cfgctl exec --watch` or `cfgctl env run --watch`, and starts it again when its
//! variables change.

use std::collections::BTreeMap;
use std::io;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use cfgstore_process::{Child, Signal};
use libc::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH, c_int};
use tokio::sync::watch::Receiver;
use tokio::time::{sleep, timeout};

use super::process_group::{self, GROUP_POLL_INTERVAL, Processes};
use crate::stderr::say;
use crate::sys;

/// These signals end the program and this process.
const STOP_SIGNALS: [c_int; 3] = [SIGINT, SIGQUIT, SIGTERM];
/// These signals are passed on to the program.
const FORWARDED_SIGNALS: [c_int; 4] = [SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH];

pub type ProcessVariables = BTreeMap<String, Vec<u8>>;

/// Runs the program, and restarts it whenever `latest_variables` has other variables. Returns the program's status once
/// it has ended by itself, or after a signal to this process.
pub async fn supervise(
    command: impl Fn(&ProcessVariables) -> Command,
    mut latest_variables: Receiver<ProcessVariables>,
    stop_timeout: Duration,
) -> io::Result<ExitStatus> {
    let listen = |numbers: &[c_int]| {
        numbers
            .iter()
            .map(|&number| Signal::new(number))
            .collect::<io::Result<Vec<_>>>()
    };

    // Under `nohup`, this process ignores SIGHUP, and so must the program. The handler that is installed below prevents
    // the program from inheriting that, so it is noted first, and restored in `start`.
    let ignores_hangup = sys::is_ignored(SIGHUP);
    let mut stop_signals = listen(&STOP_SIGNALS)?;
    let mut forwarded = listen(&FORWARDED_SIGNALS)?;

    let start = |environment: &ProcessVariables| {
        let mut command = command(environment);
        // In its own session, the program leads a process group with its own id, which `stop_process_group` can end as
        // a whole.
        sys::terminate_with_parent(&mut command);
        sys::start_in_new_session(&mut command);
        if ignores_hangup {
            sys::ignore_hangup(&mut command);
        }
        Child::spawn(&mut command)
    };
    let mut in_use = latest_variables.borrow_and_update().clone();
    let mut child = start(&in_use)?;

    loop {
        let id = child
            .id()
            .expect("the loop ends or replaces a child that was reaped");
        tokio::select! {
            biased;
            index = Signal::recv_any(&mut stop_signals) => return stop_process_group(&mut child, id, STOP_SIGNALS[index], stop_timeout).await,
            // Even if the program has ended by itself, the rest of its group must be stopped.
            _ = child.wait() => return stop_process_group(&mut child, id, SIGTERM, stop_timeout).await,
            index = Signal::recv_any(&mut forwarded) => sys::send_signal(id, FORWARDED_SIGNALS[index]),
            Ok(()) = latest_variables.changed() => if *latest_variables.borrow() != in_use {
                say("the variables have changed; restarting the program");
                let status = stop_process_group(&mut child, id, SIGTERM, stop_timeout).await?;

                // A signal to stop may have arrived while the program was ending. The zero timeout polls without
                // waiting.
                if timeout(Duration::ZERO, Signal::recv_any(&mut stop_signals)).await.is_ok() {
                    return Ok(status);
                }

                let newest = latest_variables.borrow_and_update().clone();
                match start(&newest) {
                    Ok(started) => (child, in_use) = (started, newest),
                    Err(error) => {
                        say(&format!("warning: using the previous variables, because the start failed: {error}"));
                        child = start(&in_use)?;
                    }
                }
            },
        }
    }
}

/// Sends a signal to the program's process group, and kills the group if it has not ended within `grace_period`. The
/// program's children could otherwise keep a port that the next run needs.
async fn stop_process_group(
    child: &mut Child,
    group: u32,
    signal: c_int,
    grace_period: Duration,
) -> io::Result<ExitStatus> {
    if process_group::stop(&mut Program { child, group }, signal, sleep(grace_period)).await {
        say("warning: killing the program, because it has not ended within --stop-timeout");
    }
    child.wait().await
}

/// A program that leads a process group.
struct Program<'a> {
    child: &'a mut Child,
    group: u32,
}

impl Processes for Program<'_> {
    fn signal(&mut self, signal: c_int) {
        sys::signal_group(self.group, signal);
    }

    async fn ended(&mut self) {
        let _ = self.child.wait().await;
        while sys::has_processes(self.group) {
            sleep(GROUP_POLL_INTERVAL).await;
        }
    }
}
