//! Changes one field of a JSON document, given a name such as `database.port`.
//!
//! A name consists of a store key and a path inside that key's value. If the key `database` holds `{"port": 1}`, then
//! writing `2` to `database.port` makes it `{"port": 2}`.
//!
//! The client reads the document, edits its text, and writes it back in a transaction that fails if somebody else has
//! written it meanwhile. It then retries. Because the server sees only an ordinary put, schemas and history work as
//! usual, a sealed (encrypted) value is decrypted only in the client, and the server may also be etcd.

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

/// The pause before the first retry after a conflict. It doubles with each retry, up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(50);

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
    /// The longest existing key at the start of the name, and the path inside its value, or `None` if there is no such
    /// key. The path is `None` if the key is the whole name.
    found: Option<(KeyValue, Option<&'a [u8]>)>,
    /// A transaction without writes, whose conditions hold while the key is unchanged and no longer key has appeared.
    guard_txn: Txn,
}

impl Client {
    /// Writes JSON text at a path, such as `database.port`, or with `None` removes what is there. Returns the new
    /// revision. A name that is a key, or has no dot, is written or deleted whole. The key keeps its lease.
    ///
    /// `prefix` is put before `name`, and always belongs to the key, even if it has dots. With the prefix `app.v2/` and
    /// the name `db.port`, the key is `app.v2/db.port` or `app.v2/db`, and never `app`.
    pub async fn write_path(
        &self,
        prefix: &[u8],
        name: &[u8],
        json: Option<&[u8]>,
        options: &PathOptions,
    ) -> Result<i64> {
        let operation = if json.is_some() { "set" } else { "remove" };
        let full_name = [prefix, name].concat();
        let deadline = self.deadline();
        let mut backoff = INITIAL_BACKOFF;

        // A conflict means that another client has changed the document since it was read.
        loop {
            let txn = self.path_txn(prefix, name, json, options).await?;
            match self.commit(operation, &full_name, txn).await {
                Err(error) if error.kind == ErrorKind::Conflict => {}
                outcome => return Ok(outcome?.revision),
            }
            if Instant::now() + backoff >= deadline {
                let message = format!(
                    "{operation} of {}: other clients kept changing the document until the timeout; try again",
                    printable(&full_name)
                );
                return Err(Error::new(ErrorKind::Timeout, message).contended());
            }
            sleep(jittered(backoff)).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Reads the document, and returns the transaction that would change it, without committing it.
    /// [`Client::write_path`] commits such a transaction, and [`Client::propose`] submits one for review.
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
        let ResolvedName { found, guard_txn } = self.resolve_name(name, prefix.len()).await?;

        // Check the caller's `if_revision` against the key that was found. A missing key has the revision 0.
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

        let guard_txn = guard_txn.comment(&options.comment);
        match (found, json) {
            (Some((kv, path)), _) => add_edit_to_txn(guard_txn, kv, path, json),
            // No key exists. A name without a dot creates one. A name such as `db.port` fails, because its document is
            // missing.
            (None, Some(json)) if path::parent(&name[prefix.len()..]).is_none() => {
                Ok(guard_txn.put(name, json.to_vec()))
            }
            (None, _) => Err(no_document_error(name)),
        }
    }

    /// Finds the longest existing key at the start of `name`. For `a.b.c`, it tries the keys `a.b.c`, `a.b` and `a`.
    /// The first `prefix_length` bytes are never split.
    ///
    /// A candidate that the caller may not read is skipped, as it is when reading by path. If all candidates are
    /// denied, the denial is returned.
    async fn resolve_name<'a>(&self, name: &'a [u8], prefix_length: usize) -> Result<ResolvedName<'a>> {
        let mut guard_txn = Txn::new();
        let mut denial = None;
        let documents = path::documents(&name[prefix_length..])
            .map(|(key, path)| (&name[..prefix_length + key.len()], Some(path)));
        for (key, path) in std::iter::once((name, None)).chain(documents) {
            // A key that is replaced or deleted whole is read without its value.
            let needs_value = path.is_some();
            match self.get_for_change(key, needs_value).await {
                Ok(Some(kv)) => {
                    guard_txn = guard_txn.if_revision(key, kv.mod_revision);
                    let found = Some((kv, path));
                    return Ok(ResolvedName { found, guard_txn });
                }
                Ok(None) => guard_txn = guard_txn.if_absent(key),
                Err(error) if error.kind == ErrorKind::Denied => denial = Some(error),
                Err(error) => return Err(error),
            }
        }

        match denial {
            // Each readable candidate has added a condition, so without any, all of them were denied.
            Some(error) if guard_txn.is_empty() => Err(error),
            _ => Ok(ResolvedName {
                found: None,
                guard_txn,
            }),
        }
    }

    /// Reads a key, or returns `None` if it does not exist. With `needs_value`, a sealed document is refused unless
    /// this client can decrypt it, and would encrypt it again when writing it back.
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

        // A managed secret is a secret variable of an environment, which no client's keyring can decrypt.
        if cfgstore_seal::is_managed(&stored.value) {
            return Err(Error::managed_secret(&full_key));
        }
        // The keyring encrypts only the store keys that match its patterns. If this key is not among them, the edited
        // document would be written back as plain text. Sealing an empty value is a trial that finds out.
        let is_sealed = is_envelope(&stored.value);
        if is_sealed && !is_envelope(&keyspace.seal(&full_key, Bytes::new())?) {
            let message = format!(
                "key {} is sealed; change it with a keyring whose patterns cover it",
                printable(key)
            );
            return Err(Error::new(ErrorKind::Sealed, message));
        }

        // `from_wire` decrypts the value, and reports a failure in `unopened`.
        match KeyValue::from_wire(stored, keyspace) {
            KeyValue {
                unopened: Some(error),
                ..
            } => Err(*error),
            kv => Ok(Some(kv)),
        }
    }
}

fn no_document_error(name: &[u8]) -> Error {
    let message = format!(
        "{} is neither a key nor a path in one; check the name, or put the document first",
        printable(name)
    );
    Error::new(ErrorKind::NotFound, message)
}

/// Adds the write to `txn`. A `path` of `None` means the whole key, and a `json` of `None` means removal.
fn add_edit_to_txn(txn: Txn, kv: KeyValue, path: Option<&[u8]>, json: Option<&[u8]>) -> Result<Txn> {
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
