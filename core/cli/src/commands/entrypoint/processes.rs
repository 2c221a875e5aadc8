//! Does the work of a container's init process: passes on signals, reaps children, and keeps the `cfgstored` servers
//! running.
//!
//! At the end, the application's processes stop first and the servers last. An agent then signs off: it tells the
//! cluster that the container has ended.

use std::ffi::c_int;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use cfgstore_link_values::notes::{ContainerFact, save_facts};
use cfgstore_os::{is_signal_in_mask, parent_process as parent};
use libc::{SIGCHLD, SIGHUP, SIGKILL, SIGPIPE, SIGTERM};

use super::server::Server;
use super::signals::{SignalForwarder, is_stop_signal};
use super::tree::application_pids;
use crate::failure::Failure;
use crate::stderr;
use crate::sys::{init, send_signal};

/// The interval of polling while something is about to happen.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval while a stop signal is held back for a running job.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval while the application just runs.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time between SIGTERM and SIGKILL, first for the application's processes, and then again for the servers.
const KILL_TIMEOUT: Duration = Duration::from_secs(4);
/// Docker's default time between the stop signal and the killing of the container.
const DOCKER_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent that finds no member tries to sign off until this time after the stop signal.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(8);
/// The agent gets this much more time, to save its copy of the store.
const SAVE_COPY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The children of the entrypoint. Dropping this stops the servers.
pub struct Processes {
    servers: Vec<Server>,
    forwarder: SignalForwarder,
    /// When the container was first asked to stop.
    stop_requested_at: Option<Instant>,
}

/// The processes whose end is the end of the application.
struct AwaitedProcesses {
    processes: Vec<u32>,
    /// The signal that was last passed on to them.
    last_signal: Option<c_int>,
    /// The entrypoint's children when that signal came. They include daemons, which are not part of the command.
    children_at_signal: Vec<u32>,
}

impl Processes {
    pub fn new(servers: Vec<Server>) -> Processes {
        Processes {
            servers,
            forwarder: SignalForwarder::default(),
            stop_requested_at: None,
        }
    }

    /// Returns the token with which the container's agent joins its cluster.
    pub fn token(&self) -> Option<&cfgstore_join::Token> {
        self.servers.first()?.token()
    }

    /// Runs one step of the wait before the application starts: it starts any due server, and sleeps. The sleep grows
    /// with the time that has been `waited`. Fails if the container is told to stop, or a server has ended.
    pub fn poll(&mut self, waited: Duration) -> Result<(), Failure> {
        self.servers.iter_mut().try_for_each(Server::start_if_due)?;

        let interval = (waited / 10).clamp(MIN_POLL_INTERVAL, IDLE_POLL_INTERVAL);
        if let Some(signal) = self.next_signal(interval)
            && (signal == SIGHUP || is_stop_signal(signal))
        {
            return Err(Failure::interrupted(
                signal,
                "stopped before the application started",
            ));
        }

        while let Some((process, status)) = init::reap_child() {
            if self.mark_server_ended(process).is_some() {
                return Err(server_failure(status));
            }
        }
        Ok(())
    }

    /// Waits for a signal, and notes whether it asks the container to stop. Returns `None` after the timeout.
    fn next_signal(&mut self, timeout: Duration) -> Option<c_int> {
        let signal = init::next_signal(timeout)?;
        if is_stop_signal(signal) {
            self.forwarder.is_stopping = true;
            self.stop_requested_at.get_or_insert_with(Instant::now);
        }
        Some(signal)
    }

    /// If the ended `process` was a server, marks that server as not running, and returns it.
    fn mark_server_ended(&mut self, process: u32) -> Option<&Server> {
        let server = self
            .servers
            .iter_mut()
            .find(|server| server.process == Some(process))?;
        server.process = None;
        Some(server)
    }

    pub fn is_stopping(&self) -> bool {
        self.forwarder.is_stopping
    }

    /// Ends all processes but the servers, and so everything that could hold a lock in the store. With
    /// `should_sign_off`, it also waits a moment for a crashed agent to come back.
    pub fn stop_application(&mut self, should_sign_off: bool) {
        self.terminate(KILL_TIMEOUT, Processes::application_processes);

        // The application may have ended because its agent crashed. The agent must run again in order to sign off.
        let deadline = Instant::now() + KILL_TIMEOUT / 2;
        while should_sign_off
            && self.servers.first().is_some_and(Server::is_agent_down)
            && Instant::now() < deadline
        {
            let _ = self.poll(Duration::ZERO);
        }
    }

    /// Passes on signals until the process `application` has ended, and returns its status. It calls `on_tick` about
    /// twice a second.
    pub fn supervise(
        &mut self,
        application: u32,
        mut on_tick: impl FnMut() -> Result<(), Failure>,
    ) -> Result<ExitStatus, Failure> {
        let mut last_tick = Instant::now();
        let mut awaited = AwaitedProcesses {
            processes: vec![application],
            last_signal: None,
            children_at_signal: Vec::new(),
        };
        // Orphans may be awaited too, but the result is the status of the command, which ends first.
        let mut first_status = None;

        loop {
            // Deliver the stop signals that were held back for a job that has now finished.
            let holds_signals = self.forwarder.deliver_due_signals();
            let poll_interval = if holds_signals {
                DRAIN_POLL_INTERVAL
            } else {
                IDLE_POLL_INTERVAL
            };
            if let Some(signal) = self.next_signal(poll_interval)
                && ![SIGCHLD, SIGPIPE].contains(&signal)
            {
                awaited.last_signal = Some(signal);
                awaited.children_at_signal = self.children_not_ignoring(signal);
                for &process in &awaited.processes {
                    self.forwarder.forward(process, signal);
                }
            }

            while let Some((process, status)) = init::reap_child() {
                if let Some(server) = self.mark_server_ended(process) {
                    // An agent that exits with 1 before it has joined was refused by the cluster, so the container
                    // stops. If the agent were restarted instead, the application would keep running on its initial
                    // copy of the store for ever.
                    if server.awaits_join() && status.code() == Some(1) {
                        return Err(server_failure(status));
                    }
                    stderr::say(&format!("warning: cfgstored has ended ({status}); restarting it"));
                } else if awaited.processes.contains(&process) {
                    self.await_orphans(&mut awaited, status);
                    awaited.processes.retain(|other| *other != process);
                    let status = *first_status.get_or_insert(status);
                    if awaited.processes.is_empty() {
                        return Ok(status);
                    }
                }
            }

            if last_tick.elapsed() >= IDLE_POLL_INTERVAL && !self.is_stopping() {
                on_tick()?;
                last_tick = Instant::now();
            }

            // Reads go on without the server, so its failure must not take the application down.
            if let Err(failure) = self.servers.iter_mut().try_for_each(Server::start_if_due) {
                stderr::say(&format!("warning: {}", failure.message()));
            }
        }
    }

    /// Waits for the children of a start script that a forwarded signal has killed.
    ///
    /// Example: the command is `start.sh`, which runs `php-fpm` without `exec`. SIGTERM kills only the script, and this
    /// process adopts `php-fpm`. So if `status` shows a death by the forwarded signal, the newly adopted children get
    /// that signal too, and are awaited in the script's place.
    fn await_orphans(&mut self, awaited: &mut AwaitedProcesses, status: ExitStatus) {
        let Some(signal) = awaited.last_signal else {
            return;
        };
        if status.signal() != Some(signal) {
            return;
        }

        let mut orphans = self.children_not_ignoring(signal);
        orphans.retain(|child| {
            !awaited.processes.contains(child) && !awaited.children_at_signal.contains(child)
        });
        for &orphan in &orphans {
            self.forwarder.forward(orphan, signal);
        }
        awaited.processes.extend(orphans);
    }

    /// Lists this process's own and adopted children, except the servers and those that ignore `signal`.
    fn children_not_ignoring(&self, signal: c_int) -> Vec<u32> {
        let mut all = self.application_processes();
        all.retain(|&process| {
            parent(process) == Some(std::process::id()) && !is_signal_in_mask(process, "SigIgn:", signal)
        });
        all
    }

    fn application_processes(&self) -> Vec<u32> {
        let servers = Vec::from_iter(self.servers.iter().filter_map(|server| server.process));
        application_pids(&servers)
    }

    /// Tells the agent how long it may try to sign off, and returns the time that it gets to exit.
    fn announce_stop(&self) -> Duration {
        // Only an agent that runs alone gets extra time. A standalone store may have ended together with this
        // container.
        if !matches!(&self.servers[..], [only] if only.agent.is_some()) {
            return KILL_TIMEOUT;
        }

        let spent = self
            .stop_requested_at
            .map_or(Duration::ZERO, |time| time.elapsed());
        // If the container still runs after Docker's default grace period, it must have a longer one. The agent then
        // gets the full time.
        let time = if spent < DOCKER_STOP_TIMEOUT {
            SIGN_OFF_TIMEOUT.saturating_sub(spent)
        } else {
            SIGN_OFF_TIMEOUT
        };

        let sign_off_ms = time.as_millis() as u64;
        let _ = save_facts(None, [ContainerFact::Stopping { sign_off_ms }]);
        KILL_TIMEOUT.max(time + SAVE_COPY_TIMEOUT)
    }

    /// Sends SIGTERM to the listed processes, and SIGKILL to those that are listed after the grace period.
    fn terminate(&mut self, kill_timeout: Duration, list: impl Fn(&Processes) -> Vec<u32>) {
        for (signal, limit) in [(SIGTERM, kill_timeout), (SIGKILL, KILL_TIMEOUT / 4)] {
            let deadline = Instant::now() + limit;
            for process in list(self) {
                send_signal(process, signal);
            }

            while !list(self).is_empty() && Instant::now() < deadline {
                self.next_signal(MIN_POLL_INTERVAL);
                while let Some((process, _)) = init::reap_child() {
                    self.mark_server_ended(process);
                }
            }
        }
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let kill_timeout = self.announce_stop();
        for index in 0..self.servers.len() {
            self.terminate(kill_timeout, |processes| {
                Vec::from_iter(processes.servers[index].process)
            });
        }
    }
}

fn server_failure(status: ExitStatus) -> Failure {
    Failure::unreachable(format!(
        "the container stops, because cfgstored has failed ({status})"
    ))
    .with_hint("its message above names the cause")
}
