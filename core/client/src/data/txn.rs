//! Transactions: conditions, then writes, in one revision.

mod named;

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::{Base, Deletion, Entry, ProposeChangeSetRequest};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::response_op::Response;

use crate::data::keyspace::{Keyspace, printable};
use crate::data::kv::revision;
use crate::error::{Error, ErrorKind, KEY_GONE, Result, RevisionConflict, lock_lost};

/// The default limit of etcd and of the members for one transaction.
pub(crate) const MAX_COMPARISONS: usize = 128;

/// The longest time to live of a key: ten years.
const MAX_TTL: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// A transaction under construction. Without conditions it always writes.
///
/// [`Client::txn`](crate::Client::txn) takes its keys as they are, and
/// [`Client::write_names`](crate::Client::write_names) as names, which may be fields.
#[derive(Debug, Clone, Default)]
pub struct Txn {
    conditions: Vec<Condition>,
    then: Vec<Write>,
    comment: String,
    allows_plaintext: bool,
}

#[derive(Debug, Clone)]
struct Condition {
    key: Vec<u8>,
    /// The argument of [`Txn::if_revision`]. For a lock, this is the fencing token.
    wanted: i64,
    /// Whether `key` is a lock's full key, to which the client's prefix is not applied.
    is_lock: bool,
}

#[derive(Debug, Clone)]
enum Write {
    Put {
        key: Vec<u8>,
        value: Bytes,
        lease: i64,
        /// Whether the value was given as bytes, which no field can hold.
        is_bytes: bool,
    },
    /// Only a transaction on names can have this. `None` removes the key or the field.
    Set {
        key: Vec<u8>,
        json: Option<Bytes>,
    },
    /// Without a value, the key keeps its own.
    Expiring {
        key: Vec<u8>,
        value: Option<Bytes>,
        ttl: Duration,
    },
    Delete {
        key: Vec<u8>,
    },
}

/// Result of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnOutcome {
    /// Revision of the store after the transaction.
    pub revision: i64,
    /// Whether it has deleted a key, or removed a field.
    pub deleted: bool,
}

impl Txn {
    /// In place of a revision, requires only that the key exists. It is not -1, which a caller could pass by
    /// mistake.
    pub const MUST_EXIST: i64 = i64::MIN;

    /// Creates an empty transaction.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Sets the reason for the change. See [`PutOptions::comment`](crate::PutOptions::comment).
    pub fn comment(mut self, comment: &str) -> Txn {
        comment.clone_into(&mut self.comment);
        self
    }

    pub(crate) fn reason(&self) -> &str {
        &self.comment
    }

    /// Returns each key that gets a value or is deleted, and whether it then has a lease.
    pub fn values(&self) -> impl Iterator<Item = (&[u8], Option<&Bytes>, bool)> {
        self.then.iter().filter_map(|write| match write {
            Write::Put {
                key, value, lease, ..
            } => Some((&key[..], Some(value), *lease != 0)),
            Write::Set { key, json } => Some((key, json.as_ref(), false)),
            Write::Expiring { key, value, .. } => Some((key, Some(value.as_ref()?), true)),
            Write::Delete { key } => Some((key, None, false)),
        })
    }

    /// Returns the keys that it deletes.
    pub fn deleted_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.then.iter().filter_map(|write| match write {
            Write::Delete { key } | Write::Set { key, json: None } => Some(&key[..]),
            _ => None,
        })
    }

    /// Requires that the key was last changed at `revision`. 0 requires that it does not exist. A negative
    /// revision other than [`Txn::MUST_EXIST`] makes the transaction invalid.
    pub fn if_revision(mut self, key: impl AsRef<[u8]>, revision: i64) -> Txn {
        self.conditions.push(Condition {
            key: key.as_ref().to_vec(),
            wanted: revision,
            is_lock: false,
        });
        self
    }

    /// Requires that the lock with this [`key`](crate::Lock::key) and [`token`](crate::Lock::token) is still
    /// held. Otherwise the transaction fails with [`ErrorKind::LockLost`].
    pub fn if_held(mut self, key: impl AsRef<[u8]>, token: i64) -> Txn {
        self.conditions.push(Condition {
            key: key.as_ref().to_vec(),
            wanted: token,
            is_lock: true,
        });
        self
    }

    /// Requires that the key exists.
    pub fn if_exists(self, key: impl AsRef<[u8]>) -> Txn {
        self.if_revision(key, Txn::MUST_EXIST)
    }

    /// Requires that the key does not exist.
    pub fn if_absent(self, key: impl AsRef<[u8]>) -> Txn {
        self.if_revision(key, 0)
    }

    /// Writes a value.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Txn {
        self.put_with_lease(key, value, 0)
    }

    /// Writes a value and attaches it to a lease. 0 means no lease.
    pub fn put_with_lease(mut self, key: impl AsRef<[u8]>, value: impl Into<Bytes>, lease: i64) -> Txn {
        self.then.push(Write::Put {
            key: key.as_ref().to_vec(),
            value: value.into(),
            lease,
            is_bytes: false,
        });
        self
    }

    /// Writes a value. With a `ttl`, the store deletes the key after that time.
    pub fn put_expiring(
        mut self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Txn {
        let Some(ttl) = ttl else {
            return self.put(key, value);
        };
        let (key, value) = (key.as_ref().to_vec(), Some(value.into()));
        self.then.push(Write::Expiring { key, value, ttl });
        self
    }

    pub(crate) fn expire(mut self, key: &[u8], ttl: Duration) -> Txn {
        let key = key.to_vec();
        self.then.push(Write::Expiring {
            key,
            value: None,
            ttl,
        });
        self
    }

    /// Returns the position and the time to live of each write that still needs a lease.
    pub(crate) fn expiring(&self) -> impl Iterator<Item = (usize, Duration)> {
        self.then
            .iter()
            .enumerate()
            .filter_map(|(position, write)| match write {
                Write::Expiring { ttl, .. } => Some((position, *ttl)),
                _ => None,
            })
    }

    /// Returns the time to live of each write in seconds, or 0 if it has none.
    pub(crate) fn ttls_secs(&self) -> Vec<i64> {
        let ttl_of = |write: &Write| match write {
            Write::Expiring { ttl, .. } => ttl_secs(*ttl),
            _ => 0,
        };
        self.then.iter().map(ttl_of).collect()
    }

    /// Deletes a key, if it exists.
    pub fn delete(mut self, key: impl AsRef<[u8]>) -> Txn {
        self.then.push(Write::Delete {
            key: key.as_ref().to_vec(),
        });
        self
    }

    /// Returns whether the transaction has no conditions and no writes.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty() && !self.writes()
    }

    pub(crate) fn writes(&self) -> bool {
        !self.then.is_empty()
    }

    pub(crate) fn to_wire(&self, keyspace: &Keyspace) -> Result<pb::TxnRequest> {
        let mut request = pb::TxnRequest::default();
        for condition in &self.conditions {
            request.compare.push(condition.to_wire(keyspace)?);
        }
        for write in &self.then {
            request.success.push(write.to_wire(keyspace)?);
        }
        // Read the actual revisions in the same transaction, for the error message.
        for compare in &request.compare {
            let read = pb::RangeRequest {
                key: compare.key.clone(),
                keys_only: true,
                ..Default::default()
            };
            request.failure.push(pb::RequestOp {
                request: Some(Request::RequestRange(read)),
            });
        }
        Ok(request)
    }

    pub(crate) fn to_proposal(&self, keyspace: &Keyspace) -> Result<ProposeChangeSetRequest> {
        let mut request = ProposeChangeSetRequest::default();
        for Condition { key, wanted, is_lock } in &self.conditions {
            if *is_lock || *wanted == Txn::MUST_EXIST {
                return Err(Error::invalid(
                    cause!("the condition on {} cannot be proposed", printable(key))
                        .hint("require a key's revision or its absence"),
                ));
            }
            request.bases.push(Base {
                key: keyspace.key(key)?,
                mod_revision: checked_revision(*wanted)?,
            });
        }
        for write in &self.then {
            match write {
                Write::Set { key, .. } => return Err(unresolved_error(key)),
                Write::Put {
                    key, value, lease: 0, ..
                } => {
                    let key = keyspace.key(key)?;
                    let value = keyspace.seal(&key, value.clone())?;
                    request
                        .apply
                        .get_or_insert_default()
                        .entries
                        .push(Entry { key, value });
                }
                Write::Put { key, .. } | Write::Expiring { key, .. } => {
                    return Err(Error::invalid(
                        cause!(
                            "key {} would expire, and a change set holds only permanent keys",
                            printable(key)
                        )
                        .hint("write it directly"),
                    ));
                }
                Write::Delete { key } => request.deletions.push(Deletion {
                    key: keyspace.key(key)?,
                    range_end: Bytes::new(),
                }),
            }
        }
        Ok(request)
    }

    pub(crate) fn outcome(&self, response: pb::TxnResponse) -> Result<TxnOutcome> {
        if response.succeeded {
            let has_deleted = |op: &pb::ResponseOp| matches!(&op.response, Some(Response::ResponseDeleteRange(deletion)) if deletion.deleted > 0);
            return Ok(TxnOutcome {
                deleted: response.responses.iter().any(has_deleted),
                revision: revision(response.header),
            });
        }
        if response.responses.len() != self.conditions.len() {
            let message = "the server's response to a transaction is incomplete; is it an etcd v3 server?";
            return Err(Error::new(ErrorKind::Internal, message));
        }
        let mut conflicts = Vec::new();
        for (condition, response) in self.conditions.iter().zip(response.responses) {
            let found = match &response.response {
                Some(Response::ResponseRange(found)) => found.kvs.first(),
                _ => None,
            };
            if condition.is_lock {
                if found.is_none_or(|kv| kv.create_revision != condition.wanted) {
                    return Err(lock_lost(&printable(&condition.key), KEY_GONE));
                }
                continue;
            }
            let current = found.map_or(0, |kv| kv.mod_revision);
            let holds = if condition.wanted == Txn::MUST_EXIST {
                current != 0
            } else {
                current == condition.wanted
            };
            if !holds {
                // A conflict reports `MUST_EXIST` as -1.
                let (key, wanted) = (condition.key.clone(), condition.wanted.max(-1));
                conflicts.push(RevisionConflict { key, wanted, current });
            }
        }
        Err(Error::conflict(conflicts))
    }
}

fn unresolved_error(name: &[u8]) -> Error {
    let message = cause!(
        "the name {} was not resolved before it was written",
        printable(name)
    );
    Error::new(ErrorKind::Internal, message)
}

/// Refuses a negative revision. What 0 means depends on the call.
pub(crate) fn checked_revision(revision: i64) -> Result<i64> {
    if revision < 0 {
        return Err(Error::invalid(format!(
            "revision {revision} is negative; revisions begin at 1"
        )));
    }
    Ok(revision)
}

impl Condition {
    fn to_wire(&self, keyspace: &Keyspace) -> Result<pb::Compare> {
        if self.is_lock {
            return Ok(pb::Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Create.into(),
                key: Bytes::copy_from_slice(&self.key),
                target_union: Some(TargetUnion::CreateRevision(self.wanted)),
                ..Default::default()
            });
        }
        let (result, revision) = match self.wanted {
            Txn::MUST_EXIST => (CompareResult::Greater, 0),
            wanted => (CompareResult::Equal, checked_revision(wanted)?),
        };
        Ok(pb::Compare {
            result: result.into(),
            target: CompareTarget::Mod.into(),
            key: keyspace.key(&self.key)?,
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        })
    }
}

impl Write {
    fn to_wire(&self, keyspace: &Keyspace) -> Result<pb::RequestOp> {
        let request = match self {
            Write::Set { key, .. } => return Err(unresolved_error(key)),
            Write::Put {
                key, value, lease, ..
            } => {
                let key = keyspace.key(key)?;
                Request::RequestPut(pb::PutRequest {
                    value: keyspace.seal(&key, value.clone())?,
                    key,
                    lease: *lease,
                    ..Default::default()
                })
            }
            Write::Expiring { key, value, ttl } => {
                checked_ttl(ttl.as_secs_f64())?;
                let key = keyspace.key(key)?;
                let sealed = value.clone().map(|value| keyspace.seal(&key, value));
                Request::RequestPut(pb::PutRequest {
                    value: sealed.transpose()?.unwrap_or_default(),
                    ignore_value: value.is_none(),
                    key,
                    ..Default::default()
                })
            }
            Write::Delete { key } => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: keyspace.key(key)?,
                ..Default::default()
            }),
        };
        Ok(pb::RequestOp {
            request: Some(request),
        })
    }
}

/// Converts the time to live of a key from seconds. Fails unless it is more than 0 and at most ten years.
pub fn checked_ttl(seconds: f64) -> Result<Duration> {
    if seconds > 0.0 && seconds <= MAX_TTL.as_secs_f64() {
        return Ok(Duration::from_secs_f64(seconds).max(Duration::from_nanos(1)));
    }
    Err(Error::invalid(format!(
        "ttl is {seconds:?}; expected seconds, more than 0 and at most {} (ten years)",
        MAX_TTL.as_secs()
    )))
}

/// Rounds a time to live up to the whole seconds in which it is requested.
pub(crate) fn ttl_secs(ttl: Duration) -> i64 {
    let rounded_up = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
    rounded_up.clamp(1, i64::MAX as u64) as i64
}
