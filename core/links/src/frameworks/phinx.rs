//! Describes Phinx, a tool for database migrations, so that it can get the stored variables of the application on which
//! it works.

use std::path::Path;

use super::Tool;
use crate::{PhpCommand, app_env};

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

/// Returns whether a file is Phinx's own `app/phinx.php`, which has the same name as a project's configuration.
pub(super) fn is_phinx_source_file(file: &Path) -> bool {
    file.ends_with("app/phinx.php") && file.with_file_name("../src/Phinx").is_dir()
}

/// Returns whether a command chooses the database for tests, as with `--environment testing`. The short form `-e` is
/// handled by [`super::app_env_options`].
pub(crate) fn selects_test_database(command: &PhpCommand) -> bool {
    command.option_values("--environment").any(app_env::is_for_tests)
}
