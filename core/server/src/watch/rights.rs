//! The permission checks of one watch stream.

use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use cfgstore_client::cause;
use cfgstore_host::grpc::{Call, keys_text};
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors;
use cfgstore_store::{Auth, Caller, KeyRange, is_built_in_role};
use futures_util::StreamExt;
use tokio_stream::wrappers::WatchStream;
use tonic::{Code, Status};

use crate::auth::explain_refusal;
use crate::context::Context;

/// The caller of a stream, and the users and roles against which its watches were last checked.
pub(super) struct Rights {
    call: Arc<Call>,
    auth: Arc<Auth>,
    changes: WatchStream<Arc<Auth>>,
}

impl Rights {
    pub fn new(ctx: &Context, call: Arc<Call>) -> Rights {
        Rights {
            call,
            changes: WatchStream::from_changes(ctx.member.auth_changes()),
            auth: ctx.member.state().auth().clone(),
        }
    }

    /// Wakes the task at the next change of users or roles.
    pub fn wake_on_change(&mut self, cx: &mut TaskContext<'_>) {
        while let Poll::Ready(Some(_)) = self.changes.poll_next_unpin(cx) {}
    }

    /// Adopts the current users and roles, and returns whether they changed.
    ///
    /// # Errors
    /// Returns `Unavailable` if authentication was enabled and the stream has no token. Clients then log in and
    /// resume their watches on a new stream.
    pub fn refresh(&mut self, ctx: &Context) -> Result<bool, Status> {
        let (state, caller) = (ctx.member.state(), &self.call.caller);
        let has_identity = caller.auth_revision != 0 || caller.internal;
        // A member that replays the time before authentication was enabled must not send its events.
        if !has_identity
            && !self.auth.is_enabled()
            && (state.auth().is_enabled() || ctx.member.is_outdated(state.auth()))
        {
            return Err(cause!("cfgstore: authentication was enabled")
                .hint("open a new stream with credentials")
                .into_status(Code::Unavailable));
        }
        if Arc::ptr_eq(&self.auth, state.auth()) {
            return Ok(false);
        }
        self.auth = state.auth().clone();
        Ok(true)
    }

    /// Returns the caller, if its watch of `keys` [shows only a part of them](cfgstore_store::Access::listable) now or
    /// after a further environment has been declared.
    pub fn limited_reader(&self, keys: KeyRange<'_>) -> Option<Caller> {
        let caller = &self.call.caller;
        let has_built_in_role = caller.roles.iter().flatten().any(|role| is_built_in_role(role));
        if !has_built_in_role || matches!(keys, KeyRange::Single(_)) {
            return None;
        }
        Some(caller.clone())
    }

    /// Checks that the caller may watch `keys`. The error is the reason for cancelling the watch.
    pub fn check(&self, ctx: &Context, keys: KeyRange<'_>) -> Result<(), String> {
        let Call {
            rpc, caller, refusal, ..
        } = &*self.call;
        let checked = match refusal {
            Some(refusal) => Err(refusal.clone()),
            None => self
                .auth
                .access(caller)
                .and_then(|access| access.listable(keys))
                .map(drop)
                .map_err(errors::of_auth),
        };
        checked.map_err(|status| {
            let status = explain_refusal(&ctx.member, caller, status);
            ctx.audit
                .record(Event::Refusal, caller, rpc.path, &keys_text(keys), Some(&status));
            // Clients compare the reason with Go's text for the status.
            format!(
                "rpc error: code = {:?} desc = {}",
                status.code(),
                status.message()
            )
        })
    }
}
