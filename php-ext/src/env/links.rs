//! Finds the link of a request. The file system is asked at most once a second, so a new link needs no reload.

use std::collections::HashMap;
use std::ffi::{CStr, OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::LazyLock;

use cfgstore_client::Error;
use cfgstore_local::links::{self, CHECK_EVERY_MS, Link};
use foldhash::fast::RandomState;

use super::sys;
use crate::engine::sapi_name;
use crate::read::now_ms;

const MAX_SCRIPTS: usize = 1_024;

/// php-fpm clears the environment of its workers, so its master reads the links first.
static FILE: LazyLock<PathBuf> = LazyLock::new(links::file);

#[derive(Default)]
pub struct Links {
    /// `cfgstore.environment`, which outranks the file.
    pub setting: Option<Rc<Link>>,
    /// Why the file cannot be read, if no link is known. Any script might be linked then.
    pub error: Option<Error>,
    text: Option<String>,
    all: Vec<Link>,
    next_check_ms: u64,
    by_script: HashMap<OsString, Option<Rc<Link>>, RandomState>,
}

/// Returns the entry point of the running request, for which the result lasts.
pub fn script<'a>() -> Option<&'a Path> {
    // SAFETY: the path is null or a C string.
    let path = unsafe { CStr::from_ptr(sys::cfg_script_path().as_ref()?) };
    Some(Path::new(OsStr::from_bytes(path.to_bytes())))
}

impl Links {
    /// Returns whether any script may be linked.
    #[inline]
    pub fn exist(&mut self) -> bool {
        if self.setting.is_none() && now_ms() >= self.next_check_ms {
            self.next_check_ms = now_ms() + CHECK_EVERY_MS;
            self.read();
        }
        self.setting.is_some() || !self.all.is_empty() || self.error.is_some()
    }

    #[cold]
    pub fn read(&mut self) {
        self.by_script.clear();
        match links::read(&FILE) {
            Ok(text) if self.text.as_ref() != Some(&text) => {
                (self.all, self.error) = (links::parse(&text), None);
                self.text = Some(text);
            }
            // Known links stay. A closed directory is no error, because it may hold only the keys of a member.
            Err(error) if self.all.is_empty() => {
                (self.text, self.error) = (None, FILE.exists().then_some(error))
            }
            _ => {}
        }
    }

    /// See [`links::find`].
    pub fn find(&self, path: &Path) -> Option<(Rc<Link>, PathBuf)> {
        match &self.setting {
            Some(link) => Some((link.clone(), path.into())),
            None => links::find(&self.all, path).map(|(link, rest)| (Rc::new(link.clone()), rest)),
        }
    }

    pub fn of_web_request(&mut self) -> Option<Rc<Link>> {
        if self.setting.is_some() {
            return self.setting.clone();
        }
        // The router of `artisan serve` also answers for files that do not exist.
        let script = script().or_else(|| (sapi_name() == "cli-server").then_some(Path::new(".")))?;
        if let Some(known) = self.by_script.get(script.as_os_str()) {
            return known.clone();
        }
        let link = self.find(script).map(|it| it.0);
        if self.by_script.len() < MAX_SCRIPTS {
            self.by_script.insert(script.into(), link.clone());
        }
        link
    }
}
