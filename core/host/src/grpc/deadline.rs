//! Limits the time until the response to a call starts, and the duration of a stream.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use cfgstore_server_base::errors;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderName, Response};

use super::Responding;
use crate::net::interruptible::Interruptible;

/// Time limit for calls that are not long-running, including receiving the request. The processing steps have
/// shorter timeouts, so this one mainly catches incomplete requests.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(120);

static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// The message of etcd.
const EXCEEDED: &str = "context deadline exceeded";
/// The protocol allows this many digits in a timeout.
const MAX_DIGITS: usize = 8;

tokio::task_local! {
    static CURRENT: Deadline;
}

/// Returns how long the client of the running call waits in all, if it has said so.
pub fn client_timeout() -> Option<Duration> {
    match CURRENT.try_with(|it| *it) {
        Ok(Deadline::Client(timeout)) => Some(timeout),
        _ => None,
    }
}

/// The earlier one of the client's and the server's time limit.
#[derive(Clone, Copy)]
pub(super) enum Deadline {
    Client(Duration),
    /// The client's limit for a long-running call, which also ends a response that has started.
    Stream(Instant),
    Server,
    Never,
}

impl Deadline {
    /// Returns the deadline of a call with these headers. A malformed timeout is ignored.
    pub fn of(headers: &HeaderMap, is_long_running: bool) -> Deadline {
        match headers
            .get(&GRPC_TIMEOUT)
            .and_then(|value| parse(value.to_str().ok()?))
        {
            Some(timeout) if is_long_running => Deadline::Stream(Instant::now() + timeout),
            Some(timeout) if timeout < CALL_TIMEOUT => Deadline::Client(timeout),
            None if is_long_running => Deadline::Never,
            _ => Deadline::Server,
        }
    }

    /// Waits for a response until the deadline. A timer is started only if the call has to wait.
    pub async fn limit(self, mut responding: Responding<'_>) -> Response<Body> {
        let mut expired = pin!(self.expired());
        let response = poll_fn(
            |cx| match CURRENT.sync_scope(self, || responding.poll_unpin(cx)) {
                Poll::Ready(result) => Poll::Ready(result.unwrap_or_else(Status::into_http)),
                Poll::Pending => expired.poll_unpin(cx).map(Status::into_http),
            },
        )
        .await;
        match self {
            Deadline::Stream(_) => {
                response.map(|body| Body::new(Interruptible::new(body, Some(self.expired().boxed()))))
            }
            Deadline::Client(_) | Deadline::Server | Deadline::Never => response,
        }
    }

    async fn expired(self) -> Status {
        match self {
            Deadline::Client(timeout) => {
                sleep(timeout).await;
                Status::deadline_exceeded(EXCEEDED)
            }
            Deadline::Stream(end) => {
                sleep_until(end).await;
                Status::deadline_exceeded(EXCEEDED)
            }
            Deadline::Server => {
                sleep(CALL_TIMEOUT).await;
                errors::call_timed_out(CALL_TIMEOUT)
            }
            Deadline::Never => std::future::pending().await,
        }
    }
}

fn parse(timeout: &str) -> Option<Duration> {
    let digits = timeout
        .len()
        .checked_sub(1)
        .filter(|&digits| digits <= MAX_DIGITS)?;
    let (count, unit) = timeout.split_at_checked(digits)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;
    use tonic::Code::{DeadlineExceeded, Unavailable};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_earlier_valid_limit_applies() {
        for (value, is_long_running, expected) in [
            ("3000000u", false, Some((3, DeadlineExceeded))),
            ("4000m", false, Some((4, DeadlineExceeded))),
            ("1M", false, Some((60, DeadlineExceeded))),
            ("1H", false, Some((120, Unavailable))),
            ("1H", true, Some((3_600, DeadlineExceeded))),
            ("", false, Some((120, Unavailable))),
            ("99999999H", true, None),
            ("100000000n", true, None),
            ("-1S", true, None),
            ("1s", true, None),
        ] {
            let headers = HeaderMap::from_iter([(GRPC_TIMEOUT.clone(), value.parse().unwrap())]);
            let call = Deadline::of(&headers, is_long_running).limit(std::future::pending().boxed());
            let started = Instant::now();
            let ended = timeout(100 * CALL_TIMEOUT, call).await.ok().map(|response| {
                let status = Status::from_header_map(response.headers()).unwrap();
                (started.elapsed().as_secs(), status.code())
            });
            assert_eq!(ended, expected, "{value}");
        }
    }
}
