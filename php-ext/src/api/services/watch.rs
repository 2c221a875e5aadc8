//! `Cfgstore\ServiceWatch`, an iterator over the lists of a service's instances.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use bytes::Bytes;
use cfgstore_client::services::{Query, prefix_of};
use cfgstore_local::services::{InstanceListing, InstanceTracker, service_entries, to_json};
use ext_php_rs::zend::ce;
use ext_php_rs::{php_class, php_impl};

use super::InstanceList;
use crate::api::session::Session;
use crate::api::watch::{Changes, check_timeout, deadline};
use crate::engine::convert::{Return, method};
use crate::engine::json::Stored;
use crate::failure::{Failure, Result};

#[php_class]
#[php(name = "Cfgstore\\ServiceWatch", implements(ce = ce::iterator, stub = "\\Iterator"))]
#[derive(Default)]
pub struct ServiceWatch {
    /// The watch of the service's keys, and the tracker that turns their changes into lists. `None` if
    /// `Services::watch()` did not create the object.
    open: Option<Box<(Changes, RefCell<InstanceTracker>)>>,
    /// The duration of each `foreach` loop in seconds, or `None` for no limit.
    timeout: Option<f64>,
    // The end of the running loop, or `None` if it has none.
    deadline: Cell<Option<Instant>>,
    /// The revision of the tracker's instances.
    revision: Cell<i64>,
    /// The current list as JSON, so that this object holds no PHP value.
    current: RefCell<Option<Bytes>>,
}

impl ServiceWatch {
    pub fn open(session: Session, query: Query, timeout: Option<f64>) -> Result<ServiceWatch> {
        check_timeout(timeout)?;
        session.scope.store.ensure_view()?;
        let snapshot = session.scope.store.snapshot()?;
        let prefix = prefix_of(&query.name);
        let entries = service_entries(&snapshot, &prefix)?;
        let listing = InstanceListing::select(&query, entries.iter().map(|entry| (entry.key, entry.value)));
        let tracker = InstanceTracker::new(query, &listing.instances);
        let options = tracker.watch_options(snapshot.cluster_id(), snapshot.revision());
        Ok(ServiceWatch {
            open: Some(Box::new((
                Changes::with_options(session, options)?,
                RefCell::new(tracker),
            ))),
            timeout,
            // `next()` does not wait until `rewind()` has started a loop.
            deadline: Cell::new(deadline(0.0)),
            revision: Cell::new(snapshot.revision()),
            current: RefCell::default(),
        })
    }

    /// Waits until the deadline for the next list. If none arrives, `current` stays `None`, which ends PHP's loop.
    fn advance(&self) -> Result {
        let message = r"The Cfgstore\ServiceWatch was not created by Cfgstore\Services::watch()";
        let (changes, tracker) = self
            .open
            .as_deref()
            .ok_or_else(|| Failure::of_class("Error", message))?;
        self.current.take();
        loop {
            if let Some(instances) = tracker.borrow_mut().take_if_changed() {
                self.current.replace(Some(to_json(&instances).into()));
                return Ok(());
            }
            let Some(changed) = changes.next_revision(self.deadline.get())? else {
                return Ok(());
            };
            self.revision
                .set(changed.first().map_or(0, |change| change.revision));
            tracker.borrow_mut().apply(changed);
        }
    }
}

#[php_impl]
impl ServiceWatch {
    fn rewind(&self) -> Return {
        self.deadline.set(self.timeout.and_then(deadline));
        self.next()
    }

    fn next(&self) -> Return {
        method(|| self.advance())
    }

    fn valid(&self) -> Return<bool> {
        method(|| Ok(self.current.borrow().is_some()))
    }

    fn current(&self) -> Return<Option<InstanceList>> {
        method(|| Ok(self.current.borrow().clone().map(Stored::Bytes)))
    }

    fn key(&self) -> Return<Option<i64>> {
        method(|| Ok(self.current.borrow().as_ref().map(|_| self.revision.get())))
    }
}
