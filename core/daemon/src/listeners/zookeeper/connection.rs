//! The task of one connection, which serves its requests in the order of their arrival.
//!
//! Consecutive writes are proposed together. Every other request starts after the writes before it are applied,
//! and ends before the writes after it are proposed.

use std::convert::Infallible;
use std::sync::Arc;

use cfgstore_host::listeners::Stream;
use cfgstore_server::zookeeper::{AuthFailure, Identity};
use cfgstore_store::tree::TreeCommand;
use cfgstore_zookeeper::{
    self as wire, DecodeError, ErrorCode, LENGTH_BYTES, Request, RequestHeader, Response, opcode,
};

use super::ZooKeeper;
use super::end::End;
use super::handshake::{self, Accepted};
use super::hub::View;
use super::link::Link;
use super::transport::{Events, Transport};
use super::writes::Group;

/// Serves a connection whose first bytes were `first`, until it ends or the server stops.
pub(super) async fn serve(
    zk: &ZooKeeper,
    mut socket: Box<dyn Stream>,
    first: [u8; LENGTH_BYTES],
    identity: Identity,
) {
    let address = identity.caller().address.clone();
    let mut registered = None;
    let served = async {
        // The large futures are boxed, so that an idle connection holds little memory.
        let Accepted { link, zxid, response } =
            Box::pin(handshake::accept(zk, &mut socket, first, &identity)).await?;
        let mut transport = Transport::new(zk, &link, socket);
        transport.count_request();
        transport.response().extend(response);
        zk.hub.renewals.note_activity(&link, true);
        zk.hub.add(link.clone());
        registered = Some(link.id);
        let mut connection = Connection {
            zk,
            link: &link,
            transport,
            identity,
            zxid,
            group: Group::default(),
        };
        connection.run().await
    };
    let Err(end) = tokio::select! {
        biased;
        () = zk.host.stopped() => Err(End::Stopping),
        ended = served => ended,
    };
    zk.hub.log_end(address.as_deref(), &end);
    if let Some(id) = registered {
        zk.hub.remove(id).await;
    }
}

/// A connection after its handshake.
pub(super) struct Connection<'a> {
    pub zk: &'a ZooKeeper,
    pub link: &'a Arc<Link>,
    pub transport: Transport<'a>,
    pub identity: Identity,
    /// The zxid of the last response. It never decreases.
    pub zxid: i64,
    /// The writes that are not proposed yet.
    pub group: Group,
}

impl<'a> Connection<'a> {
    async fn run(&mut self) -> Result<Infallible, End> {
        loop {
            let Some(frame) = self.transport.next_frame()? else {
                self.commit().await?;
                self.transport.receive().await?;
                continue;
            };
            let (header, body) = RequestHeader::decode(&frame)?;
            self.zk
                .hub
                .renewals
                .note_activity(self.link, header.opcode != opcode::PING);
            if self.transport.is_full() {
                self.transport.flush().await?;
            }
            self.handle(header, body).await?;
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Fails if the session or the credentials are no longer valid.
    fn check_session(&mut self) -> Result<(), End> {
        let state = self.zk.ctx.member.state();
        self.zk.ctx.check_open(self.link.closed_reason)?;
        if !self.link.owns_session(&state) {
            return Err(End::SessionLost);
        }
        if !self.identity.is_current(&self.zk.ctx, &state) {
            return Err(End::Credentials);
        }
        self.transport.is_known = self.identity.is_known(&state);
        Ok(())
    }

    async fn handle(&mut self, header: RequestHeader, body: &[u8]) -> Result<(), End> {
        let xid = header.xid;
        let request = Request::decode(header.opcode, body);
        if !matches!(request, Ok(Request::Write(_) | Request::Multi(_))) || !self.group.has_room(body.len()) {
            self.commit().await?;
        }
        self.check_session()?;
        let request = match request {
            Ok(request) => request,
            Err(DecodeError::UnknownRequest(_)) => {
                return self.refuse_and_end(xid, ErrorCode::Unimplemented).await;
            }
            Err(_) => {
                self.respond(xid, Err(ErrorCode::MarshallingError));
                return Ok(());
            }
        };
        match request {
            Request::Write(write) => self.queue_write(xid, &[write], false, body.len()),
            Request::Multi(writes) => self.queue_write(xid, &writes, true, body.len()),
            Request::Read(_) => self.read(header, body, &request).await?,
            Request::MultiRead(_) => {
                self.read(header, body, &request).await?;
                // One of these can cost as much as a whole turn of other requests.
                tokio::task::yield_now().await;
            }
            Request::Ping => {
                // A ping does not wait for a long dispatch.
                if let Some(view) = self.zk.hub.try_view(&self.zk.ctx.member, self.zxid) {
                    self.zxid = view.zxid;
                }
                self.respond(xid, Ok(Response::Empty));
            }
            Request::Sync { path } => Box::pin(self.sync(xid, path)).await?,
            Request::Auth { scheme, credentials } => {
                Box::pin(self.authenticate(xid, scheme, credentials)).await?
            }
            Request::SetWatches(watches) => Box::pin(self.set_watches(xid, &watches)).await?,
            Request::AddWatch { path, mode } => self.add_watch(xid, path, mode).await?,
            Request::CheckWatches { path, kind } => self.check_watches(xid, path, kind).await?,
            Request::RemoveWatches { path, kind } => self.remove_watches(xid, path, kind).await?,
            Request::WhoAmI => {
                let names = self.identity.who_am_i();
                let identities = names.iter().map(|(scheme, user)| wire::Identity { scheme, user });
                Response::Identities(identities.collect()).encode(xid, self.zxid, self.transport.response());
            }
            Request::Reconfig => self.respond(xid, Err(ErrorCode::ReconfigDisabled)),
            Request::Sasl => self.refuse_and_end(xid, ErrorCode::AuthFailed).await?,
            Request::CloseSession => Box::pin(self.close_session(xid)).await?,
        }
        Ok(())
    }

    /// Waits until the events up to `zxid` are dispatched.
    pub async fn dispatched(&mut self, zxid: i64) -> Result<View<'a>, End> {
        let view = self.zk.hub.view(&self.zk.ctx.member, zxid);
        self.transport.during(Events::Send, view).await
    }

    /// Returns the state for the next response, after moving all events up to it to the output.
    pub async fn view(&mut self) -> Result<View<'a>, End> {
        let view = self.dispatched(self.zxid).await?;
        self.zxid = view.zxid;
        self.transport.append_events();
        Ok(view)
    }

    /// Appends the queued events and a response to the output.
    pub fn respond(&mut self, xid: i32, response: Result<Response<'_>, ErrorCode>) {
        self.transport.append_events();
        encode(xid, self.zxid, &response, self.transport.response());
    }

    /// Sends an error and ends the connection. The zxid is 0, which clients ignore.
    pub async fn refuse_and_end(&mut self, xid: i32, error: ErrorCode) -> Result<(), End> {
        error.encode(xid, 0, self.transport.response());
        self.transport.flush().await?;
        Err(End::Refused(error))
    }

    async fn sync(&mut self, xid: i32, path: &str) -> Result<(), End> {
        let barrier = self.zk.ctx.member.read_barrier();
        self.transport
            .during(Events::Send, barrier)
            .await?
            .map_err(End::cluster)?;
        self.respond_at_newest(xid, Response::Path(path)).await
    }

    async fn respond_at_newest(&mut self, xid: i32, response: Response<'_>) -> Result<(), End> {
        let zxid = handshake::newest_zxid(&self.zk.ctx)?;
        self.zxid = self.dispatched(zxid).await?.zxid;
        self.respond(xid, Ok(response));
        Ok(())
    }

    async fn authenticate(&mut self, xid: i32, scheme: &str, credentials: &[u8]) -> Result<(), End> {
        let login = self.identity.authenticate(&self.zk.ctx, scheme, credentials);
        match self.transport.during(Events::Send, login).await? {
            Ok(()) => {}
            Err(AuthFailure::Refused) => return self.refuse_and_end(xid, ErrorCode::AuthFailed).await,
            Err(AuthFailure::Undecided) => return Err(End::Credentials),
        }
        self.check_session()?;
        self.link.lock().identity = self.identity.clone();
        // A client sends its credentials before `setWatches`, which needs the zxid of the previous connection.
        Response::Empty.encode(xid, 0, self.transport.response());
        Ok(())
    }

    async fn close_session(&mut self, xid: i32) -> Result<(), End> {
        // The output may wait for a renewal, which is impossible afterwards.
        self.transport.flush().await?;
        self.link.lock().is_closing = true;
        let (id, owner) = (self.link.session_id, self.link.id);
        handshake::propose(&self.zk.ctx, TreeCommand::SessionClose { id, owner }).await?;
        self.respond_at_newest(xid, Response::Empty).await?;
        self.transport.flush().await?;
        Err(End::Left)
    }
}

pub(super) fn encode(xid: i32, zxid: i64, response: &Result<Response<'_>, ErrorCode>, output: &mut Vec<u8>) {
    match response {
        Ok(response) => response.encode(xid, zxid, output),
        Err(error) => error.encode(xid, zxid, output),
    }
}
