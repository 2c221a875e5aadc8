//! Describes Phinx, a tool for database migrations, so that a link can give it the variables of the site on which it
//! works.

use std::path::Path;

use super::Tool;
use crate::{Command, app_env};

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

/// Returns whether a command chooses the database for tests with the long form of `-e`.
pub(crate) fn asks_for_tests(command: &Command) -> bool {
    command.values_of("--environment").any(app_env::is_for_tests)
}
