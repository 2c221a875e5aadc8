//! Describes Drupal and its command-line tool drush: how to recognise a site, and the file that names its database.

use std::path::Path;

use super::Tool;

pub(super) const DRUSH: Tool = Tool {
    name: "drush",
    other_names: &[],
    wrapped_scripts: &[],
    site_options: &["--root", "-r"],
    has_aliases: true,
    loads_own_project: true,
    site_files: &["sites/default/settings.php"],
    is_library: false,
};

/// Returns whether a file is a site's `settings.php`. Plugins and libraries use that name too, but neither in
/// `sites/NAME/` nor beside a `.env`.
pub(super) fn is_settings_file(file: &Path) -> bool {
    let is_in_sites = || {
        file.ancestors()
            .nth(2)
            .is_some_and(|folder| folder.ends_with("sites"))
    };
    file.ends_with("settings.php") && (is_in_sites() || file.with_file_name(".env").exists())
}

/// The folders into which a site's requests write.
pub const WRITABLE_FOLDERS: &[&str] = &[
    "docroot/sites/default/files",
    "sites/default/files",
    "web/sites/default/files",
];

/// Returns whether a directory holds Drupal.
pub fn is_in_use(application: &Path) -> bool {
    crate::document_roots(application).any(|root| root.join(DRUSH.site_files[0]).is_file())
}
