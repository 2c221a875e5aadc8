//! Says whose locks they are, for the rules of [`cfgstore_local::fence`].
//!
//! A lock belongs to the fiber that took it, within its request or unit of work. It also fences the fibers that its
//! holder runs or has started, and the units of work that run while it is held. When a fiber ends, its locks pass to the
//! code that it returns to.
//!
//! The adapters of the Composer package keep the rules of their frameworks, so they are no callers. They are known by
//! their class names, because the package may be older than the extension.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::iter::successors;
use std::rc::{Rc, Weak};

use cfgstore_client::blocking::Client;
use cfgstore_client::{Fence, Result as ClientResult};
use cfgstore_local::fence::{CallerLock, CallerLocks, Claim};

use super::take::Mode;
use super::{LockState, Session};
use crate::engine::sys::{self, Fiber};
use crate::engine::zval;
use crate::failure::{Result, ignore_panic};
use crate::interrupts::deferring;
use crate::module::globals;

const ADAPTER_NAMESPACES: [&[u8]; 4] = [
    br"Cfgstore\Cache\",
    br"Cfgstore\Laravel\",
    br"Cfgstore\Symfony\",
    br"Cfgstore\WordPress\",
];
/// The classes through which the adapters write.
const ADAPTER_CLASSES: [&[u8]; 3] = [
    br"Cfgstore\Deletion",
    br"Cfgstore\ExpiringKey",
    br"Cfgstore\OwnedLock",
];

/// The locks, permits and leaderships that this thread's request has not released, oldest first.
#[derive(Default)]
pub struct Callers {
    holdings: RefCell<Vec<Holding>>,
    is_in_unit: Cell<bool>,
}

/// What a lock means for the script that has taken it.
#[derive(Clone, Copy, PartialEq)]
pub enum Tenure {
    /// It fences, and outlasts its object.
    Program,
    /// It fences, and ends with its objects.
    Leader,
    /// It does not fence, and ends with its object.
    Adapter,
}

#[derive(Clone)]
struct Holding(Rc<HoldingState>);

struct HoldingState {
    claim: Rc<Claim>,
    lock: Weak<LockState>,
    /// Keeps a [`Tenure::Program`] lock after its object is gone.
    _kept: Option<Rc<LockState>>,
    tenure: Tenure,
    /// The name with its prefix.
    name: Vec<u8>,
    is_of_unit: bool,
    /// The fiber that took the lock, or the one that it has returned to.
    owner: Cell<Option<Fiber>>,
    /// The running and suspended fibers that were started under the lock.
    heirs: RefCell<HashSet<Fiber>>,
}

impl CallerLock for Holding {
    fn claim(&self) -> &Claim {
        &self.0.claim
    }

    fn check(&self) -> ClientResult<()> {
        self.0.lock.upgrade().map_or(Ok(()), |lock| lock.check_now())
    }
}

impl Holding {
    fn is_of_running_fiber(&self) -> bool {
        self.0.tenure != Tenure::Adapter && self.0.owner.get() == sys::cfg_current_fiber()
    }

    fn fences_running_code(&self) -> bool {
        let holding = &self.0;
        let is_covered =
            |fiber| holding.owner.get() == Some(fiber) || holding.heirs.borrow().contains(&fiber);
        // SAFETY: the current fiber and those that have resumed it are alive.
        let resumer = |&fiber: &Fiber| unsafe { sys::cfg_fiber_resumer(fiber) };
        holding.tenure != Tenure::Adapter && successors(sys::cfg_current_fiber(), resumer).any(is_covered)
    }
}

/// Returns whether the PHP function that has called the extension belongs to an adapter.
pub fn is_called_by_adapter() -> bool {
    sys::cfg_script_class().map(zval::bytes).is_some_and(|class| {
        ADAPTER_CLASSES.contains(&class) || ADAPTER_NAMESPACES.iter().any(|it| class.starts_with(it))
    })
}

impl Callers {
    /// Records a lock that the running code has just taken. A lost one of the same name then stops fencing.
    pub fn add(&self, lock: &Rc<LockState>, name: &[u8], tenure: Tenure) -> Result {
        let Some(claim) = lock.new_claim() else {
            return Ok(());
        };
        // A unit of work can also take a lock again that was lost before it began.
        let own: CallerLocks<_> = self.select(Holding::is_of_running_fiber);
        if tenure != Tenure::Adapter && !own.is_empty() {
            let client = lock.session.client()?;
            deferring(|| own.end_replaced(&claim, &client))?;
        }
        // A signal handler may have released or recorded a leader's lock meanwhile.
        if lock.check_not_released().is_err() || lock.claim.set((claim.clone(), tenure)).is_err() {
            return Ok(());
        }
        let holding = Holding(Rc::new(HoldingState {
            claim,
            lock: Rc::downgrade(lock),
            _kept: (tenure == Tenure::Program).then(|| lock.clone()),
            tenure,
            name: name.to_vec(),
            is_of_unit: self.is_in_unit.get(),
            owner: Cell::new(sys::cfg_current_fiber()),
            heirs: RefCell::default(),
        }));
        self.holdings.borrow_mut().push(holding);
        Ok(())
    }

    /// Returns the locks on which a write of the running code depends.
    pub fn fence(&self, session: &Session) -> Result<Fence> {
        if self.holdings.borrow().is_empty() || is_called_by_adapter() {
            return Ok(Fence::new());
        }
        let locks: CallerLocks<_> = self.select(Holding::fences_running_code);
        let client = session.client()?;
        deferring(|| locks.fence(&client))
    }

    /// Fails if the running code holds a lock whose object it has dropped.
    pub fn check_none_dropped(&self) -> Result {
        let is_in_unit = self.is_in_unit.get();
        let own: CallerLocks<_> = self.select(|it| it.is_of_running_fiber() && it.0.is_of_unit == is_in_unit);
        deferring(|| own.check_none_dropped("keep the object and call release(), or use withLock()"))
    }

    /// Returns the modes in which any fiber of this thread holds the name `name`, in the store of `client`.
    pub fn modes_held(&self, name: &[u8], client: &Client) -> Result<Vec<Mode>> {
        let mut modes = Vec::new();
        for holding in self.select::<Vec<_>>(|holding| holding.0.name == name) {
            if let Some(lock) = holding.0.lock.upgrade()
                && lock.is_held()?
                && deferring(|| holding.claim().is_in_store_of(client))?
            {
                modes.extend(lock.mode.get());
            }
        }
        Ok(modes)
    }

    /// Returns the name under which a lock was recorded.
    pub fn name_of(&self, lock: &LockState) -> Option<Vec<u8>> {
        let holdings = self.holdings.borrow();
        let is_it = |holding: &&Holding| std::ptr::eq(holding.0.lock.as_ptr(), lock);
        Some(holdings.iter().find(is_it)?.0.name.clone())
    }

    pub(super) fn set_in_unit(&self, is_in_unit: bool) {
        self.is_in_unit.set(is_in_unit);
    }

    /// Forgets the locks that have ended, and with them their clients.
    pub(super) fn prune(&self) {
        let has_ended = |holding: &Holding| holding.claim().is_ended();
        if self.holdings.borrow().iter().any(has_ended) {
            let mut holdings = self.holdings.take();
            holdings.retain(|holding| !has_ended(holding));
            self.holdings.replace(holdings);
        }
    }

    /// Returns a copy, because signal handlers may take and release locks while the caller uses it.
    fn select<C: FromIterator<Holding>>(&self, is_wanted: impl Fn(&Holding) -> bool) -> C {
        self.prune();
        let holdings = self.holdings.borrow();
        holdings.iter().filter(|it| is_wanted(it)).cloned().collect()
    }
}

/// Follows the starts and ends of fibers. It may be called only during module startup.
pub fn observe_fibers() {
    extern "C" fn on_start(fiber: Fiber) {
        ignore_panic(|| {
            for holding in globals().locks.callers.holdings.borrow().iter() {
                if holding.fences_running_code() {
                    holding.0.heirs.borrow_mut().insert(fiber);
                }
            }
        });
    }
    // A later fiber can have the same address.
    extern "C" fn on_end(fiber: Fiber, returned_to: Fiber) {
        ignore_panic(|| {
            for Holding(holding) in globals().locks.callers.holdings.borrow().iter() {
                holding.heirs.borrow_mut().remove(&fiber);
                if holding.owner.get() == Some(fiber) {
                    holding.owner.set(Some(returned_to));
                }
            }
        });
    }
    // SAFETY: only one thread runs at startup.
    unsafe { sys::cfg_observe_fibers(on_start, on_end) };
}
