//! Reads the store's current revision, for which etcd has no call of its own.

use std::sync::atomic::Ordering;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_vocabulary::StoreRevision;

use crate::client::Client;
use crate::data::kv::{Range, RangeResult};
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};

impl Client {
    /// Returns the store's current revision. The call is linearizable and needs no permission.
    pub async fn revision(&self) -> Result<i64> {
        Ok(self.store_revision().await?.revision)
    }

    /// Like [`Client::revision`], with the id of the cluster.
    pub async fn store_revision(&self) -> Result<StoreRevision> {
        let is_denied = self.revision_key_is_denied();
        if !is_denied.load(Ordering::Relaxed) {
            // Every response carries the revision, and a key that does not exist is the cheapest to read.
            match self.range(&Range::key("\0").keys_only()).await {
                Ok(RangeResult {
                    cluster_id, revision, ..
                }) => return Ok(StoreRevision { cluster_id, revision }),
                Err(error) if error.kind == ErrorKind::Denied => is_denied.store(true, Ordering::Relaxed),
                Err(error) => return Err(error.naming_outage()),
            }
        }
        // This transaction names no key. The nesting makes it linearizable, at the cost of a log entry in etcd.
        let nested = Some(Request::RequestTxn(pb::TxnRequest::default()));
        let request = pb::TxnRequest {
            success: vec![pb::RequestOp { request: nested }],
            ..Default::default()
        };
        let response = send!(self, Call::read("revision", b""), KvClient, txn, request)
            .await
            .map_err(Error::naming_outage)?;
        let pb::ResponseHeader {
            cluster_id, revision, ..
        } = response.header.unwrap_or_default();
        Ok(StoreRevision { cluster_id, revision })
    }
}
