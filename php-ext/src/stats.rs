//! Counts requests and reads in the [workers page](cfgstore_mirror::workers), which the agent reports.
//!
//! A read only increments a cell of its store. The cells move into the page at the end of a request, and
//! whenever the store checks its mirror, so a long-running script is counted too. Nothing here runs PHP code.

use std::cell::{Cell, Ref, RefCell};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::host::Process;
use cfgstore_mirror::Snapshot;
use cfgstore_mirror::workers::{EXCEPTIONS, Slot, counter};

use crate::engine::{sapi_name, sys};
use crate::module::globals;
use crate::read::now_ns;

/// The pause after a failure to claim a slot.
const RETRY_MS: u64 = 10_000;

/// Measures the running request or unit of work.
#[derive(Default)]
pub struct RequestStats {
    began_ns: Cell<Option<u64>>,
    has_failed: Cell<bool>,
}

impl RequestStats {
    pub fn begin(&self) {
        self.began_ns.set(globals().settings.stats.get().then(now_ns));
    }

    pub fn set_outcome(&self, has_failed: bool) {
        self.has_failed.set(has_failed);
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    /// Leaves the running request uncounted.
    pub fn forget(&self) {
        self.began_ns.set(None);
    }

    /// Counts the request. The stores must end it afterwards, which flushes their slots.
    pub fn end(&self) {
        if let Some(began_ns) = self.began_ns.take() {
            globals().registry.with_stats_slot(|slot| {
                let duration = Duration::from_nanos(now_ns().saturating_sub(began_ns));
                slot.count_request(duration, sys::cfg_peak_memory(), self.has_failed.get());
            });
        }
    }
}

/// Counts a thrown exception if its class belongs to the extension.
pub fn count_exception(class: &str) {
    if let Some(counter) = exception_counter(class) {
        globals().registry.with_stats_slot(|slot| slot.add(counter, 1));
    }
}

pub fn count_flag_error() {
    globals()
        .registry
        .with_stats_slot(|slot| slot.add(counter::FLAG_ERRORS, 1));
}

pub fn exception_counter(class: &str) -> Option<usize> {
    let kind = class
        .strip_prefix(r"Cfgstore\Exception\")?
        .strip_suffix("Exception")?;
    Some(counter::EXCEPTIONS.start + EXCEPTIONS.iter().position(|known| *known == kind)?)
}

/// Reports the use of one store.
#[derive(Default)]
pub struct StoreStats {
    hits: Cell<u64>,
    misses: Cell<u64>,
    slot: RefCell<Option<Slot>>,
    mirror_id: Cell<u64>,
    retry_at_ms: Cell<u64>,
    /// A request may get a new slot while it runs.
    variables: Cell<u64>,
}

impl StoreStats {
    #[inline(always)]
    pub fn slot(&self) -> Option<Ref<'_, Slot>> {
        Ref::filter_map(self.slot.borrow(), |slot| {
            slot.as_ref().filter(|slot| slot.is_own())
        })
        .ok()
    }

    #[inline(always)]
    pub fn count_read(&self, exists: bool) {
        let reads = if exists { &self.hits } else { &self.misses };
        reads.set(reads.get().wrapping_add(1));
    }

    /// Reports the request's linked variables, and returns whether there is a slot for that.
    #[inline]
    pub fn report_variables(&self, word: u64) -> bool {
        self.variables.set(word);
        let Some(slot) = self.slot() else { return false };
        slot.set_variables(word);
        slot.flush();
        true
    }

    pub fn count_decode(&self) {
        if let Some(slot) = self.slot() {
            slot.add(counter::DECODES, 1);
        }
    }

    /// Reports the reads so far, and whether the request stays at its revision.
    #[inline(never)]
    pub fn report(&self, is_held: bool) {
        let (hits, misses) = (self.hits.take(), self.misses.take());
        if let Some(slot) = self.slot() {
            slot.add(counter::HITS, hits);
            slot.add(counter::MISSES, misses);
            slot.set_held(is_held);
            slot.flush();
        }
    }

    /// Reports a new view of the mirror in `dir`, after claiming a slot there if necessary. A worker without a
    /// snapshot needs a slot too, to report its failures.
    pub fn report_view(&self, dir: &Path, snapshot: Option<&Snapshot>, now_ms: u64) {
        // This comes first, so that a forked child discards the reads of its parent.
        self.report(false);
        let mirror_id = snapshot.map_or(0, Snapshot::mirror_id);
        let is_new_mirror = self.mirror_id.replace(mirror_id) != mirror_id;
        if is_new_mirror
            || (self.slot().is_none_or(|slot| slot.is_superseded()) && now_ms >= self.retry_at_ms.get())
        {
            let slot = claim(dir);
            self.retry_at_ms
                .set(if slot.is_some() { 0 } else { now_ms + RETRY_MS });
            self.slot.replace(slot);
        }
        if let Some(slot) = self.slot() {
            slot.set_variables(self.variables.get());
            slot.set_revision(snapshot.map_or(0, Snapshot::revision));
            slot.flush();
        }
    }
}

impl Drop for StoreStats {
    fn drop(&mut self) {
        self.report(false);
    }
}

fn claim(dir: &Path) -> Option<Slot> {
    let settings = &globals().settings;
    if !settings.stats.get() || sys::cfg_is_preloading() {
        return None;
    }
    match &settings.client_name.borrow()[..] {
        [] => Slot::claim(
            dir,
            Process::pool_of("self")
                .as_deref()
                .unwrap_or(sapi_name())
                .as_bytes(),
        ),
        name => Slot::claim(dir, name),
    }
}
