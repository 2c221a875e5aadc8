//! Ends a program together with the processes that it has started.

use std::time::Duration;

use libc::{SIGKILL, c_int};
use tokio::time::{Instant, timeout};

/// How often a process group is checked, because no event tells that it has become empty.
pub const GROUP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The wait after SIGKILL is limited, because a zombie that nobody reaps stays in its group.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// A program and the processes that it has started.
pub trait Processes {
    /// Sends a signal to all of them.
    fn signal(&mut self, signal: c_int);

    /// Waits until all have ended. The call may be canceled and repeated.
    async fn ended(&mut self);
}

/// Sends `signal`, and kills the processes unless they end before `grace_period` does. Returns whether it killed them.
pub async fn stop(
    processes: &mut impl Processes,
    signal: c_int,
    grace_period: impl Future<Output = ()>,
) -> bool {
    processes.signal(signal);
    tokio::select! {
        biased;
        () = processes.ended() => return false,
        () = grace_period => {}
    }
    kill(processes).await;
    true
}

/// Kills the processes, and waits until they have ended.
pub async fn kill(processes: &mut impl Processes) {
    let deadline = Instant::now() + KILL_TIMEOUT;
    // The signal is repeated for a process that has meanwhile moved to a new group.
    loop {
        processes.signal(SIGKILL);
        if timeout(GROUP_POLL_INTERVAL, processes.ended()).await.is_ok() || Instant::now() >= deadline {
            return;
        }
    }
}
