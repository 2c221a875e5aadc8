//! Refuses servers that are older than the previous release. They silently ignore the fields of a request that they do
//! not know, such as a part of a protection rule.
//!
//! A connection asks for its server's version once, before the first of cfgstore's own calls. etcd's calls, locks and
//! expiring keys mean the same at every server, so they never wait for that. An agent checks each member as it connects.

use std::error::Error as _;
use std::task::{Context, Poll};

use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::cfgstore::v1::keys_client::KeysClient;
use futures_util::future::{BoxFuture, Either, ErrInto};
use futures_util::{FutureExt, TryFutureExt};
use hyper::body::Incoming;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};
use tower::Service;

use crate::transport::call::on;
use crate::transport::connection::{Connection, Sending};
use crate::transport::etcd;
use crate::transport::refusal::{TransportError, root_cause};

/// The oldest release whose members, agents and clients work together with this one.
pub const OLDEST_SUPPORTED_VERSION: &str = "0.6.0";

/// The starts of the paths that need no check. The last two are reads that the check itself makes.
const UNCHECKED_PATHS: [&str; 6] = [
    "/cfgstore.v1.Agent/",
    "/cfgstore.v1.ExpiringKeys/",
    "/cfgstore.v1.Locks/",
    "/cfgstore.v1.Services/",
    "/cfgstore.v1.History/ListRetention",
    "/cfgstore.v1.Keys/Descriptions",
];

/// Returns whether a version such as `0.5.0` precedes [`OLDEST_SUPPORTED_VERSION`]. Any other text does not.
pub fn is_too_old(version: &str) -> bool {
    release_of(version).is_some_and(|release| Some(release) < release_of(OLDEST_SUPPORTED_VERSION))
}

/// Returns the major and the minor number of a version.
fn release_of(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn needs_check(path: &str) -> bool {
    let is_own_call = path.starts_with("/cfgstore.v1.") || path.starts_with("/v3/");
    is_own_call && !UNCHECKED_PATHS.iter().any(|start| path.starts_with(start))
}

/// Fails with [`ErrorCode::VersionTooOld`] if the server is too old, or if the connection breaks.
pub(crate) async fn check(connection: &Connection) -> Result<(), Status> {
    if connection.has_checked_version() {
        return Ok(());
    }
    match find_old_server(connection).await {
        Ok(None) => {
            connection.set_version_checked();
            Ok(())
        }
        Ok(Some(finding)) => {
            let message = cause!("cfgstore: {finding}, but {OLDEST_SUPPORTED_VERSION} or later is needed").hint(
                format!("upgrade and restart cfgstored; a cluster must go through {OLDEST_SUPPORTED_VERSION} first"),
            );
            Err(ErrorCode::VersionTooOld.attach(message.into_status(Code::FailedPrecondition)))
        }
        // Only the connection's own errors have a source. The call that has waited for this check was not sent.
        Err(status) => match status.source() {
            Some(source) => {
                let cause = match source.downcast_ref::<TransportError>() {
                    Some(error) => error.cause.clone(),
                    None => root_cause(source),
                };
                Err(Status::from_error(Box::new(TransportError {
                    sent: false,
                    cause,
                })))
            }
            // A server that refuses even this, as when it stops, tells the call itself why.
            None => Ok(()),
        },
    }
}

/// Describes the server that is too old, if there is one.
async fn find_old_server(connection: &Connection) -> Result<Option<String>, Status> {
    let request = pb::StatusRequest { only_version: true };
    let version = match on!(AgentClient, connection.clone()).status(request).await {
        Ok(response) => response.into_inner().version,
        // This is etcd.
        Err(status) if status.code() == Code::Unimplemented => return Ok(None),
        Err(status) => return Err(status),
    };
    if is_too_old(&version) {
        return Ok(Some(format!("the server runs version {version}")));
    }

    // Unlike later ones, an agent of 0.6 forwards calls to members of any version.
    let may_hide_members = connection.endpoint().is_unix() && release_of(&version) == Some((0, 6));
    if may_hide_members && precedes_descriptions(connection).await? {
        return Ok(Some("a member runs an earlier version".to_owned()));
    }
    Ok(None)
}

/// Returns whether calls reach a cfgstore member that lacks `Keys/Descriptions`, which came with 0.6.0.
async fn precedes_descriptions(connection: &Connection) -> Result<bool, Status> {
    let request = pb::ListDescriptionsRequest {
        prefix: crate::RESERVED_PREFIX.into(),
    };
    match on!(KeysClient, connection.clone()).descriptions(request).await {
        Ok(_) => Ok(false),
        Err(status) if status.code() == Code::Unimplemented => Ok(!etcd::is_etcd(connection.clone()).await?),
        Err(status) => Err(status),
    }
}

/// The generated gRPC clients send their requests through this.
impl Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = StdError;
    type Future = Either<ErrInto<Sending, StdError>, BoxFuture<'static, Result<Self::Response, StdError>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        // A closed connection is reported by `call`, which knows that nothing was sent.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if self.has_checked_version() || !needs_check(request.uri().path()) {
            return Either::Left(self.send(request).err_into());
        }
        let mut connection = self.clone();
        let checked = async move {
            check(&connection).await?;
            Ok(connection.send(request).await?)
        };
        Either::Right(checked.boxed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        for version in ["0.1.0", "0.5.12", "0.5.0 tonic/0.14"] {
            assert!(is_too_old(version), "{version}");
        }
        for version in [
            "0.6.0",
            "0.10.0",
            "1.0.0",
            env!("CARGO_PKG_VERSION"),
            "",
            "0",
            "x.y",
        ] {
            assert!(!is_too_old(version), "{version}");
        }
    }
}
