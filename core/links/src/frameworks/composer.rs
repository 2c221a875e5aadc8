//! Composer.

use std::path::Path;

use crate::{Command, is_in};

/// The file at the root of a project.
pub const MANIFEST: &str = "composer.json";
/// The folder of the installed packages.
pub const VENDOR: &str = "vendor";

/// Returns whether the script is Composer.
pub fn is_composer(command: &Command) -> bool {
    command.is_program(&["composer"])
}

/// Returns what Composer runs, or nothing. In `composer update phpunit/phpunit`, that is `update`.
pub(super) fn script(command: &Command) -> &str {
    if !is_composer(command) {
        return "";
    }
    let is_script = |word: &&str| !is_in(&["exec", "run", "run-script"], word);
    command.operands().find(is_script).unwrap_or_default()
}

/// Returns whether a file belongs to an installed package. A site's own path may have a folder named `vendor` too.
pub(crate) fn is_installed(file: &Path) -> bool {
    file.ancestors()
        .any(|it| it.ends_with(VENDOR) && it.join("autoload.php").is_file())
}
