//! Derives the program and the settings of a *builder* from those of a web server's pool. A builder is the command-line
//! PHP that caches Laravel's configuration in the background.
//!
//! A builder reads no php.ini. The command line's php.ini would lack the pool's limits, its connection to the store,
//! and its extensions.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use crate::error::{Error, Result};

/// In a builder, these settings replace those of the pool.
const BUILDER_OVERRIDES: &[(&str, &str)] = &[
    // PHP's command line always sets these.
    ("html_errors", "0"),
    ("implicit_flush", "1"),
    ("max_execution_time", "0"),
    ("max_input_time", "-1"),
    ("output_buffering", "0"),
    ("register_argc_argv", "1"),
    // These serve only web requests.
    ("auto_append_file", ""),
    ("auto_prepend_file", ""),
    ("cfgstore.autostart", "0"),
    ("cfgstore.stats", "0"),
    // Errors must reach the builder's output, which its parent reads. Laravel turns their display off, so they are
    // logged instead. Without a log file, PHP logs to the standard error.
    ("display_errors", "0"),
    ("error_log", ""),
    ("log_errors", "1"),
    // Only the command line has dl().
    ("enable_dl", "0"),
    // A builder has no opcache, so the application's compiled code counts towards its memory limit too.
    ("memory_limit", "512M"),
    ("opcache.enable", "0"),
    ("opcache.enable_cli", "0"),
    ("opcache.preload", ""),
    ("output_handler", ""),
    ("serialize_precision", "-1"),
    ("session.auto_start", "0"),
    ("zend.exception_ignore_args", "1"),
    ("zlib.output_compression", "0"),
];

/// A web server's PHP, as a request finds it.
pub struct Pool {
    /// PHP's major and minor version.
    pub version: [u32; 2],
    /// The folders in which this installation may have its command line. No site chooses them.
    pub program_folders: Vec<PathBuf>,
    /// The environment variables of its process.
    pub env_vars: Vec<(OsString, OsString)>,
    /// The file of the cfgstore extension.
    pub cfgstore_extension: PathBuf,
    /// The directive that loads each extension (`extension` or `zend_extension`), and its file.
    pub extensions: Vec<(&'static str, PathBuf)>,
    /// All its settings.
    pub settings: BTreeMap<String, Vec<u8>>,
}

impl Pool {
    /// Returns the path of the command-line PHP of the same installation.
    pub(crate) fn find_php_cli(&self) -> Result<PathBuf> {
        let [major, minor] = self.version;
        let names = [
            format!("php{major}.{minor}"),
            format!("php{major}{minor}"),
            "php".into(),
        ];
        let mut paths = self
            .program_folders
            .iter()
            .flat_map(|folder| names.iter().map(|name| folder.join(name)));
        paths.find(|path| path.is_file()).ok_or_else(|| {
            let folder = self.program_folders.last().cloned().unwrap_or_default();
            Error::NoPhp(folder.join(&names[0]).display().to_string())
        })
    }

    /// Returns the properties that two pools must have in common to share a cache.
    pub(crate) fn cache_key(&self) -> impl std::hash::Hash {
        let affects_cache = |name: &str| {
            name.starts_with("cfgstore.") || matches!(name, "open_basedir" | "disable_functions")
        };
        let settings = Vec::from_iter(self.settings.iter().filter(|(name, _)| affects_cache(name)));
        (self.version, &self.env_vars, &self.extensions, settings)
    }

    /// Returns the builder's settings in order. A later one overrides an earlier one of the same name, except that each
    /// `extension` and `zend_extension` loads one more file.
    pub(crate) fn builder_settings(&self) -> Vec<(String, OsString)> {
        let mut settings: Vec<(String, OsString)> = Vec::new();
        for (directive, file) in &self.extensions {
            settings.push((directive.to_string(), file.into()));
        }

        for (name, value) in &self.settings {
            // `preload`, the default, denies FFI to requests but allows it on the command line. A builder must not be
            // able to do more than a request, so it gets `0`.
            let is_ffi_only_for_commands = name == "ffi.enable" && value.eq_ignore_ascii_case(b"preload");
            let value: &[u8] = if is_ffi_only_for_commands { b"0" } else { value };
            settings.push((name.clone(), OsStr::from_bytes(value).into()));
        }

        for (name, value) in BUILDER_OVERRIDES {
            settings.push((name.to_string(), value.into()));
        }
        settings
    }
}
