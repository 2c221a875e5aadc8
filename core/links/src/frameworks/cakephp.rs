//! Describes CakePHP: how to recognise an application, and how it loads its dotenv file. cfgstore needs this to give it
//! stored variables in place of that file.

use std::path::Path;

/// The dotenv file, below the application's directory.
pub const DOTENV: &str = "config/.env";
/// The file that loads [`DOTENV`]. In CakePHP's skeleton, that code is commented out.
pub const LOADER: &str = "config/bootstrap.php";
/// The variable whose presence makes [`LOADER`] skip the dotenv file. Without it, the loader reads the file, and fails
/// if any variable in the file is already set.
pub const SKIP_DOTENV_VARIABLE: &str = "APP_NAME";
/// The folders into which the application's requests write.
pub const WRITABLE_FOLDERS: &[&str] = &["logs", "tmp/cache/persistent", "tmp/sessions"];

/// Returns whether a directory holds a CakePHP application.
pub fn is_in_use(application: &Path) -> bool {
    let has = |file| application.join(file).is_file();
    has("webroot/index.php") && (has("bin/cake.php") || has(DOTENV))
}
