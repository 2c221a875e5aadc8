//! The names of a recipe's keys: `/_cfgstore/lock/<prefix><name>##<kind>/<set>/<entry>`.
//!
//! Below the prefix of locks, they are covered by the permissions on `<prefix><name>` and are never mirrored.
//!
//! The kind is `rwlock`, `semaphore`, `latch`, `barrier`, `queue` or `share`. The main keys are:
//!
//! - `participants/<lease>`: a caller. In a reader-writer lock or a semaphore, its value describes the process
//!   (`lock/value.rs`).
//! - `waiting/<lease>`: the caller waits for a permit, a job or other parties.
//! - `permits/<number>/<lease>`: the caller of a semaphore has passed this number of permits.
//! - `working/<lease>`: the caller has a job that it has not completed.
//! - `jobs/payloads/<id>`: a job.
//! - `jobs/state/taken/<id>`: the version of this key is the job's number of attempts.
//! - `jobs/state/claims/<id>`: a worker holds the job.
//! - `state/workers/<lease>`: a worker of shared work, with its numbers of parts and standbys.
//! - `state/parts/<part>-<lease>-<revision>`: a place in a part's queue. The oldest key is the owner, and its create
//!   revision is the token. A value asks for the role of an older key.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use crate::client::Client;
use crate::data::keyspace::{end_of_prefix, printable};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::{SEPARATOR, no_response, waited};
use crate::sys::random;

/// The set of all participants.
pub(super) const PARTICIPANTS: &str = "participants/";
/// The set of a reader-writer lock's writers.
pub(super) const WRITERS: &str = "writers/";
/// The set of the uncontended locks through which agents keep the participants' leases alive.
pub(super) const HOLDS: &str = "holds/";
/// The set of participants that have not been admitted yet.
pub(super) const WAITING: &str = "waiting/";

/// The keys of one recipe.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    base: Vec<u8>,
    pub kind: &'static str,
    /// The name without the client's prefix.
    pub name: Vec<u8>,
}

impl Keys {
    pub fn new(client: &Client, kind: &'static str, name: &[u8]) -> Result<Keys> {
        if name.is_empty() {
            return Err(Error::invalid(
                cause!("the {kind} has no name").hint("name at least one byte"),
            ));
        }
        let lock = client.keyspace().lock(name)?;
        if lock.windows(SEPARATOR.len()).any(|part| part == SEPARATOR) {
            return Err(Error::invalid(
                cause!(
                    "the name {} or its prefix contains \"##\", which is reserved",
                    printable(name)
                )
                .hint("choose another name"),
            ));
        }
        Ok(Keys {
            base: [&lock, SEPARATOR, kind.as_bytes(), b"/"].concat(),
            kind,
            name: name.to_vec(),
        })
    }

    /// The error for a hold that the store has not granted in time.
    pub fn no_response(&self) -> Error {
        no_response(&self.label()).without_effect()
    }

    /// Returns the name for messages about the recipe's lock.
    pub fn label(&self) -> String {
        format!("{} ({})", printable(&self.name), self.kind)
    }

    /// Returns the error for a wait that ended because of `obstacle`.
    pub fn timed_out(&self, obstacle: &str, wait: Duration) -> Error {
        let message = format!("{}: {obstacle}; {}", self.label(), waited(wait));
        Error::new(ErrorKind::Timeout, message).contended()
    }

    pub fn entry(&self, set: &str, entry: impl AsRef<[u8]>) -> Bytes {
        [&self.base, set.as_bytes(), entry.as_ref()].concat().into()
    }

    /// Selects the keys of a set in key order, without their values.
    pub fn all(&self, set: &str) -> RangeRequest {
        let key = self.entry(set, "");
        RangeRequest {
            range_end: end_of_prefix(&key),
            key,
            keys_only: true,
            ..Default::default()
        }
    }

    /// Selects only the size of a set.
    pub fn count(&self, set: &str) -> RangeRequest {
        RangeRequest {
            count_only: true,
            ..self.all(set)
        }
    }

    /// Selects the oldest entry of a set, with its value, and the size of the set.
    pub fn oldest(&self, set: &str) -> RangeRequest {
        RangeRequest {
            sort_target: SortTarget::Create.into(),
            sort_order: SortOrder::Ascend.into(),
            limit: 1,
            keys_only: false,
            ..self.all(set)
        }
    }
}

/// Returns 16 random hexadecimal digits.
pub(super) fn random_name() -> Result<String> {
    Ok(format!("{:016x}", random()?))
}
