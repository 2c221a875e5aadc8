//! Recognises Composer, PHP's package manager, and the files that it installs.
//!
//! cfgstore gives an application's stored variables neither to Composer itself nor to tests. The name of a Composer
//! script, as in `composer test`, may show that a test is starting.

use std::path::Path;

use crate::{PhpCommand, contains_ignore_case};

/// The file at the root of a project.
pub const MANIFEST: &str = "composer.json";
/// The folder of the installed packages.
pub const VENDOR: &str = "vendor";

/// Returns whether the script is Composer.
pub fn is_composer(command: &PhpCommand) -> bool {
    command.is_program(&["composer"])
}

/// Returns the subcommand or script that Composer runs. That is `update` in `composer update phpunit/phpunit`, and
/// `test` in `composer run test`. It is empty if the command is not Composer.
pub(super) fn script_name(command: &PhpCommand) -> &str {
    if !is_composer(command) {
        return "";
    }
    let is_script = |word: &&str| !contains_ignore_case(&["exec", "run", "run-script"], word);
    command.operands().find(is_script).unwrap_or_default()
}

/// Returns whether a file belongs to an installed package. A site's own path may have a folder named `vendor` too,
/// so only one with Composer's autoloader counts.
pub(crate) fn is_in_installed_package(file: &Path) -> bool {
    file.ancestors()
        .any(|folder| folder.ends_with(VENDOR) && folder.join("autoload.php").is_file())
}
