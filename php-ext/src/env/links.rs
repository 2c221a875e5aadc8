//! Keeps the host's links. The file system is asked at most once a second, so a new link needs no reload.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::sync::LazyLock;

use cfgstore_links::Links;
use cfgstore_links::file::{self, CHECK_EVERY_MS};

use crate::read::now_ms;

/// php-fpm clears the environment of its workers, so its master reads the links first.
static FILE: LazyLock<PathBuf> = LazyLock::new(file::path);

#[derive(Default)]
pub struct HostLinks {
    pub known: RefCell<Links>,
    next_check_ms: Cell<u64>,
}

impl HostLinks {
    /// Reads the file if that is due.
    #[inline]
    pub fn refresh(&self) {
        if !self.has_setting() && now_ms() >= self.next_check_ms.get() {
            self.next_check_ms.set(now_ms() + CHECK_EVERY_MS);
            self.read();
        }
    }

    #[cold]
    pub fn read(&self) {
        self.known.borrow_mut().read(&FILE);
    }

    #[inline]
    pub fn has_setting(&self) -> bool {
        self.known.borrow().has_setting()
    }
}
