//! The connection that all [value watches](super::ValueWatch) of a store share in one process.
//!
//! Each value watch is a *member* of the hub, which watches the keys of all members on one stream. The hub has no
//! thread. Whichever member is called takes the news from the connection, and *signals* the members that they concern.
//!
//! A sleeping thread needs no descriptor of its own: the first one polls the connection, and the others wait on a futex
//! until it wakes them. An event loop polls [`Wakeups`] that are readable while one of its members is signaled.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Client};
use cfgstore_client::{ErrorKind, KeyNews, Result, SetProgress, WatchOptions, WatchSet, WatchedKeys};
use cfgstore_common::IgnorePoison;

use super::TICK_INTERVAL;
use super::reading::is_transient;
use super::wakeups::Wakeups;

/// The pause after the server has refused the connection, for example for a wrong password.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(60);
/// The most responses that are taken at once. Beyond that, new reads and a new stream are cheaper.
const MAX_BACKLOG: usize = 32_768;

pub(super) type MemberId = u64;

/// Who polls a descriptor.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Listener {
    /// The program, for one watch.
    Own(MemberId),
    /// An event loop, for all watches that its tasks are waiting for.
    Loop(u64),
}

#[derive(Default)]
pub(crate) struct Hub {
    /// Nothing waits under this mutex.
    state: Mutex<State>,
    /// Advances whenever sleeping threads should look again.
    epoch: AtomicU32,
    /// What the polling thread sleeps on.
    poller: OnceLock<Wakeups>,
}

#[derive(Default)]
struct State {
    set: WatchSet,
    /// `None` while the hub has no members, and after a failure.
    connection: Option<blocking::Watch>,
    open_not_before: Option<Instant>,
    last_id: MemberId,
    members: HashMap<MemberId, Member>,
    members_by_keys: BTreeMap<WatchedKeys, Vec<MemberId>>,
    descriptors: HashMap<Listener, Descriptor>,
    has_polling_thread: bool,
    /// The store and the revision for which [`Hub::catch_up`] has last waited in vain.
    unanswered: Option<(u64, i64)>,
}

struct Member {
    keys: Vec<WatchedKeys>,
    is_signaled: bool,
    /// One entry for each wait.
    listeners: Vec<Listener>,
}

struct Descriptor {
    wakeups: Arc<Wakeups>,
    waits: usize,
    /// The number of waits whose member is signaled. The flag is set while there are any.
    signaled_waits: usize,
}

impl Hub {
    /// Adds a member. Its keys are watched from the next call of [`Hub::connect_if_due`] or [`Hub::take_news`].
    pub fn join(&self, keys: Vec<WatchedKeys>) -> MemberId {
        let state = &mut *self.lock();
        state.last_id += 1;
        for watched in &keys {
            let members = state.members_by_keys.entry(watched.clone()).or_default();
            if members.is_empty() {
                state.set.insert(watched.clone());
            }
            members.push(state.last_id);
        }
        let member = Member {
            keys,
            is_signaled: false,
            listeners: Vec::new(),
        };
        state.members.insert(state.last_id, member);
        state.last_id
    }

    /// Stops watching a member's keys, and ends its waits. The last one closes the connection.
    pub fn release_keys(&self, id: MemberId) {
        let state = &mut *self.lock();
        let keys = state
            .members
            .get_mut(&id)
            .map(|member| std::mem::take(&mut member.keys));
        for watched in keys.unwrap_or_default() {
            let members = state.members_by_keys.entry(watched.clone()).or_default();
            members.retain(|&other| other != id);
            if members.is_empty() {
                state.members_by_keys.remove(&watched);
                state.set.remove(&watched);
            }
        }
        state.set_signaled(id, true);
        if state.members_by_keys.is_empty() {
            self.disconnect(state);
            state.open_not_before = None;
        }
    }

    pub fn leave(&self, id: MemberId) {
        self.release_keys(id);
        let mut state = self.lock();
        state.members.remove(&id);
        state.descriptors.remove(&Listener::Own(id));
    }

    /// Opens the connection, unless it is open or has failed a moment ago. This does not block.
    pub fn connect_if_due(&self, client: &Client) {
        let state = &mut *self.lock();
        let now = Instant::now();
        let is_paused = state.open_not_before.is_some_and(|time| now < time);
        if state.connection.is_some() || state.members_by_keys.is_empty() || is_paused {
            return;
        }
        state.open_not_before = Some(now + TICK_INTERVAL / 2);

        // After a failure, the ticks still find every change.
        let Ok(mut connection) = client.watch(WatchOptions::of_set(&state.set)) else {
            return;
        };
        if let Ok(fd) = connection.fd() {
            for wakeups in self.all_wakeups(&state.descriptors) {
                let _ = wakeups.add(fd);
            }
        }
        state.connection = Some(connection);
    }

    /// Gives up a stream that belongs to a replaced store, unless another one has followed it already.
    pub fn abandon_stream(&self, stream_number: u64) {
        let state = &mut *self.lock();
        if state.set.news(&[]).0.stream_number == stream_number {
            self.disconnect(state);
        }
    }

    fn disconnect(&self, state: &mut State) {
        // The descriptor is removed from the epoll sets explicitly. Closing it would not suffice while a forked child
        // has a copy.
        if let Some(mut connection) = state.connection.take()
            && let Ok(fd) = connection.fd()
        {
            for wakeups in self.all_wakeups(&state.descriptors) {
                wakeups.remove(fd);
            }
        }
        state.set.forget_stream();
    }

    fn all_wakeups<'a>(
        &'a self,
        descriptors: &'a HashMap<Listener, Descriptor>,
    ) -> impl Iterator<Item = &'a Wakeups> {
        let of_listeners = descriptors.values().map(|descriptor| &*descriptor.wakeups);
        of_listeners.chain(self.poller.get())
    }

    /// Returns what is known about a member's keys, in their order, and clears its signal.
    pub fn take_news(&self, id: MemberId) -> (SetProgress, Vec<KeyNews>) {
        let state = &mut *self.lock();
        self.receive(state);
        let keys = state.members.get(&id).map_or(&[][..], |member| &member.keys);
        let (news, is_released) = (state.set.news(keys), keys.is_empty());
        state.set_signaled(id, is_released);
        news
    }

    pub fn is_signaled(&self, id: MemberId) -> bool {
        let state = &mut *self.lock();
        self.receive(state);
        state.members.get(&id).is_none_or(|member| member.is_signaled)
    }

    /// Waits at most `limit` until all changes up to a revision have been announced, and returns whether they have.
    /// A server need not answer, so only the first member that needs this revision waits for it.
    pub fn catch_up(&self, cluster_id: u64, revision: i64, limit: Duration) -> bool {
        let began = Instant::now();
        let mut has_asked = false;
        loop {
            let epoch = self.epoch();
            let mut state = self.lock();
            let has_passed = |state: &State| {
                let (progress, _) = state.set.news(&[]);
                progress.cluster_id == cluster_id && progress.passed >= revision
            };
            if !has_passed(&state) && !std::mem::replace(&mut has_asked, true) {
                state.set.request_progress();
            }
            self.receive(&mut state);
            let left = limit.saturating_sub(began.elapsed());
            if has_passed(&state) {
                return true;
            }
            if left.is_zero() || state.unanswered == Some((cluster_id, revision)) {
                state.unanswered = Some((cluster_id, revision));
                return false;
            }
            drop(state);
            self.sleep(epoch, left);
        }
    }

    /// Sends the pending requests, takes all that has arrived, and signals the members that it concerns.
    fn receive(&self, state: &mut State) {
        let Some(connection) = &mut state.connection else {
            return;
        };
        let mut received = 0;
        let result = loop {
            match connection.next(Some(Duration::ZERO)) {
                Ok(Some(_)) if received < MAX_BACKLOG => received += 1,
                result => break result,
            }
        };
        match result {
            Ok(None) => {}
            // The connection tries again by itself.
            Err(error) if error.kind == ErrorKind::Unavailable => {}
            Ok(Some(_)) => {
                self.disconnect(state);
                for id in Vec::from_iter(state.members.keys().copied()) {
                    state.set_signaled(id, true);
                }
            }
            Err(error) => {
                self.disconnect(state);
                if !is_transient(&error) {
                    state.open_not_before = Some(Instant::now() + RETRY_AFTER_REFUSAL);
                }
            }
        }

        let touched = state.set.take_touched();
        for keys in &touched {
            for id in state.members_by_keys.get(keys).cloned().unwrap_or_default() {
                state.set_signaled(id, true);
            }
        }
        if received > 0 || !touched.is_empty() {
            self.wake_sleepers();
        }
    }

    /// Returns the value to pass to [`Hub::sleep`]. Take it before looking for news.
    pub fn epoch(&self) -> u32 {
        self.epoch.load(SeqCst)
    }

    /// Ends every [`Hub::sleep`]. This neither locks nor allocates, so a signal handler may call it.
    pub fn wake_sleepers(&self) {
        self.wake_followers();
        if let Some(poller) = self.poller.get() {
            poller.set_flag(true);
        }
    }

    fn wake_followers(&self) {
        self.epoch.fetch_add(1, SeqCst);
        cfgstore_os::wake_all(&self.epoch);
    }

    /// Sleeps until there may be news after `epoch`, a signal handler has run, or the time is over.
    pub fn sleep(&self, epoch: u32, limit: Duration) {
        let Some(poller) = self.begin_polling() else {
            return cfgstore_os::wait_while_equal(&self.epoch, epoch, limit);
        };
        poller.set_flag(false);
        if self.epoch() == epoch {
            poller.sleep(limit);
        }
        self.lock().has_polling_thread = false;
        // Another thread has to poll now.
        self.wake_followers();
    }

    /// Returns `None` if another thread polls the connection, or if the process has no descriptors left for that.
    fn begin_polling(&self) -> Option<&Wakeups> {
        let state = &mut *self.lock();
        if state.has_polling_thread {
            return None;
        }
        if self.poller.get().is_none() {
            let wakeups = Wakeups::new().and_then(|wakeups| state.with_connection(wakeups));
            let _ = self.poller.set(wakeups.ok()?);
        }
        state.has_polling_thread = true;
        self.poller.get()
    }

    /// Makes a listener's descriptor readable while a member is signaled, until [`Hub::end_wait`].
    pub(super) fn begin_wait(&self, id: MemberId, listener: Listener) -> Result<Arc<Wakeups>> {
        let state = &mut *self.lock();
        if !state.descriptors.contains_key(&listener) {
            let wakeups = match listener {
                Listener::Own(_) => Wakeups::new()?.with_timer()?,
                Listener::Loop(_) => Wakeups::new()?,
            };
            let descriptor = Descriptor {
                wakeups: Arc::new(state.with_connection(wakeups)?),
                waits: 0,
                signaled_waits: 0,
            };
            state.descriptors.insert(listener, descriptor);
        }
        let descriptor = state.descriptors.get_mut(&listener).expect("it was just added");
        descriptor.waits += 1;
        if let Some(member) = state.members.get_mut(&id) {
            member.listeners.push(listener);
            if member.is_signaled {
                descriptor.count_signal(true);
            }
        }
        Ok(descriptor.wakeups.clone())
    }

    pub(super) fn end_wait(&self, id: MemberId, listener: Listener) {
        let state = &mut *self.lock();
        let (Some(member), Some(descriptor)) =
            (state.members.get_mut(&id), state.descriptors.get_mut(&listener))
        else {
            return;
        };
        if let Some(position) = member.listeners.iter().position(|other| *other == listener) {
            member.listeners.swap_remove(position);
            descriptor.waits -= 1;
            if member.is_signaled {
                descriptor.count_signal(false);
            }
        }
        if descriptor.waits == 0 {
            state.descriptors.remove(&listener);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

impl State {
    fn with_connection(&mut self, wakeups: Wakeups) -> Result<Wakeups> {
        if let Some(connection) = &mut self.connection {
            wakeups.add(connection.fd()?)?;
        }
        Ok(wakeups)
    }

    fn set_signaled(&mut self, id: MemberId, is_signaled: bool) {
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        if std::mem::replace(&mut member.is_signaled, is_signaled) == is_signaled {
            return;
        }
        for listener in &member.listeners {
            if let Some(descriptor) = self.descriptors.get_mut(listener) {
                descriptor.count_signal(is_signaled);
            }
        }
    }
}

impl Descriptor {
    fn count_signal(&mut self, is_signaled: bool) {
        if is_signaled {
            self.signaled_waits += 1;
        } else {
            self.signaled_waits -= 1;
        }
        self.wakeups.set_flag(self.signaled_waits > 0);
    }
}
