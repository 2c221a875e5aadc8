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
use reading::{Demand, WatchedName};
use trigger::{Arrived, Trigger};
use wakeups::{Stop, Wakeups};

const TICK: Duration = Duration::from_secs(1);
/// After a read has failed for an outage, the watch pauses for this multiple of the time that it has lost.
const PAUSE_PER_FAILED_TIME: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Reports the present value of a name, and then each new one. It may skip values in between.
///
/// Threads may share it, and a forked child may continue to use it. It ignores the pin of its [`Store`], and never
/// moves it.
pub struct ValueWatch {
    name: WatchedName,
    /// The JSON of the value that stands in for a missing one.
    default: Option<Bytes>,
    stop: Stop,
    /// The last reading that the caller has taken. A forked child goes on from there.
    reported: ArcSwapOption<ValueReading>,
    follower: ForkLocal<Follower>,
    /// `None` once the watch is closed.
    store: ArcSwapOption<Store>,
}

/// The part of a watch that belongs to one process.
struct Follower {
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
    has_news: bool,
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
            stop: Stop::default(),
            reported: ArcSwapOption::empty(),
            follower: ForkLocal::new(),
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
        let follower = self.follower()?;
        let was_woken = false;
        let has_news = self.has_news_after_update(follower, was_woken)?;
        if has_news || limit.is_zero() {
            return Ok(has_news);
        }

        follower.wakeups.sleep(limit);
        let was_woken = true;
        self.has_news_after_update(follower, was_woken)
    }

    /// Returns the new value that [`ValueWatch::wait`] has found, unless another thread has taken it.
    pub fn take(&self) -> Option<Arc<ValueReading>> {
        let mut state = self.follower.get()?.lock();
        if self.is_stopped() || !std::mem::take(&mut state.has_news) {
            return None;
        }
        self.reported.store(state.latest.clone());
        state.latest.clone()
    }

    /// Like [`ValueWatch::take`], and keeps the value for the next call of [`ValueWatch::value`].
    pub fn poll(&self) -> Option<Arc<ValueReading>> {
        let reading = self.take()?;
        self.follower.get()?.lock().polled = Some(reading.clone());
        Some(reading)
    }

    /// Returns the value that [`ValueWatch::poll`] has just found, or else the present one. A stopped watch returns its
    /// last value. This uses up no change, so `wait` still reports it.
    pub fn value(&self) -> Result<Arc<ValueReading>> {
        let follower = self.follower()?;
        let polled = follower.lock().polled.take();
        if let Some(polled) = polled {
            return Ok(polled);
        }
        let was_woken = false;
        self.update(follower, was_woken)?;

        let mut state = follower.lock();
        if state.has_news {
            // Suppose that A was reported, the caller now fetches B, and the value returns to A. The caller must hear
            // of that, although A equals the last report. So forget that report, which makes any reading count as new,
            // and let an immediate tick wake the event loop.
            self.reported.store(None);
            follower.schedule_tick(&mut state, Duration::ZERO);
        }
        let closed = || Error::new(ErrorKind::InvalidArgument, "the watch is closed");
        state.latest.clone().ok_or_else(closed)
    }

    /// Returns a descriptor that is readable while [`ValueWatch::wait`] has work to do, and for good once the watch is
    /// stopped. The watch owns it. A forked child gets another one.
    pub fn fd(&self) -> Result<RawFd> {
        Ok(self.follower()?.wakeups.fd())
    }

    /// Returns whether the next read needs only the mirror in shared memory and no request, unless something is wrong
    /// with the mirror.
    pub fn reads_mirror(&self) -> bool {
        let is_settled = self.follower.get().is_some_and(|follower| {
            let state = follower.lock();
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
        if let Some(follower) = self.follower.get() {
            follower.lock().trigger.close(&follower.wakeups);
        }
        self.store.store(None);
    }

    /// Returns this process's part of the watch, and creates it at the first use, also after a fork.
    fn follower(&self) -> Result<&Follower> {
        if let Some(follower) = self.follower.get() {
            return Ok(follower);
        }
        let follower = self
            .follower
            .get_or_try_init(|| Follower::new(self.reported.load_full()))?;
        self.stop.connect(&follower.wakeups);
        Ok(follower)
    }

    /// Brings the latest reading up to date, and returns whether it is worth a report. Once there is a reading, an
    /// outage is no error.
    fn has_news_after_update(&self, follower: &Follower, was_woken: bool) -> Result<bool> {
        let updated = self.update(follower, was_woken);

        let mut state = follower.lock();
        state.polled = None;
        match updated {
            Err(error) if state.latest.is_none() || !reading::is_transient(&error) => Err(error),
            _ => Ok(state.has_news && !self.is_stopped()),
        }
    }

    /// Brings the latest reading up to date. `was_woken` says that the caller has just slept.
    fn update(&self, follower: &Follower, was_woken: bool) -> Result<()> {
        let store = match self.store.load_full() {
            Some(store) if !self.is_stopped() => store,
            _ => return Ok(()),
        };
        let mut state = follower.lock();
        let is_tick = Instant::now() >= state.next_tick;
        if is_tick {
            follower.schedule_tick(&mut state, TICK);
        }

        let previous = state.latest.clone();
        let arrived = state.trigger.collect(previous.as_deref(), &follower.wakeups);
        match (arrived, &previous) {
            // A change often arrives before the mirror shows it, so the new value is taken from the change itself. This
            // is done only right after a sleep. At other times the program may already have read a newer value, and the
            // watch must not report an older one.
            (Arrived::One(change), Some(previous)) if was_woken => {
                if let Some(reading) = previous.after(&self.name, *change) {
                    self.record(follower, &mut state, reading);
                    return Ok(());
                }
            }
            // During an outage, the next read waits for the end of the pause.
            (Arrived::Nothing, Some(previous)) => {
                if let Some((outage, retry_at)) = state.outage.clone()
                    && Instant::now() < retry_at
                {
                    state
                        .trigger
                        .open_if_due(&store, &self.name, previous, &follower.wakeups);
                    return Err(outage);
                }
            }
            _ => {}
        }

        // The demand is the reason for this read, which decides whether the previous reading may be reused.
        let demand = state.trigger.demand(previous.as_deref(), is_tick);
        drop(state);
        self.read(follower, &store, previous.as_ref(), demand)
    }

    /// Reads without the mutex, and then records the result.
    fn read(
        &self,
        follower: &Follower,
        store: &Store,
        previous: Option<&Arc<ValueReading>>,
        demand: Demand,
    ) -> Result<()> {
        let began = Instant::now();
        let read = ValueReading::unless_current(store, &self.name, previous.map(Arc::as_ref), demand);

        let mut state = follower.lock();
        state.outage = match &read {
            Err(error) if reading::is_transient(error) => {
                let pause = (began.elapsed() * PAUSE_PER_FAILED_TIME).clamp(TICK / 2, MAX_PAUSE);
                Some((error.clone(), Instant::now() + pause))
            }
            _ => None,
        };
        let reading = read?;

        if state.latest.as_ref().map(Arc::as_ptr) != previous.map(Arc::as_ptr) {
            // Another thread has read meanwhile, and either reading may be the older one. So drop this one, and let an
            // immediate tick read again.
            follower.schedule_tick(&mut state, Duration::ZERO);
            return Ok(());
        }
        state.trigger.fulfil(demand);
        if let Some(reading) = reading {
            self.record(follower, &mut state, reading);
        }
        if let Some(latest) = state.latest.clone()
            && !self.is_stopped()
        {
            state
                .trigger
                .open_if_due(store, &self.name, &latest, &follower.wakeups);
        }
        Ok(())
    }

    /// Makes a reading the latest one, and notes whether it differs from the last report.
    fn record(&self, follower: &Follower, state: &mut State, reading: ValueReading) {
        let is_of_other_store = state
            .latest
            .as_ref()
            .is_some_and(|latest| !reading.continues(latest));
        if is_of_other_store {
            state.trigger.close(&follower.wakeups);
        }

        let is_reported = self
            .reported
            .load()
            .as_deref()
            .is_some_and(|reported| reading.has_same_value(reported, self.default.as_deref()));
        state.has_news = !is_reported;
        state.latest = Some(Arc::new(reading));
    }
}

impl Follower {
    fn new(latest: Option<Arc<ValueReading>>) -> Result<Follower> {
        let state = State {
            trigger: Trigger::default(),
            next_tick: Instant::now(),
            outage: None,
            latest,
            has_news: false,
            polled: None,
        };
        Ok(Follower {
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
