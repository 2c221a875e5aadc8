//! WordPress, with Bedrock and wp-cli.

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

pub(super) const LOADERS: &[&str] = &["config/application.php", "wp-config.php"];
/// Bedrock's dotenv files. They also serve for applications whose framework we do not know.
pub(super) const BEDROCK_FILES: [&str; 2] = [".env", ".env.local"];
