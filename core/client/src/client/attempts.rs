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
        let mut attempts = Attempts {
            client: self,
            call,
            deadline: self.deadline(),
            backoff: Duration::from_millis(10),
            last: None,
            reason: None,
            rejected_tokens: 0,
        };
        loop {
            let began = Instant::now();
            let connection = attempts.connection().await?;
            let deadline = self.attempt_deadline(call, attempts.deadline);
            let status = match timeout_at(deadline, attempt(connection.clone())).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => Some(status),
                Err(_) => None,
            };
            if let Some(next) = attempts.failed(&connection, status, began)? {
                tokio::time::sleep_until(next).await;
            }
        }
    }

    /// Limits a read attempt to half of the remaining time, so that another member can be tried if this one
    /// hangs.
    fn attempt_deadline(&self, call: Call<'_>, deadline: Instant) -> Instant {
        let now = Instant::now();
        if call.writes || self.connections().endpoints().len() < 2 {
            return deadline;
        }
        let share = (deadline.saturating_duration_since(now) / 2).max(Duration::from_millis(200));
        deadline.min(now + share)
    }
}

/// The state of a call between its attempts. It is apart from [`Client::call`], which is compiled for each method.
struct Attempts<'a> {
    client: &'a Client,
    call: Call<'a>,
    deadline: Instant,
    backoff: Duration,
    /// The latest transport error.
    last: Option<Error>,
    /// The latest server error, which is more informative.
    reason: Option<Error>,
    rejected_tokens: usize,
}

impl Attempts<'_> {
    fn after_previous(&self, error: Error) -> Error {
        with_previous(self.reason.as_ref().or(self.last.as_ref()), error)
    }

    async fn connection(&self) -> Result<Connection> {
        if self.call.writes {
            let tested = self.client.connections().test_shared(self.deadline).await;
            tested.map_err(|error| self.after_previous(error))?;
        }
        let connection = self.client.shared_connection(self.deadline).await;
        connection.map_err(|error| self.after_previous(error))
    }

    /// Takes the status of a failed attempt, or `None` after a timeout. Returns the time of the next attempt
    /// (`None`: at once), or the error with which the call ends.
    fn failed(
        &mut self,
        connection: &Connection,
        status: Option<RpcStatus>,
        began: Instant,
    ) -> Result<Option<Instant>> {
        let (client, call) = (self.client, self.call);
        let error = match status {
            Some(status) => {
                let failure = connection.failure(&status);
                let needs_login = failure.needs_login();
                self.rejected_tokens += usize::from(needs_login);
                let read_elsewhere = failure.read_may_succeed_elsewhere();
                let mut error = call.error(connection, &failure);
                error.violations = client.below_prefix(failure.violations);
                let retry = match failure.effect {
                    Effect::Refused => false,
                    Effect::NotDone => self.rejected_tokens < MAX_REJECTED_TOKENS,
                    Effect::Unknown => !call.writes && read_elsewhere,
                };
                if failure.broken || (retry && !needs_login) {
                    client.connections().abandon(connection);
                }
                if !retry {
                    return Err(error);
                }
                if needs_login {
                    return Ok(None);
                }
                if failure.broken {
                    with_previous(self.reason.as_ref(), self.last.insert(error).clone())
                } else {
                    self.reason.insert(error).clone()
                }
            }
            None => {
                client.connections().abandon(connection);
                let bound = client.options().call_timeout;
                let error = self.after_previous(call.timed_out(&connection.endpoint().to_string(), bound));
                if call.writes {
                    return Err(error);
                }
                error
            }
        };
        let next = Instant::now() + jittered(self.backoff);
        // Do not retry a write that is likely to hit the deadline: a definite failure would become an
        // unknown outcome. On a busy host, an attempt can take far longer than the previous one.
        let expected_duration = if call.writes {
            began.elapsed().max(client.options().call_timeout / 20)
        } else {
            Duration::ZERO
        };
        if next + expected_duration >= self.deadline {
            return Err(error);
        }
        self.backoff = (self.backoff * 2).min(Duration::from_millis(500));
        Ok(Some(next))
    }
}

/// Appends an earlier attempt's error to `error`. A timeout also takes the earlier error's kind, unless a
/// write may have been committed.
fn with_previous(before: Option<&Error>, error: Error) -> Error {
    let Some(before) = before else {
        return error;
    };
    let is_cut_off = error.kind == ErrorKind::Timeout && !error.maybe_committed;
    let link = "; before that, ";
    let exact = format!("{error}{link}{before}");
    let for_people = error.for_people().followed_by(link, before.for_people());
    Error {
        kind: if is_cut_off { before.kind } else { error.kind },
        code: error.code.or(before.code.filter(|_| is_cut_off)),
        ..error.with_texts(String::new(), exact, for_people)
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
            let mut attempts = Attempts {
                client: &client,
                call: Call::write("put", b"a"),
                deadline: Instant::now() + Duration::from_millis(left_ms),
                backoff: Duration::from_millis(10),
                last: None,
                reason: None,
                rejected_tokens: 0,
            };
            let refusal = crate::transport::upstream::not_sent("", None);
            let next = attempts.failed(&connection, Some(refusal), Instant::now());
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
