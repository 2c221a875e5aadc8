//! Shows what a cluster records about a token, with which a host joins or a user logs in. The secret is not part of it.

use cfgstore_join::pb::TokenInfo;
use serde_json::{Value, json};

use crate::time::utc;

pub fn format_expiry(token: &TokenInfo) -> String {
    utc(token.expires.cast_signed().saturating_mul(1_000))
}

/// Returns who has created a token. A local user is recorded by their uid, which is spelled out for root.
pub fn creator_name(token: &TokenInfo) -> &str {
    match token.creator.as_str() {
        "" => "unknown",
        "unix:uid=0" => "unix:root",
        name => name,
    }
}

pub fn to_json(token: &TokenInfo) -> Value {
    json!({
        "id": token.id,
        "kind": token.kind,
        "user": token.user,
        "roles": token.roles,
        "expires": format_expiry(token),
        "uses": token.uses,
        "max_uses": (token.max_uses > 0).then_some(token.max_uses),
        "creator": (!token.creator.is_empty()).then(|| creator_name(token)),
    })
}
