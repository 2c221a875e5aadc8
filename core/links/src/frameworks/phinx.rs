//! Phinx.

use std::path::Path;

use super::Tool;

pub(super) const PHINX: Tool = Tool {
    name: "phinx",
    other_names: &[],
    wrapped_scripts: &[],
    site_options: &["--configuration", "-c"],
    has_aliases: false,
    loads_own_project: false,
    site_files: &["phinx.php", "phinx.json", "phinx.yaml", "phinx.yml"],
    is_library: false,
};

/// Returns whether a file is the part of Phinx itself that is named like its configuration.
pub(super) fn is_own_code(file: &Path) -> bool {
    file.ends_with("app/phinx.php") && file.with_file_name("../src/Phinx").is_dir()
}
