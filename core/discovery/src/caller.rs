//! The traits through which service discovery and its protocols (DNS and Consul's API) authenticate a client and learn
//! which keys it may use. The server implements both, so that these crates need not depend on it.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_mirror::KeyRanges;
use futures_util::future::BoxFuture;
use tonic::Status;

/// The keys that a client may use. `None` stands for all that the host itself may use.
pub type AllowedKeys = Result<Option<Arc<KeyRanges>>, Status>;

/// One client of the host's server.
pub trait Caller: Send + Sync {
    /// Makes a unary gRPC call with the client's rights. Both messages are encoded, and have no frame.
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>>;

    /// Returns the keys that the client may read. During an outage, these are the last known ones.
    fn readable(&self) -> BoxFuture<'_, AllowedKeys>;

    /// Returns the keys that the client may write. During an outage, these are the last known ones.
    fn writable(&self) -> BoxFuture<'_, AllowedKeys>;

    /// Returns whether the client has all rights of the host, so that no member needs to be asked about it.
    fn is_unrestricted(&self) -> bool;
}

/// Authenticates the clients of a network port, which have no unix user.
pub trait PortAuthenticator: Send + Sync {
    /// Authenticates a token, which is `USER:PASSWORD` or the result of a login. `None` is an anonymous client. Fails
    /// with `Unauthenticated` for a wrong token, and with `PermissionDenied` if anonymous clients have no rights.
    fn admit<'a>(&'a self, token: Option<&'a str>) -> BoxFuture<'a, Result<Arc<dyn Caller>, Status>>;

    /// Returns the store's present revision, if this process is its only member. A serializable read is then
    /// linearizable, and much cheaper.
    fn applied_revision(&self) -> Option<i64>;
}
