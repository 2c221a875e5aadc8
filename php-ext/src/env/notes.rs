//! Leaves [notes](cfgstore_link_values::notes) in shared memory about the requests of this worker.
//!
//! The notes tell `cfgctl env status` and `env clean` that a link really serves requests, or that Laravel loads a cache
//! of its own, which hides the linked variables.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use cfgstore_client::host::Process;
use cfgstore_link_values::notes::{Event, Note};
use cfgstore_links::Link;
use cfgstore_links::frameworks::laravel;
use foldhash::fast::RandomState;

use super::facts::{SAPI, Sapi};
use super::{left_out, sys, wording};
use crate::engine::{current_frame, zval};
use crate::failure::Result;
use crate::module::globals;
use crate::read::now_ms;

/// A worker writes the same note again after this time. The note's age then shows whether requests still arrive.
const REPEAT_INTERVAL_MS: u64 = 10_000;
const MAX_LINKS: usize = 1_024;

/// The name of this server, as `cfgctl` spells it. php-fpm's workers have got their title before their first request.
static SERVER_NAME: LazyLock<String> = LazyLock::new(|| {
    let program = std::fs::read_to_string("/proc/self/comm").unwrap_or_else(|_| "PHP".into());
    match Process::pool_of("self") {
        Some(pool) => format!("pool {pool} of {}", program.trim()),
        None => program.trim().to_owned(),
    }
});

/// Remembers when this worker may write its next notes, so that most requests write none.
#[derive(Default)]
pub struct Notes {
    /// For each linked directory, the earliest time at which a request writes the next note.
    next_request_ms: RefCell<HashMap<OsString, u64, RandomState>>,
    /// The earliest time for the next note about a configuration cache on disk.
    next_cache_ms: Cell<u64>,
}

/// Returns the directory of this process's mirror, if it has one. The notes are kept there.
pub fn mirror_dir() -> Option<PathBuf> {
    let scope = globals().registry.scope_of_default_store().ok()?;
    let source = scope.store.source();
    source.mirror_dir().map(Path::to_owned)
}

/// Writes a note. A failure is no error, because without the note the status only says that it has seen nothing.
pub fn save_note(link: &Link, event: Event) {
    if let Some(dir) = mirror_dir() {
        let _ = Note::new(link, event).save(&dir);
    }
}

impl Notes {
    /// Notes that a link has served a request, unless this worker has done so recently.
    #[inline]
    pub fn begin_request(&self, link: &Link) {
        let next_ms = self
            .next_request_ms
            .borrow()
            .get(link.directory.as_os_str())
            .copied();
        if next_ms.is_none_or(|next_ms| now_ms() >= next_ms) {
            self.record_served_request(link);
        }
    }

    #[cold]
    fn record_served_request(&self, link: &Link) {
        let event = Event::Served {
            server: SERVER_NAME.clone(),
            is_built_in: *SAPI == Sapi::BuiltInServer,
        };
        save_note(link, event);

        let mut next_request_ms = self.next_request_ms.borrow_mut();
        // This bounds the memory. It only makes the next request of each link write its note early.
        if next_request_ms.len() >= MAX_LINKS {
            next_request_ms.clear();
        }
        next_request_ms.insert(link.directory.clone().into(), now_ms() + REPEAT_INTERVAL_MS);
    }

    /// Reports it if Laravel is loading a configuration cache that its link does not know. `script` is about to be
    /// compiled, and is named like such a cache.
    ///
    /// Some applications load the cache from a fixed path, whatever the link has told them. No change of a variable
    /// reaches their requests.
    #[cold]
    pub fn report_unexpected_cache(&self, script: &[u8]) -> Result {
        if *SAPI == Sapi::CommandLine || now_ms() < self.next_cache_ms.get() || !is_loading_cache() {
            return Ok(());
        }
        let Some(linked_path) = globals().env.granted_path() else {
            return Ok(());
        };
        let file = Path::new(OsStr::from_bytes(script));
        if linked_path.link.keeps_cache_at(file) {
            return Ok(());
        }

        self.next_cache_ms.set(now_ms() + REPEAT_INTERVAL_MS);
        save_note(&linked_path.link, Event::OwnCache { file: file.into() });
        left_out::log_hourly(&[wording::unexpected_cache_loaded(&linked_path.link, file)])
    }
}

/// Returns whether the running code is the line with which Laravel requires its cache.
fn is_loading_cache() -> bool {
    let (class, method) = laravel::CACHE_LOADER;
    // SAFETY: the frame is null or the running one, and the name of its class outlasts this call.
    unsafe {
        let running = sys::cfg_calling_class(current_frame(), sys::OWN_FRAME).as_ref();
        running.is_some_and(|name| zval::bytes(name).ends_with(class))
            && sys::cfg_frame_is(current_frame(), method.as_ptr())
    }
}
