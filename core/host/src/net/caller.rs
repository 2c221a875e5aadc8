//! Extracts the caller's identity from a request.
//!
//! A [`Caller`] accompanies each command from the service into the log. A member's `admission` adds the
//! authenticated user to it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::errors::ClosedReason;
use cfgstore_store::Caller;
use tokio::sync::Semaphore;
use tonic::codegen::http::{HeaderMap, HeaderName};

use crate::host::handover::Handover;
use crate::host::hold::Origin;
use crate::host::mirror::Reads;
use crate::host::rules::LocalAccess;
use crate::net::budget::ConnectionBytes;

/// Metadata key for the client's self-reported name. The server does not verify it.
const CLIENT_NAME: HeaderName = HeaderName::from_static("cfgstore-client-name");

/// Metadata key for the client's comment on a write.
const COMMENT: HeaderName = HeaderName::from_static("cfgstore-comment");

/// Maximum length of a client name, which is written to the log with every change.
const MAX_CLIENT_NAME_BYTES: usize = 128;

const MAX_COMMENT_BYTES: usize = 1_024;

/// State shared by all calls on one connection.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The remote address, or the user id of a local process.
    pub address: Option<Arc<str>>,
    /// The common name of the client's verified certificate. Set only with `--client-cert-auth`.
    pub common_name: Option<Arc<str>>,
    pub(crate) is_tls: bool,
    /// Whether the client is on this host, at any of the unix sockets.
    pub is_unix: bool,
    /// What the client is known to read of the host's mirror, and so what its writes wait for.
    pub reads: Reads,
    /// Whether the connection arrived at a socket that is bound to a loopback address.
    pub(crate) is_loopback_port: bool,
    /// Whether the client has reached a port without a verified certificate. It may still log in.
    pub is_anonymous: bool,
    /// The streams that the client's address may still open, or `None` without a limit.
    pub streams: Option<Arc<Semaphore>>,
    /// The access of a process on the host's socket. `None` for all other listeners.
    pub local: Option<LocalAccess>,
    /// Whether the client runs in the process that embeds this member.
    pub is_own_process: bool,
    /// Whether the server itself calls, to keep a lock of its predecessor.
    pub(crate) is_adopter: bool,
    /// Size of the watch events that the client has not read yet.
    pub waiting: Arc<WaitingBytes>,
    /// Memory used by the connection's requests.
    pub requests: Arc<ConnectionBytes>,
    /// Memory used by the connection's large responses.
    pub responses: Arc<ConnectionBytes>,
    /// The pages of `/metrics` that the client has not read yet.
    pub(crate) pages: UnreadPages,
}

impl Peer {
    /// Returns why this client is refused whenever authentication is off, or `None` if it is served.
    pub fn closed_reason(&self, config: &HostConfig) -> Option<ClosedReason> {
        // The clients of the ports for Consul's API and DNS also get a `local`, with the rights that they have despite
        // any access rules. So that alone does not prove that a call has come through the socket.
        let is_on_host_socket = self.is_unix && self.local.is_some();
        if config.secure && !is_on_host_socket {
            return Some(ClosedReason::Secure);
        }
        if !self.is_anonymous {
            return None;
        }
        if config.has_access_rules && self.local.is_none() {
            return Some(ClosedReason::AccessRules);
        }
        if !self.is_loopback_port && !config.allow_anonymous {
            return Some(ClosedReason::BeyondLoopback);
        }
        None
    }

    /// Describes the client of a lock's stream. A token takes the place of its rule.
    pub fn as_holder(&self, handover: &Arc<Handover>, has_token: bool) -> Origin {
        Origin {
            handover: handover.clone(),
            is_adopter: self.is_adopter,
            rule: match &self.local {
                Some(LocalAccess::Rule(rule)) if !has_token => Some(rule.name.clone()),
                _ => None,
            },
        }
    }
}

/// The size of the queued watch events of one connection or one member.
#[derive(Debug, Default)]
pub struct WaitingBytes(pub AtomicUsize);

pub(crate) const MAX_UNREAD_PAGES: usize = 4;

/// Limits the pages that one connection has requested but not read, because HTTP/2 allows thousands. A limit
/// for the whole process would let one client lock out all others.
#[derive(Clone, Debug)]
pub(crate) struct UnreadPages(pub Arc<Semaphore>);

impl Default for UnreadPages {
    fn default() -> UnreadPages {
        UnreadPages(Arc::new(Semaphore::new(MAX_UNREAD_PAGES)))
    }
}

/// Returns what is known about a caller before authentication.
pub fn anonymous(headers: &HeaderMap, peer: &Peer) -> Caller {
    let header = |name, max_bytes| text(headers.get::<HeaderName>(name)?.as_bytes(), max_bytes);
    Caller {
        client: header(CLIENT_NAME, MAX_CLIENT_NAME_BYTES),
        address: peer.address.as_deref().map(str::to_owned),
        comment: header(COMMENT, MAX_COMMENT_BYTES),
        is_anonymous: peer.is_anonymous && peer.local.is_none(),
        ..Caller::default()
    }
}

/// Reads a percent-encoded metadata value. An overlong value is ignored, because a truncated name could be
/// mistaken for another client's.
pub fn text(value: &[u8], max_bytes: usize) -> Option<String> {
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
