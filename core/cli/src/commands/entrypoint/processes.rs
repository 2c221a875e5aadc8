//! Passes on signals, reaps children, and ends a container's processes in order.

use std::ffi::c_int;
use std::iter;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use cfgstore_link_usage::container::announce;
use cfgstore_link_usage::notes::Fact;
use cfgstore_os::{has_signal, lineage, parent_process as parent};
use libc::{SIGCHLD, SIGHUP, SIGKILL, SIGPIPE, SIGTERM};

use super::server::Server;
use super::signals::{Forwarder, is_stop};
use super::tree::remaining;
use crate::failure::Failure;
use crate::stderr;
use crate::sys::{init, send_signal};

const POLL: Duration = Duration::from_millis(5);
const TASK_POLL: Duration = Duration::from_millis(50);
const IDLE_POLL: Duration = Duration::from_millis(500);
/// The remaining processes get this long to exit, and then the agent. Docker kills a container after ten seconds.
const GRACE: Duration = Duration::from_secs(4);
const DOCKERS_GRACE: Duration = Duration::from_secs(10);
/// An agent that finds no member tries to sign off until this time after the stop signal.
const SIGN_OFF: Duration = Duration::from_secs(8);
/// It then saves its copy.
const AFTER_SIGN_OFF: Duration = Duration::from_millis(1_500);

/// Dropping it stops the servers.
pub struct Processes {
    servers: Vec<Server>,
    forwarder: Forwarder,
    /// When the container was first asked to stop.
    stop_began: Option<Instant>,
}

impl Processes {
    pub fn new(servers: Vec<Server>) -> Processes {
        Processes {
            servers,
            forwarder: Forwarder::default(),
            stop_began: None,
        }
    }

    pub fn token(&self) -> Option<&cfgstore_join::Token> {
        self.servers.first()?.token()
    }

    /// Waits for a moment before the application starts. Fails if the container must stop.
    pub fn poll(&mut self, waited: Duration) -> Result<(), Failure> {
        self.servers.iter_mut().try_for_each(Server::start_if_due)?;
        if let Some(signal) = self
            .next_signal((waited / 10).clamp(POLL, IDLE_POLL))
            .filter(|it| *it == SIGHUP || is_stop(*it))
        {
            return Err(Failure::interrupted(
                signal,
                "stopped before the application started",
            ));
        }
        match iter::from_fn(init::reap).find(|it| self.note_exit(it.0).is_some()) {
            Some((_, status)) => Err(gave_up(status)),
            None => Ok(()),
        }
    }

    fn next_signal(&mut self, timeout: Duration) -> Option<c_int> {
        let signal = init::next_signal(timeout)?;
        if is_stop(signal) {
            self.forwarder.is_stopping = true;
            self.stop_began.get_or_insert_with(Instant::now);
        }
        Some(signal)
    }

    fn note_exit(&mut self, process: u32) -> Option<&Server> {
        let server = self.servers.iter_mut().find(|it| it.process == Some(process))?;
        server.process = None;
        Some(server)
    }

    pub fn is_stopping(&self) -> bool {
        self.forwarder.is_stopping
    }

    /// Ends what the command has left, which its next run would start again. The commands of `docker exec` go on.
    pub fn end_leftovers(&mut self) {
        self.end(GRACE, |all| {
            let mut own = all.others();
            own.retain(|id| lineage(*id).any(|it| it == std::process::id()));
            own
        });
    }

    /// Returns when everything that could hold a lock has ended.
    pub fn finish(&mut self, signs_off: bool) {
        self.end(GRACE, Processes::others);
        // The application may have ended because its agent crashed.
        let deadline = Instant::now() + GRACE / 2;
        while signs_off && self.servers.first().is_some_and(Server::is_down) && Instant::now() < deadline {
            let _ = self.poll(Duration::ZERO);
        }
    }

    /// Calls `meanwhile` about twice a second until the application has ended.
    pub fn wait_for(
        &mut self,
        application: u32,
        mut meanwhile: impl FnMut() -> Result<(), Failure>,
    ) -> Result<ExitStatus, Failure> {
        let mut last_call = Instant::now();
        let (mut awaited, mut forwarded, mut result) = (vec![application], None, None);
        let mut daemons = Vec::new();
        loop {
            let patience = if self.forwarder.release() {
                TASK_POLL
            } else {
                IDLE_POLL
            };
            if let Some(signal) = self
                .next_signal(patience)
                .filter(|it| ![SIGCHLD, SIGPIPE].contains(it))
            {
                (forwarded, daemons) = (Some(signal), self.children(signal));
                for &process in &awaited {
                    self.forwarder.forward(process, signal);
                }
            }
            while let Some((process, status)) = init::reap() {
                match self.note_exit(process) {
                    None if awaited.contains(&process) => {
                        // A start script without `exec` dies of the signal that was meant for its command.
                        if let Some(signal) = forwarded.filter(|it| status.signal() == Some(*it)) {
                            let mut heirs = self.children(signal);
                            heirs.retain(|it| !awaited.contains(it) && !daemons.contains(it));
                            heirs.iter().for_each(|it| self.forwarder.forward(*it, signal));
                            awaited.extend(heirs);
                        }
                        awaited.retain(|it| *it != process);
                        let first = *result.get_or_insert(status);
                        if awaited.is_empty() {
                            return Ok(first);
                        }
                    }
                    None => {}
                    // The cluster has returned and refused the token, so the seed would be served for ever.
                    Some(server) if server.awaits_join() && status.code() == Some(1) => {
                        return Err(gave_up(status));
                    }
                    Some(_) => {
                        stderr::say(&format!("warning: cfgstored has ended ({status}); restarting it"))
                    }
                }
            }
            if last_call.elapsed() >= IDLE_POLL && !self.is_stopping() {
                meanwhile()?;
                last_call = Instant::now();
            }
            // Reads go on without the server, so its failure must not take the application down.
            if let Err(failure) = self.servers.iter_mut().try_for_each(Server::start_if_due) {
                stderr::say(&format!("warning: {}", failure.message()));
            }
        }
    }

    /// Lists this process's own and adopted children, except the servers and those that ignore `signal`.
    fn children(&self, signal: c_int) -> Vec<u32> {
        let mut all = self.others();
        all.retain(|&it| parent(it) == Some(std::process::id()) && !has_signal(it, "SigIgn:", signal));
        all
    }

    fn others(&self) -> Vec<u32> {
        remaining(&Vec::from_iter(self.servers.iter().filter_map(|it| it.process)))
    }

    /// Tells the agent how long it may try to sign off, and returns the time that it gets to exit.
    fn allow_sign_off(&self) -> Duration {
        // A standalone store may have ended together with this container.
        if !matches!(&self.servers[..], [only] if only.agent.is_some()) {
            return GRACE;
        }

        let spent = self.stop_began.map_or(Duration::ZERO, |began| began.elapsed());
        // A container that has outlived Docker's default has a longer grace period.
        let time = if spent < DOCKERS_GRACE {
            SIGN_OFF.saturating_sub(spent)
        } else {
            SIGN_OFF
        };

        let sign_off_ms = time.as_millis() as u64;
        let _ = announce(None, Fact::Stopping { sign_off_ms });
        GRACE.max(time + AFTER_SIGN_OFF)
    }

    /// Sends SIGTERM to the listed processes, and SIGKILL to those that are listed after the grace period.
    fn end(&mut self, grace: Duration, list: impl Fn(&Processes) -> Vec<u32>) {
        for (signal, limit) in [(SIGTERM, grace), (SIGKILL, GRACE / 4)] {
            let deadline = Instant::now() + limit;
            list(self).into_iter().for_each(|it| send_signal(it, signal));
            while !list(self).is_empty() && Instant::now() < deadline {
                self.next_signal(POLL);
                iter::from_fn(init::reap).for_each(|it| _ = self.note_exit(it.0));
            }
        }
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let grace = self.allow_sign_off();
        for at in 0..self.servers.len() {
            self.end(grace, |all| Vec::from_iter(all.servers[at].process));
        }
    }
}

fn gave_up(status: ExitStatus) -> Failure {
    Failure::unreachable(format!(
        "the container stops, because cfgstored has failed ({status})"
    ))
    .with_hint("its message above names the cause")
}
