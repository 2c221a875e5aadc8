//! CodeIgniter 4.

use std::path::Path;

/// Once `spark optimize` has turned it on, web requests take their settings from this file, and read no variable.
pub const CONFIG_CACHE: &str = "writable/cache/FactoriesCache_config";
/// How to end that.
pub const UNCACHING: &str = "set $configCacheEnabled to false in app/Config/Optimize.php, and delete writable/cache/FactoriesCache_config";
/// Its name for `APP_ENV`.
pub const APP_ENV: &str = "CI_ENVIRONMENT";
/// The folders into which its requests write.
pub const WRITTEN: &[&str] = &["writable/cache", "writable/logs", "writable/session"];

/// Returns whether a directory holds such an application.
pub fn is_in_use(application: &Path) -> bool {
    application.join("spark").is_file() && application.join("app/Config").is_dir()
}
