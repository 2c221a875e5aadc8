//! The checks that every call passes before it reaches a service, including calls from the JSON gateway.
//!
//! Rules that apply across services are enforced here, based on the [`RPCS`] table: who may call, what is
//! audited, which calls a learner serves, which calls fail without a leader, and the memory budgets.

use std::sync::Arc;

use cfgstore_host::grpc::request::Reader;
use cfgstore_host::grpc::response::{self, ResponseBody};
use cfgstore_host::grpc::unread::DeadlineBody;
use cfgstore_host::grpc::{Backend, CALL_TIMEOUT, Call, Responding};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_host::net::caller::Peer;
use cfgstore_host::net::interruptible::Interruptible;
use cfgstore_host::net::request_body::Counted;
use cfgstore_server_base::errors;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, HeaderName};

use super::methods::{self, Content, Method, Services};
use crate::admission::{self, OldClients, closed};
use crate::auth::explain_refusal;
use crate::context::Context;
use crate::features::Features;
use crate::rpc::{Needs, RPCS, Rpc};

/// Metadata key with which a client requests an error, instead of waiting, when the member has no leader.
static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// The only way to the services of a member.
pub(crate) struct Gate {
    ctx: Arc<Context>,
    request_budget: MemoryBudget,
    services: Services,
    old_clients: OldClients,
    /// For each row of [`RPCS`], the method and the maximum size of its request messages.
    methods: Vec<(Method, usize)>,
}

impl Gate {
    /// Creates the services for either local or remote clients.
    pub fn new(
        ctx: &Arc<Context>,
        features: &Arc<Features>,
        request_budget: MemoryBudget,
        mirror: &Mirror,
        local: bool,
    ) -> Gate {
        let method = |rpc| (methods::of(rpc), methods::max_message_bytes(rpc, &ctx.config));
        Gate {
            ctx: ctx.clone(),
            request_budget,
            services: Services::new(ctx, features, mirror, local),
            old_clients: OldClients::default(),
            methods: RPCS.iter().map(method).collect(),
        }
    }

    /// Decides about a call that could not be admitted at once.
    async fn admit(&self, rpc: &'static Rpc, headers: &HeaderMap, peer: &Peer) -> Result<Arc<Call>, Status> {
        let call = admission::admit(&self.ctx, rpc, headers, peer).await?;
        let Some(status) = call.refusal.clone().filter(|_| rpc.needs != Needs::KeysPerWatch) else {
            return Ok(call);
        };
        call.audit(&self.ctx.audit, Some(&status));
        Err(if rpc.hides_codes() {
            errors::without_code(status)
        } else {
            explain_refusal(&self.ctx.member, &call.caller, status)
        })
    }

    /// Reads the request of an admitted call, and passes it to its service.
    async fn invoke(
        &self,
        row: usize,
        headers: &HeaderMap,
        body: Body,
        call: &Arc<Call>,
        peer: &Arc<Peer>,
    ) -> Result<tonic::Response<Content>, Status> {
        // The request is charged to the budget until the service responds.
        let share = admission::request_budget(&self.ctx, Some(call), &self.request_budget)
            .share(peer.requests.clone());
        let (method, max_message_bytes) = self.methods[row];
        let serving = match method {
            Method::OneRequest(serve) => {
                let mut reader = Reader::new(headers, Counted::new(body, share.clone()), max_message_bytes)?;
                let message = match call.rpc.long_running {
                    // Such a call has no deadline that would end an unfinished request.
                    true => Box::pin(timeout(CALL_TIMEOUT, reader.single()))
                        .await
                        .map_err(|_| errors::call_timed_out(CALL_TIMEOUT))??,
                    false => reader.single().await?,
                };
                // The message is larger than the received bytes if it was compressed.
                if message.len() > share.held() {
                    share.hold(message.len())?;
                }
                // A client can delay its message until authentication is off, when the store checks no permission.
                closed::check_open(&self.ctx, closed::reason(&self.ctx, call.rpc, peer))?;
                serve(&self.services, message, call.clone(), peer.clone())
            }
            Method::RequestStream(serve) => {
                let body = Counted::message_by_message(body, share, CALL_TIMEOUT);
                let messages = Reader::new(headers, body, max_message_bytes)?.into_stream();
                serve(&self.services, messages, call.clone(), peer.clone())
            }
        };
        serving.await
    }
}

impl Backend for Gate {
    fn request_budget(&self, rpc: &'static Rpc, headers: &HeaderMap, peer: &Peer) -> &MemoryBudget {
        let call = admission::admit_at_once(&self.ctx, rpc, headers, peer);
        admission::request_budget(&self.ctx, call.as_deref(), &self.request_budget)
    }

    fn call<'a>(
        &'a self,
        row: Option<usize>,
        head: &'a mut Parts,
        body: Body,
        peer: &'a Arc<Peer>,
    ) -> Responding<'a> {
        let (ctx, headers) = (&*self.ctx, &head.headers);
        Box::pin(async move {
            let row = row.ok_or_else(|| Status::unimplemented(""))?;
            let rpc = &RPCS[row];
            self.old_clients.check(headers, peer)?;
            let closed_reason = closed::reason(ctx, rpc, peer);
            if ctx.check_open(closed_reason).is_err() {
                Box::pin(closed::check_open_after_catch_up(ctx, closed_reason)).await?;
            }
            if let Some(no_data) = ctx.no_data
                && !rpc.without_data
            {
                return Err(no_data.refusal(peer.is_unix && peer.local.is_some()));
            }
            if !rpc.on_learners && ctx.is_passive_learner() {
                return Err(errors::not_for_learners());
            }
            let wants_leader = headers.get(&HAS_LEADER).is_some_and(|value| value == "true");
            if wants_leader && !ctx.member.is_current() && !Box::pin(catches_up(ctx)).await {
                return Err(errors::no_leader());
            }
            // The rare steps are boxed, which keeps this future small.
            let call = match admission::admit_at_once(ctx, rpc, headers, peer) {
                Some(call) => call,
                None => Box::pin(self.admit(rpc, headers, peer)).await?,
            };
            // Only long-running calls are interrupted. For a write, "no leader" would claim that it was not applied.
            let lost = (wants_leader && rpc.long_running)
                .then(|| ctx.leader_loss.lost().map(|()| errors::no_leader()).boxed());

            let mut audited = Audited {
                ctx,
                call: Some(&call),
            };
            let mut ban = (closed_reason.is_some() && rpc.long_running)
                .then(|| closed::wait_until_closed(self.ctx.clone(), closed_reason));
            let result = tokio::select! {
                biased;
                Some(status) = OptionFuture::from(ban.as_mut()) => Err(status),
                result = self.invoke(row, headers, body, &call, peer) => result,
            };
            audited.finish(result.as_ref().err());
            // A read may have waited until authentication was off. A write keeps its result, because it has happened.
            if rpc.retryable {
                closed::check_open(ctx, closed_reason)?;
            }

            let response = result.map_err(|status| explain_refusal(&ctx.member, &call.caller, status))?;
            let (metadata, content, mut extensions) = response.into_parts();
            let (body, reservation) = match content {
                Content::Encoded(body) => (body, None),
                Content::Large(large, encode) => {
                    let reservation = large.reserve(&ctx.response_budget, peer.responses.clone())?;
                    let message = match large.is_split() {
                        true => Box::pin(ctx.short_work.run_when_free(encode)).await?,
                        false => encode(),
                    };
                    (ResponseBody::Single(Some(message)), Some(reservation))
                }
            };
            let body = DeadlineBody::new(
                body,
                reservation,
                extensions.remove(),
                ctx.config.unread_response_timeout,
            );
            Ok(response::start(
                metadata.into_headers(),
                Body::new(Interruptible::new(body, lost).until(ban)),
            ))
        })
    }
}

/// Waits briefly for a member that has just found its leader. A leader whose entries do not arrive is of no use.
async fn catches_up(ctx: &Context) -> bool {
    let limit = std::time::Duration::from_millis(ctx.config.election_timeout_ms);
    ctx.member.has_leader() && matches!(timeout(limit, ctx.linearizable()).await, Ok(Ok(())))
}

/// Audits a call when its service responds, or else when it is dropped: a command may be applied although its
/// client has disconnected.
struct Audited<'a> {
    ctx: &'a Context,
    call: Option<&'a Call>,
}

impl Audited<'_> {
    fn finish(&mut self, error: Option<&Status>) {
        if let Some(call) = self.call.take() {
            call.audit(&self.ctx.audit, error);
        }
    }
}

impl Drop for Audited<'_> {
    fn drop(&mut self) {
        if self.call.is_some() {
            self.finish(Some(&Status::cancelled("")));
        }
    }
}
