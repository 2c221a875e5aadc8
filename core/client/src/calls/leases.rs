//! Lease administration.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::lease_client::LeaseClient;
use tonic::{Response, Status};

use crate::client::Client;
use crate::data::txn::ttl_secs;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, on, send};
use crate::transport::connection::Connection;

/// The state of a lease.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaseTime {
    /// Remaining time to live.
    pub remaining: Duration,
    /// Time to live that was granted.
    pub granted: Duration,
    /// Full names of the attached keys. The client's prefix is not applied.
    pub keys: Vec<Bytes>,
}

/// Negative numbers stand for a lease that does not exist.
fn seconds(ttl: i64) -> Option<Duration> {
    u64::try_from(ttl).ok().map(Duration::from_secs)
}

impl Client {
    /// Grants a lease with the given id, or with a server-chosen id if `id` is 0. Returns the id and the
    /// granted time to live. Fails with [`ErrorKind::Conflict`](crate::ErrorKind::Conflict) if the id is in
    /// use.
    pub async fn lease_grant_as(&self, id: i64, ttl: Duration) -> Result<(i64, Duration)> {
        self.grant_for(Call::write("lease grant", b""), id, ttl).await
    }

    pub(crate) async fn grant_for(&self, call: Call<'_>, id: i64, ttl: Duration) -> Result<(i64, Duration)> {
        let request = pb::LeaseGrantRequest {
            ttl: ttl_secs(ttl),
            id,
        };
        let response = send!(self, call, LeaseClient, lease_grant, request).await?;
        Ok((response.id, seconds(response.ttl).unwrap_or_default()))
    }

    /// Returns the state of a lease, or `None` if it does not exist. Includes the attached keys if `keys` is
    /// true.
    pub async fn lease_time(&self, id: i64, keys: bool) -> Result<Option<LeaseTime>> {
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        let call = Call::read("lease timetolive", b"");
        let response = send!(self, call, LeaseClient, lease_time_to_live, request).await?;
        Ok(seconds(response.ttl).map(|remaining| LeaseTime {
            remaining,
            granted: seconds(response.granted_ttl).unwrap_or_default(),
            keys: response.keys,
        }))
    }

    /// Lists the ids of all leases.
    pub async fn leases(&self) -> Result<Vec<i64>> {
        let call = Call::read("lease list", b"");
        let response = send!(self, call, LeaseClient, lease_leases, pb::LeaseLeasesRequest {}).await?;
        Ok(response.leases.into_iter().map(|lease| lease.id).collect())
    }

    /// Renews a lease and returns its new time to live, or `None` if it does not exist.
    pub async fn lease_renew(&self, id: i64) -> Result<Option<Duration>> {
        let call = Call::read("lease keep-alive", b"");
        let response = self.call(call, |connection| renew(connection, id)).await?;
        Ok(seconds(response.ttl).filter(|ttl| !ttl.is_zero()))
    }

    /// Grants a lease that expires after `ttl` unless renewed, and returns its id. Servers enforce a minimum
    /// `ttl`.
    pub async fn lease_grant(&self, ttl: Duration) -> Result<i64> {
        Ok(self.lease_grant_as(0, ttl).await?.0)
    }

    /// Revokes a lease and deletes its keys. An unknown lease is not an error.
    pub async fn lease_revoke(&self, id: i64) -> Result<()> {
        self.end_lease(id).await.map(drop)
    }

    /// Like [`Client::lease_revoke`], and returns whether the lease still existed.
    pub(crate) async fn end_lease(&self, id: i64) -> Result<bool> {
        let request = pb::LeaseRevokeRequest { id };
        let call = Call::write("lease revoke", b"");
        let revoked = send!(self, call, LeaseClient, lease_revoke, request).await;
        match revoked {
            Err(error) if error.kind != ErrorKind::NotFound => Err(error),
            revoked => Ok(revoked.is_ok()),
        }
    }
}

/// Sends one keep-alive request, without retrying.
pub(crate) async fn renew(
    connection: Connection,
    id: i64,
) -> std::result::Result<Response<pb::LeaseKeepAliveResponse>, Status> {
    let request = pb::LeaseKeepAliveRequest { id };
    let mut service = on!(LeaseClient, connection);
    let mut responses = service.lease_keep_alive(tokio_stream::once(request)).await?;
    let response = responses.get_mut().message().await?;
    response
        .map(Response::new)
        .ok_or_else(|| Status::unavailable("the stream ended"))
}
