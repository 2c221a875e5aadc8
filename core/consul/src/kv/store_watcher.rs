//! Follows the store for Consul's key-value API, with one watch for the whole host and with the host's own rights.
//!
//! Each change is reported to the [`QueryCache`], which wakes the blocking queries and drops the cached answers that it
//! concerns. The records of sessions and locks also go to the [`SessionTable`], which notices the sessions that have
//! ended. The watch starts again after a failure, and whenever the host's rights change.
//!
//! The host's rights are those of the user as which this daemon logs in to the cluster.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_client::{
    ChangeBatch, ChangeKind, Client, Error, ErrorKind, Result, StoreRevision, WatchOptions,
};
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::cfgstore::v1::WatchAccessResponse;
use cfgstore_proto::etcdserverpb::RangeRequest;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};
use tokio::time::{sleep, timeout};

use super::calls::{CALL_TIMEOUT, NO_RESPONSE, no_leader_error};
use super::layout::{KeyKind, Layout, to_range_list};
use super::query_cache::QueryCache;
use crate::response::ApiError;
use crate::session::SessionTable;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause between two probes of [`StoreWatcher::probe_members`].
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for a permit to read.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(30);
const KEYS_PER_PAGE: i64 = 1_000;

pub(crate) struct StoreWatcher {
    layout: Arc<Layout>,
    client: Client,
    query_cache: Mutex<QueryCache>,
    /// Notified whenever the watch has reached a later revision.
    advanced: Notify,
    /// Makes the watch ask the server for its progress. A watch of only some keys gets no events for the other
    /// revisions, and would otherwise seem to lag.
    catch_up: Arc<Notify>,
    /// The keys that the host may read. `None` until a member of the cluster has reported them.
    readable: watch::Sender<Option<Arc<KeyRanges>>>,
    /// Changes whenever the members fail to confirm a read.
    pub(super) outages: watch::Sender<()>,
    /// Changes when there may be work for the background tasks of sessions.
    pub session_table: watch::Sender<SessionTable>,
    /// A revision that is at least that of the last start or end of a session.
    pub sessions_index: watch::Sender<i64>,
    host: String,
}

impl StoreWatcher {
    pub fn new(layout: Arc<Layout>, client: Client, host: String) -> StoreWatcher {
        StoreWatcher {
            layout,
            client,
            host,
            query_cache: Mutex::default(),
            advanced: Notify::new(),
            catch_up: Arc::default(),
            readable: watch::Sender::default(),
            outages: watch::Sender::default(),
            session_table: watch::Sender::default(),
            sessions_index: watch::Sender::default(),
        }
    }

    pub(super) fn query_cache(&self) -> MutexGuard<'_, QueryCache> {
        self.query_cache.lock().ignore_poison()
    }

    /// Returns the keys that the host may read, or `None` if it may read all or its rights are not known yet.
    pub(super) fn readable(&self) -> Option<Arc<KeyRanges>> {
        self.readable.borrow().clone().filter(|ranges| !ranges.is_all())
    }

    /// Records the revision of a write before its client gets the response, so that later `?stale` reads on this host
    /// show that write.
    pub fn record_own_write(&self, revision: i64) {
        let mut query_cache = self.query_cache();
        query_cache.last_own_write = query_cache.last_own_write.max(revision);
    }

    /// Waits until every change up to a position has been reported, and returns whether that happened in time.
    pub async fn catch_up_to(&self, wanted: StoreRevision, max_wait: Duration) -> bool {
        // Most calls need no timer.
        if self.query_cache().has_reached(wanted) {
            return true;
        }
        let reached = async {
            loop {
                let advanced = self.advanced.notified();
                if self.query_cache().has_reached(wanted) {
                    break;
                }
                self.catch_up.notify_one();
                advanced.await;
            }
        };
        timeout(max_wait, reached).await.is_ok()
    }

    /// Waits for a permit of a semaphore that limits the reads in progress. It gives up at an outage, because the
    /// permit would then come too late.
    pub async fn acquire_permit<'a>(
        &self,
        permits: &'a Semaphore,
    ) -> std::result::Result<SemaphorePermit<'a>, ApiError> {
        let mut outages = self.outages.subscribe();
        tokio::select! {
            biased;
            Ok(permit) = permits.acquire() => Ok(permit),
            _ = outages.changed() => Err(no_leader_error(NO_RESPONSE)),
            () = sleep(PERMIT_TIMEOUT) => Err(ApiError::too_many_requests("too many reads are waiting; try again later")),
        }
    }

    pub async fn run(&self) {
        tokio::join!(self.watch_rights(), self.run_key_watch());
    }

    /// Keeps `readable` up to date. It never returns.
    async fn watch_rights(&self) {
        // Ask for all of the host's rights, not narrowed to some roles, and for no encryption keys.
        let roles = &[];
        let with_keys = false;
        let on_access = |access: WatchAccessResponse| {
            let ranges = access.readable.iter().map(|range| (&range.key, &range.range_end));
            let new = Some(Arc::new(KeyRanges::from_pairs(ranges)));
            // Only a real change wakes the receivers, because it restarts the watch.
            self.readable
                .send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
        };
        loop {
            // The error is not logged, because this daemon already logs why it cannot reach the members. `Ok` only
            // means that the call must be made again.
            if self
                .client
                .follow_readable(roles, with_keys, on_access)
                .await
                .is_err()
            {
                sleep(RETRY_DELAY).await;
            }
            sleep(RETRY_DELAY / 10).await;
        }
    }

    /// Runs the watch, and restarts it after a failure or a change of rights. It never returns.
    async fn run_key_watch(&self) {
        let mut rights = self.readable.subscribe();
        let mut last_logged_kind = None;
        loop {
            let readable = rights.borrow_and_update().clone();
            let failure = tokio::select! {
                _ = rights.changed() => None,
                Err(error) = self.watch_keys(readable.as_deref()) => Some(error),
            };
            // Changes go unseen until the next watch runs, so drop all cached answers and wake all blocking queries.
            *self.query_cache() = QueryCache::default();
            if let Some(error) = failure {
                let previous_kind = last_logged_kind.replace(error.kind);
                if previous_kind != Some(error.kind) {
                    tracing::warn!(%error, "the watch for Consul's blocking queries has ended; retrying");
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Watches the readable keys until that fails. If there are none, or they are not known yet (`None`), it waits for
    /// ever.
    async fn watch_keys(&self, readable: Option<&KeyRanges>) -> Result<Infallible> {
        let watched = to_range_list(&self.layout.list_ranges(b"", readable));
        let (Some(readable), Some((first, _))) = (readable, watched.first()) else {
            return std::future::pending().await;
        };
        let probe = RangeRequest {
            key: first.clone(),
            count_only: true,
            ..RangeRequest::default()
        };

        // With all keys, each revision has an event, so the watch needs no requests for its progress.
        let mut watch = if readable.is_all() {
            self.client.watch(WatchOptions::prefix("").with_reserved())?
        } else {
            self.client.watch_ranges(watched, self.catch_up.clone())?
        };
        watch.opened().await?;

        // The state is loaded at `start`, and the watch supplies all later changes. No change may fall between the two:
        // if `start` is revision 10, the watch must begin at 11 or earlier, and in the same store.
        let start = StoreRevision::from(self.client.range_as_is(probe.clone()).await?.header);
        if start.cluster_id != watch.cluster_id() || start.revision + 1 < watch.position() {
            return Err(Error::new(ErrorKind::Compacted, "the store was replaced"));
        }
        let session_table = self.load_sessions(readable, start.revision).await?;
        self.session_table.send_replace(session_table);
        self.sessions_index.send_replace(start.revision);
        *self.query_cache() = QueryCache::starting_at(start);
        self.advanced.notify_waiters();

        let apply_all = async {
            loop {
                self.apply_changes(watch.next().await?);
            }
        };
        tokio::select! {
            failure = apply_all => failure,
            failure = self.probe_members(probe) => Err(failure),
        }
    }

    /// Reads the records of all sessions and locks at a revision, page by page.
    async fn load_sessions(&self, readable: &KeyRanges, revision: i64) -> Result<SessionTable> {
        let mut session_table = SessionTable::default();
        let records = KeyRanges::from_pairs([self.layout.record_range_below(b"")]);
        for (key, range_end) in to_range_list(&records.intersection(readable)) {
            let mut request = RangeRequest {
                key,
                range_end,
                revision,
                limit: KEYS_PER_PAGE,
                ..RangeRequest::default()
            };
            loop {
                let page = self.client.range_as_is(request.clone()).await?;
                for kv in &page.kvs {
                    session_table.apply(
                        &self.layout.classify(&kv.key),
                        Some((&kv.value, kv.lease)),
                        &self.host,
                    );
                }
                match page.kvs.last() {
                    // The next page begins at the smallest key after the last one.
                    Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
                    _ => break,
                }
            }
        }
        Ok(session_table)
    }

    /// Passes on the changes of one revision.
    fn apply_changes(
        &self,
        ChangeBatch {
            revision, changes, ..
        }: ChangeBatch,
    ) {
        let mut query_cache = self.query_cache();
        // The watch was opened before the state was loaded, so it may repeat revisions that the state includes.
        if revision <= query_cache.at.revision {
            return;
        }
        for change in &changes {
            let key_kind = self.layout.classify(&change.key);
            // The new value and its lease, or `None` for a deletion.
            let put = (change.kind == ChangeKind::Put).then_some((&change.value[..], change.lease));
            match (&key_kind, put) {
                (KeyKind::Value(name), None) => query_cache.record_deletion(name, revision),
                (KeyKind::Value(name) | KeyKind::SideRecord(name), _) => query_cache.invalidate(name),
                (KeyKind::Session(_), _) => drop(self.sessions_index.send_replace(revision)),
                (KeyKind::LockDelay(_) | KeyKind::Unrelated, _) => {}
            }
            if matches!(key_kind, KeyKind::SideRecord(_) | KeyKind::Session(_)) {
                self.session_table
                    .send_if_modified(|session_table| session_table.apply(&key_kind, put, &self.host));
            }
        }
        query_cache.at.revision = revision;
        drop(query_cache);
        self.advanced.notify_waiters();
    }

    /// Probes the members regularly, and announces an outage if they do not respond. A watch reports nothing while its
    /// host is cut off from the cluster. The announcement wakes the blocking queries, so that a client that holds a
    /// lock learns that it may have lost the lock.
    ///
    /// It returns only if the members respond and the watch does not keep up.
    async fn probe_members(&self, probe: RangeRequest) -> Error {
        loop {
            sleep(PROBE_INTERVAL).await;
            // No probe is needed while no answer is cached and nobody listens for an outage.
            if self.query_cache().is_idle() && self.outages.is_closed() {
                continue;
            }
            match timeout(CALL_TIMEOUT / 2, self.client.range_as_is(probe.clone())).await {
                Ok(Ok(now)) => {
                    if !self.catch_up_to(now.header.into(), CALL_TIMEOUT).await {
                        return Error::new(ErrorKind::Timeout, "it does not keep up with the store");
                    }
                }
                _ => self.outages.send_replace(()),
            }
        }
    }
}
