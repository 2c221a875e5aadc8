//! Follows the value of one name, as a read would return it.
//!
//! The watch compares states: it reads the name again, and reports the result if that differs from the last report.
//! So it has no position to lose. A server's watch only [wakes](trigger) it, and so does a timer, once a second. The timer
//! covers what no change of a key announces, such as the step of a release, a new keyring or an outage.

mod reading;
mod trigger;
mod wakeups;

use std::os::fd::RawFd;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::{Error, ErrorKind, Result};
use cfgstore_common::IgnorePoison;

use super::Store;
use reading::Name;
pub use reading::Reading;
use trigger::Trigger;
use wakeups::{Stop, Wakeups};

const TICK: Duration = Duration::from_secs(1);

/// Reports the present value of a name, and then each new one. It may skip values in between.
///
/// Threads may share it, and a forked child may continue to use it. It ignores the pin of its [`Store`], and never moves it.
pub struct ValueWatch {
    name: Name,
    /// The JSON of the value that stands in for a missing one.
    default: Option<Bytes>,
    stop: Stop,
    /// Nothing waits under this mutex, so a signal handler that runs during a read may use the watch.
    state: Mutex<State>,
}

struct State {
    /// `None` once the watch is closed.
    store: Option<Store>,
    wakeups: Arc<Wakeups>,
    trigger: Trigger,
    next_tick: Instant,
    /// Why the last read has failed. The next one waits for the tick, because it may be slow too.
    outage: Option<Error>,
    latest: Option<Arc<Reading>>,
    reported: Option<Arc<Reading>>,
    /// Whether `latest` differs from `reported`.
    has_news: bool,
    /// What [`ValueWatch::poll`] has found, until the caller fetches it.
    polled: Option<Arc<Reading>>,
}

impl Store {
    /// Watches what [`Store::find`] returns for a name, or [`Store::tree`] if it ends in a slash. Nothing is read yet.
    ///
    /// `default` is the JSON of what the caller uses for a missing value. A change between the two is not reported.
    pub fn watch_value(&self, name: &[u8], default: Option<Bytes>) -> Result<ValueWatch> {
        let (name, stop) = (Name::new(name)?, Stop::default());
        let state = State {
            store: Some(self.clone()),
            wakeups: Arc::new(Wakeups::new(&stop)?),
            trigger: Trigger::default(),
            next_tick: Instant::now(),
            outage: None,
            latest: None,
            reported: None,
            has_news: false,
            polled: None,
        };
        Ok(ValueWatch {
            name,
            default,
            stop,
            state: Mutex::new(state),
        })
    }
}

impl ValueWatch {
    /// Returns the watched name.
    pub fn name(&self) -> &[u8] {
        self.name.bytes()
    }

    /// Waits for a new value, and returns whether [`ValueWatch::take`] has one. It returns after `limit` at the latest,
    /// and may do so earlier: after a signal, after a second, or once the watch is stopped.
    ///
    /// # Errors
    /// Fails if the call is canceled, or if the store is out of reach and nothing has been read yet.
    pub fn wait(&self, limit: Duration) -> Result<bool> {
        let has_news = self.look(false)?;
        if has_news || limit.is_zero() {
            return Ok(has_news);
        }

        let wakeups = self.state()?.wakeups.clone();
        wakeups.sleep(limit);
        self.look(true)
    }

    /// Returns the new value that [`ValueWatch::wait`] has found, unless another thread has taken it.
    pub fn take(&self) -> Option<Arc<Reading>> {
        let mut state = self.state.lock().ignore_poison();
        if self.is_stopped() || !std::mem::take(&mut state.has_news) {
            return None;
        }
        state.reported = state.latest.clone();
        state.reported.clone()
    }

    /// Like [`ValueWatch::take`], and keeps the value for the next call of [`ValueWatch::value`].
    pub fn poll(&self) -> Option<Arc<Reading>> {
        let reading = self.take()?;
        self.state.lock().ignore_poison().polled = Some(reading.clone());
        Some(reading)
    }

    /// Returns the value that [`ValueWatch::poll`] has just found, or else the present one. A stopped watch returns its
    /// last value. This uses up no change, so `wait` still reports it.
    pub fn value(&self) -> Result<Arc<Reading>> {
        let polled = self.state()?.polled.take();
        if let Some(polled) = polled {
            return Ok(polled);
        }
        self.update(false)?;

        let mut state = self.state()?;
        if state.has_news {
            // The caller now has this value, and must also hear of a return to the reported one.
            state.reported = None;
            state.schedule_tick(Duration::ZERO);
        }
        let closed = || Error::new(ErrorKind::InvalidArgument, "the watch is closed");
        state.latest.clone().ok_or_else(closed)
    }

    /// Returns a descriptor that is readable while [`ValueWatch::wait`] has work to do, and for good once the watch is
    /// stopped. The watch owns it. A forked child gets another one.
    pub fn fd(&self) -> Result<RawFd> {
        Ok(self.state()?.wakeups.fd())
    }

    /// Returns whether a look at the value is free of requests, unless something is wrong with the mirror.
    pub fn reads_mirror(&self) -> bool {
        let state = self.state.lock().ignore_poison();
        state.latest.is_some() && state.store.as_ref().is_none_or(Store::reads_mirror)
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

        let mut state = self.state.lock().ignore_poison();
        let State { trigger, wakeups, .. } = &mut *state;
        trigger.close(wakeups);
        let store = state.store.take();

        // The last user of a store may have to wait for a member to stop.
        drop(state);
        drop(store);
    }

    /// Locks the state. In a forked child, it first replaces the descriptors that belong to the parent.
    fn state(&self) -> Result<MutexGuard<'_, State>> {
        let mut state = self.state.lock().ignore_poison();
        if !state.wakeups.is_own() {
            state.wakeups = Arc::new(Wakeups::new(&self.stop)?);
            state.trigger = Trigger::default();
            state.schedule_tick(Duration::ZERO);
        }
        Ok(state)
    }

    fn look(&self, was_woken: bool) -> Result<bool> {
        let updated = self.update(was_woken);

        let mut state = self.state()?;
        state.polled = None;
        match updated {
            Err(error) if state.latest.is_none() || !reading::is_passing(&error) => Err(error),
            _ => Ok(state.has_news && !self.is_stopped()),
        }
    }

    /// Brings the latest reading up to date.
    fn update(&self, was_woken: bool) -> Result<()> {
        let mut state = self.state()?;
        let Some(store) = state.store.clone() else {
            return Ok(());
        };
        if self.is_stopped() {
            return Ok(());
        }

        let is_tick = Instant::now() >= state.next_tick;
        if is_tick {
            state.schedule_tick(TICK);
        }
        let previous = state.latest.clone();
        let State { trigger, wakeups, .. } = &mut *state;
        let only_change = trigger.collect(&self.name, previous.as_deref(), wakeups);

        // A change often arrives before the mirror shows it. If it has ended a sleep, the process has read nothing newer.
        if was_woken
            && let (Some(previous), Some(change)) = (&previous, only_change)
            && let Some(reading) = previous.after(&self.name, change)
        {
            self.record(&mut state, reading);
            return Ok(());
        }
        if let Some(outage) = &state.outage
            && previous.is_some()
            && !is_tick
        {
            return Err(outage.clone());
        }

        let demand = state.trigger.demand(previous.as_deref(), is_tick);
        drop(state);
        let read = Reading::unless_current(&store, &self.name, previous.as_deref(), demand);

        let mut state = self.state()?;
        state.outage = read.as_ref().err().cloned().filter(reading::is_passing);
        if let Some(reading) = read? {
            if state.latest.as_ref().map(Arc::as_ptr) == previous.as_ref().map(Arc::as_ptr) {
                self.record(&mut state, reading);
            } else {
                // Another thread has read meanwhile, and either reading may be the older one.
                state.schedule_tick(Duration::ZERO);
            }
        }

        if let (Some(latest), Some(store)) = (state.latest.clone(), state.store.clone()) {
            let State { trigger, wakeups, .. } = &mut *state;
            trigger.open_if_due(&store, &self.name, &latest, wakeups);
        }
        Ok(())
    }

    fn record(&self, state: &mut State, reading: Reading) {
        let is_of_other_store = (state.latest.as_ref()).is_some_and(|latest| !reading.continues(latest));
        if is_of_other_store {
            state.trigger.close(&state.wakeups);
        }

        let is_reported = (state.reported.as_ref())
            .is_some_and(|reported| reading.has_same_value(reported, self.default.as_deref()));
        state.has_news = !is_reported;
        state.latest = Some(Arc::new(reading));
    }
}

impl State {
    fn schedule_tick(&mut self, after: Duration) {
        self.next_tick = Instant::now() + after;
        self.wakeups.set_timer(after);
    }
}
