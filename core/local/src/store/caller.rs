//! Which locks of this process belong to which caller, for C and Python. [`crate::fence`] has the rules that follow.
//!
//! A caller is a thread, a task or a greenlet. Each time that it asks for a lock, it begins a new *turn*. A child
//! remembers the turn in which it was started, and so is fenced by the locks that its parent had asked for until then.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwapOption;
use cfgstore_client::blocking::{self, Lock};
use cfgstore_client::{ErrorKind, Fence, Result};

use super::lock_ref::LockRef;
use super::{HeldLock, Store};
use crate::Writes;
use crate::fence::{CallerLock, CallerLocks};

/// The source of the numbers of callers and turns.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

/// The locks that fence, oldest first. It has no mutex, which a forked child could inherit locked.
static HOLDINGS: ArcSwapOption<Vec<Holding>> = ArcSwapOption::const_empty();

thread_local! {
    /// It has no destructor, so that it still works in C's `atexit` handlers.
    static THIS_THREAD: Cell<Option<CallerId>> = const { Cell::new(None) };
}

/// Identifies a caller. No other caller of this process ever gets the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallerId(pub(super) u64);

impl CallerId {
    /// The holder of the parts of shared work, which belong to their worker.
    pub(super) const NOBODY: CallerId = CallerId(0);
}

/// A caller at one moment.
#[derive(Clone, Debug)]
pub struct Caller {
    turn: Turn,
    /// The turns of its parent and of earlier ancestors.
    inherited: Vec<Turn>,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    caller: CallerId,
    number: u64,
    /// The address of the event loop that runs the caller, if it is a task.
    event_loop: Option<usize>,
}

/// A lock, and the turn from which it fences a caller.
#[derive(Clone)]
struct Holding {
    since: Turn,
    lock: LockRef,
}

fn next_number() -> u64 {
    NEXT_NUMBER.fetch_add(1, Relaxed)
}

/// Returns the locks of this process that still fence, and whose turn is selected.
fn locks_where(is_selected: impl Fn(&Turn) -> bool) -> Vec<LockRef> {
    let holdings = HOLDINGS.load();
    let holdings = holdings.iter().flat_map(|holdings| holdings.iter());
    holdings
        .filter(|holding| is_selected(&holding.since) && !holding.lock.claim().is_ended())
        .map(|holding| holding.lock.clone())
        .collect()
}

impl Turn {
    fn includes(&self, other: &Turn) -> bool {
        self.caller == other.caller && self.number >= other.number
    }
}

impl Caller {
    /// Returns the running thread, with all its locks.
    pub fn this_thread() -> Caller {
        let caller = THIS_THREAD.get().unwrap_or_else(|| CallerId(next_number()));
        THIS_THREAD.set(Some(caller));
        Caller {
            turn: Turn {
                caller,
                number: 0,
                event_loop: None,
            },
            inherited: Vec::new(),
        }
    }

    /// Makes a new caller, which inherits the locks of `parent`.
    pub fn new(parent: Option<&Caller>, event_loop: Option<usize>) -> Caller {
        let mut inherited = Vec::new();
        if let Some(parent) = parent {
            // Without this filter, a task that keeps starting its own successor would collect ancestors for ever.
            let has_locks = |turn: &&Turn| !locks_where(|since| turn.includes(since)).is_empty();
            inherited.extend(parent.inherited.iter().filter(has_locks));
            inherited.push(parent.turn);
        }
        let turn = Turn {
            caller: CallerId(next_number()),
            number: next_number(),
            event_loop,
        };
        Caller { turn, inherited }
    }

    /// Returns the same caller in a new turn, whose locks do not fence the children that it has started so far.
    pub fn next_turn(&self) -> Caller {
        let mut next = self.clone();
        next.turn.number = next_number();
        next
    }

    /// Returns what all turns of this caller have in common.
    pub fn id(&self) -> CallerId {
        self.turn.caller
    }

    /// Returns the locks that fence this caller's writes: its own, and the inherited ones.
    pub fn locks(&self) -> Vec<LockRef> {
        locks_where(|since| {
            self.turn.includes(since) || self.inherited.iter().any(|turn| turn.includes(since))
        })
    }

    /// Makes this caller the holder of a lock that fences, unless the lock fences it already.
    pub fn adopt(&self, lock: &HeldLock) {
        let lock = lock.to_ref();
        if lock.fences() && !self.locks().iter().any(|known| known.is_same(&lock)) {
            self.add(lock);
        }
    }

    /// Lets the lock of a candidate fence this caller, now that the candidate leads.
    pub fn lead(&self, lock: &HeldLock) -> Result<()> {
        let new = lock.to_ref();
        if self.locks().iter().any(|known| known.is_same(&new)) {
            return Ok(());
        }
        self.own_locks()
            .end_replaced(new.claim(), lock.store().client())?;
        self.add(new);
        Ok(())
    }

    fn own_locks(&self) -> CallerLocks<LockRef> {
        let locks = locks_where(|since| since.caller == self.id());
        locks
            .into_iter()
            .filter(|lock| lock.holder() == self.id())
            .collect()
    }

    fn add(&self, lock: LockRef) {
        lock.fence_holder(self.id());
        let new = Holding {
            since: self.turn,
            lock,
        };
        HOLDINGS.rcu(|holdings| {
            let holdings = holdings.iter().flat_map(|holdings| holdings.iter());
            let live = holdings.filter(|holding| !holding.lock.claim().is_ended());
            Some(Arc::new(live.chain([&new]).cloned().collect()))
        });
    }
}

impl Store {
    /// Takes a lock that fences the writes of `caller`, and adds it to the unit of work. Later reads include everything
    /// that was written before.
    pub fn acquire(
        &self,
        caller: &Caller,
        name: &[u8],
        call: impl FnOnce(&blocking::Client) -> Result<Lock>,
    ) -> Result<HeldLock> {
        // Only Python can drop a lock without releasing it.
        let cure = "keep the object and call release(), or use a with statement";
        caller.own_locks().check_none_dropped(cure)?;

        let lock = call(self.client())?;
        self.follow_lock(&lock)?;
        let held = self.wrap(lock, caller.id(), self.with_prefix(name));
        let new = held.to_ref();
        caller.own_locks().end_replaced(new.claim(), self.client())?;
        self.add_to_unit(&new);
        caller.add(new);
        Ok(held)
    }

    /// Counts the locks of this name that other tasks hold in the event loop of `caller`. They cannot release them
    /// while the caller blocks that loop.
    pub fn count_held_in_loop(&self, caller: &Caller, name: &[u8]) -> Result<usize> {
        let Some(event_loop) = caller.turn.event_loop else {
            return Ok(0);
        };
        let name = self.with_prefix(name);
        let mut holders = Vec::<LockRef>::new();
        for lock in locks_where(|since| since.event_loop == Some(event_loop)) {
            if lock.name() == name
                && lock.holder() != caller.id()
                && !holders.iter().any(|known| known.is_same(&lock))
                && lock.check().is_ok()
                && lock.claim().is_in_store_of(self.client())?
            {
                holders.push(lock);
            }
        }
        Ok(holders.len())
    }

    /// Makes a write that depends on `locks`, which are those that its caller had when it made the call. Every write of
    /// a program goes through here.
    ///
    /// Another thread or task may release one of them meanwhile. If that lock was intact, and the caller still waits
    /// for the write, it is sent again without that lock.
    pub fn write_under<T>(&self, mut locks: Vec<LockRef>, write: impl Fn(&Store) -> Result<T>) -> Result<T> {
        self.add_locks_of_private_unit(&mut locks);
        while !locks.is_empty() {
            let fenced = Store {
                fencing_locks: Some(locks.as_slice().into()),
                ..self.clone()
            };
            let loss = match write(&fenced) {
                Err(error) if error.kind == ErrorKind::LockLost && !error.maybe_committed => error,
                written => return written,
            };

            let released: Vec<_> = locks.extract_if(.., |lock| lock.is_released()).collect();
            if released.is_empty() {
                locks.iter().for_each(LockRef::note_failed_write);
                return Err(loss);
            }
            for lock in released {
                if lock.was_lost_at_release() && lock.claim().is_in_store_of(self.client())? {
                    return Err(loss);
                }
            }
            blocking::check_interrupt()?;
        }
        write(self)
    }

    /// Returns the conditions of a write inside [`Store::write_under`].
    pub(super) fn fence_of_write(&self) -> Result<Fence> {
        let Some(locks) = &self.fencing_locks else {
            return Ok(Fence::default());
        };
        let fence = CallerLocks::from_iter(locks.iter().cloned()).fence(self.client())?;
        // The fence leaves out a released lock. Whether the write may go on without it is for `write_under` to decide.
        if locks.iter().any(LockRef::is_released) {
            return Err(super::lock::released_error());
        }
        Ok(fence)
    }

    fn with_prefix(&self, name: &[u8]) -> Vec<u8> {
        [self.shared.first_layer.bytes(), name].concat()
    }
}
