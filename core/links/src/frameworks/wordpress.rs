//! Describes WordPress, its command-line tool wp-cli, and Bedrock, a layout of WordPress that has dotenv files.

use std::path::Path;

use super::Tool;

pub(super) const WP: Tool = Tool {
    name: "wp",
    other_names: &["wp-cli", "wp-cli-nightly"],
    wrapped_scripts: &["php/boot-fs.php"],
    site_options: &["--path"],
    has_aliases: true,
    loads_own_project: false,
    site_files: &["wp-config.php"],
    is_library: false,
};

/// The files in which a site may load its dotenv files.
pub(super) const DOTENV_LOADERS: &[&str] = &[BEDROCK_LOADER, "wp-config.php"];
/// Bedrock's dotenv files. They also serve for applications whose framework we do not know.
pub const BEDROCK_FILES: [&str; 2] = [".env", ".env.local"];
/// The file that loads [`BEDROCK_FILES`].
pub const BEDROCK_LOADER: &str = "config/application.php";
/// Bedrock's name for `APP_ENV`.
pub const APP_ENV: &str = "WP_ENV";
/// The folders into which requests write.
pub const WRITABLE_FOLDERS: &[&str] = &["web/app/uploads", "wp-content/uploads"];

/// Returns whether a directory holds WordPress, with or without Bedrock.
pub fn is_in_use(application: &Path) -> bool {
    crate::document_roots(application).any(|root| root.join("wp-config.php").is_file())
}
