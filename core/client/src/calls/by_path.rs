//! Changes one field of a JSON document, given a name such as `database.port`.
//!
//! The client reads the document, changes its text, and writes it back unless somebody else has written it meanwhile.
//! So schemas and history see an ordinary put, a sealed (encrypted) value is decrypted only in the client, and etcd
//! works too.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_paths::edit::{self, EditError};
use cfgstore_paths::path;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_seal::is_envelope;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::data::keyspace::{check_key, printable};
use crate::data::kv::KeyValue;
use crate::data::txn::{Txn, checked_revision};
use crate::error::{Error, ErrorKind, Result, RevisionConflict};
use crate::transport::connection::jittered;

const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

/// Options for a write by path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathOptions {
    /// Writes only if the document was last changed at this revision.
    pub if_revision: Option<i64>,
    /// See [`PutOptions::comment`](crate::PutOptions::comment).
    pub comment: String,
}

/// The key and the path to which a name refers. `a.b.c` may be a key, the path `c` in `a.b`, or the path `b.c` in `a`.
struct ResolvedName<'a> {
    /// The longest existing key at the start of the name, and the path in it, or `None` if there is no such key. The
    /// path is `None` if the key is the whole name.
    found: Option<(KeyValue, Option<&'a [u8]>)>,
    /// A transaction without writes, whose conditions hold while the key is unchanged and no longer key has appeared.
    unchanged: Txn,
}

impl Client {
    /// Writes JSON text at a path, such as `database.port`, or with `None` removes what is there. Returns the new
    /// revision. A name that is a key, or has no dot, is written or deleted whole. The key keeps its lease.
    ///
    /// `name` is resolved among the keys that start with `prefix`, whose dots separate nothing.
    pub async fn write_path(
        &self,
        prefix: &[u8],
        name: &[u8],
        json: Option<&[u8]>,
        options: &PathOptions,
    ) -> Result<i64> {
        let what = if json.is_some() { "set" } else { "remove" };
        let whole = [prefix, name].concat();
        let deadline = self.deadline();
        let mut pause = FIRST_PAUSE;

        // A conflict means that another client has changed the document since it was read.
        loop {
            let txn = self.path_txn(prefix, name, json, options).await?;
            match self.commit(what, &whole, txn).await {
                Err(error) if error.kind == ErrorKind::Conflict => {}
                outcome => return Ok(outcome?.revision),
            }
            if Instant::now() + pause >= deadline {
                let message = format!(
                    "{what} of {}: other clients kept changing the document until the timeout; try again",
                    printable(&whole)
                );
                return Err(Error::new(ErrorKind::Timeout, message).contended());
            }
            sleep(jittered(pause)).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Reads the document, and returns the transaction for one attempt of [`Client::write_path`], or for
    /// [`Client::propose`].
    pub async fn path_txn(
        &self,
        prefix: &[u8],
        name: &[u8],
        json: Option<&[u8]>,
        options: &PathOptions,
    ) -> Result<Txn> {
        if let Some(revision) = options.if_revision {
            checked_revision(revision)?;
        }
        check_key(name)?;
        let name = &[prefix, name].concat()[..];
        let ResolvedName { found, unchanged } = self.resolve(name, prefix.len()).await?;

        let (key, current) = match &found {
            Some((kv, _)) => (&kv.key[..], kv.mod_revision),
            None => (name, 0),
        };
        if let Some(wanted) = options.if_revision
            && wanted != current
        {
            let key = key.to_vec();
            return Err(Error::conflict(vec![RevisionConflict { key, wanted, current }]));
        }

        let unchanged = unchanged.comment(&options.comment);
        match (found, json) {
            (Some((kv, path)), _) => with_change(unchanged, kv, path, json),
            // Only a name without a dot creates a key.
            (None, Some(json)) if path::parent(&name[prefix.len()..]).is_none() => {
                Ok(unchanged.put(name, json.to_vec()))
            }
            (None, _) => Err(no_document(name)),
        }
    }

    /// Finds the longest key at the start of `name` that exists. As for reads, a key that the caller may not read is
    /// passed over, unless the caller may read none of the candidates.
    async fn resolve<'a>(&self, name: &'a [u8], prefix_length: usize) -> Result<ResolvedName<'a>> {
        let mut unchanged = Txn::new();
        let mut denial = None;
        let documents = path::documents(&name[prefix_length..])
            .map(|(key, path)| (&name[..prefix_length + key.len()], Some(path)));
        for (key, path) in std::iter::once((name, None)).chain(documents) {
            match self.get_for_change(key, path.is_some()).await {
                Ok(Some(kv)) => {
                    unchanged = unchanged.if_revision(key, kv.mod_revision);
                    let found = Some((kv, path));
                    return Ok(ResolvedName { found, unchanged });
                }
                Ok(None) => unchanged = unchanged.if_absent(key),
                Err(error) if error.kind == ErrorKind::Denied => denial = Some(error),
                Err(error) => return Err(error),
            }
        }

        match denial {
            // Each readable candidate has added a condition, so without any, all of them were denied.
            Some(error) if unchanged.is_empty() => Err(error),
            _ => Ok(ResolvedName {
                found: None,
                unchanged,
            }),
        }
    }

    /// Reads a key. A sealed document is refused unless this client can open it and would seal it again.
    async fn get_for_change(&self, key: &[u8], needs_value: bool) -> Result<Option<KeyValue>> {
        let keyspace = self.keyspace();
        let full_key = keyspace.key(key)?;
        let request = RangeRequest {
            key: full_key.clone(),
            keys_only: !needs_value,
            ..RangeRequest::default()
        };
        let Some(stored) = self.range_as_is(request).await?.kvs.pop() else {
            return Ok(None);
        };
        if !needs_value {
            return Ok(Some(KeyValue::without_value(stored, keyspace)));
        }

        if cfgstore_seal::is_managed(&stored.value) {
            return Err(Error::managed_secret(&full_key));
        }
        // Sealing an empty value shows whether this client's keyring covers the key.
        if is_envelope(&stored.value) && !is_envelope(&keyspace.seal(&full_key, Bytes::new())?) {
            let message = format!(
                "key {} is sealed; change it with a keyring whose patterns cover it",
                printable(key)
            );
            return Err(Error::new(ErrorKind::Sealed, message));
        }

        match KeyValue::from_wire(stored, keyspace) {
            KeyValue {
                unopened: Some(error),
                ..
            } => Err(*error),
            kv => Ok(Some(kv)),
        }
    }
}

fn no_document(name: &[u8]) -> Error {
    let message = format!(
        "{} is neither a key nor a path in one; check the name, or put the document first",
        printable(name)
    );
    Error::new(ErrorKind::NotFound, message)
}

/// Adds the write that sets the key or its path to `json`, or removes it.
fn with_change(txn: Txn, kv: KeyValue, path: Option<&[u8]>, json: Option<&[u8]>) -> Result<Txn> {
    let value = match (path, json) {
        (None, None) => return Ok(txn.delete(&kv.key)),
        (None, Some(json)) => Ok(json.to_vec()),
        (Some(path), Some(json)) => edit::set(&kv.value, path, json),
        (Some(path), None) => edit::remove(&kv.value, path),
    };
    let value = value.map_err(|error| {
        let kind = match error {
            EditError::Missing => ErrorKind::NotFound,
            _ => ErrorKind::InvalidArgument,
        };
        let path = printable(path.unwrap_or_default());
        let key = printable(&kv.key);
        Error::new(kind, format!("cannot change {path} in key {key}: {error}"))
    })?;
    Ok(txn.put_with_lease(&kv.key, value, kv.lease))
}
