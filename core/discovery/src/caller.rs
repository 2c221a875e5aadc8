//! What discovery and its protocols need to know of whoever asks. The server implements both traits.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_mirror::KeyRanges;
use futures_util::future::BoxFuture;
use tonic::Status;

/// One client of the host's server.
pub trait Caller: Send + Sync {
    /// Makes a unary gRPC call with the client's rights. Both messages are encoded, and have no frame.
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>>;

    /// Returns the keys that the client may read, or `None` for all that the host may read.
    fn readable(&self) -> BoxFuture<'_, Result<Option<Arc<KeyRanges>>, Status>>;

    /// Returns whether the client has all rights of the host, so that no member needs to be asked about it.
    fn is_unrestricted(&self) -> bool;

    /// Returns a text that two callers share only if they have the same rights, such as the token. The host can then
    /// remember what a member allowed, and accept the client's heartbeats during an outage.
    fn identity(&self) -> Option<String> {
        None
    }
}

/// Identifies the clients of a port, which have no unix user.
pub trait Visitors: Send + Sync {
    /// Returns the caller for a token, which is `USER:PASSWORD` or the result of a login, or for none. Fails with
    /// `Unauthenticated` for a wrong token, and with `PermissionDenied` if strangers have no rights.
    fn admit<'a>(&'a self, token: Option<&'a str>) -> BoxFuture<'a, Result<Arc<dyn Caller>, Status>>;

    /// Returns whether this process is the only voter of its store, and has applied every acknowledged write. A
    /// serializable read is then linearizable, and much cheaper.
    fn is_sole_voter(&self) -> bool;
}
