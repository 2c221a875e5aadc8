//! Warns that root's file has taken the place of a user's.

use std::path::Path;

use cfgstore_os::User;
use cfgstore_site::access::OutputFolder;

/// Returns the warning to print after `file` has been replaced, if its owner then loses it.
pub fn owner_change_warning(folder: &OutputFolder, file: &Path) -> Option<String> {
    let user = User::name_of(folder.displaced_owner(file)?);
    Some(format!(
        "warning: {} now belongs to root instead of {user}, because other users can write to its folder; a file keeps its owner in a folder that only root can write to",
        file.display()
    ))
}
