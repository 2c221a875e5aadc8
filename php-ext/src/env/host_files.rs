//! Tracks the two files that the host's disk has for one *environment*, an application's set of variables. Requests
//! normally read those from the *mirror*, the host's live copy of the store in shared memory.
//!
//! *Overrides* are values that outrank the store on this host. The *saved copy* has the last known variables, and
//! serves requests while the mirror is missing or lacks the environment, as after a reboot during an outage.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cfgstore_client::environment::Name;
use cfgstore_link_values::disk::{DiskCopy, SealedOverrides};
use cfgstore_links::file::RELOAD_INTERVAL_MS;
use cfgstore_links::log_line;
use cfgstore_local::is_outage;

use super::left_out;
use crate::failure::{Failure, Result};
use crate::module::globals;
use crate::read::{Store, now_ms};

/// The last known content of an environment's two files.
#[derive(Default)]
pub struct HostFiles {
    next_check_ms: Cell<u64>,
    /// The saved copy while requests use it. It is `None` while the mirror serves the environment.
    pub saved: RefCell<Option<Rc<DiskCopy>>>,
    pub overrides: RefCell<SealedOverrides>,
}

impl HostFiles {
    /// Returns whether it is time for [`HostFiles::reload`]. That is once a second, and at once when the server has
    /// returned.
    #[inline]
    pub fn needs_reload(&self, store: &Store) -> bool {
        let uses_copy = self.saved.borrow().is_some();
        // If the server was away, look whether it publishes a mirror again. The call also switches the store to that
        // mirror.
        if (uses_copy || store.source().is_publisher_late()) && store.follow_returned_server() {
            return true;
        }
        // Reload at once if this request refuses stale values, although the previous request used the saved copy.
        now_ms() >= self.next_check_ms.get() || (uses_copy && refuses_stale())
    }

    /// Reads the files again. Returns whether anything has changed.
    #[cold]
    pub fn reload(&self, store: &Store, name: &Name) -> Result<bool> {
        let saved = self.load_copy_if_needed(store, name)?;
        let overrides = store.source().overrides(name)?;
        let copy_changed = self.set_saved_copy(saved, store, name)?;
        self.next_check_ms.set(now_ms() + RELOAD_INTERVAL_MS);

        let previous_overrides = self.overrides.replace(overrides.clone());
        let overrides_changed = previous_overrides != overrides;
        Ok(overrides_changed || copy_changed)
    }

    /// Returns the saved copy if requests must use it instead of the mirror.
    fn load_copy_if_needed(&self, store: &Store, name: &Name) -> Result<Option<DiskCopy>> {
        if refuses_stale() {
            return Ok(None);
        }

        // The copy serves if the host has no mirror, or if that cannot be read.
        let without_mirror = store.source_for_wait().saved_copy_if_no_mirror(name)?;
        if without_mirror.is_some() {
            return Ok(without_mirror);
        }
        // Open the request's snapshot of the mirror. If that fails, `saved_copy_after_error` returns the copy if the
        // error allows one.
        match store.ensure_view() {
            Err(Failure::Store(error)) => {
                return Ok(Some(store.source().saved_copy_after_error(*error, name)?));
            }
            other => other?,
        }

        // A readable mirror may still be older than the copy, or lack the environment. That check is skipped if the
        // mirror is in use already, and is known to be current.
        if self.saved.borrow().is_none() && store.source().is_confirmed() {
            return Ok(None);
        }
        let snapshot = store.snapshot()?;
        Ok(store.source().saved_copy_if_preferred(&snapshot, name))
    }

    /// Handles a failed read of the mirror. Returns `true` after switching to the saved copy, and `false` if no copy
    /// applies, so that the caller should retry with a newer mirror. Returns an error if neither can help.
    #[cold]
    pub fn fall_back_after(&self, failure: Failure, store: &Store, name: &Name) -> Result<bool> {
        let error = match failure {
            Failure::Store(error) if !refuses_stale() => error,
            other => return Err(other),
        };

        let source = store.source();
        let saved = match source
            .snapshot()
            .and_then(|snapshot| source.saved_copy_if_preferred(snapshot, name))
        {
            Some(saved) => saved,
            None if is_outage(&error) => source.saved_copy_after_error(*error, name)?,
            None => return Ok(false),
        };
        drop(source);

        self.set_saved_copy(Some(saved), store, name)?;
        Ok(true)
    }

    /// Serves a saved copy from now on, or the mirror for `None`. Returns whether that is a change.
    fn set_saved_copy(&self, saved: Option<DiskCopy>, store: &Store, name: &Name) -> Result<bool> {
        if let Some(copy) = &saved {
            let mut cause = format!(
                "using this host's saved copy of {name}, of revision {}",
                copy.revision
            );
            if let Some(distrust) = store.source().mirror_trust_error() {
                cause += &format!(", because {}", distrust.message);
            }
            left_out::log_hourly_or_syslog(log_line(
                &cause,
                &cfgstore_os::Machine::detect()
                    .adapt_hint("`sudo cfgctl doctor` says why cfgstored does not serve it"),
            ))?;
        }
        let saved = saved.map(Rc::new);
        let previous = self.saved.replace(saved.clone());
        Ok(previous != saved)
    }
}

/// Returns whether the request has asked to fail rather than get stale values. It cannot use a saved copy then, because
/// nobody knows whether that is still current.
fn refuses_stale() -> bool {
    let settings = &globals().settings;
    settings.throw_on_stale.get() && !settings.stale_after.get().is_zero()
}
