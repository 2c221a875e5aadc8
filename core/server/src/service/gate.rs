//! The layer that every call passes before it reaches a service, including calls from the JSON gateway.
//!
//! Rules that apply across services are enforced here, based on the [`rpc`] table: which calls a learner
//! serves, which calls fail without a leader, the call timeout and the memory budgets.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Either;
use http_body::Body;
use tonic::Status;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use super::encoding::{EncodingBody, LargeMessageSignal};
use super::unread::{DeadlineBody, Finite, LargeMessage};
use crate::context::Context;
use crate::errors;
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::net::interruptible::Interruptible;
use crate::net::request_body::Counted;
use crate::rpc::{self, Rpc};

/// Metadata key with which a client requests an error, instead of waiting, when the member has no leader.
const HAS_LEADER: &str = "hasleader";

/// Time limit for calls that are not long-running, including receiving the request. The processing steps have
/// shorter timeouts, so this one mainly catches incomplete requests.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(120);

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
    S: Service<Request<Counted<R>>, Response = Response<B>>,
    S::Future: Send + 'static,
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    type Response = Response<Interruptible<DeadlineBody<EncodingBody<B>>>>;
    type Error = S::Error;
    type Future = Either<
        std::future::Ready<Result<Self::Response, S::Error>>,
        Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>,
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
        let has_timeout = !rpc.long_running;
        if let Some(status) = self.refusal(rpc, wants_leader) {
            return Either::Left(std::future::ready(Ok(status.into_http())));
        }
        // Only long-running calls are interrupted. For a write, "no leader" would claim that it was not applied.
        let lost = (wants_leader && rpc.long_running)
            .then(|| self.ctx.leader_loss.lost().map(|()| errors::no_leader()).boxed());
        let peer = request.extensions().get::<Peer>().cloned().unwrap_or_default();
        let share = self.request_budget.share(peer.requests);
        let request = request.map(|body| {
            if has_timeout {
                Counted::new(body, share.clone())
            } else {
                Counted::message_by_message(body, share.clone(), CALL_TIMEOUT)
            }
        });
        let response = self.inner.call(request);
        let idle_timeout = self.ctx.config.unread_response_timeout;
        let ctx = self.ctx.clone();
        Either::Right(Box::pin(async move {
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
        }))
    }
}
