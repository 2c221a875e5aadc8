//! A cell for data that Python's global interpreter lock (GIL) protects, so that reads need no mutex of their own.

use std::cell::{RefCell, RefMut};

use pyo3::Python;

/// A cheaper mutex for code that holds the GIL. A free-threaded interpreter does not load a module of this stable ABI.
/// If the module is built for one, its `gil_used` makes that interpreter turn the GIL on.
///
/// No Python code may run during a borrow, because a thread switch or a finalizer could then borrow again and
/// panic. So it is never borrowed during a fork either.
#[derive(Default)]
pub(crate) struct GilCell<T>(RefCell<T>);

// SAFETY: a borrow needs the GIL and cannot leave its thread, so the GIL orders all changes of the borrow flag.
unsafe impl<T: Send> Sync for GilCell<T> {}

impl<T> GilCell<T> {
    pub fn new(value: T) -> GilCell<T> {
        GilCell(RefCell::new(value))
    }

    #[inline(always)]
    pub fn borrow_mut<'a>(&'a self, _py: Python<'a>) -> RefMut<'a, T> {
        self.0.borrow_mut()
    }
}
