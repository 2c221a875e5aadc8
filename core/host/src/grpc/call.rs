//! The gate's record of one call, which services find in the request and the audit log describes.

use std::sync::{Arc, OnceLock};

use cfgstore_server_base::audit::{AuditLog, Event};
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, KeyRange};
use tonic::{Code, Status};

use crate::host::mirror::Reads;
use crate::rpc::{Needs, Rpc};

/// Number of bytes of a key that the audit log shows.
const SHOWN_KEY_BYTES: usize = 200;
/// Number of operations of a transaction whose keys the audit log shows.
const SHOWN_RANGES: usize = 4;

/// One call and its caller.
#[derive(Debug)]
pub struct Call {
    /// The method and its properties.
    pub rpc: &'static Rpc,
    /// The user and the roles with which the call is made.
    pub caller: Caller,
    /// The reason why the gate refuses the call. Only the Watch service receives such a call.
    pub refusal: Option<Status>,
    /// What the caller reads of the host's mirror.
    pub reads: Reads,
    /// What an administrative call refers to.
    pub object: OnceLock<String>,
    /// When the SSO session of the caller ends, in Unix milliseconds.
    pub sign_in_ends: OnceLock<u64>,
    /// What any other call refers to, in case it is refused.
    keys: OnceLock<String>,
}

impl Call {
    /// Creates the record of an admitted or a refused call.
    #[inline]
    pub fn new(rpc: &'static Rpc, caller: Caller, refusal: Option<Status>, reads: Reads) -> Arc<Call> {
        Arc::new(Call {
            rpc,
            caller,
            refusal,
            reads,
            object: OnceLock::new(),
            keys: OnceLock::new(),
            sign_in_ends: OnceLock::new(),
        })
    }

    /// Names the keys for the audit line of a refusal. Frequent calls do this only after a failed check.
    pub fn name_keys<'a>(&self, keys: impl IntoIterator<Item = KeyRange<'a>>) {
        let mut texts: Vec<_> = keys.into_iter().take(SHOWN_RANGES).map(keys_text).collect();
        texts.dedup();
        self.keys.get_or_init(|| texts.join(", "));
    }

    /// Records the result in the audit log if it is a refusal or the call is administrative.
    #[inline]
    pub fn audit(&self, log: &AuditLog, error: Option<&Status>) {
        let object = self.object.get();
        // A flood of refused reveals, invitations or kill switches must not displace the record of a permitted one.
        let is_denied = |error: &Status| {
            error.code() == Code::PermissionDenied
                && (self.rpc.path.starts_with("/cfgstore.v1.Environments/")
                    || self.rpc.path.starts_with("/cfgstore.v1.Invitations/")
                    || self.rpc.path.ends_with("/KillFlag"))
        };
        let event = if error
            .is_some_and(|error| self.refusal.is_some() || errors::is_auth_refusal(error) || is_denied(error))
        {
            Event::Refusal
        } else if self.rpc.needs == Needs::Root || object.is_some() {
            Event::Admin
        } else {
            return;
        };
        log.record(
            event,
            &self.caller,
            self.rpc.path,
            object.or(self.keys.get()).map_or("", String::as_str),
            error,
        );
    }
}

/// Describes a key range for the audit log.
pub fn keys_text(keys: KeyRange<'_>) -> String {
    let text = |key: &[u8]| key[..key.len().min(SHOWN_KEY_BYTES)].escape_ascii().to_string();
    match keys {
        KeyRange::Single(key) => text(key),
        KeyRange::From(start) => format!("[{}, end)", text(start)),
        KeyRange::Between(start, end) => format!("[{}, {})", text(start), text(end)),
    }
}
