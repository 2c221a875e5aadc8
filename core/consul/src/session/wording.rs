//! The sentences and HTTP statuses with which the definition of a Consul session is refused.

use hyper::StatusCode;

use super::definition::{InvalidSession, MAX_TEXT_BYTES};
use crate::response::{ApiError, quoted, sanitize};

pub(super) const ONLY_HOST_CHECK: &str =
    "only its host's serfHealth can end a session; give it a TTL instead";

impl From<InvalidSession<'_>> for ApiError {
    fn from(invalid: InvalidSession<'_>) -> ApiError {
        // Consul refuses a wrong TTL or behaviour with status 500.
        let server_error = |text: String| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text);

        match invalid {
            InvalidSession::OtherNode { node, host } => ApiError::bad_request(format!(
                "the node {} is not supported: a session belongs to the host that creates it, which is {}",
                quoted(node),
                quoted(host)
            )),
            InvalidSession::TextTooLong => ApiError::bad_request(format!(
                "the Name and the TTL of a session have at most {MAX_TEXT_BYTES} bytes"
            )),
            InvalidSession::UnknownBehavior(behavior) => {
                server_error(format!("Invalid Behavior setting '{}'", sanitize(behavior)))
            }
            InvalidSession::TtlNotDuration(text) => server_error(format!(
                "Session TTL '{}' invalid: it is not a duration such as 30s",
                sanitize(text)
            )),
            // Keep Consul's wording, because Patroni (a manager of PostgreSQL clusters) matches the first words.
            InvalidSession::TtlOutOfRange(ttl) => server_error(format!(
                "Invalid Session TTL '{}', must be between [10s=24h0m0s]",
                ttl.as_nanos()
            )),
            InvalidSession::UnsupportedCheck(check) => ApiError::bad_request(format!(
                "the check {} is not supported: {ONLY_HOST_CHECK}",
                quoted(check)
            )),
        }
    }
}
