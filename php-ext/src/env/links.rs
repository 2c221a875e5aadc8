//! Keeps the host's links, which say which directory's scripts get the variables of which environment.
//!
//! Their file is read again at most once a second. So a request rarely pays for it, and a new link needs no reload.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::sync::LazyLock;

use cfgstore_links::Links;
use cfgstore_links::file::{self, RELOAD_INTERVAL_MS};

use crate::read::now_ms;

/// The path of the file, which a variable may choose. php-fpm clears the variables of its workers, so its master must
/// read the links first.
static LINKS_PATH: LazyLock<PathBuf> = LazyLock::new(file::path);

/// One thread's cache of the file of links.
#[derive(Default)]
pub struct HostLinks {
    /// The links from the last read, together with the setting `cfgstore.environment`.
    pub cached: RefCell<Links>,
    next_check_ms: Cell<u64>,
}

impl HostLinks {
    /// Reads the file if that is due. It is not needed while `cfgstore.environment` outranks it.
    #[inline]
    pub fn reload_if_due(&self) {
        if !self.has_setting() && now_ms() >= self.next_check_ms.get() {
            self.next_check_ms.set(now_ms() + RELOAD_INTERVAL_MS);
            self.reload();
        }
    }

    #[cold]
    pub fn reload(&self) {
        self.cached.borrow_mut().read(&LINKS_PATH);
    }

    /// Returns whether `cfgstore.environment` is set, which links every script.
    #[inline]
    pub fn has_setting(&self) -> bool {
        self.cached.borrow().has_ini_setting()
    }
}
