//! The extension's part in a *builder*: the `php artisan config:cache` that a web server runs in the background, to
//! cache Laravel's configuration for one set of variables.
//!
//! A builder obeys no link, because it gets its variables on its standard input. It writes no cache to disk, but hands
//! the configuration to its *supervisor*, the process that has started it and encrypts the result.

use std::cell::RefCell;
use std::ffi::c_void;

use cfgstore_config_cache::{BuildRole, BuilderInput, supervise};
use ext_php_rs::types::{ZendHashTable, Zval};

use super::configuration::compile;
use crate::engine::protect;
use crate::engine::zval::Shared;
use crate::env::{cache, sys};
use crate::failure::Result;

/// The script that serializes the configuration, and writes it to the stream `CFGSTORE_RESULT`.
const SERIALIZE: &str = include_str!("serialize.php");

/// The state of a process that is a builder.
pub struct Builder {
    input: BuilderInput,
    /// What `config:cache` has written.
    pub text: RefCell<Vec<u8>>,
}

impl Builder {
    /// Returns `None` in an ordinary command. In a supervisor, it does all the work and ends the process.
    ///
    /// # Safety
    /// Only one thread may run.
    pub unsafe fn of_process() -> Option<Builder> {
        // SAFETY: the caller guarantees the same.
        if unsafe { BuildRole::take() }? == BuildRole::Supervisor {
            std::process::exit(i32::from(supervise().is_err()));
        }
        // Without its variables, the application would write a real cache of its defaults.
        let Ok(input) = BuilderInput::read() else {
            std::process::exit(1);
        };
        Some(Builder {
            input,
            text: RefCell::default(),
        })
    }

    /// Returns a new array of the variables.
    pub fn variables(&self) -> Result<*mut ZendHashTable> {
        cache::array_of(&cache::value_of(&self.input.variables)?)
    }

    /// Compiles the script that hands the written cache to the supervisor.
    pub fn compile(&self) -> Result<*mut c_void> {
        let result = format!("php://fd/{}", self.input.result);
        let script = SERIALIZE
            .trim_start_matches("<?php")
            .replace("CFGSTORE_RESULT", &result);

        let text = self.text.borrow().clone();
        let mut value = Zval::new();
        // SAFETY: the text comes with its length.
        protect(|| unsafe { sys::cfg_replace_with_string(&raw mut value, text.as_ptr(), text.len()) })?;
        compile(script.as_bytes(), &Shared::new(value))
    }
}
