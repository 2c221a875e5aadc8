//! The `cfgstore.v1.Keys` service, which lists and searches the keys that a caller may read.
//!
//! Both return one page at a time, with a *cursor* that says where the next page begins. A *span* is a range of keys
//! that the caller may read. Only such spans are visited, so other keys affect neither a page nor a count.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::browse::{Listing, Next, Search, Span, Spans};
use cfgstore_client::cause;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::workers::Workers;
use cfgstore_store::{Caller, KeyRange, MAX_KEY_BYTES, Range, RangeOutcome, State};
use tokio::sync::Semaphore;
use tonic::{Code, Status};

use crate::auth;
use crate::context::Context;

/// Maximum number of searches that run or wait for a thread.
const MAX_CONCURRENT_SEARCHES: usize = 16;

/// A search fetches this many records at a time.
const KEYS_PER_BATCH: usize = 1_024;

/// Tells [`bounded`] that a response belongs to a read, which may be refused if it is large and memory is short.
const IS_READ: bool = true;

/// The threads that run searches. They are separate from the usual workers, so that no other call waits for a search.
struct SearchPool {
    workers: Workers,
    /// Limits the searches that run or wait.
    permits: Semaphore,
}

impl Default for SearchPool {
    fn default() -> SearchPool {
        SearchPool {
            workers: Workers::for_long_work(),
            permits: Semaphore::new(MAX_CONCURRENT_SEARCHES),
        }
    }
}

impl SearchPool {
    async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
        let _permit = self.permits.try_acquire().map_err(|_| {
            cause!("cfgstore: this member already runs {MAX_CONCURRENT_SEARCHES} searches")
                .hint("try again in a moment")
                .into_status(Code::ResourceExhausted)
        })?;
        self.workers.run(work).await
    }
}

pub(crate) struct KeysService {
    ctx: Arc<Context>,
    searches: SearchPool,
}

pub(super) fn start(ctx: &Arc<Context>) -> KeysService {
    KeysService {
        ctx: ctx.clone(),
        searches: SearchPool::default(),
    }
}

/// The gRPC methods.
impl KeysService {
    pub async fn list(&self, request: Request<pb::ListKeysRequest>) -> Reply<pb::ListKeysResponse> {
        let call = request.call();
        let request = request.into_inner();
        // No particular permission is needed here, because `readable_spans` leaves out what the caller may not read.
        let state = self.ctx.read(&call.caller, |_| Ok(())).await?;
        let header = Some(self.ctx.header(state.revision()));
        let work = move || list_page(&state, &call.caller, &request);
        let page = self.ctx.short_work.run(work).await??;
        bounded(pb::ListKeysResponse { header, ..page }, IS_READ)
    }

    pub async fn search(&self, request: Request<pb::SearchKeysRequest>) -> Reply<pb::SearchKeysResponse> {
        let call = request.call();
        let request = request.into_inner();
        // No particular permission is needed here, because `readable_spans` leaves out what the caller may not read.
        let state = self.ctx.read(&call.caller, |_| Ok(())).await?;
        let header = Some(self.ctx.header(state.revision()));
        let work = move || search_page(&state, &call.caller, &request);
        let page = self.searches.run(work).await??;
        bounded(pb::SearchKeysResponse { header, ..page }, IS_READ)
    }
}

/// Returns the ranges of keys below a prefix that the caller may read, from the cursor of the previous page on.
fn readable_spans(state: &State, caller: &Caller, prefix: &Bytes, cursor: &Bytes) -> Result<Spans, Status> {
    if prefix.len().max(cursor.len()) > MAX_KEY_BYTES {
        return Err(Status::invalid_argument(format!(
            "cfgstore: a prefix or a cursor has at most {MAX_KEY_BYTES} bytes"
        )));
    }
    let readable = auth::check(state, caller, |access| Ok(access.readable()))?;
    Ok(Spans::new(readable.to_pairs(), prefix, cursor))
}

/// Returns one page of a listing. A folder appears as one entry with the number of its keys, which are not visited:
/// below `/app/`, the keys `/app/db/host` and `/app/db/port` become the folder `/app/db/` with the count 2.
fn list_page(
    state: &State,
    caller: &Caller,
    request: &pb::ListKeysRequest,
) -> Result<pb::ListKeysResponse, Status> {
    let mut listing = Listing::new(request);
    for span in readable_spans(state, caller, &request.prefix, &request.cursor)? {
        let mut rest = Some(span);
        while let Some(span) = rest.take() {
            // For each key, the listing says how to go on. `Next::Key` asks for the following key.
            let mut next = Next::Key;
            state.each_key(KeyRange::new(&span.start, &span.end), |record| {
                next = listing.add(&span, record.key(), record.value().len(), record.mod_revision());
                match next {
                    Next::Key => ControlFlow::Continue(()),
                    _ => ControlFlow::Break(()),
                }
            });
            match next {
                // The span has no further key.
                Next::Key => {}
                Next::Full => return Ok(listing.page),
                // The last key is in a folder. Count the folder's keys, and skip to the part of the span after it.
                Next::Folder(inside, after) => {
                    let newest_revision = 0;
                    let count_only = true;
                    let keys_in_folder = read_span(state, inside, newest_revision, count_only)?.count;
                    listing.count(keys_in_folder as u64);
                    rest = after;
                }
            }
        }
    }
    Ok(listing.page)
}

/// Returns one page of the keys that match a search, at the requested revision or else at the newest.
fn search_page(
    state: &State,
    caller: &Caller,
    request: &pb::SearchKeysRequest,
) -> Result<pb::SearchKeysResponse, Status> {
    let mut search = Search::new(request)
        .map_err(|error| cfgstore_server_base::errors::refusal(Code::InvalidArgument, error.exact()))?;
    let revision = match request.revision {
        ..=0 => state.revision(),
        past => past,
    };

    search.page.revision = revision;
    for span in readable_spans(state, caller, &request.prefix, &request.cursor)? {
        let mut rest = Some(span);
        while let Some(span) = rest {
            let (batch, after_batch) = split_batch(state, span);
            rest = after_batch;
            let count_only = false;
            for record in read_span(state, batch, revision, count_only)?.records {
                let visited = search.visit(record.key(), record.value(), record.mod_revision());
                if visited.is_break() {
                    return Ok(search.page);
                }
            }
        }
    }
    Ok(search.page)
}

/// Splits a span after its first [`KEYS_PER_BATCH`] present keys, and returns that batch and the rest, if any.
///
/// This bounds the work of one read. A read with a limit would not, because at a past revision it visits all keys of
/// its range in order to count them.
fn split_batch(state: &State, span: Span) -> (Span, Option<Span>) {
    let mut visited = 0;
    let mut rest = None;
    state.each_key(KeyRange::new(&span.start, &span.end), |record| {
        visited += 1;
        if visited <= KEYS_PER_BATCH {
            return ControlFlow::Continue(());
        }
        rest = span.starting_at(&record.key_bytes());
        ControlFlow::Break(())
    });
    let end = rest.as_ref().map_or(span.end, |rest| rest.start.clone());
    (Span { end, ..span }, rest)
}

/// Reads the keys of a span at a revision, where 0 means the newest.
fn read_span(state: &State, span: Span, revision: i64, count_only: bool) -> Result<RangeOutcome, Status> {
    let range = Range {
        key: span.start,
        range_end: span.end,
        revision,
        count_only,
        ..Range::default()
    };
    state.range(&range).map_err(errors::of_command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_search_above_the_limit_is_refused_without_waiting() {
        let searches = SearchPool::default();
        let others = searches
            .permits
            .try_acquire_many(MAX_CONCURRENT_SEARCHES as u32)
            .unwrap();
        let refusal = searches.run(|| ()).await.unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
        drop(others);
        assert_eq!(searches.run(|| 7).await.unwrap(), 7);
    }
}
