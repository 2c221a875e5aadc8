//! Refuses servers that are older than the previous release. They silently ignore the fields of a request that they do
//! not know, such as a part of a protection rule.
//!
//! A connection asks for its server's version once, before the first of cfgstore's own calls. etcd's calls, locks and
//! expiring keys mean the same at every server, so they never wait for that. An agent checks each member as it connects.

use std::error::Error as _;
use std::task::{Context, Poll};

use cfgstore_common::version::{OLDEST_SUPPORTED_VERSION, is_too_old};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use futures_util::future::{BoxFuture, Either, ErrInto};
use futures_util::{FutureExt, TryFutureExt};
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};
use tower::Service;

use crate::transport::call::on;
use crate::transport::connection::{Connection, Sending};
use crate::transport::refusal::{TransportError, root_cause};

/// The starts of the paths that need no check. The last is the read that tells etcd from cfgstore.
const UNCHECKED_PATHS: [&str; 6] = [
    "/cfgstore.v1.Agent/",
    "/cfgstore.v1.ExpiringKeys/",
    "/cfgstore.v1.Locks/",
    "/cfgstore.v1.Names/",
    "/cfgstore.v1.Services/",
    "/cfgstore.v1.History/ListRetention",
];

fn needs_check(path: &str) -> bool {
    let is_own_call = path.starts_with("/cfgstore.v1.") || path.starts_with("/v3/");
    is_own_call && !UNCHECKED_PATHS.iter().any(|start| path.starts_with(start))
}

/// Fails with [`ErrorCode::VersionTooOld`] if the server is too old, or if the connection breaks.
pub(crate) async fn check(connection: &Connection) -> Result<(), Status> {
    if connection.has_checked_version() {
        return Ok(());
    }
    match server_version(connection).await {
        Ok(Some(version)) if is_too_old(&version) => {
            let message = cause!("cfgstore: the server runs version {version}, but {OLDEST_SUPPORTED_VERSION} or later is needed").hint(
                format!("upgrade and restart cfgstored; a cluster must go through {OLDEST_SUPPORTED_VERSION} first"),
            );
            Err(ErrorCode::VersionTooOld.attach(message.into_status(Code::FailedPrecondition)))
        }
        Ok(_) => {
            connection.set_version_checked();
            Ok(())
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

/// Returns the server's version, or `None` for etcd.
async fn server_version(connection: &Connection) -> Result<Option<String>, Status> {
    let request = pb::StatusRequest { only_version: true };
    match on!(AgentClient, connection.clone()).status(request).await {
        Ok(response) => Ok(Some(response.into_inner().version)),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(status),
    }
}

/// The generated gRPC clients send their requests through this.
impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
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
