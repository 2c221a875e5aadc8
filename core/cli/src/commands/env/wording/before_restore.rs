//! The messages of `env/export/before_restore.rs`.

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_link_values::disk::DISPLACED_RETENTION_DAYS;
use cfgstore_os::Machine;

/// Why `--before-restore` finds no values.
pub enum DisplacedError<'a> {
    NothingKept { environment: &'a Name },
    Unreadable { environment: &'a Name, reason: String },
}

impl From<DisplacedError<'_>> for Error {
    fn from(error: DisplacedError<'_>) -> Error {
        match error {
            DisplacedError::NothingKept { environment } => {
                let message = cause!(
                    "this host keeps no values of {environment} from before a restore that this user may \
                     read"
                );
                let hint = format!(
                    "use sudo, on a host that `cfgctl env status {environment}` names. A host keeps them only if \
                     the restore has changed one, and for {DISPLACED_RETENTION_DAYS} days after it has stopped \
                     serving them. Until it follows the restored store, --host-copy shows them"
                );
                Error::new(
                    ErrorKind::NotFound,
                    message.hint(Machine::detect().adapt_hint(&hint)),
                )
            }
            DisplacedError::Unreadable { environment, reason } => {
                let message = cause!("cannot read the values of {environment} from before the restore")
                    .because(reason)
                    .hint(Machine::detect().adapt_hint("use sudo, or ask another host"));
                Error::new(ErrorKind::Internal, message)
            }
        }
    }
}
