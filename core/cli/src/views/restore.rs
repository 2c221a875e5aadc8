//! What `snapshot restore` and `backup restore` share.

use crate::output::Output;

/// Names the secrets that a restored store cannot decrypt.
pub fn warn_of_locked(restore: &cfgstore_backup::Restore, output: &mut Output) {
    let locked = restore.locked_secrets();
    if !locked.is_empty() {
        output.warn(&format!(
            "warning: these secrets are locked until the server gets the recovery key, from `cfgctl env unlock FILE` or \
             its --master-key-file: {}",
            locked.join(", ")
        ));
    }
}
