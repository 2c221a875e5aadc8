//! Keeps web requests from waiting through an outage, where they would occupy all workers of their pool.
//!
//! An outage is suspected if the mirror (the host's copy of the keys) has not been confirmed for a whole timeout, or if
//! a call has waited that long. Neither proves it. For example, a full shared memory stops the mirror, while writes
//! still work. So a caller first makes a *probe*, a harmless call with a short time limit, and only a failed probe
//! makes the [`Breaker`] refuse callers. The probe is never the caller's write, whose outcome would then be unknown.

use std::path::Path;
use std::time::{Duration, Instant};

use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, Error, ErrorKind, cause};
use cfgstore_mirror::boot_ms;

use super::{SILENT_MS, Source, millis, open};
use crate::breaker::{Breaker, SHORT_PROBE_MS};
use crate::sys::is_bound;

/// The dependency that a call waits for. Each can fail while the others work.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Dependency {
    /// A response from the host's own server.
    Agent,
    /// A majority of the members.
    Quorum,
    /// A check of the password.
    Login,
    /// The host's first copy of the keys.
    Copy,
}

/// The state that one [`Source`] keeps about outages.
#[derive(Clone, Default)]
pub(super) struct Outage {
    /// See [`Source::set_fail_fast`].
    fails_fast: bool,
    /// The newest heartbeat seen, so that a process which only writes need not open the mirror each time.
    confirmed_boot_ms: u64,
    /// This process's last failure for each [`Dependency`], which explains a refusal.
    causes: [Option<Error>; 4],
}

impl Source {
    /// Sets whether waits are skipped once an outage has outlasted their timeout. By default, they are not.
    pub fn set_fail_fast(&mut self, fails_fast: bool) {
        self.outage.fails_fast = fails_fast;
    }

    /// Fails if a call should not be sent, because an outage is suspected and a probe fails or is refused.
    pub fn check_outage(&mut self, need: Dependency, timeout: Duration) -> Result<(), Error> {
        let Some(breaker) = self.breaker(need, timeout) else {
            return Ok(());
        };
        let suspects_outage = breaker.is_open(boot_ms()) || self.mirror_shows_outage(need, timeout);
        if !suspects_outage {
            return Ok(());
        }

        // The caller's own call may be a write, so a harmless one serves as the probe.
        let probe = self.run_with_breaker(need, timeout, |source, limit| {
            source.client(limit)?.run(async |client| {
                if need == Dependency::Agent {
                    return client.agent_status().await.map(drop);
                }
                client.store_revision().await?;
                // Revoking the lease 0, which never exists, changes nothing. But the request passes through the Raft
                // log, so it notices a hung disk, which the read above does not.
                client.lease_revoke(0).await
            })
        });

        match probe {
            Err(error) if is_outage(&error) => {
                let message = cause!(
                    "nothing was sent, because the store has been unreachable for more than {:.1} s",
                    timeout.as_secs_f64()
                )
                .hint("try again later, and run `cfgctl doctor` on this host");
                Err(Error::new(error.kind, message).with_code(error.code))
            }
            Err(error) if error.kind == ErrorKind::Canceled => Err(error),
            // The call itself reports any other error.
            _ => Ok(()),
        }
    }

    /// Records the outcome of a call, for [`Source::check_outage`].
    pub fn record_call(&self, need: Dependency, timeout: Duration, took: Duration, error: Option<&Error>) {
        match (self.breaker(need, timeout), error) {
            (Some(breaker), Some(error)) if is_outage(error) => {
                breaker.record_call_failure(boot_ms(), millis(Some(took)))
            }
            // Only a probe closes the breaker. After this success, callers are admitted again, but still probe first.
            (Some(breaker), None) => breaker.stop_refusing(),
            _ => {}
        }
    }

    /// Runs `wait` under the breaker, and records its outcome there. `wait` gets its time limit, and must be free of
    /// side effects. During an outage, it serves as the probe and may get less than `timeout`, or does not run at all.
    pub(super) fn run_with_breaker<T>(
        &mut self,
        need: Dependency,
        timeout: Duration,
        wait: impl FnOnce(&mut Source, Duration) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let Some(breaker) = self.breaker(need, timeout) else {
            return wait(self, timeout);
        };

        let mirror_shows_outage = self.mirror_shows_outage(need, timeout);
        let is_probe = mirror_shows_outage || breaker.is_open(boot_ms());
        let limit = if is_probe {
            let Some(limit_ms) = breaker.admit_probe(boot_ms(), mirror_shows_outage) else {
                return Err(self.refused_call_error(need, breaker.error_kind()));
            };
            Duration::from_millis(limit_ms)
        } else {
            timeout
        };

        let began = Instant::now();
        let result = wait(self, limit);

        let is_canceled = result
            .as_ref()
            .is_err_and(|error| error.kind == ErrorKind::Canceled);
        let cause = result.as_ref().err().filter(|error| is_outage(error));
        match cause {
            Some(error) if is_probe => breaker.record_probe_failure(boot_ms(), error.kind),
            Some(_) => breaker.record_call_failure(boot_ms(), millis(Some(began.elapsed()))),
            // A canceled wait says nothing about the store.
            None if is_canceled => {}
            // Any success closes the breaker. For a probe, the breaker also remembers how long it took.
            None if is_probe => breaker.record_probe_success(millis(Some(began.elapsed()))),
            None => breaker.close(),
        }
        self.outage.causes[need as usize] = cause.cloned();
        result
    }

    /// Returns the breaker for such calls, or `None` if they always wait for their whole timeout.
    fn breaker(&self, need: Dependency, timeout: Duration) -> Option<Breaker> {
        let timeout_ms = millis(Some(timeout));
        if !self.outage.fails_fast || timeout_ms <= SHORT_PROBE_MS {
            return None;
        }
        // The pools of one php-fpm may differ in what they can reach, so each kind of caller has its own breaker.
        let login = self.options.credentials.as_ref().map(|login| &login.user);
        let caller = (cfgstore_os::effective_user_id(), login, self.options.autostart);
        Breaker::for_key((need, &self.socket, caller), timeout_ms)
    }

    /// Returns the error for a refused call: this process's own last failure, if it is of the same kind.
    fn refused_call_error(&self, need: Dependency, kind: ErrorKind) -> Error {
        let last_failure = self.outage.causes[need as usize].clone();
        last_failure
            .filter(|error| error.kind == kind)
            .unwrap_or_else(|| {
                let socket = self.socket.display();
                Error::new(
                    kind,
                    cause!("the server at {socket} is not serving")
                        .hint("start cfgstored, or run `cfgctl doctor`"),
                )
            })
    }

    /// Returns whether the mirror's heartbeat has been missing for `timeout`, or for `SILENT_MS` if that is longer.
    /// A server that may still be starting does not count as down.
    ///
    /// The mirror has two times. The *heartbeat* says when its content was last known to be current. The *silence* is
    /// the time since its server last showed that it runs, which it does even while it cannot reach the members.
    fn mirror_shows_outage(&mut self, need: Dependency, timeout: Duration) -> bool {
        let limit = timeout.max(Duration::from_millis(SILENT_MS));
        if Duration::from_millis(boot_ms().saturating_sub(self.outage.confirmed_boot_ms)) < limit {
            return false;
        }

        if self.reader.is_none() {
            self.locate();
        }
        // The open mirror may have been replaced since the last read.
        let Ok(reader) = open(&self.mirror_path) else {
            return false;
        };
        let Some(silence) = reader.silence() else {
            return false;
        };
        if reader.heartbeat_age().is_some_and(|age| age < limit) {
            self.outage.confirmed_boot_ms = reader.heartbeat_boot_ms();
            return false;
        }

        // A server that has only lost the members still responds, which suffices for `Dependency::Agent`.
        let is_needed_part_down = need != Dependency::Agent || silence >= limit;
        is_needed_part_down && !self.may_be_starting(limit)
    }

    /// Returns whether a server started less than `limit` ago, or would be started by a call. The age of its mirror
    /// then says nothing about it.
    fn may_be_starting(&self, limit: Duration) -> bool {
        let is_starting = |socket: &Path, is_startable: bool| {
            if !is_bound(socket) {
                return is_startable && self.options.autostart;
            }
            // The modification time of a socket is when its server bound it.
            let bound_at = socket.metadata().and_then(|file| file.modified());
            bound_at.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < limit))
        };

        let private_socket = self
            .private_agent
            .as_ref()
            .map(|agent| agent.host_paths().socket());
        // A client starts no server behind an explicit socket address, or for a data directory that belongs to a system
        // service. The private agent, if this client has one, counts as startable.
        let is_startable = !matches!(self.options.address, Address::Unix(_))
            && !HostPaths::new(&self.data_dir).belongs_to_service();
        let is_private_agent_startable = true;
        private_socket.is_some_and(|socket| is_starting(&socket, is_private_agent_startable))
            || is_starting(&self.socket, is_startable)
    }
}

/// Returns whether an error means that the server or the members are out of reach.
pub fn is_outage(error: &Error) -> bool {
    matches!(
        error.kind,
        ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::NotSynced
    ) && !error.is_contended
}
