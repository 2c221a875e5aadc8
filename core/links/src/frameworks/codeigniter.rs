//! Describes CodeIgniter 4: how to recognise an application, and the cache that keeps it from seeing changed variables.

use std::path::Path;

/// The cache that `spark optimize` turns on. Web requests then take their settings from this file, and read no
/// variable.
pub const CONFIG_CACHE: &str = "writable/cache/FactoriesCache_config";
/// The advice for turning [`CONFIG_CACHE`] off.
pub const DISABLE_CACHE_ADVICE: &str = "set $configCacheEnabled to false in app/Config/Optimize.php, and delete writable/cache/FactoriesCache_config";
/// CodeIgniter's name for `APP_ENV`.
pub const APP_ENV: &str = "CI_ENVIRONMENT";
/// The folders into which the application's requests write.
pub const WRITABLE_FOLDERS: &[&str] = &["writable/cache", "writable/logs", "writable/session"];

/// Returns whether a directory holds a CodeIgniter application.
pub fn is_in_use(application: &Path) -> bool {
    application.join("spark").is_file() && application.join("app/Config").is_dir()
}
