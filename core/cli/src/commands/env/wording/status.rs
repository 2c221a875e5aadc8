//! The messages of `env/status.rs`.

use cfgstore_client::{Error, ErrorKind};

use crate::failure::is_outage;

/// Follows the verdict "current", and names the places that this command cannot see.
pub const NOT_CHECKED_NOTE: &str = "Not seen: exported .env files, other programs that a script or a container has started, \
    and PHP without the extension or an edit of .env by hand, unless you ask with sudo \
    on its host.";

pub const NOT_CHECKED_AFTER_RESTORE_NOTE: &str = "This store comes from a backup. Not seen either: a host that has not reported \
    since, unless it had joined with a token and the backup knew it, or a member that \
    was running during the restore.";

pub fn with_status_hint(error: Error) -> Error {
    match error.kind {
        ErrorKind::Denied => error.with_hint(
            "ask as somebody who may change the environment; `cfgctl env links` shows this \
             host's processes",
        ),
        _ if is_outage(&error) => {
            error.with_hint("`sudo cfgctl env links` shows this host's processes without the store")
        }
        _ => error,
    }
}
