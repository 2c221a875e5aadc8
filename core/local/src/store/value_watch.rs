//! Follows the value of one name, as a read would return it.
//!
//! The watch compares states: it reads the name again, and reports the result (a *reading*) if that differs from the
//! last report. Unlike a watch of events, it thus needs no history, and survives compactions and restores. The [hub], which
//! all value watches of a store share, only wakes it, and so does a timer, the *tick*, once a second.
//! The tick covers the changes that no write of a key announces, such as the step of a release,
//! a new keyring or an outage.

mod hub;
mod name;
mod reading;
mod trigger;
mod wakeups;

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use cfgstore_client::{Error, ErrorKind, ForkLocal, Result, WatchedKeys};
use cfgstore_common::IgnorePoison;

use super::Store;
pub(super) use hub::Hub;
use hub::{Listener, MemberId};
use name::WatchedName;
use reading::ReadReason;
pub use reading::ValueReading;
use trigger::{Delivered, Trigger};
use wakeups::Wakeups;

const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// After a read has failed for an outage, the watch pauses for this multiple of the time that it has lost.
const BACKOFF_FACTOR: u32 = 10;
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// How long a watch without a mirror waits for the hub to reach a revision, before it reads instead.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(250);

/// Reports the present value of a name, and then each new one. It may skip values in between.
///
/// Threads may share it, and a forked child may continue to use it. It ignores the pin of its [`Store`], and never
/// moves it.
pub struct ValueWatch {
    name: WatchedName,
    /// The JSON of the value that stands in for a missing one.
    default: Option<Bytes>,
    is_stopped: AtomicBool,
    /// The last reading that the caller has taken. A forked child goes on from there.
    reported: ArcSwapOption<ValueReading>,
    process_state: ForkLocal<ProcessState>,
    /// `None` once the watch is closed.
    store: ArcSwapOption<Store>,
}

/// The part of a watch that belongs to one process.
struct ProcessState {
    /// Nothing waits under this mutex, so a signal handler that runs during a read may use the watch.
    state: Mutex<State>,
    hub: Arc<Hub>,
    id: MemberId,
    /// Set once the program has asked for a descriptor.
    wakeups: OnceLock<Arc<Wakeups>>,
}

struct State {
    trigger: Trigger,
    next_tick: Instant,
    /// Why the last read has failed, and when to try again if the server's watch says nothing before.
    outage: Option<(Error, Instant)>,
    /// The newest reading.
    latest: Option<Arc<ValueReading>>,
    /// Whether `latest` differs from the reported reading.
    has_unreported_value: bool,
    /// The reading that [`ValueWatch::poll`] has found, until [`ValueWatch::value`] fetches it.
    polled: Option<Arc<ValueReading>>,
}

impl Store {
    /// Watches what [`Store::find`] returns for a name, or [`Store::tree`] if it ends in a slash. Nothing is read yet.
    ///
    /// `default` is the JSON of what the caller uses for a missing value. A change between the two is not reported.
    pub fn watch_value(&self, name: &[u8], default: Option<Bytes>) -> Result<ValueWatch> {
        Ok(ValueWatch {
            name: WatchedName::new(self, name)?,
            default,
            is_stopped: AtomicBool::new(false),
            reported: ArcSwapOption::empty(),
            process_state: ForkLocal::new(),
            store: ArcSwapOption::from_pointee(self.clone()),
        })
    }
}

impl ValueWatch {
    /// Returns the watched name.
    pub fn name(&self) -> &[u8] {
        self.name.bytes()
    }

    /// Waits for a new value, and returns whether [`ValueWatch::take`] has one. It sleeps for at most `limit`, and may
    /// return earlier: after a signal, after a second, or once the watch is stopped. A read may take longer, as any
    /// can.
    ///
    /// # Errors
    /// Fails if the call is canceled, or if the store is out of reach and nothing has been read yet.
    pub fn wait(&self, limit: Duration) -> Result<bool> {
        let process_state = self.process_state()?;
        let epoch = process_state.hub.epoch();
        let was_woken = false;
        let has_unreported_value = self.update_and_check(process_state, was_woken)?;
        if has_unreported_value || limit.is_zero() || self.is_stopped() {
            return Ok(has_unreported_value);
        }

        process_state
            .hub
            .sleep(epoch, limit.min(process_state.time_until_tick()));
        let was_woken = true;
        self.update_and_check(process_state, was_woken)
    }

    /// Returns the new value that [`ValueWatch::wait`] has found, unless another thread has taken it.
    pub fn take(&self) -> Option<Arc<ValueReading>> {
        let mut state = self.process_state.get()?.lock();
        if self.is_stopped() || !std::mem::take(&mut state.has_unreported_value) {
            return None;
        }
        self.reported.store(state.latest.clone());
        state.latest.clone()
    }

    /// Like [`ValueWatch::take`], and keeps the value for the next call of [`ValueWatch::value`].
    pub fn poll(&self) -> Option<Arc<ValueReading>> {
        let reading = self.take()?;
        self.process_state.get()?.lock().polled = Some(reading.clone());
        Some(reading)
    }

    /// Returns the value that [`ValueWatch::poll`] has just found, or else the present one. A stopped watch returns its
    /// last value. This uses up no change, so `wait` still reports it.
    pub fn value(&self) -> Result<Arc<ValueReading>> {
        let process_state = self.process_state()?;
        let polled = process_state.lock().polled.take();
        if let Some(polled) = polled {
            return Ok(polled);
        }
        let was_woken = false;
        self.update(process_state, was_woken)?;

        let mut state = process_state.lock();
        if state.has_unreported_value {
            // Suppose that A was reported, the caller now fetches B, and the value returns to A. The caller must hear
            // of that, although A equals the last report. So forget that report, which makes any reading count as new,
            // and let an immediate tick wake the event loop.
            self.reported.store(None);
            process_state.schedule_tick(&mut state, Duration::ZERO);
        }
        let closed = || Error::new(ErrorKind::InvalidArgument, "the watch is closed");
        state.latest.clone().ok_or_else(closed)
    }

    /// Returns a descriptor that is readable while [`ValueWatch::wait`] has work to do, and for good once the watch is
    /// stopped. The watch owns it. A forked child gets another one.
    pub fn fd(&self) -> Result<RawFd> {
        let process_state = self.process_state()?;
        let state = process_state.lock();
        if let Some(wakeups) = process_state.wakeups.get() {
            return Ok(wakeups.fd());
        }
        let wakeups = (process_state.hub).begin_wait(process_state.id, Listener::Own(process_state.id))?;
        let wakeups = process_state.wakeups.get_or_init(|| wakeups);
        // The event loop must fetch the first value, and any that is waiting.
        let is_due = state.has_unreported_value || self.is_stopped();
        let until_tick = state.next_tick.saturating_duration_since(Instant::now());
        wakeups.set_timer(if is_due { Duration::ZERO } else { until_tick });
        Ok(wakeups.fd())
    }

    /// Begins a wait in an event loop that many watches may share. `event_loop` is any number that identifies it.
    pub fn wait_in_loop(self: &Arc<Self>, event_loop: u64) -> Result<LoopWait> {
        let process_state = self.process_state()?;
        let listener = Listener::Loop(event_loop);
        Ok(LoopWait {
            wakeups: process_state.hub.begin_wait(process_state.id, listener)?,
            listener,
            process: std::process::id(),
            watch: self.clone(),
        })
    }

    /// Returns whether the next read needs only the mirror in shared memory and no request, unless something is wrong
    /// with the mirror.
    pub fn reads_mirror(&self) -> bool {
        let is_settled = self.process_state.get().is_some_and(|process_state| {
            let state = process_state.lock();
            state.latest.is_some() && state.outage.is_none()
        });
        is_settled && self.store.load().as_deref().is_none_or(Store::reads_mirror)
    }

    /// Ends all present and future waits. Any thread may call this, and so may a signal handler of the system.
    pub fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
        // A forked child does not find its parent's state here, and so does not wake it.
        if let Some(process_state) = self.process_state.get() {
            process_state.hub.wake_sleepers();
            if let Some(wakeups) = process_state.wakeups.get() {
                wakeups.set_flag(true);
            }
        }
    }

    /// Returns whether the watch is stopped or closed.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(SeqCst)
    }

    /// Stops the watch, and lets go of its store and its connection.
    pub fn close(&self) {
        self.stop();
        if let Some(process_state) = self.process_state.get() {
            process_state.hub.release_keys(process_state.id);
        }
        self.store.store(None);
    }

    /// Returns this process's part of the watch, and creates it at the first use, also after a fork.
    fn process_state(&self) -> Result<&ProcessState> {
        self.process_state.get_or_try_init(|| {
            let (hub, keys) = match self.store.load_full() {
                Some(store) => {
                    let hub = store
                        .shared
                        .value_watches
                        .get_or_try_init(|| Result::Ok(Arc::default()))?;
                    (hub.clone(), self.name.keys().to_vec())
                }
                None => Default::default(),
            };
            Ok(ProcessState::new(hub, keys, self.reported.load_full()))
        })
    }

    /// Brings the latest reading up to date, and returns whether it is worth a report. Once there is a reading, an
    /// outage is no error.
    fn update_and_check(&self, process_state: &ProcessState, was_woken: bool) -> Result<bool> {
        let updated = self.update(process_state, was_woken);

        let mut state = process_state.lock();
        state.polled = None;
        match updated {
            Err(error) if state.latest.is_none() || !reading::is_transient(&error) => Err(error),
            _ => Ok(state.has_unreported_value && !self.is_stopped()),
        }
    }

    /// Brings the latest reading up to date. `was_woken` says that the caller has just slept.
    fn update(&self, process_state: &ProcessState, was_woken: bool) -> Result<()> {
        let store = match self.store.load_full() {
            Some(store) if !self.is_stopped() => store,
            _ => return Ok(()),
        };
        let is_caught_up = process_state.catch_up(&store);

        let mut state = process_state.lock();
        let is_tick = Instant::now() >= state.next_tick;
        if is_tick {
            process_state.schedule_tick(&mut state, TICK_INTERVAL);
        }
        let news = process_state.hub.take_news(process_state.id);
        if self.is_stopped() {
            // Taking the news may have cleared the flag that `stop` has just set.
            self.stop();
            return Ok(());
        }

        let previous = state.latest.clone();
        if let Some(previous) = &previous {
            match state.trigger.update(&store, previous, news) {
                // A change often arrives before the mirror shows it, so the new value is taken from the change itself.
                // This is done only right after a sleep. At other times the program may already have read a newer
                // value, and the watch must not report an older one.
                Delivered::One(write) if was_woken => {
                    if let Some(reading) = previous.apply_change(&store, &self.name, write) {
                        self.record_reading(process_state, &mut state, reading);
                        return Ok(());
                    }
                }
                // During an outage, the next read waits for the end of the pause.
                Delivered::Nothing => {
                    if let Some((outage, retry_at)) = state.outage.clone()
                        && Instant::now() < retry_at
                    {
                        process_state.hub.connect_if_due(store.client());
                        return Err(outage);
                    }
                }
                _ => {}
            }
        }

        let mut reason = state.trigger.read_reason(previous.as_deref(), is_tick);
        if !is_caught_up && reason != ReadReason::ServerPosition {
            reason = ReadReason::MayHaveChanged;
        }
        drop(state);
        self.read_and_record(process_state, &store, previous.as_ref(), reason)
    }

    /// Reads without the mutex, and then records the result.
    fn read_and_record(
        &self,
        process_state: &ProcessState,
        store: &Store,
        previous: Option<&Arc<ValueReading>>,
        reason: ReadReason,
    ) -> Result<()> {
        let began = Instant::now();
        let read = ValueReading::read_if_changed(store, &self.name, previous.map(Arc::as_ref), reason);

        let mut state = process_state.lock();
        state.outage = match &read {
            Err(error) if reading::is_transient(error) => {
                let pause = (began.elapsed() * BACKOFF_FACTOR).clamp(TICK_INTERVAL / 2, MAX_BACKOFF);
                Some((error.clone(), Instant::now() + pause))
            }
            _ => None,
        };
        let reading = read?;

        if state.latest.as_ref().map(Arc::as_ptr) != previous.map(Arc::as_ptr) {
            // Another thread has read meanwhile, and either reading may be the older one. So drop this one, and let an
            // immediate tick read again.
            process_state.schedule_tick(&mut state, Duration::ZERO);
            return Ok(());
        }
        if let Some(reading) = reading {
            self.record_reading(process_state, &mut state, reading);
        }
        state.trigger.mark_read_done(reason);
        process_state.hub.connect_if_due(store.client());
        Ok(())
    }

    /// Makes a reading the latest one, and notes whether it differs from the last report.
    fn record_reading(&self, process_state: &ProcessState, state: &mut State, reading: ValueReading) {
        let is_of_other_store = state
            .latest
            .as_ref()
            .is_some_and(|latest| !reading.is_same_store_as(latest));
        if is_of_other_store && !state.trigger.has_reconnected() {
            process_state.hub.abandon_stream(state.trigger.stream_number());
        }

        let is_reported = self
            .reported
            .load()
            .as_deref()
            .is_some_and(|reported| reading.has_same_value(reported, self.default.as_deref()));
        state.has_unreported_value = !is_reported;
        state.latest = Some(Arc::new(reading));
    }
}

impl ProcessState {
    fn new(hub: Arc<Hub>, keys: Vec<WatchedKeys>, latest: Option<Arc<ValueReading>>) -> ProcessState {
        let state = State {
            trigger: Trigger::default(),
            next_tick: Instant::now(),
            outage: None,
            latest,
            has_unreported_value: false,
            polled: None,
        };
        ProcessState {
            state: Mutex::new(state),
            id: hub.join(keys),
            hub,
            wakeups: OnceLock::new(),
        }
    }

    /// Without a mirror, the client may have written or read a revision whose changes the hub has not received yet.
    /// Waits for those, which takes one request for all watches. Returns false if only a read can tell.
    fn catch_up(&self, store: &Store) -> bool {
        let seen = **store.shared.last_seen.load();
        let state = self.lock();
        let is_behind =
            |latest: &Arc<ValueReading>| latest.is_from_server() && !latest.position.includes(seen);
        if !state.latest.as_ref().is_some_and(is_behind) || state.outage.is_some() {
            return true;
        }
        let is_watched = state.trigger.watches_all_keys();
        drop(state);
        is_watched
            && self
                .hub
                .catch_up(seen.cluster_id, seen.revision, CATCH_UP_TIMEOUT)
    }

    fn time_until_tick(&self) -> Duration {
        self.lock().next_tick.saturating_duration_since(Instant::now())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    fn schedule_tick(&self, state: &mut State, after: Duration) {
        state.next_tick = Instant::now() + after;
        if let Some(wakeups) = self.wakeups.get() {
            wakeups.set_timer(after);
        }
    }
}

impl Drop for ProcessState {
    fn drop(&mut self) {
        self.hub.leave(self.id);
    }
}

/// One wait for a [`ValueWatch`] in an event loop. All such waits of a store in one loop share a descriptor.
pub struct LoopWait {
    wakeups: Arc<Wakeups>,
    listener: Listener,
    /// The id of the process that waits.
    process: u32,
    watch: Arc<ValueWatch>,
}

impl LoopWait {
    /// Returns the descriptor. When it is readable, call [`LoopWait::is_due`] for all its waits, and drop the due ones.
    pub fn fd(&self) -> RawFd {
        self.wakeups.fd()
    }

    /// Returns the time after which [`ValueWatch::wait`] has work to do in any case.
    pub fn time_left(&self) -> Duration {
        self.process_state()
            .map_or(Duration::ZERO, ProcessState::time_until_tick)
    }

    /// Returns whether the watch has news. This does not block.
    pub fn is_due(&self) -> bool {
        let is_signaled = |process_state: &ProcessState| process_state.hub.is_signaled(process_state.id);
        self.process_state().is_none_or(is_signaled) || self.watch.is_stopped()
    }

    fn process_state(&self) -> Option<&ProcessState> {
        if self.process != std::process::id() {
            return None;
        }
        self.watch.process_state.get()
    }
}

impl Drop for LoopWait {
    fn drop(&mut self) {
        if let Some(process_state) = self.process_state() {
            process_state.hub.end_wait(process_state.id, self.listener);
        }
    }
}
