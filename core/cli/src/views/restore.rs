//! What `snapshot restore` and `backup restore` share.

use crate::output::Output;

/// Names the secrets that a restored store cannot decrypt, and says if it goes back to a replaced master key.
pub fn warn_of_keys(restore: &cfgstore_backup::Restore, output: &mut Output) {
    if restore.lacks_master {
        output.warn(
            "warning: this backup does not know one of your master keys. If you have replaced the key since then, the \
             restore brings the old one back; afterwards, run `cfgctl env rotate --master FILE` with a new file",
        );
    }
    let locked = restore.locked_secrets();
    if !locked.is_empty() {
        output.warn(&format!(
            "warning: these secrets are locked until the server gets the recovery key, from `cfgctl env unlock FILE` or \
             its --master-key-file: {}",
            locked.join(", ")
        ));
    }
}
