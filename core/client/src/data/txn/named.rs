//! The parts of a transaction that concern [names](crate::names).

use bytes::Bytes;
use cfgstore_paths::Layers;
use cfgstore_proto::cfgstore::v1::name_condition::Kind as ConditionKind;
use cfgstore_proto::cfgstore::v1::name_write::Kind;
use cfgstore_proto::cfgstore::v1::{FalseCondition, NameCondition, NameWrite, WriteNamesRequest};

use super::{Condition, Txn, Write, checked_revision, checked_ttl, ttl_secs};
use crate::data::keyspace::{Keyspace, printable};
use crate::error::{Error, KEY_GONE, Result, RevisionConflict, lock_lost};

impl Txn {
    /// Writes JSON text to a field, which is created if it is missing. A name that is a key, or that has no dot, is
    /// written whole. The key keeps its lease.
    pub fn set(mut self, name: impl AsRef<[u8]>, json: impl Into<Bytes>) -> Txn {
        self.then.push(Write::Set {
            key: name.as_ref().to_vec(),
            json: Some(json.into()),
        });
        self
    }

    /// Like [`Txn::delete`], but fails with [`NotFound`](crate::ErrorKind::NotFound) if there is nothing to remove.
    pub fn remove(mut self, name: impl AsRef<[u8]>) -> Txn {
        self.then.push(Write::Set {
            key: name.as_ref().to_vec(),
            json: None,
        });
        self
    }

    /// Like [`Txn::put_expiring`], but a name must not be a field.
    pub fn put_bytes(
        mut self,
        name: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        ttl: Option<std::time::Duration>,
    ) -> Txn {
        self = self.put_expiring(name, value, ttl);
        if let Some(Write::Put { is_bytes, .. }) = self.then.last_mut() {
            *is_bytes = true;
        }
        self
    }

    /// Lets a write by name replace an encrypted value with plaintext.
    pub fn allow_plaintext(mut self) -> Txn {
        self.allows_plaintext = true;
        self
    }

    /// Returns the request for a member, without sealing its values. `keyspace` is that of the first layer.
    pub(crate) fn to_names(&self, layers: &Layers, keyspace: &Keyspace) -> Result<WriteNamesRequest> {
        let conditions = self
            .conditions
            .iter()
            .map(|condition| condition.to_name(keyspace));
        let writes = self.then.iter().map(|write| write.to_name(keyspace));
        Ok(WriteNamesRequest {
            layers: layers.prefixes().iter().cloned().map(Bytes::from).collect(),
            merge: layers.merges(),
            conditions: conditions.collect::<Result<_>>()?,
            writes: writes.collect::<Result<_>>()?,
            allow_plaintext: self.allows_plaintext,
            check_only: false,
            fence: Vec::new(),
        })
    }

    /// Fails if a condition is false. The error has each name behind `prefix`.
    pub(crate) fn check_named_conditions(
        &self,
        prefix: &[u8],
        false_conditions: &[FalseCondition],
    ) -> Result<()> {
        if false_conditions.is_empty() {
            return Ok(());
        }
        let mut conflicts = Vec::new();
        for reported in false_conditions {
            let Some(condition) = self.conditions.get(reported.position as usize) else {
                continue;
            };
            if condition.is_lock {
                return Err(lock_lost(&printable(&condition.key), KEY_GONE));
            }
            conflicts.push(RevisionConflict {
                key: [prefix, &condition.key].concat(),
                // A conflict reports `MUST_EXIST` as -1.
                wanted: condition.wanted.max(-1),
                current: reported.current_revision,
            });
        }
        Err(Error::conflict(conflicts))
    }

    pub(crate) fn compared_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.conditions.iter().map(|condition| &condition.key[..])
    }

    /// Removes a client's prefix from the whole keys of a plan.
    pub(crate) fn relative_to(mut self, keyspace: &Keyspace) -> Txn {
        let compared = self.conditions.iter_mut().filter(|condition| !condition.is_lock);
        let written = self.then.iter_mut().map(|write| match write {
            Write::Put { key, .. }
            | Write::Set { key, .. }
            | Write::Expiring { key, .. }
            | Write::Delete { key } => key,
        });
        for key in compared.map(|condition| &mut condition.key).chain(written) {
            *key = keyspace.strip(std::mem::take(key).into()).into();
        }
        self
    }
}

impl Condition {
    fn to_name(&self, keyspace: &Keyspace) -> Result<NameCondition> {
        let (kind, revision) = if self.is_lock {
            (ConditionKind::LockHeld, self.wanted)
        } else if self.wanted == Txn::MUST_EXIST {
            (ConditionKind::Exists, 0)
        } else {
            (ConditionKind::Revision, checked_revision(self.wanted)?)
        };
        if !self.is_lock {
            keyspace.key(&self.key)?;
        }
        Ok(NameCondition {
            kind: kind.into(),
            name: Bytes::copy_from_slice(&self.key),
            revision,
        })
    }
}

impl Write {
    fn to_name(&self, keyspace: &Keyspace) -> Result<NameWrite> {
        let mut write = NameWrite::default();
        let (kind, name, value) = match self {
            Write::Put {
                key,
                value,
                lease,
                is_bytes,
            } => {
                write.lease = *lease;
                (
                    if *is_bytes { Kind::PutBytes } else { Kind::Put },
                    key,
                    Some(value),
                )
            }
            Write::Set {
                key,
                json: Some(json),
            } => (Kind::Set, key, Some(json)),
            Write::Set { key, json: None } => (Kind::Remove, key, None),
            Write::Expiring { key, value, ttl } => {
                write.ttl_secs = ttl_secs(checked_ttl(ttl.as_secs_f64())?);
                (
                    if value.is_some() { Kind::Put } else { Kind::Expire },
                    key,
                    value.as_ref(),
                )
            }
            Write::Delete { key } => (Kind::Delete, key, None),
        };
        keyspace.key(name)?;
        Ok(NameWrite {
            kind: kind.into(),
            name: Bytes::copy_from_slice(name),
            value: value.cloned().unwrap_or_default(),
            ..write
        })
    }
}
