//! The errors and the status's warnings about a member's master keys.

use std::fmt::Display;
use std::path::Path;

use cfgstore_client::{ErrorCode, cause};
use cfgstore_server_base::errors;
use tonic::{Code, Status};

const UNLOCK_HINT: &str = "run `cfgctl env unlock FILE` with the recovery key. If that is lost, run `cfgctl env rotate ENV \
                           --recovery-key-lost`, and set the secrets again";
pub(super) const UNFINISHED_ROTATION_WARNING: &str = "an earlier master key still opens new secrets; run `cfgctl env rotate --master FILE` with the newest recovery key";
pub(super) const UNSAVED_RECOVERY_KEY_WARNING: &str = "the recovery key is not saved, and no backup restores secrets without it; run `cfgctl env recovery-key FILE`";

/// Returns the error of a call that needs a master key which this member lacks.
pub(crate) fn locked_error() -> Status {
    let message =
        cause!("the secrets are locked, because this member lacks their master key").hint(UNLOCK_HINT);
    ErrorCode::SecretsLocked.attach(errors::refusal(Code::FailedPrecondition, message))
}

/// Returns the warning about the secrets that this member cannot decrypt. `names` is cut to 1,000 characters.
pub(super) fn locked_warning(names: &str) -> String {
    format!("without their master key, these secrets are locked: {names:.1000}; {UNLOCK_HINT}")
}

pub(super) fn save_error(data_dir: &Path, error: &impl Display) -> Status {
    let message = cause!("cannot save the master key in {}: {error}", data_dir.display());
    errors::refusal(Code::Internal, message)
}
