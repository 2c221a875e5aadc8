//! The token that a server returns for a login, and that the client then sends in a header of each call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tonic::codegen::http::{HeaderMap, HeaderValue};

pub(crate) const TOKEN_HEADER: &str = "token";

/// Returns whether request headers contain a token, under either of its names.
pub(crate) fn has_token(headers: &HeaderMap) -> bool {
    headers.contains_key(TOKEN_HEADER) || headers.contains_key("authorization")
}

/// The result of one login.
pub(crate) struct LoginToken {
    /// `None` for etcd 3.4 while authentication is off, because it then rejects every token.
    pub header: Option<HeaderValue>,
    /// Set once a server has refused the token, as after it has expired.
    pub rejected: AtomicBool,
}

impl LoginToken {
    pub fn new(header: Option<HeaderValue>) -> Arc<LoginToken> {
        let rejected = AtomicBool::new(false);
        Arc::new(LoginToken { header, rejected })
    }

    /// Makes the next call log in again, unless the token has been replaced already.
    pub fn reject(&self) {
        self.rejected.store(true, Ordering::Relaxed);
    }
}
