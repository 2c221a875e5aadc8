//! The sentences for the failures of key-value operations. They are the same as in Consul.

use super::operation::Operation;
use super::overlay::Failure;
use crate::response::quoted;

impl Failure {
    /// Says why `operation` has failed.
    pub(super) fn describe(&self, operation: &Operation) -> String {
        let key = quoted(&operation.name);
        match self {
            Failure::NoKeyGiven => "Must provide key".to_owned(),
            Failure::NoSessionGiven => "missing session".to_owned(),
            Failure::UnknownSession => format!("invalid session {}", quoted(&operation.session)),
            Failure::StaleSet => format!("failed to set key {key}, index is stale"),
            Failure::StaleDeletion => format!("failed to delete key {key}, index is stale"),
            Failure::AlreadyLocked => format!("failed to lock key {key}, lock is already held"),
            Failure::LockDelayed => format!("failed to lock key {key} due to lock delay"),
            Failure::NotHolder => {
                format!("failed to unlock key {key}, lock isn't held, or is held by another session")
            }
            Failure::KeyMissing => format!("key {key} doesn't exist"),
            Failure::KeyExists => format!("key {key} exists"),
            Failure::NoIndexToCheck => format!("failed to check index, key {key} doesn't exist"),
            Failure::OtherIndex { current } => {
                let wanted = operation.index;
                format!("failed index check for key {key}, current modify index {current} != {wanted}")
            }
            Failure::NoSessionToCheck => format!("failed to check session, key {key} doesn't exist"),
            Failure::OtherSession { current } => {
                let current = quoted(current);
                let wanted = quoted(&operation.session);
                format!("failed session check for key {key}, current session {current} != {wanted}")
            }
        }
    }
}
