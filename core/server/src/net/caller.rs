//! Extracts the caller's identity from a request.
//!
//! A [`Caller`] accompanies each command from the service into the log. [`crate::auth`] adds the
//! authenticated user to it.

use std::sync::Arc;

use cfgstore_store::Caller;
use tokio::sync::Semaphore;
use tonic::codegen::http::{HeaderMap, HeaderName};

use crate::grpc::Request;
use crate::host::rules::LocalAccess;
use crate::http::UnreadPages;
use crate::net::budget::ConnectionBytes;
use crate::watch::WaitingBytes;

/// Metadata key for the client's self-reported name. The server does not verify it.
pub(crate) const CLIENT_NAME: HeaderName = HeaderName::from_static("cfgstore-client-name");

/// Metadata key for the client's comment on a write.
pub(crate) const COMMENT: HeaderName = HeaderName::from_static("cfgstore-comment");

/// Maximum length of a client name, which is written to the log with every change.
const MAX_CLIENT_NAME_BYTES: usize = 128;

const MAX_COMMENT_BYTES: usize = 1_024;

/// State shared by all calls on one connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peer {
    /// The remote address, or the user id of a local process.
    pub address: Option<Arc<str>>,
    /// The common name of the client's verified certificate. Set only with `--client-cert-auth`.
    pub common_name: Option<Arc<str>>,
    pub is_tls: bool,
    /// Whether the connection arrived at a socket that is bound to a loopback address.
    pub is_loopback_port: bool,
    /// The streams that the client's address may still open, or `None` without a limit.
    pub streams: Option<Arc<Semaphore>>,
    /// The access of a process on the host's socket. `None` for all other listeners.
    pub local: Option<LocalAccess>,
    /// Whether the client runs in the process that embeds this member.
    pub is_own_process: bool,
    /// Size of the watch events that the client has not read yet.
    pub waiting: Arc<WaitingBytes>,
    /// Memory used by the connection's requests.
    pub requests: Arc<ConnectionBytes>,
    /// Memory used by the connection's large responses.
    pub responses: Arc<ConnectionBytes>,
    /// The pages of `/metrics` that the client has not read yet.
    pub pages: UnreadPages,
}

/// Returns the caller that the gate established for a request.
pub(crate) fn of<T>(request: &Request<T>) -> Caller {
    request.call.caller.clone()
}

/// Returns what is known about a caller before authentication.
pub(crate) fn anonymous(headers: &HeaderMap, peer: &Peer) -> Caller {
    let header = |name, max_bytes| text(headers.get::<HeaderName>(name)?.as_bytes(), max_bytes);
    Caller {
        client: header(CLIENT_NAME, MAX_CLIENT_NAME_BYTES),
        address: peer.address.as_deref().map(str::to_owned),
        comment: header(COMMENT, MAX_COMMENT_BYTES),
        ..Caller::default()
    }
}

/// Reads a percent-encoded metadata value. An overlong value is ignored, because a truncated name could be
/// mistaken for another client's.
pub(crate) fn text(value: &[u8], max_bytes: usize) -> Option<String> {
    let decoded = percent_encoding::percent_decode(value).decode_utf8().ok()?;
    let fits = !decoded.is_empty() && decoded.len() <= max_bytes && !decoded.chars().any(char::is_control);
    fits.then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: HeaderName, value: &str) -> Caller {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        anonymous(&headers, &Peer::default())
    }

    #[test]
    fn only_valid_client_names_are_accepted() {
        assert_eq!(with(CLIENT_NAME, "php-fpm").client.as_deref(), Some("php-fpm"));
        let encoded = with(CLIENT_NAME, "J%C3%BCrgen 100%");
        assert_eq!(encoded.client.as_deref(), Some("Jürgen 100%"));
        for bad in ["n".repeat(129).as_str(), "%FF", "a%0Ab"] {
            assert_eq!(with(CLIENT_NAME, bad), Caller::default());
        }
    }

    #[test]
    fn the_comment_and_address_are_recorded() {
        let commented = with(COMMENT, "move to db1");
        assert_eq!(commented.comment.as_deref(), Some("move to db1"));
        let peer = Peer {
            address: Some("unix:uid=33".into()),
            ..Peer::default()
        };
        assert_eq!(
            anonymous(&HeaderMap::new(), &peer).address.as_deref(),
            Some("unix:uid=33")
        );
    }
}
