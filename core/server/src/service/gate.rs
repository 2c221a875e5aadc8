//! The layer that every call passes before it reaches a service, including calls from the JSON gateway.
//!
//! Rules that apply across services are enforced here, based on the [`rpc`] table: who may call, what is
//! audited, which calls a learner serves, which calls fail without a leader, the call timeout and the memory
//! budgets.

use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use http_body::Body;
use tonic::Status;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use super::encoding::{EncodingBody, LargeMessageSignal};
use super::unread::{DeadlineBody, Finite, LargeMessage};
use crate::auth::{self, Call};
use crate::context::Context;
use crate::errors;
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::net::interruptible::Interruptible;
use crate::net::request_body::Counted;
use crate::rpc::{self, Needs, Rpc};

/// Metadata key with which a client requests an error, instead of waiting, when the member has no leader.
const HAS_LEADER: &str = "hasleader";

/// Time limit for calls that are not long-running, including receiving the request. The processing steps have
/// shorter timeouts, so this one mainly catches incomplete requests.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(120);

type GateResponse<B> = Response<Interruptible<DeadlineBody<EncodingBody<B>>>>;

#[derive(Clone)]
pub(super) struct GateLayer {
    pub ctx: Arc<Context>,
    pub request_budget: MemoryBudget,
}

#[derive(Clone)]
pub(super) struct Gate<S> {
    ctx: Arc<Context>,
    request_budget: MemoryBudget,
    inner: S,
}

impl<S> Layer<S> for GateLayer {
    type Service = Gate<S>;

    fn layer(&self, inner: S) -> Gate<S> {
        Gate {
            ctx: self.ctx.clone(),
            request_budget: self.request_budget.clone(),
            inner,
        }
    }
}

impl<S> Gate<S> {
    /// Returns an error if this member must not serve the call.
    fn refusal(&self, rpc: &Rpc, wants_leader: bool) -> Option<Status> {
        if !rpc.on_learners && self.ctx.member.is_learner() {
            return Some(errors::not_for_learners());
        }
        if wants_leader && !self.ctx.member.has_leader() {
            return Some(errors::no_leader());
        }
        None
    }
}

impl<S, R, B> Service<Request<R>> for Gate<S>
where
    S: Service<Request<Counted<R>>, Response = Response<B>> + Clone + Send + 'static,
    R: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    type Response = GateResponse<B>;
    type Error = S::Error;
    type Future = Either<
        std::future::Ready<Result<Self::Response, S::Error>>,
        BoxFuture<'static, Result<Self::Response, S::Error>>,
    >;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<R>) -> Self::Future {
        let wants_leader = request
            .headers()
            .get(HAS_LEADER)
            .is_some_and(|value| value == "true");
        let rpc = rpc::properties(request.uri().path());
        if let Some(status) = self.refusal(rpc, wants_leader) {
            return Either::Left(std::future::ready(Ok(status.into_http())));
        }
        let peer = request.extensions().get::<Peer>().cloned().unwrap_or_default();
        if let Some(call) = auth::admit_at_once(&self.ctx, rpc, request.headers(), &peer) {
            return Either::Right(self.serve(request, call, peer, wants_leader));
        }
        let mut gate = self.clone();
        Either::Right(Box::pin(async move {
            let call = match auth::admit(&gate.ctx, rpc, request.headers(), &peer).await {
                Ok(call) => call,
                Err(status) => return Ok(status.into_http()),
            };
            if let Some(status) = call.refusal.clone().filter(|_| rpc.needs != Needs::KeysPerWatch) {
                call.audit(&gate.ctx.audit, Some(&status));
                let status = if rpc.hides_codes() {
                    errors::without_code(status)
                } else {
                    status
                };
                return Ok(status.into_http());
            }
            std::future::poll_fn(|cx| gate.inner.poll_ready(cx)).await?;
            gate.serve(request, call, peer, wants_leader).await
        }))
    }
}

/// Audits a call when its service responds, or else when it is dropped: a command may be applied although its
/// client has disconnected.
struct Audited {
    ctx: Arc<Context>,
    call: Option<Arc<Call>>,
}

impl Audited {
    fn finish(&mut self, error: Option<&Status>) {
        if let Some(call) = self.call.take() {
            call.audit(&self.ctx.audit, error);
        }
    }
}

impl Drop for Audited {
    fn drop(&mut self) {
        if self.call.is_some() {
            self.finish(Some(&Status::cancelled("")));
        }
    }
}

impl<S> Gate<S> {
    /// Passes an admitted call to its service.
    fn serve<R, B>(
        &mut self,
        mut request: Request<R>,
        call: Arc<Call>,
        peer: Peer,
        wants_leader: bool,
    ) -> BoxFuture<'static, Result<GateResponse<B>, S::Error>>
    where
        S: Service<Request<Counted<R>>, Response = Response<B>, Future: Send + 'static>,
        B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
    {
        let rpc = call.rpc;
        let has_timeout = !rpc.long_running;
        request.extensions_mut().insert(call.clone());
        // Only long-running calls are interrupted. For a write, "no leader" would claim that it was not applied.
        let lost = (wants_leader && rpc.long_running)
            .then(|| self.ctx.leader_loss.lost().map(|()| errors::no_leader()).boxed());
        let share = auth::request_budget(&self.ctx, Some(&call), &self.request_budget).share(peer.requests);
        let request = request.map(|body| {
            if has_timeout {
                Counted::new(body, share.clone())
            } else {
                Counted::message_by_message(body, share.clone(), CALL_TIMEOUT)
            }
        });
        let response = self.inner.call(request);
        let idle_timeout = self.ctx.config.unread_response_timeout;
        let mut audited = Audited {
            ctx: self.ctx.clone(),
            call: Some(call),
        };
        Box::pin(async move {
            // The request is charged to the budget until the service responds.
            let _share = share;
            let mut response = if has_timeout {
                match tokio::time::timeout(CALL_TIMEOUT, response).await {
                    Ok(response) => response?,
                    Err(_) => return Ok(errors::call_timed_out(CALL_TIMEOUT).into_http()),
                }
            } else {
                response.await?
            };
            audited.finish(response.extensions().get());
            let ctx = &audited.ctx;
            let large = response.extensions_mut().remove::<LargeMessage>();
            let taken = match large
                .map(|large| large.reserve(&ctx.response_budget, peer.responses))
                .transpose()
            {
                Ok(taken) => taken,
                Err(status) => return Ok(status.into_http()),
            };
            let finite = response.extensions_mut().remove::<Finite>();
            let signal = if large.is_some() {
                Some(LargeMessageSignal::new(ctx.short_work.clone())).inspect(LargeMessageSignal::raise)
            } else {
                response.extensions_mut().remove::<LargeMessageSignal>()
            };
            Ok(response
                .map(|body| EncodingBody::new(body, signal))
                .map(|body| Interruptible::new(DeadlineBody::new(body, taken, finite, idle_timeout), lost)))
        })
    }
}
