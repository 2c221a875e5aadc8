//! Decides which snapshot of a store the reads of a request see.

use std::cell::{Cell, RefCell, RefMut};
use std::ptr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cfgstore_client::{ErrorKind, LiveKeyring, StoreRevision};
use cfgstore_local::journal::{ReadJournal, SharedJournal};
use cfgstore_local::releases::RunningSteps;
use cfgstore_local::{MinRevision, Settings, Source};
use cfgstore_mirror::Snapshot;

use super::Scope;
use super::cache::{Cache, CacheSize};
use super::clock::{now_ms, wall_second};
use super::groups::{GroupChoice, ViewReleases};
use super::services::LookupCache;
use super::watched::ValueWatchStore;
use crate::failure::{Failure, Result};
use crate::interrupts;
use crate::module::globals;
use crate::stats::StoreStats;
use crate::trace;

pub(super) const NO_VIEW: u64 = u64::MAX;
/// By this time, a mirror shows what a watch has read, and a replaced mirror has been noticed.
const VALUE_BOUND_MS: u64 = 5_000;

/// One store. All clients with the same settings share it, and therefore see the same revision.
pub struct Store {
    pub keyring: Option<Arc<LiveKeyring>>,
    /// Whether reads return variables and sealed values as they are stored, as they do for `keyring: ''`.
    pub keeps_wrappers: bool,
    /// Whether the host may override a variable. It is `None` until one is read.
    may_have_overrides: Cell<Option<bool>>,
    pub stats: StoreStats,
    pub services: LookupCache,
    pub value_watch_stores: RefCell<Vec<Weak<ValueWatchStore>>>,
    /// What the running script has read and watched. It is created when it is first needed.
    journal: RefCell<Option<Arc<SharedJournal>>>,
    /// Whether an earlier script has filled the cache, whose reads the journal therefore lacks.
    has_inherited_cache: Cell<bool>,
    source: RefCell<Source>,
    view: Cell<View>,
    /// The number of the view while reads need not check for a newer one, otherwise [`NO_VIEW`].
    fixed_view: Cell<u64>,
    /// The number of the view while reads need only check that the mirror is unchanged and that `second` lasts,
    /// otherwise [`NO_VIEW`].
    followed_view: Cell<u64>,
    /// The second of the wall clock in which a following read last checked the mirror's age, and the monotonic
    /// milliseconds of that check.
    second: Cell<(i64, u64)>,
    /// The shared word and the generation with which a fixed view notices that it was withdrawn. The source's
    /// snapshot keeps the word mapped.
    validity: Cell<(*const AtomicU64, u64)>,
    request: RequestState,
    releases: ViewReleases,
    /// Whether a release runs in the view.
    has_steps: Cell<bool>,
    /// Whether `releases` lacks the steps of the view, because they would hold its files between requests.
    steps_are_dropped: Cell<bool>,
    pub(super) cache: Cache,
}

/// A copy of [`cfgstore_local::View`]. All fields are zero before the first read.
#[derive(Clone, Copy, Default)]
struct View {
    /// Null if the next read must advance the source.
    word: *const AtomicU64,
    seen: u64,
    number: u64,
    revision: i64,
    cluster_id: u64,
    check_at_ms: u64,
    stale_ms: u64,
    is_confirmed: bool,
}

#[derive(Default)]
struct RequestState {
    pinned: Cell<bool>,
    has_read: Cell<bool>,
    /// The revision of the first read, if there was one.
    first_revision: Cell<i64>,
    /// The newest revision that the request has written or received from a watch.
    min_revision: Cell<Option<MinRevision>>,
    /// If only the watch of a value has set that bound, the time at which it ends. A restored store may never meet it.
    bound_ends_at_ms: Cell<Option<u64>>,
}

impl Store {
    pub fn new(settings: Settings, keeps_wrappers: bool) -> Result<Store> {
        Ok(Store {
            keyring: settings.keyring.clone(),
            keeps_wrappers,
            may_have_overrides: Cell::new(None),
            stats: StoreStats::default(),
            services: LookupCache::default(),
            value_watch_stores: RefCell::default(),
            journal: RefCell::default(),
            has_inherited_cache: Cell::new(false),
            source: RefCell::new(Source::new(settings)?),
            view: Cell::default(),
            fixed_view: Cell::new(NO_VIEW),
            followed_view: Cell::new(NO_VIEW),
            second: Cell::default(),
            validity: Cell::new((ptr::null(), 0)),
            request: RequestState::default(),
            releases: ViewReleases::default(),
            has_steps: Cell::new(false),
            steps_are_dropped: Cell::new(false),
            cache: Cache::default(),
        })
    }

    /// Borrows the source. No PHP code may run until the borrow ends, and only the store may advance it.
    pub fn source(&self) -> RefMut<'_, Source> {
        self.source.borrow_mut()
    }

    /// Like [`Store::source`], for a use that may wait.
    pub fn source_for_wait(&self) -> RefMut<'_, Source> {
        globals().registry.may_hold_files.set(true);
        let mut source = self.source();
        source.set_fail_fast(globals().unit.fails_fast());
        source
    }

    /// Returns the snapshot of the view. The source does not stay borrowed, so the caller may create PHP values.
    ///
    /// It must follow [`Store::ensure_view`] in the same call. The files stay readable while the result exists.
    pub fn snapshot(&self) -> Result<Arc<Snapshot>> {
        // If PHP code has run since then, it may have parked the store, or moved the view as any read can.
        globals().registry.may_hold_files.set(true);
        if self.source().resume().is_none() {
            self.invalidate();
            self.ensure_view()?;
        }
        Ok(self.source().snapshot().expect("a view has a snapshot").clone())
    }

    /// Returns the snapshot of the view if its files still exist. It never moves the view.
    pub(super) fn held_snapshot(&self) -> Option<Arc<Snapshot>> {
        globals().registry.may_hold_files.set(true);
        let mut source = self.source();
        source.resume().filter(|view| *view == self.view())?;
        source.snapshot().filter(|it| !it.is_withdrawn()).cloned()
    }

    pub(super) fn has_releases(&self) -> bool {
        self.has_steps.get()
    }

    /// Returns whether reads may use the view with this number without checking for a newer one.
    #[inline(always)]
    pub fn is_fixed_at(&self, view: u64) -> bool {
        if self.fixed_view.get() != view {
            return false;
        }
        let (withdrawn_before, generation) = self.validity.get();
        // SAFETY: a view is fixed only after `advance` has set the pointer, and is released before the source
        // replaces its snapshot.
        unsafe { &*withdrawn_before }.load(Ordering::Relaxed) <= generation
    }

    /// Returns whether reads follow the newest view, and it is the one with this number.
    #[inline(always)]
    pub fn is_newest(&self, view: u64) -> bool {
        self.followed_view.get() == view && self.is_unchanged() && wall_second() == self.second.get().0
    }

    /// Returns whether reads may use the slot of a released key with this stamp.
    #[inline(always)]
    pub fn has_chosen(&self, stamp: u64) -> bool {
        self.stamp() == stamp && (self.is_fixed_at(self.view()) || self.is_newest(self.view()))
    }

    #[inline(always)]
    pub(super) fn stamp(&self) -> u64 {
        self.releases.stamp()
    }

    /// Returns `None` if no release runs in the view.
    #[inline]
    pub(super) fn choice(&self) -> Option<Rc<GroupChoice>> {
        self.releases.choice()
    }

    /// Makes the next read drop the candidates of the releases that have ended during this request.
    pub fn drop_ended_releases(&self) {
        if self.releases.request_drop_of_ended() {
            self.invalidate();
        }
    }

    /// See [`RunningSteps::has_key`].
    pub fn is_released(&self, key: &[u8]) -> bool {
        self.releases.has_key(key)
    }

    #[inline(always)]
    fn is_unchanged(&self) -> bool {
        let view = self.view.get();
        // SAFETY: the word is valid until the source advances, and `advance` clears the pointer first.
        unsafe { view.word.as_ref() }.is_some_and(|word| word.load(Ordering::Acquire) == view.seen)
    }

    /// Brings the check of the mirror's age, which is due once a second, forward to the first read in each second
    /// of the wall clock. No further check is then due before that second ends.
    fn align_check(&self, now_ms: u64) {
        let second = wall_second();
        if self.second.get().0 != second {
            self.second.set((second, now_ms));
            self.source().check_early();
            self.invalidate();
        }
    }

    /// Makes the next read apply the settings again, unless the view is fixed.
    #[inline]
    pub fn apply_settings(&self) {
        self.reconsider();
        self.releases.forget_choice();
    }

    fn reconsider(&self) {
        self.followed_view.set(NO_VIEW);
    }

    #[inline(always)]
    pub fn view(&self) -> u64 {
        self.view.get().number
    }

    pub fn revision(&self) -> i64 {
        self.view.get().revision
    }

    pub fn cluster_id(&self) -> u64 {
        self.view.get().cluster_id
    }

    /// Moves to the newest snapshot unless the view is fixed. Signal handlers and tracers may run.
    ///
    /// If the mirror has not changed, this costs one atomic load and one reading of the clock. With a large mirror, it
    /// also makes a system call to hold the files, and another when the store [parks](Store::park).
    #[inline(always)]
    pub fn ensure_view(&self) -> Result {
        if self.is_fixed_at(self.view()) {
            return Ok(());
        }
        let now_ms = now_ms();
        if !self.stays_at_revision() {
            self.align_check(now_ms);
            globals().registry.may_hold_files.set(true);
        }
        let has_files = self.source().hold() == Some(self.view());
        if !has_files || now_ms >= self.view.get().check_at_ms || !(self.is_unchanged() || self.preview()) {
            self.advance(now_ms)?;
        }
        let is_first_read = !self.request.has_read.replace(true);
        let settings = &globals().settings;
        if settings.throw_on_stale.get() {
            self.check_staleness(settings.stale_after.get())?;
        }
        if self.stays_at_revision() {
            self.fix_view();
        } else if self.view.get().check_at_ms >= self.second.get().1 + 1_000 {
            self.followed_view.set(self.view());
        }
        if is_first_read {
            self.request.first_revision.set(self.revision());
            self.tag_trace()?;
        }
        Ok(())
    }

    #[inline(always)]
    fn stays_at_revision(&self) -> bool {
        globals().unit.stays_at_revision() || self.request.pinned.get()
    }

    #[inline(always)]
    fn fix_view(&self) {
        self.reconsider();
        self.fixed_view.set(self.view());
        self.stats.report(true);
    }

    /// Records the revision of the view in the request's trace.
    #[inline(always)]
    fn tag_trace(&self) -> Result {
        #[cold]
        #[inline(never)]
        fn restore_view(store: &Store) -> Result {
            store.ensure_view()
        }
        if trace::tag_root_span(self.revision())? {
            // The tracer's code may have used this store.
            restore_view(self)?;
        }
        Ok(())
    }

    /// Makes the next read advance the source, even if the mirror has not changed.
    fn invalidate(&self) {
        self.view.set(View {
            word: ptr::null(),
            ..self.view.get()
        });
        self.fixed_view.set(NO_VIEW);
        self.reconsider();
    }

    /// Begins a request at the newest view if only ordinary keys have changed, and returns whether it did. The snapshot is
    /// made only if a read misses the cache.
    #[inline(never)]
    fn preview(&self) -> bool {
        let (before, mut source) = (self.view.get(), self.source());
        if before.word.is_null() || self.request.has_read.get() || self.has_steps.get() {
            return false;
        }
        let Some((number, seen, changed)) = source.preview() else {
            return false;
        };
        let mut changes = self.cache.changes.borrow_mut();
        changes.advance_to(number, &changed);
        if !changes.are_known_since(before.number) {
            return false;
        }
        let (generation, revision) = (changed.generation(), changed.revision());
        self.stats.slot().inspect(|slot| slot.set_revision(revision));
        self.validity.set((self.validity.get().0, generation));
        self.view.set(View {
            seen,
            number,
            revision,
            ..before
        });
        true
    }

    #[cold]
    fn advance(&self, started_ms: u64) -> Result {
        let timeout = globals().settings.timeout.get();
        let min_revision = &self.request.min_revision;
        if (self.request.bound_ends_at_ms.get()).is_some_and(|end_ms| started_ms > end_ms) {
            min_revision.set(None);
        }
        let mut is_repeated = false;
        let newest = interrupts::deferring(|| {
            self.invalidate();
            // Outages are recorded for each timeout, so a tick of the clock must not change it.
            let left = match std::mem::replace(&mut is_repeated, true) {
                true => timeout.saturating_sub(Duration::from_millis(now_ms() - started_ms)),
                false => timeout,
            };
            let result =
                self.source_for_wait()
                    .advance(started_ms, min_revision.get().unwrap_or_default(), left);
            if result
                .as_ref()
                .is_err_and(|error| error.kind == ErrorKind::Timeout && error.maybe_committed)
            {
                // The mirror does not show the write. This is reported once; later reads use the old state.
                min_revision.set(None);
            }
            let source = self.source();
            if let Some(dir) = source.mirror_dir() {
                self.stats
                    .report_view(dir, source.snapshot().map(Arc::as_ref), started_ms);
            }
            result
        })?;
        if let Some(min) = min_revision.get().filter(|min| min.cluster_id == 0) {
            min_revision.set(Some(MinRevision {
                cluster_id: newest.cluster_id,
                ..min
            }));
        }
        let snapshot = self.snapshot()?;
        (self.cache.changes.borrow_mut()).advance_to(newest.number, &snapshot.changed());
        if self.steps_are_dropped.take()
            || (newest.number, newest.is_confirmed) != (self.view(), self.view.get().is_confirmed)
            || self.releases.wants_newest()
        {
            let is_in_request =
                self.request.has_read.get() && self.stays_at_revision() && globals().unit.assigns_groups();
            let steps = RunningSteps::of(&self.source(), &newest);
            self.has_steps.set(steps.is_some());
            self.releases.move_to(steps, &snapshot, is_in_request);
        }
        self.validity
            .set((ptr::from_ref(snapshot.withdrawn_before()), snapshot.generation()));
        self.view.set(View {
            word: newest.word.cast(),
            seen: newest.seen,
            number: newest.number,
            revision: newest.revision,
            cluster_id: newest.cluster_id,
            check_at_ms: newest.check_at_ms,
            stale_ms: newest.stale_ms,
            is_confirmed: newest.is_confirmed,
        });
        self.cache.sweep_if_due(self, &snapshot, started_ms);
        self.notice_first_override();
        Ok(())
    }

    pub(super) fn may_have_overrides(&self) -> bool {
        let known = self.may_have_overrides.get();
        let answer = known.unwrap_or_else(|| self.source().may_have_overrides());
        self.may_have_overrides.set(Some(answer));
        answer
    }

    /// Drops all slots and listings when the host gets its first override, because they may show variables.
    fn notice_first_override(&self) {
        if self.may_have_overrides.get() == Some(false) && self.source().may_have_overrides() {
            self.may_have_overrides.set(Some(true));
            let prune = |scope: &Scope| scope.prune(NO_VIEW, &mut CacheSize::default());
            globals().registry.each_scope_of(self, prune);
        }
    }

    fn check_staleness(&self, limit: Duration) -> Result {
        let stale_ms = self.view.get().stale_ms;
        if limit.is_zero() || Duration::from_millis(stale_ms) < limit {
            return Ok(());
        }
        let age = match stale_ms {
            u64::MAX => "was never known to be current".to_owned(),
            _ => format!(
                "was last known to be current {:.1} s ago",
                stale_ms as f64 / 1000.0
            ),
        };
        let message = format!(
            "this host's copy of the configuration {age}, and cfgstore.on_stale is \"throw\" after {:.1} s: \
             check the agent, or set cfgstore.on_stale=serve to read the last known configuration",
            limit.as_secs_f64()
        );
        Err(Failure::new(ErrorKind::Unavailable, message))
    }

    /// Returns the revision at which the script knows the keys that its journal lacks. That is the one of its last read,
    /// or the current one if it has not read yet. If it may have read from an earlier script's cache, it is the one of its
    /// first read.
    pub fn revision_of_unnoted_reads(&self) -> Result<StoreRevision> {
        if !self.request.has_read.get() {
            self.ensure_view()?;
        }
        let mut revision = self.revision();
        if self.has_inherited_cache.get() {
            revision = revision.min(self.request.first_revision.get());
        }
        Ok(StoreRevision {
            cluster_id: self.cluster_id(),
            revision,
        })
    }

    /// Lets the next read choose the newest view, even if reads stay at a revision.
    pub fn release_view(&self) {
        self.fixed_view.set(NO_VIEW);
    }

    pub fn refresh(&self) -> Result<i64> {
        self.drop_ended_releases();
        self.release_view();
        self.ensure_view()?;
        self.tag_trace()?;
        Ok(self.revision())
    }

    /// Moves to the newest view, even if that is in the successor of a deleted mirror.
    pub fn refresh_mirror(&self) -> Result {
        self.source().expect_successor();
        self.invalidate();
        self.ensure_view()
    }

    /// Returns whether a server publishes a mirror again, and makes the next view come from that. Another worker may
    /// have served its values already, so this one must not wait for its regular check.
    #[cold]
    pub fn follow_returned_server(&self) -> bool {
        let has_returned = self.source().has_live_mirror();
        if has_returned {
            self.source().expect_successor();
            self.invalidate();
        }
        has_returned
    }

    pub fn pin(&self) -> Result<i64> {
        self.ensure_view()?;
        self.request.pinned.set(true);
        self.fix_view();
        self.tag_trace()?;
        Ok(self.revision())
    }

    pub fn unpin(&self) {
        self.request.pinned.set(false);
        self.fixed_view.set(NO_VIEW);
        self.stats.report(false);
        self.park();
    }

    /// Lets the agent free the files of the view while the process is idle, unless reads stay at that view. Cached values
    /// need no files. Returns whether the store is parked.
    pub fn park(&self) -> bool {
        self.fixed_view.get() == NO_VIEW && self.source.try_borrow_mut().is_ok_and(|mut source| source.park())
    }

    /// Lets the next read choose a revision. The process still sees its own writes.
    #[inline]
    pub fn end_unit(&self) {
        self.unpin();
        self.reconsider();
        self.releases.end_request();
        if self.park() && self.releases.drop_steps() {
            self.steps_are_dropped.set(true);
            self.invalidate();
        }
        self.request.has_read.set(false);
    }

    pub fn end_request(&self) {
        self.end_unit();
        self.request.min_revision.set(None);
        if self.journal.borrow().is_some() {
            self.journal.take();
            self.has_inherited_cache.set(true);
        }
    }

    /// Ensures that later reads of this request see `revision`. A `cluster_id` of 0 means that of the view.
    pub fn require(&self, revision: i64, cluster_id: u64) {
        self.request.bound_ends_at_ms.set(None);
        let shown = self.cluster_id();
        let cluster_id = if cluster_id == 0 { shown } else { cluster_id };
        let min_revision = &self.request.min_revision;
        if min_revision
            .get()
            .is_none_or(|min| min.cluster_id != cluster_id || min.revision < revision)
        {
            let replaced_cluster_id = if shown == cluster_id { 0 } else { shown };
            min_revision.set(Some(MinRevision {
                revision,
                cluster_id,
                replaced_cluster_id,
            }));
        }
        if shown != cluster_id || self.revision() < revision {
            self.invalidate();
        }
    }

    /// Ensures that reads of the newest revision are not older than a change that a watch has delivered.
    pub fn record_change(&self, revision: i64) {
        if !self.stays_at_revision() {
            // A change does not carry a cluster id.
            self.require(revision, self.replacement().unwrap_or(0));
        }
    }

    /// Like [`Store::record_change`], for a value that a watch has read from this store or its successor.
    pub fn record_value(&self, read_at: StoreRevision) {
        let request = &self.request;
        if self.stays_at_revision() && request.has_read.get() {
            return;
        }
        if request.bound_ends_at_ms.get().is_some() {
            request.min_revision.set(None);
        }
        if self.revision() >= read_at.revision {
            // The view may be in the mirror of a store that an older copy has replaced.
            self.source().expect_successor();
            self.invalidate();
        }

        let has_other_bound = request.min_revision.get().is_some();
        self.require(read_at.revision, read_at.cluster_id);
        if !has_other_bound {
            request.bound_ends_at_ms.set(Some(now_ms() + VALUE_BOUND_MS));
        }
    }

    pub fn journal(&self) -> Arc<SharedJournal> {
        self.journal.borrow_mut().get_or_insert_default().clone()
    }

    /// Passes the journal and a reader's revision to `note`.
    pub fn note_read(&self, revision: i64, note: impl FnOnce(&mut ReadJournal, StoreRevision)) {
        let cluster_id = self.cluster_id();
        let mut journal = self.journal.borrow_mut();
        (journal.get_or_insert_default())
            .with(|journal| note(journal, StoreRevision { cluster_id, revision }));
    }

    /// Returns the new cluster id if a write of this request found that the viewed store was replaced.
    fn replacement(&self) -> Option<u64> {
        let min = self.request.min_revision.get()?;
        (self.cluster_id() != 0 && min.replaced_cluster_id == self.cluster_id()).then_some(min.cluster_id)
    }

    /// Returns the cluster that this request's revisions belong to, or 0 if that is unknown or ambiguous.
    pub fn request_cluster_id(&self) -> u64 {
        if self.request.has_read.get() && self.replacement().is_none() {
            self.cluster_id()
        } else {
            0
        }
    }
}
