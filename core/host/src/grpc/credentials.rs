//! The metadata with which a call says who makes it.

use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, HeaderName};

/// Metadata key for the token.
pub(crate) const TOKEN: HeaderName = HeaderName::from_static("token");
/// Metadata key that restricts a call to some of its user's roles (comma-separated, each percent-encoded).
pub const ROLES: HeaderName = HeaderName::from_static("cfgstore-roles");
/// Metadata key that names the local process for which an agent makes a call (percent-encoded).
pub const LOCAL_USER: HeaderName = HeaderName::from_static("cfgstore-local-user");

/// Returns the token of a request. A token that is not text counts as an invalid one, not as absent.
#[inline]
pub fn token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION))?;
    let token = value.to_str().unwrap_or_default();
    Some(token.strip_prefix("Bearer ").unwrap_or(token))
}
