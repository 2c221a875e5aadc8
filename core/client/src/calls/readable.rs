//! Follows which keys the client may read, so that an agent can mirror exactly those.
//!
//! A cfgstore member reports this on a stream. For etcd, it is computed from the user's roles. Those calls
//! pass through etcd's log, so they are rare, and a cheap probe detects withdrawn permissions in between.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::access_client::AccessClient;
use cfgstore_proto::cfgstore::v1::{
    IdentityRequest, IdentityResponse, ReadableRange, WatchAccessRequest, WatchAccessResponse,
};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status, Streaming};

use crate::calls::users::Access;
use crate::client::Client;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, on, request_requiring_leader, send};
use crate::transport::connection::Connection;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a permission that was granted in etcd can remain unnoticed.
const ROLES_INTERVAL: Duration = Duration::from_secs(30);
/// etcd's default limit on the operations of a transaction.
const MAX_PROBED_RANGES: usize = 128;

impl Client {
    /// Reports the ranges that this client and each of `roles` may read, and then their changes. A server
    /// that cannot narrow calls to roles reports no roles. Returns `Ok` when it must be called again.
    /// `with_keys` adds the data keys that this client was granted.
    ///
    /// # Errors
    /// Fails only if it has reported nothing.
    pub async fn follow_readable(
        &self,
        roles: &[String],
        with_keys: bool,
        mut report: impl FnMut(WatchAccessResponse),
    ) -> Result<()> {
        match self.watch_access(roles, with_keys).await {
            Ok((first, mut stream)) => {
                report(first);
                while let Ok(Some(next)) = stream.message().await {
                    report(next);
                }
            }
            Err(error) if error.kind == ErrorKind::Unsupported => {
                let (readable, began) = (self.readable_in_etcd().await?, Instant::now());
                report(WatchAccessResponse {
                    readable: readable.clone(),
                    ..Default::default()
                });
                while began.elapsed() < ROLES_INTERVAL {
                    sleep(PROBE_INTERVAL).await;
                    if self.probe(&readable).await.is_err() {
                        break;
                    }
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns who this client is, and what it may do.
    pub async fn identity(&self) -> Result<IdentityResponse> {
        let (call, request) = (Call::read("identity", b""), IdentityRequest {});
        send!(self, call, AccessClient, identity, request).await
    }

    /// Returns the ranges that this client may read now. They may overlap.
    pub(crate) async fn readable(&self) -> Result<Vec<ReadableRange>> {
        match self.watch_access(&[], false).await {
            Ok((first, _)) => Ok(first.readable),
            Err(error) if error.kind == ErrorKind::Unsupported => self.readable_in_etcd().await,
            Err(error) => Err(error),
        }
    }

    /// Returns the first report of a cfgstore member, and the stream of later ones.
    async fn watch_access(
        &self,
        roles: &[String],
        with_keys: bool,
    ) -> Result<(WatchAccessResponse, Streaming<WatchAccessResponse>)> {
        let open = |connection: Connection| {
            // A member without a leader does not learn about withdrawn permissions.
            let request = request_requiring_leader(WatchAccessRequest {
                roles: roles.to_vec(),
                with_keys,
            });
            async move {
                let mut stream = on!(AccessClient, connection).watch(request).await?.into_inner();
                let first = stream
                    .message()
                    .await?
                    .ok_or_else(|| Status::unavailable("the stream ended"))?;
                Ok(Response::new((first, stream)))
            }
        };
        self.call(Call::read("permission check", b""), open).await
    }

    async fn readable_in_etcd(&self) -> Result<Vec<ReadableRange>> {
        let zero = Bytes::from_static(b"\0");
        let all = vec![ReadableRange {
            key: zero.clone(),
            range_end: zero,
        }];
        let denied = match self.probe(&all).await {
            Err(error) if error.kind == ErrorKind::Denied => error,
            probed => return probed.map(|()| all),
        };
        let user = match &self.options().credentials {
            Some(credentials) => credentials.user.clone(),
            None => self.options().tls.common_name().ok_or(denied)?,
        };
        let roles = match self.user_roles(&user).await {
            // The user of a certificate may have been deleted.
            Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
            roles => roles?,
        };
        let mut readable = Vec::new();
        for role in roles {
            let permissions = match self.role_permissions(&role).await {
                // The role has just been revoked or deleted, which does not affect the others.
                Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::NotFound) => continue,
                permissions => permissions?,
            };
            for permission in permissions {
                if permission.access != Access::Write {
                    readable.push(ReadableRange {
                        key: permission.key,
                        range_end: permission.range_end,
                    });
                }
            }
        }
        Ok(readable)
    }

    /// Fails unless all ranges are readable. A server also checks the branch that it does not execute.
    async fn probe(&self, ranges: &[ReadableRange]) -> Result<()> {
        for ranges in ranges.chunks(MAX_PROBED_RANGES) {
            let reads = ranges.iter().map(|range| pb::RequestOp {
                request: Some(pb::request_op::Request::RequestRange(pb::RangeRequest {
                    key: range.key.clone().max(Bytes::from_static(b"\0")),
                    range_end: range.range_end.clone(),
                    serializable: true,
                    ..Default::default()
                })),
            });
            let request = pb::TxnRequest {
                failure: reads.collect(),
                ..Default::default()
            };
            send!(self, Call::read("permission check", b""), KvClient, txn, request).await?;
        }
        Ok(())
    }
}
