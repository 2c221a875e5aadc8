//! The records that end a host's hold on its variables after a restore.
//!
//! After a restore, a host keeps serving its newer variables until they are written, *released* or revoked. A record
//! counts for a host if it was written after the backup.

use bytes::Bytes;

use crate::command::Put;
use crate::key::{KeyRange, prefix_range_end};
use crate::record::Record;
use crate::state::State;

/// Followed by what is released.
const RELEASED_PREFIX: &str = "/_cfgstore/env/released";
/// Followed by a user, a space and an environment.
const REVOKED_PREFIX: &str = "/_cfgstore/env/revoked/";
/// The value of each record, which is the version of its format.
const FORMAT_VERSION: &[u8] = b"1";

/// Returns the write that releases `scope`: a variable's key, an environment's folder, or all variables if it is empty.
pub fn release_variables(scope: &str) -> Put {
    put_record(format!("{RELEASED_PREFIX}{scope}"))
}

/// Returns the write which records that a user has lost its grant of an environment.
pub fn record_revocation(user: &str, environment: &str) -> Put {
    put_record(format!("{REVOKED_PREFIX}{user} {environment}"))
}

fn put_record(key: String) -> Put {
    Put::new(key.into(), Bytes::from_static(FORMAT_VERSION))
}

impl State {
    /// Returns each scope of [`release_variables`], with the revision that last released it.
    pub fn released_variables(&self) -> Vec<(String, i64)> {
        self.records_below(RELEASED_PREFIX)
    }

    /// Returns each environment of [`record_revocation`] for this user, with the revision that last revoked it.
    pub fn revoked_environments(&self, user: &str) -> Vec<(String, i64)> {
        self.records_below(&format!("{REVOKED_PREFIX}{user} "))
    }

    fn records_below(&self, prefix: &str) -> Vec<(String, i64)> {
        let end = prefix_range_end(prefix.as_bytes());
        let records = self.live.records(KeyRange::new(prefix.as_bytes(), &end));
        let with_revision = |record: &Record| {
            let rest = String::from_utf8_lossy(&record.key()[prefix.len()..]);
            (rest.into_owned(), record.mod_revision())
        };
        records.map(with_revision).collect()
    }
}
