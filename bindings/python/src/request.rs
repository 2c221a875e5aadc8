//! Lets only one thread or task at a time have a request open on a client.

use std::sync::Arc;

use pyo3::prelude::*;

use crate::caller::{Caller, Runner};
use crate::dropped;
use crate::errors::invalid;
use crate::gil_cell::GilCell;
use crate::handle::Handle;

/// The thread or task whose request is open on a client.
#[derive(Default)]
pub(crate) struct RequestOwner(GilCell<Option<Arc<Runner>>>);

impl RequestOwner {
    /// Begins a request, and ends the previous one. That must be the caller's own, or one whose owner has ended.
    pub fn begin(&self, py: Python<'_>, handle: &Handle) -> PyResult<()> {
        // A closed client gets no owner.
        handle.store(py)?;
        let runner = Caller::asking(py)?.runner;
        let previous = loop {
            let previous = self.get(py);
            if let Some(previous) = &previous {
                check_may_end(py, previous, &runner, "begin_request()")?;
            }
            // The check runs Python code, during which another thread may have begun a request.
            if self.replace(py, previous.as_ref(), Some(runner.clone())) {
                break previous;
            }
        };

        if let Some(previous) = previous {
            let has_failed = false;
            end_unit(py, handle, &previous, has_failed)?;
        }
        let owner = runner.id;
        handle.run_read_with(
            py,
            |_| true,
            move |store| {
                store.begin_request(owner);
                Ok(())
            },
        )
    }

    /// Ends the open request, if there is one. A client from `pinned()` belongs to one job, on whichever thread.
    pub fn end(&self, py: Python<'_>, handle: &Handle, has_failed: bool) -> PyResult<()> {
        let is_private = handle.store(py)?.is_private();
        let Some(owner) = self.get(py) else {
            return Ok(());
        };
        if !is_private {
            check_may_end(py, &owner, &Caller::asking(py)?.runner, "end_request()")?;
        }
        let ended = end_unit(py, handle, &owner, has_failed);
        self.replace(py, Some(&owner), None);
        ended
    }

    fn get(&self, py: Python<'_>) -> Option<Arc<Runner>> {
        self.0.borrow_mut(py).clone()
    }

    /// Sets the owner if it is still `expected`, and returns whether it was.
    fn replace(&self, py: Python<'_>, expected: Option<&Arc<Runner>>, new: Option<Arc<Runner>>) -> bool {
        let mut owner = self.0.borrow_mut(py);
        let is_expected = owner.as_ref().map(Arc::as_ptr) == expected.map(Arc::as_ptr);
        if is_expected {
            *owner = new;
        }
        is_expected
    }
}

fn check_may_end(py: Python<'_>, owner: &Runner, caller: &Runner, call: &str) -> PyResult<()> {
    if owner.is_same(py, caller) || owner.has_ended(py)? {
        return Ok(());
    }
    let message = format_args!(
        "{call} would end the request that another thread or task has open on this client; give each of them its \
         own client from pinned()"
    );
    Err(invalid(py, message))
}

fn end_unit(py: Python<'_>, handle: &Handle, owner: &Runner, has_failed: bool) -> PyResult<()> {
    let (owner, helpers) = (owner.id, dropped::ended_takers(py)?);
    let ended = handle.run_read_with(
        py,
        |store| !store.has_locks_to_release(),
        move |store| {
            store.end_request(owner, &helpers, has_failed);
            Ok(())
        },
    );
    dropped::let_go_of_ended();
    ended
}
