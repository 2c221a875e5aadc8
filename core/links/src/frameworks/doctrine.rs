//! Describes the tool Doctrine Migrations, so that it can get the stored variables of the application on which it
//! works.
//!
//! This concerns only the standalone program. Symfony runs the migrations through its own console instead.

use super::Tool;

pub(super) const MIGRATIONS: Tool = Tool {
    name: "doctrine-migrations",
    other_names: &[],
    wrapped_scripts: &[],
    site_options: &["--db-configuration"],
    has_aliases: false,
    loads_own_project: false,
    site_files: &["migrations-db.php", "cli-config.php", "config/cli-config.php"],
    is_library: true,
};
