//! CakePHP.

use std::path::Path;

/// Its dotenv file.
pub const DOTENV: &str = "config/.env";
/// The skeleton has the code that loads it here, in a comment.
pub const LOADER: &str = "config/bootstrap.php";
/// That code skips the file if this variable exists, and otherwise fails if another one of the file does.
pub const SKIPPING: &str = "APP_NAME";
/// The folders into which its requests write.
pub const WRITTEN: &[&str] = &["logs", "tmp/cache/persistent", "tmp/sessions"];

/// Returns whether a directory holds such an application.
pub fn is_in_use(application: &Path) -> bool {
    let has = |file| application.join(file).is_file();
    has("webroot/index.php") && (has("bin/cake.php") || has(DOTENV))
}
