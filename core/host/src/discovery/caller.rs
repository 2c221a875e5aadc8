//! Lets service discovery read and write the store with the rights of the client that it serves.
//!
//! Discovery makes ordinary gRPC calls, which stay inside this process but pass the same checks as those from outside.
//! [`HostServices::call_as`] makes such a call, and [`LocalCaller`] represents a client on the host's unix socket.
//!
//! This server is a *member* of the cluster, which checks permissions itself, or an *agent*, which forwards calls to
//! the members under its own login.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_discovery::{AllowedKeys, Caller};
use cfgstore_server_base::framing::HEAD_BYTES;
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
use crate::grpc::credentials::{ROLES, TOKEN, token};
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;
use crate::role::Role;
use crate::rpc;

/// The answer of [`Caller::readable`] and [`Caller::writable`] for a client with all rights of the host. `None` means
/// that no list of keys restricts the client.
pub(super) const ALL_KEYS_OF_HOST: AllowedKeys = Ok(None);

impl HostServices {
    /// Makes a unary gRPC call as if it had arrived from `peer` at the host's socket. `request` and the result are
    /// encoded messages without gRPC's frame.
    pub(super) async fn call_as(
        &self,
        peer: &Arc<Peer>,
        headers: HeaderMap,
        path: &'static str,
        request: &[u8],
    ) -> Result<Bytes, Status> {
        let length = u32::try_from(request.len())
            .map_err(|_| Status::resource_exhausted("the request is too large"))?;
        // gRPC's frame is one byte that says whether the message is compressed (0 for no), and the message's length.
        let body = Full::new(Bytes::from([&[0], &length.to_be_bytes()[..], request].concat()));
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = Uri::from_static(path);
        head.headers = headers;
        // An agent forwards the headers as they are, and etcd requires these.
        head.headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        head.headers.insert(TE, HeaderValue::from_static("trailers"));

        // The server identifies a method by its index in the table of all RPCs.
        let rpc_index = rpc::row_of(path);
        let response = self
            .inner_server
            .call(rpc_index, &mut head, Body::new(body), peer)
            .await;

        // gRPC reports an error in the headers, or in the trailers after the body.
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

/// Fails if the headers or trailers of a response carry a gRPC error.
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

/// The local process that has made one call of discovery on the host's socket.
pub(super) struct LocalCaller {
    host: Arc<HostServices>,
    peer: Arc<Peer>,
    /// The headers of the call that decide about its rights: a token, or a list of roles to which it limits itself.
    credentials: HeaderMap,
}

impl LocalCaller {
    /// Creates the caller of a request, and keeps only those of its `headers` that are credentials.
    pub fn new(host: Arc<HostServices>, peer: Arc<Peer>, headers: &HeaderMap) -> LocalCaller {
        let mut credentials = HeaderMap::new();
        for name in [TOKEN, AUTHORIZATION, ROLES] {
            for value in headers.get_all(&name) {
                credentials.append(&name, value.clone());
            }
        }
        LocalCaller {
            host,
            peer,
            credentials,
        }
    }

    /// Returns whether the caller has sent a token that decides about its rights. Members ignore tokens while
    /// authentication is off.
    pub fn is_logged_in(&self) -> bool {
        // `is_auth_enabled` is `None` on an agent that has not reached a member yet. The token counts in that case.
        let is_auth_known_to_be_off = || self.host.role.is_auth_enabled() == Some(false);
        token(&self.credentials).is_some() && !is_auth_known_to_be_off()
    }

    /// Returns the keys that the caller may read and write, from the cache or else from the members.
    async fn permitted_keys(&self) -> Result<Arc<PermittedKeys>, Status> {
        let hash = CallerHash::of(&self.peer.local, &self.credentials);
        self.host.permissions.get_or_fetch(hash, self).await
    }
}

impl Caller for LocalCaller {
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>> {
        let headers = self.credentials.clone();
        async move { self.host.call_as(&self.peer, headers, path, &request).await }.boxed()
    }

    fn readable(&self) -> BoxFuture<'_, AllowedKeys> {
        Box::pin(async move {
            if self.is_unrestricted() {
                return ALL_KEYS_OF_HOST;
            }
            Ok(Some(self.permitted_keys().await?.readable.clone()))
        })
    }

    fn writable(&self) -> BoxFuture<'_, AllowedKeys> {
        Box::pin(async move {
            if self.is_unrestricted() {
                return ALL_KEYS_OF_HOST;
            }
            Ok(Some(self.permitted_keys().await?.writable.clone()))
        })
    }

    /// Returns whether the caller has all rights of the host, so that no member needs to be asked for its permissions.
    fn is_unrestricted(&self) -> bool {
        let has_rights_of_host = match (&self.peer.local, &self.host.role) {
            // An owner runs as root or as the server's user. `Group` is any other process on a host without access
            // rules, and an agent lends it its own login.
            (Some(LocalAccess::Owner), _) | (Some(LocalAccess::Group), Role::Agent(_)) => true,
            // On a member, such a process has the host's rights only while authentication is off.
            (Some(LocalAccess::Group), role) => role.is_auth_enabled() == Some(false),
            // An access rule limits the process, no rule admits it, or it is not on the host's socket.
            _ => false,
        };
        // A process that sends a token or a list of roles gives up the host's rights, and gets those of the token or
        // the roles.
        has_rights_of_host && !self.is_logged_in() && !self.credentials.contains_key(ROLES)
    }
}
