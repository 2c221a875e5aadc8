//! A lock that the host's agent keeps alive while a connection stays open.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::cfgstore::v1::hold_request::Request;
use cfgstore_proto::cfgstore::v1::hold_response::Response;
use futures_util::FutureExt as _;
use tokio::sync::mpsc;
use tokio::time::timeout_at;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Hold, LockOptions, Taken, millis};
use crate::call::{Call, on};
use crate::client::Client;
use crate::connection::Connection;
use crate::error::{Error, ErrorKind, Result};
use crate::refusal::Failure;

const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct AgentHold {
    pub lease: i64,
    _guard: ShutdownGuard,
    requests: mpsc::Sender<pb::HoldRequest>,
    responses: Streaming<pb::HoldResponse>,
}

/// Shuts the connection down on drop, which releases the lock or cancels the wait for it. The runtime that
/// would close the connection may never run again.
struct ShutdownGuard(Connection);

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.0.socket().shut_down();
    }
}

impl AgentHold {
    /// Returns `None` if another client still holds the lock after the wait.
    pub async fn acquire(
        client: &Client,
        name: &str,
        key: Bytes,
        options: &LockOptions,
    ) -> Result<Option<Taken>> {
        let mut connection = client.dedicated_connection(client.deadline()).await?;
        if client.options().has_private_agent() {
            // The lock would end with this token. The agent has the same user, and can log in again.
            connection = connection.without_token();
        }
        // The agent enforces the wait timeout. This deadline only guards against an agent that hangs.
        let deadline = client.deadline_after(options.wait);
        let acquire = pb::Acquire {
            name: key,
            ttl_ms: millis(options.ttl),
            wait_ms: millis(options.wait),
        };
        let result = timeout_at(deadline, open(connection.clone(), acquire)).await;
        let call = Call::read("lock", b"");
        let (mut hold, response) = match result {
            Ok(Ok(opened)) => opened,
            Ok(Err(status)) => {
                return Err(with_lock_name(
                    name,
                    call.error(&connection, &Failure::of(&status)),
                ));
            }
            Err(_) => {
                let message = format!(
                    "lock {name}: the agent at {} does not respond",
                    connection.endpoint()
                );
                return Err(Error::new(ErrorKind::Timeout, message));
            }
        };
        match response {
            Some(Response::Acquired(held)) => {
                hold.lease = held.lease;
                Ok(Some((Hold::Agent(Box::new(hold)), held.key, held.token)))
            }
            Some(Response::TimedOut(_)) => Ok(None),
            Some(Response::Lost(lost)) => Err(super::lost(name, &lost.reason)),
            Some(Response::Released(_)) | None => {
                let message = format!(
                    "lock {name}: the agent at {} sent no valid response",
                    connection.endpoint()
                );
                Err(Error::new(ErrorKind::Internal, message))
            }
        }
    }

    /// Returns the reason if the messages received so far show that the lock was lost.
    pub fn lost(&mut self) -> Option<String> {
        self.wait_until_lost().now_or_never()
    }

    /// Dropping the future is safe: a partial message stays buffered in the stream.
    pub async fn wait_until_lost(&mut self) -> String {
        loop {
            match self.responses.message().await {
                Ok(Some(pb::HoldResponse {
                    response: Some(Response::Lost(lost)),
                })) => return lost.reason,
                Ok(Some(_)) => {}
                Ok(None) => return "the agent closed the lock's stream".to_owned(),
                Err(status) => return Failure::of(&status).text,
            }
        }
    }

    pub async fn release(mut self, name: &str) -> Result<()> {
        let request = pb::HoldRequest {
            request: Some(Request::Release(pb::Release {})),
        };
        let released = async {
            // If the stream is closed, the loop below detects it.
            let _ = self.requests.send(request).await;
            while let Some(response) = self.responses.message().await? {
                match response.response {
                    Some(Response::Released(_)) => return Ok(true),
                    Some(Response::Lost(_)) => return Ok(false),
                    _ => {}
                }
            }
            Ok::<bool, Status>(false)
        };
        let released = tokio::time::timeout(RELEASE_TIMEOUT, released).await;
        match released {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => Err(super::lost(name, "the agent closed the lock's stream")),
            Ok(Err(status)) => Err(super::lost(name, &Failure::of(&status).text)),
            Err(_) => Err(Error::new(
                ErrorKind::Timeout,
                format!(
                    "lock {name}: the agent did not confirm its release; closing the connection releases it"
                ),
            )),
        }
    }
}

async fn open(
    connection: Connection,
    acquire: pb::Acquire,
) -> std::result::Result<(AgentHold, Option<Response>), Status> {
    let guard = ShutdownGuard(connection.clone());
    let (requests, outgoing) = mpsc::channel(2);
    // The channel is empty, so this cannot fail.
    let _ = requests.try_send(pb::HoldRequest {
        request: Some(Request::Acquire(acquire)),
    });
    let mut service = on!(AgentClient, connection.clone());
    let mut responses = service.hold(ReceiverStream::new(outgoing)).await?.into_inner();
    let first = responses.message().await?;
    Ok((
        AgentHold {
            lease: 0,
            _guard: guard,
            requests,
            responses,
        },
        first.and_then(|first| first.response),
    ))
}

fn with_lock_name(name: &str, mut error: Error) -> Error {
    error.message = format!("lock {name}: {}", error.message);
    error
}
