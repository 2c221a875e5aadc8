//! The extension's part in a *builder*: the `php artisan config:cache` that a web server runs in the background, to
//! cache Laravel's configuration for one set of variables.
//!
//! A builder does not read the store, because it gets its variables on its standard input. It writes no cache to disk,
//! but hands the configuration to its *supervisor*, the process that has started it and encrypts the result.

use std::ffi::c_void;
use std::fs::File;
use std::io::{self, Read, Seek};

use cfgstore_config_cache::{BuildRole, BuilderInput, run_supervisor};
use ext_php_rs::types::{ZendHashTable, Zval};

use super::configuration::compile;
use crate::engine::protect;
use crate::engine::zval::Shared;
use crate::env::{cache, sys};
use crate::failure::{Failure, Result};

/// The script that serializes the configuration, and writes it to the stream `CFGSTORE_RESULT`.
const SERIALIZE_SCRIPT: &str = include_str!("serialize.php");

/// The state of a process that is a builder.
pub struct Builder {
    input: BuilderInput,
}

impl Builder {
    /// Returns the state of this process if it is a builder, and `None` in an ordinary command. In a supervisor it
    /// never returns: it runs the whole build and exits.
    ///
    /// # Safety
    /// Only one thread may run.
    pub unsafe fn init_for_process() -> Option<Builder> {
        // SAFETY: the caller guarantees the same.
        let role = unsafe { BuildRole::take_from_env() }?;
        if role == BuildRole::Supervisor {
            let has_failed = run_supervisor().is_err();
            std::process::exit(i32::from(has_failed));
        }
        // Without its variables, the application would write a real cache of its defaults.
        let Ok(input) = BuilderInput::read_from_stdin() else {
            std::process::exit(1);
        };
        Some(Builder { input })
    }

    /// Returns a new array of the variables.
    pub fn variables(&self) -> Result<*mut ZendHashTable> {
        cache::to_request_array(&cache::to_immutable_array(&self.input.variables)?)
    }

    /// Compiles the script that runs when `config:cache` requires the file that it has `written`. The script gets that
    /// file's text as its value, and sends the configuration to the supervisor.
    pub fn compile(&self, written: Option<File>) -> Result<*mut c_void> {
        let result = format!("php://fd/{}", self.input.result);
        let script = SERIALIZE_SCRIPT
            .trim_start_matches("<?php")
            .replace("CFGSTORE_RESULT", &result);

        let text = written
            .ok_or(io::ErrorKind::NotFound.into())
            .and_then(read_from_start)
            .map_err(|error| {
                Failure::internal(&format!("cannot read what config:cache has written: {error}"))
            })?;
        let mut value = Zval::new();
        // SAFETY: the text comes with its length.
        protect(|| unsafe { sys::cfg_replace_with_string(&raw mut value, text.as_ptr(), text.len()) })?;
        compile(script.as_bytes(), &Shared::new(value))
    }
}

fn read_from_start(mut file: File) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut text)?;
    Ok(text)
}
