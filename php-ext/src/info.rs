//! The output of `php --ri cfgstore` and `phpinfo()`.

use std::ffi::{CStr, CString};

use ext_php_rs::ffi;
use ext_php_rs::zend::ModuleEntry;

use crate::api::status::Status;
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result, boundary};
use crate::keyring;
use crate::module::globals;
use crate::read::Store;

#[derive(Default)]
struct Table(Vec<(&'static CStr, CString)>);

impl Table {
    fn add(&mut self, name: &'static CStr, value: impl Into<Vec<u8>>) {
        self.0.push((name, CString::new(value).unwrap_or_default()));
    }

    fn add_store(&mut self, store: &Store) -> Result {
        let status = Status::of(store)?;
        self.add(c"Data directory", status.data_dir);
        self.add(c"Socket", store.source().paths().1.display().to_string());
        self.add(c"Mirror", status.mirror_dir.unwrap_or("not found".into()));
        if status.synced {
            let Status {
                revision,
                keys,
                generation,
                ..
            } = status;
            let origin = if status.restored {
                ", from the last copy on disk"
            } else {
                ""
            };
            self.add(
                c"Mirror state",
                format!("revision {revision}, {keys} keys, generation {generation}{origin}"),
            );
            let state = if status.agent_alive { "alive" } else { "silent" };
            let heartbeat = match status.silent_seconds {
                Some(seconds) => format!("{state}, last heartbeat {seconds:.1} s ago"),
                None => "no heartbeat yet".to_owned(),
            };
            self.add(c"Agent", format!("{heartbeat}, process {}", status.agent_pid));
        } else {
            self.add(c"Mirror state", "nothing to read yet");
        }
        self.add(
            c"Keyring",
            store.keyring.as_deref().map_or("none".into(), keyring::describe),
        );
        self.add(c"Last error", status.last_error.unwrap_or("none".into()));
        Ok(())
    }
}

pub unsafe extern "C" fn print(module: *mut ModuleEntry) {
    boundary(|| {
        let settings = &globals().settings;
        let mut table = Table::default();
        table.add(c"cfgstore support", "enabled");
        table.add(c"Version", env!("CARGO_PKG_VERSION"));
        table.add(c"Value mode", settings.value_mode());
        let reads = if globals().unit.stays_at_revision() {
            "one revision per request"
        } else {
            "the newest revision"
        };
        table.add(c"Reads see", reads);
        match globals().registry.default_scope() {
            Ok(scope) => table.add_store(&scope.store)?,
            Err(Failure::Store(error)) => table.add(c"Last error", error.message),
            Err(failure) => return Err(failure),
        }
        // SAFETY: each row has two C strings, and `module` comes from the engine.
        protect(|| unsafe {
            ffi::php_info_print_table_start();
            for (name, value) in &table.0 {
                ffi::php_info_print_table_row(2, name.as_ptr(), value.as_ptr());
            }
            ffi::php_info_print_table_end();
            sys::display_ini_entries(module);
        })
    });
}
