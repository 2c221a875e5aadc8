//! The `Changes` stream, which lists retained changes or follows new ones.
//!
//! Changes are searched only when the client reads the next message, so a stalled client occupies no thread.

use std::pin::Pin;
use std::sync::Arc;

use cfgstore_host::grpc::unread::Finite;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{ChangeFilter, KeyRange, LoggedChange, State};
use futures_util::{Stream, StreamExt, stream};
use tonic::{Code, Response, Status};

use super::to_wire;
use crate::context::Context;
use crate::watch::Interest;

pub(super) type ChangeStream = Pin<Box<dyn Stream<Item = Result<pb::ChangesResponse, Status>> + Send>>;

/// Limits on the number and size of the changes in one message.
const BATCH_CHANGES: usize = 256;
const BATCH_BYTES: usize = 256 << 10;
/// Number of changes fetched per search. It covers many messages, because each search may restart at the
/// newest change of a key.
const FOUND_AT_ONCE: usize = 4_096;
/// Up to this many new records are scanned on the runtime thread.
const INLINE_RECORDS: usize = 1_024;

fn filter(request: &pb::ChangesRequest) -> ChangeFilter<'_> {
    ChangeFilter {
        keys: KeyRange::new(&request.key, &request.range_end),
        from_revision: request.from_revision,
        to_revision: request.to_revision,
        from_time_unix_ms: request.from_time_unix_ms,
        to_time_unix_ms: request.to_time_unix_ms,
        author: &request.author,
    }
}

/// Starts the stream.
///
/// # Errors
/// Returns `OutOfRange` if the request follows from a revision whose changes were partly pruned.
pub(super) async fn stream(
    ctx: Arc<Context>,
    request: pb::ChangesRequest,
) -> Result<Response<ChangeStream>, Status> {
    let state = ctx.member.state();
    let request = Arc::new(request);
    if !request.follow {
        let mut response = Response::new(RetainedChanges::new(ctx, state, request).into_stream());
        response.extensions_mut().insert(Finite);
        return Ok(response);
    }
    if request.from_revision > 0 {
        let searched = (state.clone(), request.clone());
        let search = move || check_kept(&searched.0, &searched.1, searched.1.from_revision);
        ctx.short_work.run(search).await??;
    }
    let next_revision = match request.from_revision {
        0 => state.revision() + 1,
        from => from,
    };
    let interest = ctx.hub.interest(&request.key, &request.range_end);
    let follower = Follower {
        interest: interest
            .map_err(|limit| errors::too_many_watches(limit).into_status(Code::ResourceExhausted))?,
        stopped: Box::pin(ctx.stop.stopped()),
        ctx,
        request,
        next_revision,
    };
    let responses = stream::unfold(Some(follower), |follower| async move {
        let mut follower = follower?;
        let response = follower.next().await;
        // An error ends the stream.
        let rest = response.is_ok().then_some(follower);
        Some((response, rest))
    });
    Ok(Response::new(responses.boxed()))
}

/// Fails if changes of the requested keys since `from_revision` may have been pruned.
fn check_kept(state: &State, request: &pb::ChangesRequest, from_revision: i64) -> Result<(), Status> {
    if state.pruned_through() < from_revision {
        return Ok(());
    }
    let pruned_upto = last_pruned(state, request, from_revision);
    if from_revision > pruned_upto.min(state.revision()) {
        return Ok(());
    }
    Err(errors::of_command(cfgstore_store::CommandError::NotKept {
        requested: from_revision,
        kept_from: pruned_upto + 1,
    }))
}

/// Returns the last revision at which a change of the requested keys may have been pruned. The evidence is
/// the floor revision, retained changes whose predecessor is missing, and live keys without any retained
/// change.
fn last_pruned(state: &State, request: &pb::ChangesRequest, from_revision: i64) -> i64 {
    let keys = KeyRange::new(&request.key, &request.range_end);
    let since = ChangeFilter {
        from_revision,
        ..ChangeFilter::of(keys)
    };
    let unlogged = state.unlogged_revisions(keys, from_revision - 1);
    state
        .logged_changes(since, false)
        .filter(|change| change.previous_revision() > 0 && state.change_before(change).is_none())
        .map(LoggedChange::previous_revision)
        .chain(unlogged)
        .fold(state.kept_from(keys), i64::max)
}

/// Lists the retained changes of one state.
struct RetainedChanges {
    ctx: Arc<Context>,
    state: Arc<State>,
    request: Arc<pb::ChangesRequest>,
    /// Changes that were fetched but not sent yet.
    found: std::vec::IntoIter<LoggedChange>,
    /// Revision and sub-revision of the change that was found last.
    last: Option<(i64, u32)>,
    /// Number of changes that may still be fetched.
    left: usize,
    is_first: bool,
}

impl RetainedChanges {
    fn new(ctx: Arc<Context>, state: Arc<State>, request: Arc<pb::ChangesRequest>) -> RetainedChanges {
        let left = match request.limit {
            0 => usize::MAX,
            limit => usize::try_from(limit).unwrap_or(usize::MAX),
        };
        RetainedChanges {
            ctx,
            state,
            request,
            found: Vec::new().into_iter(),
            last: None,
            left,
            is_first: true,
        }
    }

    fn into_stream(self) -> ChangeStream {
        stream::unfold(Some(self), |kept| async move {
            let mut kept = kept?;
            match kept.next().await {
                Ok(None) => None,
                Ok(Some(response)) => Some((Ok(response), Some(kept))),
                Err(status) => Some((Err(status), None)),
            }
        })
        .boxed()
    }

    /// Returns the next message. The first one is sent even if it is empty, because it carries the revision.
    async fn next(&mut self) -> Result<Option<pb::ChangesResponse>, Status> {
        if self.found.len() == 0 && self.left > 0 {
            self.find().await?;
        }
        if self.found.len() == 0 && !self.is_first {
            return Ok(None);
        }
        self.is_first = false;
        let mut changes =
            (&mut self.found).map(|change| to_wire(&self.state, &change, self.request.keys_only));
        Ok(Some(pb::ChangesResponse {
            revision: self.state.revision(),
            changes: batch(&mut changes),
        }))
    }

    async fn find(&mut self) -> Result<(), Status> {
        let (state, request, last) = (self.state.clone(), self.request.clone(), self.last);
        let wanted = self.left.min(FOUND_AT_ONCE);
        let find = move || find(&state, &request, last, wanted);
        let found = self.ctx.short_work.run(find).await?;
        self.left = if found.len() < wanted {
            0
        } else {
            self.left - wanted
        };
        self.last = found.last().map(position);
        self.found = found.into_iter();
        Ok(())
    }
}

fn position(change: &LoggedChange) -> (i64, u32) {
    (change.record.mod_revision(), change.record.sub())
}

/// Returns the next changes after `last`, in the requested order.
fn find(
    state: &State,
    request: &pb::ChangesRequest,
    last: Option<(i64, u32)>,
    wanted: usize,
) -> Vec<LoggedChange> {
    let mut filter = filter(request);
    match last {
        Some((revision, _)) if request.descending => filter.to_revision = revision,
        Some((revision, _)) => filter.from_revision = revision,
        None => {}
    }
    let is_found = |change: &&LoggedChange| {
        last.is_some_and(|last| match request.descending {
            true => position(change) >= last,
            false => position(change) <= last,
        })
    };
    let changes = state.logged_changes(filter, request.descending);
    changes.skip_while(is_found).take(wanted).cloned().collect()
}

fn batch(changes: &mut impl Iterator<Item = pb::Change>) -> Vec<pb::Change> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while batch.len() < BATCH_CHANGES
        && bytes < BATCH_BYTES
        && let Some(change) = changes.next()
    {
        bytes += change.key.len() + change.value.len() + change.previous_value.len();
        batch.push(change);
    }
    batch
}

struct Follower {
    ctx: Arc<Context>,
    request: Arc<pb::ChangesRequest>,
    interest: Interest,
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The first revision that has not been sent.
    next_revision: i64,
}

impl Follower {
    /// Waits for changes and returns them in complete revisions.
    async fn next(&mut self) -> Result<pb::ChangesResponse, Status> {
        loop {
            if let Some(response) = self.take_next().await? {
                return Ok(response);
            }
            tokio::select! {
                changed = self.interest.changed() => self.next_revision = self.next_revision.max(changed),
                () = &mut self.stopped => return Err(errors::stopped()),
            }
        }
    }

    /// Returns the changes since the last message, if any. Fails if the client was so slow that some were
    /// pruned.
    async fn take_next(&mut self) -> Result<Option<pb::ChangesResponse>, Status> {
        let state = self.ctx.member.state();
        if state.revision() < self.next_revision {
            return Ok(None);
        }
        let records = state.changes(self.next_revision).ok();
        let is_short = records.is_some_and(|records| records.size_hint().0 <= INLINE_RECORDS);
        let (request, from) = (self.request.clone(), self.next_revision);
        let response = if is_short && state.pruned_through() < from {
            take(&state, &request, from)
        } else {
            let take = move || check_kept(&state, &request, from).map(|()| take(&state, &request, from));
            self.ctx.short_work.run(take).await??
        };
        self.next_revision = response.revision + 1;
        Ok((!response.changes.is_empty()).then_some(response))
    }
}

/// Returns one batch of complete revisions, starting at `from_revision`.
fn take(state: &State, request: &pb::ChangesRequest, from_revision: i64) -> pb::ChangesResponse {
    let filter = ChangeFilter {
        from_revision,
        ..filter(request)
    };
    let (mut taken, mut bytes) = (Vec::new(), 0);
    let mut upto = state.revision();
    for change in state.logged_changes(filter, false) {
        let revision = change.record.mod_revision();
        let is_full = taken.len() >= BATCH_CHANGES || bytes >= BATCH_BYTES;
        if is_full && revision > upto {
            break;
        }
        let change = to_wire(state, change, request.keys_only);
        bytes += change.key.len() + change.value.len() + change.previous_value.len();
        taken.push(change);
        if taken.len() >= BATCH_CHANGES || bytes >= BATCH_BYTES {
            upto = revision;
        }
    }
    pb::ChangesResponse {
        revision: upto,
        changes: taken,
    }
}
