//! Lets service discovery read and write the store with the rights of the client that it serves.
//!
//! Discovery makes ordinary gRPC calls, which stay inside this process but pass the same checks as those from outside.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_discovery::{Allowed, Caller};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use tonic::body::Body;
use tonic::codegen::http::header::{AUTHORIZATION, CONTENT_TYPE, TE};
use tonic::codegen::http::{HeaderMap, HeaderValue, Request, Uri};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status};

use super::HostServices;
use super::permissions::{CallerHash, PermittedKeys};
use crate::admission::{self, ROLES, TOKEN};
use crate::framing::HEAD_BYTES;
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;
use crate::role::Role;
use crate::rpc;

impl HostServices {
    /// Makes a unary call as if it had arrived from `peer` at the host's socket.
    pub(super) async fn call_as(
        &self,
        peer: &Arc<Peer>,
        headers: HeaderMap,
        path: &'static str,
        request: &[u8],
    ) -> Result<Bytes, Status> {
        let length = u32::try_from(request.len())
            .map_err(|_| Status::resource_exhausted("the request is too large"))?;
        // A gRPC message follows a byte that says whether it is compressed, and its length.
        let body = Full::new(Bytes::from([&[0], &length.to_be_bytes()[..], request].concat()));
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = Uri::from_static(path);
        head.headers = headers;
        // An agent forwards the headers as they are, and etcd requires these.
        head.headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        head.headers.insert(TE, HeaderValue::from_static("trailers"));

        let response = self
            .server
            .call(rpc::row_of(path), &mut head, Body::new(body), peer)
            .await;
        check_status(response.headers())?;
        let whole = response.into_body().collect().await?;
        if let Some(trailers) = whole.trailers() {
            check_status(trailers)?;
        }

        let message = whole.to_bytes();
        if message.len() < HEAD_BYTES {
            return Err(Status::internal("the response has no message"));
        }
        Ok(message.slice(HEAD_BYTES..))
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    // Reading a status copies all headers, which the usual success does not need.
    if headers.get(Status::GRPC_STATUS).is_none_or(|code| code == "0") {
        return Ok(());
    }
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}

/// A process on the host's socket, for one of its calls.
pub(super) struct Process {
    host: Arc<HostServices>,
    peer: Arc<Peer>,
    /// The metadata that decides about its rights.
    credentials: HeaderMap,
}

impl Process {
    pub fn new(host: Arc<HostServices>, peer: Arc<Peer>, headers: &HeaderMap) -> Process {
        let mut credentials = HeaderMap::new();
        for name in [TOKEN, AUTHORIZATION, ROLES] {
            for value in headers.get_all(&name) {
                credentials.append(&name, value.clone());
            }
        }
        Process {
            host,
            peer,
            credentials,
        }
    }

    /// Returns whether a token decides about its rights. Members ignore tokens while authentication is off.
    pub fn is_logged_in(&self) -> bool {
        admission::token(&self.credentials).is_some() && self.host.role.is_auth_enabled() != Some(false)
    }

    async fn keys(&self) -> Result<Arc<PermittedKeys>, Status> {
        let hash = CallerHash::of(&self.peer.local, &self.credentials);
        self.host.permissions.of(hash, self).await
    }
}

impl Caller for Process {
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>> {
        let headers = self.credentials.clone();
        async move { self.host.call_as(&self.peer, headers, path, &request).await }.boxed()
    }

    fn readable(&self) -> BoxFuture<'_, Allowed> {
        Box::pin(async move {
            if self.is_unrestricted() {
                return Ok(None);
            }
            Ok(Some(self.keys().await?.readable.clone()))
        })
    }

    fn writable(&self) -> BoxFuture<'_, Allowed> {
        Box::pin(async move {
            if self.is_unrestricted() {
                return Ok(None);
            }
            Ok(Some(self.keys().await?.writable.clone()))
        })
    }

    fn is_unrestricted(&self) -> bool {
        let has_rights_of_host = match (&self.peer.local, &self.host.role) {
            (Some(LocalAccess::Owner), _) | (Some(LocalAccess::Group), Role::Agent(_)) => true,
            (Some(LocalAccess::Group), role) => role.is_auth_enabled() == Some(false),
            _ => false,
        };
        has_rights_of_host && !self.is_logged_in() && !self.credentials.contains_key(ROLES)
    }
}
