//! A watch of a blocking client.

mod background;
mod on_call;

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::{Mode, refuse_inside_a_runtime};
use crate::calls::watch::{ChangeBatch, WatchOptions};
use crate::error::Result;
use crate::fork::Identity;
use crate::sys::on_spare_stack;
use background::BackgroundWatch;
use on_call::OnCallWatch;

/// A stream of changes. It reconnects automatically and resumes without gaps or duplicates.
///
/// In a forked child, the watch restarts at the first undelivered change and gets a new descriptor.
pub struct Watch {
    driver: Arc<Driver>,
    /// Options with which the watch was started in this process.
    options: WatchOptions,
    /// `None` during `drop`, or if a forked child failed to restart the watch.
    inner: Option<Inner>,
    owner: Identity,
}

enum Inner {
    OnCall(Box<OnCallWatch>),
    Background(Box<BackgroundWatch>),
}

impl Watch {
    pub(super) fn new(driver: Arc<Driver>, options: WatchOptions) -> Result<Watch> {
        let inner = on_spare_stack(|| Inner::new(&driver, options.clone()))?;
        Ok(Watch {
            driver,
            options,
            inner: Some(inner),
            owner: Identity::current(),
        })
    }

    /// Returns the changes of the next revision, or `None` on timeout. A `timeout` of `None` waits
    /// indefinitely, and zero does not wait.
    ///
    /// # Errors
    /// See [`crate::Watch::next`].
    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        refuse_inside_a_runtime()?;
        match self.inner()? {
            Inner::OnCall(watch) => watch.next(timeout),
            Inner::Background(watch) => watch.next(timeout),
        }
    }

    /// Returns a descriptor for event loops. When it is readable, call [`Watch::next`] with a zero timeout
    /// until that returns `None`. Spurious wake-ups are possible, but none is missed. The watch owns the
    /// descriptor: do not read from it or close it.
    pub fn fd(&mut self) -> Result<BorrowedFd<'_>> {
        match self.inner()? {
            Inner::OnCall(watch) => Ok(watch.fd()),
            Inner::Background(watch) => Ok(watch.fd()),
        }
    }

    /// Returns the revision at which a new watch must start to receive all undelivered changes, or 0 if it is
    /// not known yet.
    pub fn position(&self) -> i64 {
        self.inner
            .as_ref()
            .map_or(self.options.from_revision, Inner::position)
    }

    /// Returns the store that [`Watch::position`] belongs to, or 0 if it is not known yet.
    pub fn cluster_id(&self) -> u64 {
        self.inner.as_ref().map_or(0, Inner::position_cluster_id)
    }

    /// Returns the inner watch, recreating it after a fork.
    fn inner(&mut self) -> Result<&mut Inner> {
        let current = Identity::current();
        let inner = match self.inner.take() {
            Some(inner) if self.owner == current => inner,
            inherited => {
                if let Some(inherited) = inherited {
                    self.options =
                        (self.options).resumed_at(inherited.position(), inherited.position_cluster_id());
                    std::mem::forget(inherited);
                }
                self.owner = current;
                on_spare_stack(|| Inner::new(&self.driver, self.options.clone()))?
            }
        };
        Ok(self.inner.insert(inner))
    }
}

impl Inner {
    fn new(driver: &Driver, options: WatchOptions) -> Result<Inner> {
        let watch = driver.client()?.watch(options)?;
        Ok(match (driver.mode(), driver.background()?) {
            (Mode::BackgroundThread, Some(handle)) => {
                Inner::Background(Box::new(BackgroundWatch::new(watch, &handle)?))
            }
            _ => Inner::OnCall(Box::new(OnCallWatch::new(watch)?)),
        })
    }

    fn position(&self) -> i64 {
        match self {
            Inner::OnCall(watch) => watch.position(),
            Inner::Background(watch) => watch.position(),
        }
    }

    fn position_cluster_id(&self) -> u64 {
        match self {
            Inner::OnCall(watch) => watch.position_cluster_id(),
            Inner::Background(watch) => watch.position_cluster_id(),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if self.owner != Identity::current() {
            std::mem::forget(self.inner.take());
        }
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("options", &self.options)
            .field("position", &self.position())
            .finish()
    }
}
