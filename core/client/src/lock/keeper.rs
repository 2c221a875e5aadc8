//! The background task that watches over a lock which the host's agent keeps for this client, through one gRPC stream.
//!
//! The agent is the local `cfgstored`. It renews the lock's lease, but an agent that stalls cannot say that it has
//! stopped doing so. The keeper therefore keeps asking how long the lease is valid, and counts each answer from the
//! time of its question. If it asks at 0 s, and hears "10 s" at 3 s, it trusts the lock until 10 s, and not until 13 s.
//!
//! When the agent stops, as for a restart, it *detaches*: it ends the stream, but leaves the lease alive. The keeper
//! then *resumes* the lock: it asks the next agent to take the lease over.
//!
//! A client may lack a background thread (`always_driven` is false). This task then runs only during the client's
//! calls, and can be suspended for any time. It therefore never gives up by itself. It only publishes its
//! [`LockStatus`], and the readers of that decide when the lock is lost.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::cfgstore::v1::hold_request::Request;
use cfgstore_proto::cfgstore::v1::hold_response::Response;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::in_use_marker::InUseMarker;
use crate::client::Client;
use crate::error::ErrorKind;
use crate::settings::container;
use crate::settings::options::LONGEST_WAIT;
use crate::transport::call::on;
use crate::transport::connection::Connection;
use crate::transport::refusal::{Effect, Failure};

/// Minimum time between two checks of the validity, or two attempts to resume.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(50);

/// The state of the lock as the keeper last learned it. The lock's holder reads it through a watch channel.
pub(super) struct LockStatus {
    /// The lease cannot expire before this time.
    pub valid_until: Instant,
    /// Since when the keeper waits for an answer or for the next agent.
    pub waiting_since: Option<Instant>,
    /// The way to send requests to the agent. It is `None` from the stop of an agent until the lock is resumed.
    pub link: Option<RequestSender>,
    /// Set once the lock has ended for good.
    pub end: Option<LockEnd>,
}

/// The way in which a lock has ended. A loss has its reason.
#[derive(Clone)]
pub(super) enum LockEnd {
    Released,
    Lost(String),
    /// The lock is lost because the agent has crashed, which leaves the lease to expire.
    Crashed(String),
}

/// The sending side of a stream.
#[derive(Clone)]
pub(super) struct RequestSender {
    /// The stream's own connection. It is `None` once it is shut down, or has been freed for another lock.
    connection: Arc<Mutex<Option<Connection>>>,
    requests: mpsc::Sender<pb::HoldRequest>,
}

impl RequestSender {
    pub fn send(&self, request: Request) {
        // The error is ignored. The channel has room for the only two requests that can be pending, a check and the
        // release, and the keeper notices a closed stream by itself.
        let _ = self.requests.try_send(pb::HoldRequest {
            request: Some(request),
        });
    }

    /// Shuts the connection down, which releases the lock or cancels the wait for it. Dropping the connection would not
    /// be enough, because the async runtime that would then close it may never run again.
    pub fn shut_down(&self) {
        if let Some(connection) = self.take_connection() {
            connection.socket().shut_down();
        }
    }

    fn take_connection(&self) -> Option<Connection> {
        self.connection.lock().ignore_poison().take()
    }
}

/// A stream to the agent. Dropping it shuts its connection down.
pub(super) struct HoldStream {
    link: ShutdownGuard,
    responses: Streaming<pb::HoldResponse>,
    /// When the latest answered request was sent. The agent counts every validity from it.
    asked_at: Instant,
}

struct ShutdownGuard(RequestSender);

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.0.shut_down();
    }
}

impl HoldStream {
    /// Sends the first request and waits for its response.
    pub async fn open(
        client: &Client,
        mut connection: Connection,
        first: Request,
    ) -> Result<(HoldStream, Option<Response>), Status> {
        if client.options().has_private_agent() {
            // The agent serves only this client's user, and can log in again by itself. With the client's login token,
            // the lock would end when that token expires.
            connection = connection.without_token();
        }
        let mut service = on!(AgentClient, connection.clone());
        let (requests, outgoing) = mpsc::channel(2);
        let connection = Arc::new(Mutex::new(Some(connection)));
        let link = ShutdownGuard(RequestSender { connection, requests });
        let asked_at = Instant::now();
        link.0.send(first);
        let mut responses = service.hold(ReceiverStream::new(outgoing)).await?.into_inner();
        let response = responses.message().await?.and_then(|first| first.response);
        let stream = HoldStream {
            link,
            responses,
            asked_at,
        };
        Ok((stream, response))
    }

    /// Keeps the connection for the next lock. The agent must have confirmed that this stream holds nothing.
    pub fn recycle_connection(self, client: &Client) {
        if let Some(connection) = self.link.0.take_connection() {
            client.connections().keep_spare(connection);
        }
    }

    fn valid_until(&self, valid_ms: u64) -> Instant {
        self.asked_at + Duration::from_millis(valid_ms).min(LONGEST_WAIT)
    }

    /// Returns the knowledge of a client that has just acquired its lock.
    pub fn initial_status(&self, valid_ms: u64) -> LockStatus {
        LockStatus {
            valid_until: self.valid_until(valid_ms),
            waiting_since: None,
            link: Some(self.link.0.clone()),
            end: None,
        }
    }
}

/// The task for one lock.
pub(super) struct Keeper {
    pub client: Client,
    /// The request with which the next agent takes the lock over.
    pub lock: pb::Resume,
    /// The store in which the lock was acquired, or 0 if its agent did not say.
    pub cluster_id: u64,
    /// Whether the agent answers checks, which are the questions about the lease's validity. An agent of an earlier
    /// release ignores them.
    pub can_check: bool,
    /// The file lock that shows a restarted agent that this lock is still in use.
    pub mark: InUseMarker,
    pub knowledge: Arc<watch::Sender<LockStatus>>,
}

impl Keeper {
    /// Follows the lock from agent to agent, until it ends.
    pub async fn run(self, mut stream: HoldStream) {
        let end = loop {
            // `Ok` means that the agent has detached. With an agent that answers no checks, the lease is renewed
            // alongside.
            let polled = tokio::select! {
                biased;
                polled = self.poll_validity(&mut stream) => polled,
                end = self.renew_lease_until_lost(), if !self.can_check => Err(end),
            };
            if let Err(end) = polled {
                break end;
            }
            // The stopping agent need not wait for this connection.
            stream.link.0.shut_down();
            match self.resume().await {
                Ok(resumed) => stream = resumed,
                Err(reason) => break LockEnd::Lost(reason),
            }
        };

        if matches!(end, LockEnd::Released) {
            stream.recycle_connection(&self.client);
        }
        self.knowledge.send_modify(|status| {
            if matches!(end, LockEnd::Lost(_)) {
                status.valid_until = status.valid_until.min(Instant::now());
            }
            status.end = Some(end);
        });
        self.mark.clear();
    }

    /// Returns when a quarter of the remaining validity will have passed.
    fn next_check_at(&self) -> Instant {
        let now = Instant::now();
        let valid_until = self.knowledge.borrow().valid_until;
        if now >= valid_until {
            return now;
        }
        now + ((valid_until - now) / 4).max(MIN_REQUEST_INTERVAL)
    }

    /// Notes that an answer is awaited from now on, unless an earlier one still is. Returns the present time.
    fn record_waiting(&self) -> Instant {
        let now = Instant::now();
        self.knowledge.send_modify(|status| {
            status.waiting_since.get_or_insert(now);
        });
        now
    }

    /// Notes that the agent has gone, and that the next one is awaited.
    fn record_detached(&self, valid_until: Instant) {
        self.knowledge.send_modify(|status| {
            status.valid_until = valid_until;
            status.link = None;
            status.waiting_since = Some(Instant::now());
        });
    }

    /// Notes an answer about the lease's validity.
    fn record_validity(&self, valid_until: Instant) {
        self.knowledge.send_modify(|status| {
            status.valid_until = valid_until;
            status.waiting_since = None;
        });
    }

    /// Asks the agent again and again how long the lock is valid. Returns `Ok` when the agent stops and leaves the lock
    /// to this client, and `Err` when the lock ends.
    async fn poll_validity(&self, stream: &mut HoldStream) -> Result<(), LockEnd> {
        let mut check_at = self.next_check_at();
        // This is when the question was sent that has no answer yet.
        let mut pending_check_sent_at = None;
        loop {
            let message = tokio::select! {
                biased;
                message = stream.responses.message() => message,
                () = sleep_until(check_at), if self.can_check && pending_check_sent_at.is_none() => {
                    pending_check_sent_at = Some(self.record_waiting());
                    stream.link.0.send(Request::Check(pb::Check {}));
                    continue;
                }
            };

            // An agent that ends the stream in any other way than by detaching may have revoked the lease.
            let message = match message.map_err(|status| Failure::of(&status)) {
                // In a container, the entrypoint restarts a crashed agent, and the new one can tell whether the lock is
                // still held. Until then, it does not count as valid.
                Err(failure) if failure.broken && container::file(container::SETTINGS).is_some() => {
                    self.record_detached(Instant::now());
                    return Ok(());
                }
                Err(failure) if failure.broken => return Err(LockEnd::Crashed(failure.text)),
                message => message.map_err(|failure| LockEnd::Lost(failure.text))?,
            };
            let message =
                message.ok_or_else(|| LockEnd::Lost("the agent closed the lock's stream".to_owned()))?;

            match message.response {
                Some(Response::Valid(validity)) => {
                    stream.asked_at = pending_check_sent_at.take().unwrap_or(stream.asked_at);
                    self.record_validity(stream.valid_until(validity.valid_ms));
                    check_at = self.next_check_at();
                }
                Some(Response::Detached(validity)) => {
                    self.record_detached(stream.valid_until(validity.valid_ms));
                    return Ok(());
                }
                Some(Response::Released(_)) => return Err(LockEnd::Released),
                Some(Response::Lost(lost)) => return Err(LockEnd::Lost(lost.reason)),
                _ => {}
            }
        }
    }

    /// For an agent that answers no checks, this learns the validity by renewing the lease, until the lease has ended.
    async fn renew_lease_until_lost(&self) -> LockEnd {
        loop {
            sleep_until(self.next_check_at()).await;
            let asked_at = self.record_waiting();
            match self.client.lease_renew(self.lock.lease).await {
                Ok(Some(ttl)) => self.record_validity(asked_at + ttl.min(LONGEST_WAIT)),
                Ok(None) => return LockEnd::Lost("its lease ended".to_owned()),
                Err(_) => sleep(MIN_REQUEST_INTERVAL).await,
            }
        }
    }

    /// Hands the lock to the next agent. Fails with the reason if the lock is lost.
    async fn resume(&self) -> Result<HoldStream, String> {
        loop {
            if let Some(stream) = self.try_to_resume().await? {
                return Ok(stream);
            }
            sleep(MIN_REQUEST_INTERVAL).await;
            // Only a client with its own thread gives up here. In any other, this task may just have been suspended.
            if self.client.always_driven() && Instant::now() >= self.knowledge.borrow().valid_until {
                return Err(RESUME_TIMED_OUT.to_owned());
            }
        }
    }

    /// Makes one attempt. Returns `None` if it is worth trying again, and fails with the reason if the lock is lost.
    async fn try_to_resume(&self) -> Result<Option<HoldStream>, String> {
        let deadline = self.client.deadline();
        let connection = if self.client.always_driven() {
            self.client.dedicated_connection(deadline).await
        } else {
            // A task that is suspended while it starts the agent would keep other clients from starting it.
            self.client.connections().dedicated_to_running(deadline).await
        };
        let Ok(connection) = connection else {
            return Ok(None);
        };

        let resume = Request::Resume(self.lock.clone());
        match HoldStream::open(&self.client, connection.clone(), resume).await {
            Ok((stream, Some(Response::Acquired(held)))) => {
                let are_both_known = self.cluster_id != 0 && held.cluster_id != 0;
                if are_both_known && held.cluster_id != self.cluster_id {
                    return Err(super::RESTORED.to_owned());
                }
                self.knowledge.send_replace(stream.initial_status(held.valid_ms));
                Ok(Some(stream))
            }
            Ok((_, Some(Response::Lost(lost)))) => Err(lost.reason),
            Ok(_) => Ok(None),
            // A refusal is final, unless it is only for lack of resources. Any other failure may be temporary.
            Err(status) => match connection.failure(&status) {
                failure if failure.effect == Effect::Refused && failure.kind != ErrorKind::Exhausted => {
                    Err(format!(
                        "its agent stopped, and the next one refused to take over: {}",
                        failure.text
                    ))
                }
                _ => Ok(None),
            },
        }
    }
}

/// The reason for the loss of a lock that could not be resumed.
pub(super) const RESUME_TIMED_OUT: &str = "its agent stopped, and no other one took over in time";
