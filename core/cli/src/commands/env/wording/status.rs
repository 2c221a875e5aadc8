//! The messages of `env/status.rs`.

use std::fmt;

use cfgstore_client::{Error, ErrorKind};

use crate::failure::is_outage;

/// Follows the verdict "current", and names the places that this command cannot see.
pub const NOT_CHECKED_NOTE: &str = "Not seen: exported copies, other programs that a script or a container has started, \
    and PHP without the extension or an edit of .env by hand, unless you ask with sudo \
    on its host.";

pub const NOT_CHECKED_AFTER_RESTORE_NOTE: &str = "This store comes from a backup. Not seen either: a host that has not reported \
    since, unless it had joined with a token and the backup knew it, or a member that \
    was running during the restore.";

/// Why old values may still be in use.
pub enum NotCurrent<'a> {
    /// A list such as "web1 is stale".
    Hosts {
        list: String,
    },
    UnknownHosts {
        reason: &'a str,
    },
    NoHosts,
    ReportsTooOld,
}

impl fmt::Display for NotCurrent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotCurrent::Hosts { list } => f.write_str(list),
            NotCurrent::UnknownHosts { reason } => {
                write!(f, "the member may not know all hosts, because {reason}")
            }
            NotCurrent::NoHosts => {
                f.write_str("no running host links it, so its application has its values from elsewhere")
            }
            NotCurrent::ReportsTooOld => f.write_str("some hosts have not reported since this command began"),
        }
    }
}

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
