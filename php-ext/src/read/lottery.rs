//! Decides whether a request reads the stored value of a released key or its candidate.
//!
//! The slot of such a key does not carry the number of a view, but the *stamp* of a [`Choice`]. A stamp lasts for one
//! view in one request at most. So each request misses the slot once and draws its lot, and other slots are unaffected.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cfgstore_local::releases::{Counter, Group, Lots, OnHost, ReleaseMode, Steps};

use super::now_ms;
use crate::engine::sys;
use crate::module::globals;

/// The first stamp. No view has so high a number.
const FIRST_STAMP: u64 = 1 << 63;

/// The lots of the running request. All stores share them, because several may show the same cluster.
#[derive(Default)]
pub struct Lottery {
    began_ms: Cell<u64>,
    /// `None` until the request has seen a release.
    lots: RefCell<Option<Rc<RefCell<Lots>>>>,
    counter: RefCell<Counter>,
    stamps: Cell<u64>,
}

/// The releases of one view, as one request sees them.
pub struct Choice {
    pub stamp: u64,
    pub steps: Rc<Steps>,
    lots: Rc<RefCell<Lots>>,
    /// Applies outside of a request, where a `View` must not change with the settings.
    mode: ReleaseMode,
}

impl Lottery {
    #[inline]
    pub fn begin(&self) {
        self.began_ms.set(now_ms());
    }

    /// Counts the request, if it has drawn a lot.
    #[inline]
    pub fn end(&self, has_failed: bool) {
        if let Some(lots) = self.lots.take() {
            lots.borrow_mut().close();
            self.counter.borrow_mut().end(has_failed);
        }
    }

    pub fn choice(&self, steps: Rc<Steps>) -> Choice {
        let lots = if globals().unit.draws_lots() && !sys::cfg_is_preloading() {
            let new = || Rc::new(RefCell::new(Lots::of_request(self.began_ms.get())));
            self.lots.borrow_mut().get_or_insert_with(new).clone()
        } else {
            Rc::default()
        };
        Choice {
            stamp: FIRST_STAMP + self.stamps.replace(self.stamps.get() + 1),
            steps,
            lots,
            mode: globals().unit.release_mode(),
        }
    }
}

impl Choice {
    /// Returns the group in the release of a step, after drawing the lot if necessary. No PHP code runs.
    pub fn group(&self, step: &OnHost) -> Group {
        let (globals, mut lots) = (globals(), self.lots.borrow_mut());
        let mode = match lots.is_open() {
            true => globals.unit.release_mode(),
            false => self.mode,
        };
        lots.group(&self.steps, step, mode, &mut globals.lottery.counter.borrow_mut())
    }
}
