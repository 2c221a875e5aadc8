//! Deadlines and retries of a single call.
//!
//! A write whose outcome is unknown is never retried, because it could be applied twice. Its error has
//! `maybe_committed` set, and the caller decides what to do.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status as RpcStatus};

use super::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, MAX_REJECTED_TOKENS};
use crate::transport::connection::{Connection, jittered};
use crate::transport::refusal::Effect;

impl Client {
    /// Connects and sends a request, retrying until the deadline as long as that is safe.
    pub(crate) async fn call<T, Attempt>(
        &self,
        call: Call<'_>,
        attempt: impl Fn(Connection) -> Attempt,
    ) -> Result<T>
    where
        Attempt: Future<Output = std::result::Result<Response<T>, RpcStatus>>,
    {
        let mut retry_state = RetryState {
            client: self,
            call,
            deadline: self.deadline(),
            backoff: Duration::from_millis(10),
            last_transport_error: None,
            last_server_error: None,
            rejected_tokens: 0,
        };
        loop {
            let started_at = Instant::now();
            let connection = retry_state.connection().await?;
            let deadline = self.attempt_deadline(call, retry_state.deadline);
            // `None` means that the attempt has timed out.
            let status = match timeout_at(deadline, attempt(connection.clone())).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => Some(status),
                Err(_) => None,
            };
            let retry_at = retry_state.handle_failure(&connection, status, started_at)?;
            if let Some(next) = retry_at {
                tokio::time::sleep_until(next).await;
            }
        }
    }

    /// Limits a read attempt to half of the remaining time, so that another member can be tried if this one hangs. A
    /// write, and a call with only one endpoint, get all the remaining time.
    fn attempt_deadline(&self, call: Call<'_>, deadline: Instant) -> Instant {
        let now = Instant::now();
        if call.writes || self.connections().endpoints().len() < 2 {
            return deadline;
        }
        let time_slice = (deadline.saturating_duration_since(now) / 2).max(Duration::from_millis(200));
        deadline.min(now + time_slice)
    }
}

/// The state of a call between its attempts. The logic is here, and not in [`Client::call`], because that is generic
/// and so is compiled again for each method.
struct RetryState<'a> {
    client: &'a Client,
    call: Call<'a>,
    deadline: Instant,
    /// The pause before the next attempt.
    backoff: Duration,
    last_transport_error: Option<Error>,
    /// The last error that a server has sent. It says more than a transport error, so it is preferred in messages.
    last_server_error: Option<Error>,
    /// The number of attempts whose login token the server has rejected.
    rejected_tokens: usize,
}

impl RetryState<'_> {
    /// Adds to an error what has gone wrong in an earlier attempt.
    fn add_previous_error(&self, error: Error) -> Error {
        append_previous_error(
            self.last_server_error
                .as_ref()
                .or(self.last_transport_error.as_ref()),
            error,
        )
    }

    /// Returns the connection for the next attempt. Before a write, an existing one is tested, because a write that
    /// fails on a dead connection could not be repeated.
    async fn connection(&self) -> Result<Connection> {
        if self.call.writes {
            let tested = self.client.connections().test_shared(self.deadline).await;
            tested.map_err(|error| self.add_previous_error(error))?;
        }
        let connection = self.client.shared_connection(self.deadline).await;
        connection.map_err(|error| self.add_previous_error(error))
    }

    /// Takes the status of a failed attempt, or `None` after a timeout. Returns the time of the next attempt
    /// (`None`: at once), or the error with which the call ends.
    fn handle_failure(
        &mut self,
        connection: &Connection,
        status: Option<RpcStatus>,
        started_at: Instant,
    ) -> Result<Option<Instant>> {
        let Some(status) = status else {
            let error = self.handle_timeout(connection);
            if self.call.writes {
                return Err(error);
            }
            return self.next_attempt_at(started_at).map(Some).ok_or(error);
        };

        let failure = connection.failure(&status);
        let needs_login = failure.needs_login();
        self.rejected_tokens += usize::from(needs_login);
        // A refusal is final. A request that was certainly not executed can be repeated. After an unknown outcome, only
        // a read can be repeated.
        let may_retry = match failure.effect {
            Effect::Refused => false,
            Effect::NotDone => self.rejected_tokens < MAX_REJECTED_TOKENS,
            Effect::Unknown => !self.call.writes && failure.read_may_succeed_elsewhere(),
        };
        let mut error = self.call.error(connection, &failure);
        // The keys in schema violations are reported relative to the client's prefix.
        error.violations = self.client.below_prefix(failure.violations);

        // A retry gets another connection, unless this one only needs a new login.
        if failure.broken || (may_retry && !needs_login) {
            self.client.connections().abandon(connection);
        }
        if !may_retry {
            return Err(error);
        }
        if needs_login {
            return Ok(None);
        }

        // Remember the error for later messages. A broken connection is reported with the last error from a server.
        let error = if failure.broken {
            self.last_transport_error = Some(error.clone());
            append_previous_error(self.last_server_error.as_ref(), error)
        } else {
            self.last_server_error = Some(error.clone());
            error
        };
        self.next_attempt_at(started_at).map(Some).ok_or(error)
    }

    /// Gives up a connection that has not answered in time, and returns the error for that.
    fn handle_timeout(&self, connection: &Connection) -> Error {
        self.client.connections().abandon(connection);
        let timeout = self.client.options().call_timeout;
        self.add_previous_error(self.call.timed_out(&connection.endpoint().to_string(), timeout))
    }

    /// Returns the time of the next attempt, or `None` if too little time is left. The last attempt started at
    /// `started_at`.
    fn next_attempt_at(&mut self, started_at: Instant) -> Option<Instant> {
        let next = Instant::now() + jittered(self.backoff);
        // Do not retry a write that is likely to hit the deadline: a definite failure would become an unknown outcome.
        // On a busy host, an attempt can take far longer than the previous one. So the estimate is at least a twentieth
        // of the timeout.
        let expected_duration = if self.call.writes {
            started_at.elapsed().max(self.client.options().call_timeout / 20)
        } else {
            Duration::ZERO
        };
        if next + expected_duration >= self.deadline {
            return None;
        }
        self.backoff = (self.backoff * 2).min(Duration::from_millis(500));
        Some(next)
    }
}

/// Appends an earlier attempt's error to `error`. A timeout also takes the earlier error's kind, unless a
/// write may have been committed.
fn append_previous_error(before: Option<&Error>, error: Error) -> Error {
    let Some(before) = before else {
        return error;
    };
    // If the deadline has merely cut the retries short, the earlier error is the real cause.
    let is_cut_off = error.kind == ErrorKind::Timeout && !error.maybe_committed;
    let separator = "; before that, ";
    let exact = format!("{error}{separator}{before}");
    let for_people = error.for_people().followed_by(separator, before.for_people());
    // The advice for a write with an unknown outcome holds whatever has happened before.
    let advice = if error.maybe_committed { error.advice() } else { "" };

    Error {
        kind: if is_cut_off { before.kind } else { error.kind },
        code: if is_cut_off {
            error.code.or(before.code)
        } else {
            error.code
        },
        ..error
            .with_texts(String::new(), exact, for_people)
            .ending_in_advice(advice)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::os::unix::net::UnixListener;

    use super::*;
    use crate::settings::address::Address;
    use crate::settings::options::Options;

    /// Returns a client for a socket that accepts connections but never responds.
    fn client(dir: &tempfile::TempDir) -> (UnixListener, Client) {
        let socket = dir.path().join("cfgstore.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let options = Options {
            address: Address::Unix(socket),
            autostart: false,
            call_timeout: Duration::from_secs(3),
            ..Options::default()
        };
        (listener, Client::new(options).unwrap())
    }

    const REASON: &str = "it belongs to another cluster";

    #[tokio::test]
    async fn a_read_timeout_includes_the_previous_error() {
        let dir = tempfile::tempdir().unwrap();
        let (_listener, client) = client(&dir);
        let response = Cell::new(Some(Err(RpcStatus::unavailable(REASON))));
        let attempt = async |_| match response.take() {
            Some(response) => response,
            None => std::future::pending().await,
        };
        let response: Result<()> = client.call(Call::read("get", b"a"), attempt).await;
        let error = response.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Unavailable, "{error}");
        assert!(error.message.contains("got no response"), "{error}");
        assert!(error.message.contains(REASON), "{error}");
    }

    #[tokio::test]
    async fn a_refused_write_is_not_repeated_just_before_its_deadline() {
        let dir = tempfile::tempdir().unwrap();
        let (_listener, client) = client(&dir);
        let connection = client.shared_connection(client.deadline()).await.unwrap();
        tokio::time::pause();
        for (left_ms, is_repeated) in [(1_000, true), (100, false)] {
            let mut retry_state = RetryState {
                client: &client,
                call: Call::write("put", b"a"),
                deadline: Instant::now() + Duration::from_millis(left_ms),
                backoff: Duration::from_millis(10),
                last_transport_error: None,
                last_server_error: None,
                rejected_tokens: 0,
            };
            let refusal = crate::transport::upstream::not_sent("", None);
            let next = retry_state.handle_failure(&connection, Some(refusal), Instant::now());
            assert_eq!(next.is_ok(), is_repeated, "{next:?}");
        }
    }

    #[tokio::test]
    async fn advice_that_an_agent_has_passed_on_is_not_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let (_listener, client) = client(&dir);
        let mut message = "etcdserver: permission denied".to_owned();
        for _hop in 0..2 {
            let attempt = async |_| Err(RpcStatus::permission_denied(&message));
            let response: Result<()> = client.call(Call::read("lock", b""), attempt).await;
            message = response.unwrap_err().message;
            assert_eq!(message.matches("ask an administrator").count(), 1, "{message}");
        }
    }

    #[tokio::test]
    async fn a_connect_failure_includes_the_previous_server_error() {
        let dir = tempfile::tempdir().unwrap();
        let (listener, client) = client(&dir);
        let listener = Cell::new(Some(listener));
        let attempt = async |_| {
            listener.take();
            Err(RpcStatus::unavailable(REASON))
        };
        let response: Result<()> = client.call(Call::read("get", b"a"), attempt).await;
        let error = response.unwrap_err();
        assert!(error.message.contains("cannot reach"), "{error}");
        assert!(error.message.contains(REASON), "{error}");
    }
}
