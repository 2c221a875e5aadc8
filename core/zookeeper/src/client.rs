//! A client for one connection, which can send requests without waiting for earlier responses.

mod reply;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep};

pub use self::reply::{Event, Incoming, Reply};
use self::transport::Transport;
use crate::{
    ConnectRequest, ConnectResponse, DecodeError, ErrorCode, ReplyHeader, Request, RequestHeader, WatchEvent,
    xid,
};

/// The client pings this many times per session timeout, and gives up after as many silent intervals.
const PINGS_PER_TIMEOUT: u32 = 3;

/// The reason why a request or a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server refused the request, or the session to resume has expired.
    #[error(transparent)]
    Refused(#[from] ErrorCode),
    /// The connection was closed, failed, or was silent for a session timeout.
    #[error(transparent)]
    Connection(#[from] io::Error),
    /// The server sent an invalid message.
    #[error("the server does not follow ZooKeeper's protocol: {0}")]
    Malformed(#[from] DecodeError),
    /// The server responded to a request that is not the oldest one.
    #[error("the server responded to request {0} out of order")]
    OutOfOrder(i32),
}

/// A session on one connection.
///
/// The client has no background task. It writes, reads and pings only while [`receive`](Self::receive) or
/// [`call`](Self::call) is awaited, so a session that is left alone expires. It does not reconnect, and
/// dropping it does not close the session.
pub struct Client {
    transport: Transport,
    session_id: i64,
    password: Vec<u8>,
    timeout_ms: i32,
    last_zxid_seen: i64,
    last_xid: i32,
    /// The requests that await a response, oldest first.
    pending: VecDeque<RequestHeader>,
    /// The events that arrived during `call`.
    events: VecDeque<Event>,
    next_ping: Pin<Box<Sleep>>,
    /// The number of the client's own pings that await a response.
    own_pings: u32,
    silent_intervals: u32,
}

impl Client {
    /// Opens or resumes a session. It waits for the server without a time limit.
    pub async fn connect(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        request: &ConnectRequest<'_>,
    ) -> Result<Self, ClientError> {
        let mut transport = Transport::new(Box::pin(stream));
        request.encode(transport.output());
        let frame = transport.next_frame().await?;
        let response = ConnectResponse::decode(&frame)?;
        if response.timeout_ms <= 0 {
            return Err(ErrorCode::SessionExpired.into());
        }
        Ok(Self {
            transport,
            session_id: response.session_id,
            password: response.password.to_vec(),
            timeout_ms: response.timeout_ms,
            last_zxid_seen: request.last_zxid_seen,
            last_xid: 0,
            pending: VecDeque::new(),
            events: VecDeque::new(),
            next_ping: Box::pin(tokio::time::sleep(ping_interval(response.timeout_ms))),
            own_pings: 0,
            silent_intervals: 0,
        })
    }

    /// Describes the session, as the request that resumes it on another connection.
    pub fn session(&self) -> ConnectRequest<'_> {
        ConnectRequest {
            last_zxid_seen: self.last_zxid_seen,
            session_id: self.session_id,
            password: &self.password,
            ..ConnectRequest::new(self.timeout_ms)
        }
    }

    /// Queues a request. The caller limits how many requests await a response.
    pub fn send(&mut self, request: &Request<'_>) {
        let xid = match request {
            Request::Ping => xid::PING,
            Request::Auth { .. } => xid::AUTH,
            Request::SetWatches(_) => xid::SET_WATCHES,
            _ => {
                self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
                self.last_xid
            }
        };
        request.encode(xid, self.transport.output());
        let opcode = request.opcode();
        self.pending.push_back(RequestHeader { xid, opcode });
    }

    /// Returns the next reply or event, in the order in which the server sent them. It is cancel-safe.
    pub async fn receive(&mut self) -> Result<Incoming, ClientError> {
        match self.events.pop_front() {
            Some(event) => Ok(Incoming::Event(event)),
            None => self.read().await,
        }
    }

    /// Returns the next reply, and keeps the events before it for [`take_events`](Self::take_events) and
    /// [`receive`](Self::receive). It is cancel-safe.
    pub async fn reply(&mut self) -> Result<Reply, ClientError> {
        loop {
            match self.read().await? {
                Incoming::Reply(reply) => return Ok(reply),
                Incoming::Event(event) => self.events.push_back(event),
            }
        }
    }

    /// Sends a request and returns its [`reply`](Self::reply), which may be a refusal.
    ///
    /// # Panics
    ///
    /// Panics if an earlier request still awaits its response.
    pub async fn call(&mut self, request: &Request<'_>) -> Result<Reply, ClientError> {
        assert!(self.pending.is_empty(), "an earlier request awaits its response");
        self.send(request);
        self.reply().await
    }

    /// Removes and returns the events that arrived before the last reply.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events).into()
    }

    async fn read(&mut self) -> Result<Incoming, ClientError> {
        loop {
            tokio::select! {
                // The timer comes first, so that a steady stream of events cannot suppress the pings.
                biased;
                () = &mut self.next_ping => self.ping()?,
                frame = self.transport.next_frame() => {
                    if let Some(incoming) = self.accept(&frame?)? {
                        return Ok(incoming);
                    }
                }
            }
        }
    }

    fn ping(&mut self) -> io::Result<()> {
        if self.transport.take_activity() {
            self.silent_intervals = 0;
        } else {
            self.silent_intervals += 1;
        }
        if self.silent_intervals >= PINGS_PER_TIMEOUT {
            let message = format!("the server sent nothing for {} ms", self.timeout_ms);
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        Request::Ping.encode(xid::PING, self.transport.output());
        self.own_pings += 1;
        let next = Instant::now() + ping_interval(self.timeout_ms);
        self.next_ping.as_mut().reset(next);
        Ok(())
    }

    /// Returns `None` for the response to one of the client's own pings.
    fn accept(&mut self, frame: &Bytes) -> Result<Option<Incoming>, ClientError> {
        let (header, body) = ReplyHeader::decode(frame)?;
        let ReplyHeader { xid, zxid, .. } = header;
        if xid == xid::EVENT {
            let WatchEvent { kind, path } = WatchEvent::decode(body)?;
            let path = path.to_owned();
            return Ok(Some(Incoming::Event(Event { kind, path, zxid })));
        }
        if xid == xid::PING && self.own_pings > 0 {
            self.own_pings -= 1;
            return Ok(None);
        }
        // Only requests with a reserved id may overtake others.
        let position = self.pending.iter().position(|request| request.xid == xid);
        let request = position
            .filter(|&position| position == 0 || xid < 0)
            .and_then(|position| self.pending.remove(position))
            .ok_or(ClientError::OutOfOrder(xid))?;
        self.last_zxid_seen = self.last_zxid_seen.max(zxid);
        Ok(Some(Incoming::Reply(Reply {
            header,
            opcode: request.opcode,
            body: frame.slice_ref(body),
        })))
    }
}

fn ping_interval(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.unsigned_abs().into()) / PINGS_PER_TIMEOUT
}
