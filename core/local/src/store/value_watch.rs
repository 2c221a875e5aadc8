//! Follows the value of one name, as a read would return it.
//!
//! The watch compares states: it reads the name again, and reports the result (a *reading*) if that differs from the
//! last report. Unlike a watch of events, it thus needs no history, and survives compactions and restores. A server's
//! watch, the [trigger], only wakes it, and so does a timer, the
//! *tick*, once a second. The tick covers the changes that no write of a key announces, such as the step of a release,
//! a new keyring or an outage.

mod reading;
mod trigger;
mod wakeups;

use std::os::fd::RawFd;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use cfgstore_client::{Error, ErrorKind, ForkLocal, Result};
use cfgstore_common::IgnorePoison;

use super::Store;
pub use reading::ValueReading;
use reading::{ReadReason, WatchedName};
use trigger::{Delivered, Trigger};
use wakeups::{StopFlag, Wakeups};

const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// After a read has failed for an outage, the watch pauses for this multiple of the time that it has lost.
const BACKOFF_FACTOR: u32 = 10;
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Reports the present value of a name, and then each new one. It may skip values in between.
///
/// Threads may share it, and a forked child may continue to use it. It ignores the pin of its [`Store`], and never
/// moves it.
pub struct ValueWatch {
    name: WatchedName,
    /// The JSON of the value that stands in for a missing one.
    default: Option<Bytes>,
    stop: StopFlag,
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
    wakeups: Wakeups,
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
            name: WatchedName::new(name)?,
            default,
            stop: StopFlag::default(),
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
        let was_woken = false;
        let has_unreported_value = self.update_and_check(process_state, was_woken)?;
        if has_unreported_value || limit.is_zero() {
            return Ok(has_unreported_value);
        }

        process_state.wakeups.sleep(limit);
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
        Ok(self.process_state()?.wakeups.fd())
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
        self.stop.set();
    }

    /// Returns whether the watch is stopped or closed.
    pub fn is_stopped(&self) -> bool {
        self.stop.is_set()
    }

    /// Stops the watch, and lets go of its store and its connection.
    pub fn close(&self) {
        self.stop();
        if let Some(process_state) = self.process_state.get() {
            process_state.lock().trigger.close(&process_state.wakeups);
        }
        self.store.store(None);
    }

    /// Returns this process's part of the watch, and creates it at the first use, also after a fork.
    fn process_state(&self) -> Result<&ProcessState> {
        if let Some(process_state) = self.process_state.get() {
            return Ok(process_state);
        }
        let process_state = self
            .process_state
            .get_or_try_init(|| ProcessState::new(self.reported.load_full()))?;
        self.stop.connect(&process_state.wakeups);
        Ok(process_state)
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
        let mut state = process_state.lock();
        let is_tick = Instant::now() >= state.next_tick;
        if is_tick {
            process_state.schedule_tick(&mut state, TICK_INTERVAL);
        }

        let previous = state.latest.clone();
        let delivered = state
            .trigger
            .drain_changes(previous.as_deref(), &process_state.wakeups);
        match (delivered, &previous) {
            // A change often arrives before the mirror shows it, so the new value is taken from the change itself. This
            // is done only right after a sleep. At other times the program may already have read a newer value, and the
            // watch must not report an older one.
            (Delivered::One(change), Some(previous)) if was_woken => {
                if let Some(reading) = previous.apply_change(&self.name, *change) {
                    self.record_reading(process_state, &mut state, reading);
                    return Ok(());
                }
            }
            // During an outage, the next read waits for the end of the pause.
            (Delivered::Nothing, Some(previous)) => {
                if let Some((outage, retry_at)) = state.outage.clone()
                    && Instant::now() < retry_at
                {
                    state
                        .trigger
                        .open_if_due(&store, &self.name, previous, &process_state.wakeups);
                    return Err(outage);
                }
            }
            _ => {}
        }

        let reason = state.trigger.read_reason(previous.as_deref(), is_tick);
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
        state.trigger.mark_read_done(reason);
        if let Some(reading) = reading {
            self.record_reading(process_state, &mut state, reading);
        }
        if let Some(latest) = state.latest.clone()
            && !self.is_stopped()
        {
            state
                .trigger
                .open_if_due(store, &self.name, &latest, &process_state.wakeups);
        }
        Ok(())
    }

    /// Makes a reading the latest one, and notes whether it differs from the last report.
    fn record_reading(&self, process_state: &ProcessState, state: &mut State, reading: ValueReading) {
        let is_of_other_store = state
            .latest
            .as_ref()
            .is_some_and(|latest| !reading.is_same_store_as(latest));
        if is_of_other_store {
            state.trigger.close(&process_state.wakeups);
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
    fn new(latest: Option<Arc<ValueReading>>) -> Result<ProcessState> {
        let state = State {
            trigger: Trigger::default(),
            next_tick: Instant::now(),
            outage: None,
            latest,
            has_unreported_value: false,
            polled: None,
        };
        Ok(ProcessState {
            state: Mutex::new(state),
            wakeups: Wakeups::new()?,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    fn schedule_tick(&self, state: &mut State, after: Duration) {
        state.next_tick = Instant::now() + after;
        self.wakeups.set_timer(after);
    }
}
