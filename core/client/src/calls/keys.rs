//! The basic calls of a client: get, range, put, delete and transactions.
//!
//! Each adds the client's prefix to its keys, and seals (encrypts) or opens (decrypts) values with the client's
//! keyring.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;

use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::keyspace::after_reserved;
use crate::data::kv::{DeleteOptions, Deleted, KeyValue, PutOptions, Range, RangeResult, revision};
use crate::data::txn::{Txn, TxnOutcome};
use crate::error::Result;
use crate::transport::call::{Call, send};

impl Client {
    /// Returns the current value, or `None` if the key does not exist. Fails with
    /// [`ErrorKind::Sealed`](crate::ErrorKind::Sealed) if the value cannot be decrypted.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        let key = key.as_ref();
        let request = pb::RangeRequest {
            key: self.keyspace().key(key)?,
            ..Default::default()
        };
        let response = self.read_range(Call::read("get", key), request).await?;
        let Some(kv) = response.kvs.into_iter().next() else {
            return Ok(None);
        };
        let kv = KeyValue::from_wire(kv, self.keyspace());
        match kv.unopened {
            Some(error) => Err(*error),
            None => Ok(Some(kv)),
        }
    }

    /// Reads a range of keys at one revision. A value that cannot be decrypted has [`KeyValue::unopened`] set
    /// and does not fail the call.
    pub async fn range(&self, range: &Range) -> Result<RangeResult> {
        let span = range.span(self.keyspace())?;
        let call = Call::read("range", &range.start);
        let request = range.to_wire(&span);
        let mut response = self.read_range(call, request.clone()).await?;

        // A range may include cfgstore's reserved keys, which the caller does not see.
        let received = response.kvs.len();
        response.kvs.retain(|kv| span.wants(&kv.key));
        let hidden = received - response.kvs.len();
        response.count -= hidden as i64;
        if hidden > 0 && response.more {
            // Reserved keys used up part of the limit. Fetch the missing keys, which all sort after them.
            let shown = response.kvs.len() as i64;
            let after_reserved_keys = pb::RangeRequest {
                key: after_reserved(),
                limit: request.limit - shown,
                // Both reads must see one revision. 0 stands for the newest.
                revision: match request.revision {
                    0 => revision(response.header),
                    past => past,
                },
                ..request
            };
            let rest = self.read_range(call, after_reserved_keys).await?;
            response.kvs.extend(rest.kvs);
            response.count = shown + rest.count;
            response.more = rest.more;
        }

        let kvs = response
            .kvs
            .into_iter()
            .map(|kv| {
                if range.keys_only {
                    KeyValue::without_value(kv, self.keyspace())
                } else {
                    KeyValue::from_wire(kv, self.keyspace())
                }
            })
            .collect();
        Ok(RangeResult {
            kvs,
            count: response.count,
            more: response.more,
            revision: revision(response.header),
            cluster_id: response.header.map_or(0, |header| header.cluster_id),
        })
    }

    /// Sends a raw range request, without applying the prefix or hiding reserved keys. This is used to copy a
    /// whole store.
    pub async fn range_as_is(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.read_range(Call::read("range", &request.key.clone()), request)
            .await
    }

    pub(crate) async fn read_range(
        &self,
        call: Call<'_>,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse> {
        send!(self, call, KvClient, range, request).await
    }

    /// Writes a value, sealed according to [`Options::keyring`](crate::Options::keyring), and returns the new
    /// revision. Fails with
    /// [`ErrorKind::Conflict`](crate::ErrorKind::Conflict) if [`PutOptions::if_revision`] does not match.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        options: &PutOptions,
    ) -> Result<i64> {
        let key = key.as_ref();
        // A condition and a time to live need a transaction.
        if options.if_revision.is_some() || options.ttl.is_some() {
            let mut txn = match options.ttl {
                None => Txn::new().put_with_lease(key, value, options.lease),
                ttl => Txn::new().put_expiring(key, value, ttl),
            };
            if let Some(if_revision) = options.if_revision {
                txn = txn.if_revision(key, if_revision);
            }
            let outcome = self.commit("put", key, txn.comment(&options.comment)).await?;
            return Ok(outcome.revision);
        }

        let whole_key = self.keyspace().key(key)?;
        let request = pb::PutRequest {
            value: self.keyspace().seal(&whole_key, value.into())?,
            key: whole_key,
            lease: options.lease,
            ..Default::default()
        };
        let call = Call::write("put", key);
        let comment = Comment::new(&options.comment)?;
        let response = send!(self, call, KvClient, put, request, comment).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(revision(response.header))
    }

    /// Deletes a key if it exists. Fails with [`ErrorKind::Conflict`](crate::ErrorKind::Conflict) if
    /// [`DeleteOptions::if_revision`] does
    /// not match.
    pub async fn delete(&self, key: impl AsRef<[u8]>, options: &DeleteOptions) -> Result<Deleted> {
        let key = key.as_ref();
        if let Some(if_revision) = options.if_revision {
            let txn = Txn::new()
                .if_revision(key, if_revision)
                .delete(key)
                .comment(&options.comment);
            let revision = self.commit("delete", key, txn).await?.revision;
            return Ok(Deleted {
                revision,
                // The condition has held, so the key existed unless the caller has demanded its absence with 0.
                deleted: if_revision != 0,
            });
        }

        let request = pb::DeleteRangeRequest {
            key: self.keyspace().key(key)?,
            ..Default::default()
        };
        let call = Call::write("delete", key);
        let comment = Comment::new(&options.comment)?;
        let response = send!(self, call, KvClient, delete_range, request, comment).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(Deleted {
            revision: revision(response.header),
            deleted: response.deleted > 0,
        })
    }

    /// Commits a transaction atomically, in one revision. Fails with
    /// [`ErrorKind::Conflict`](crate::ErrorKind::Conflict) if a condition
    /// is false. [`Error::conflicts`](crate::Error::conflicts) then lists the actual revisions.
    pub async fn txn(&self, txn: Txn) -> Result<TxnOutcome> {
        self.commit("transaction", b"", txn).await
    }

    /// Commits a transaction. In errors, the call is named as "`name` of `about`".
    pub(crate) async fn commit(&self, name: &str, about: &[u8], txn: Txn) -> Result<TxnOutcome> {
        if self.fence().is_empty() {
            return self.send_txn(name, about, txn).await;
        }
        // The box keeps the futures of unfenced writes small.
        Box::pin(self.commit_fenced(name, about, txn)).await
    }

    /// Like [`Client::commit`], without the conditions of [`Client::fenced`].
    pub(crate) async fn send_txn(&self, name: &str, about: &[u8], txn: Txn) -> Result<TxnOutcome> {
        let writes = txn.writes();
        let request = txn.to_wire(self.keyspace())?;
        let call = Call { name, about, writes };
        let comment = Comment::new(txn.reason())?;
        let response = if txn.expiring().next().is_some() {
            // The box keeps the futures of other writes small.
            Box::pin(self.send_expiring(call, &txn, request, &comment)).await?
        } else {
            send!(self, call, KvClient, txn, request, comment).await?
        };
        self.record_cluster_id(response.header.as_ref());
        txn.outcome(response)
    }
}
