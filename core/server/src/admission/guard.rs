//! Ends a long-running call when its caller loses the right that it needs.
//!
//! The check runs as soon as the member applies a change of users or roles. An affected watch is cancelled and gets
//! no later event, while the other watches of its stream continue. Streams of ranges, changes, leaders and snapshots
//! end with the error, and a stream of lease renewals ends at its next request. A call that waits for a lock or an
//! election leaves the queue.

use std::sync::Arc;

use cfgstore_host::grpc::Call;
use cfgstore_store::{Access, AuthError, KeyRange};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use tonic::Status;

use crate::auth;
use crate::context::Context;

type Check = dyn Fn(&Access<'_>) -> Result<(), AuthError> + Send + Sync;

/// A permission check that applies for as long as a call runs. The expiry of the token does not end the call.
pub(crate) struct Guard {
    ctx: Arc<Context>,
    call: Arc<Call>,
    check: Box<Check>,
}

impl Guard {
    /// Fails if the caller does not pass `check` now.
    pub async fn new(
        ctx: &Arc<Context>,
        call: Arc<Call>,
        check: impl Fn(&Access<'_>) -> Result<(), AuthError> + Send + Sync + 'static,
    ) -> Result<Guard, Status> {
        ctx.permit(|state| auth::check(state, &call.caller, &check))
            .await?;
        Ok(Guard {
            ctx: ctx.clone(),
            call,
            check: Box::new(check),
        })
    }

    /// Like [`Guard::new`], for the permission to read a range of keys.
    pub async fn for_reading(
        ctx: &Arc<Context>,
        call: Arc<Call>,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<Guard, Status> {
        call.name_keys([KeyRange::new(key, range_end)]);
        let (key, range_end) = (key.to_vec(), range_end.to_vec());
        Guard::new(ctx, call, move |access| {
            access.check_read(KeyRange::new(&key, &range_end))
        })
        .await
    }

    fn check(&self) -> Result<(), Status> {
        auth::check(&self.ctx.member.state(), &self.call.caller, &self.check)
    }

    /// Waits until the check fails, and returns its error.
    pub async fn withdrawn(&self) -> Status {
        let mut changes = self.ctx.member.auth_changes();
        loop {
            if let Err(status) = self.check() {
                return status;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits for `work`, unless the check fails first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        tokio::select! {
            // The result may stem from a state whose changes have not been announced yet.
            result = work => self.check().map(|()| result),
            status = self.withdrawn() => Err(status),
        }
    }

    /// Forwards `messages` until the check fails, and then ends with its error.
    pub fn stream<T: Send + 'static>(
        self,
        messages: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
    ) -> BoxStream<'static, Result<T, Status>> {
        let guarded = stream::unfold(Some((self, messages)), |rest| async move {
            let (guard, mut messages) = rest?;
            match guard.run(messages.next()).await {
                Ok(message) => Some((message?, Some((guard, messages)))),
                Err(status) => {
                    guard.call.audit(&guard.ctx.audit, Some(&status));
                    Some((Err(status), None))
                }
            }
        });
        guarded.boxed()
    }
}
