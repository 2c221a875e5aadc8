//! JSON Web Tokens with etcd's claims: `username`, `revision` and `exp`.
//!
//! A token from single sign-on has `cfgstore_person` instead of `username`.

mod keys;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::Deserialize;
use serde_json::json;

use super::settings::DEFAULT_TOKEN_TTL;
use super::tokens::Claims;
use crate::duration;
use keys::Keys;

/// The algorithm, keys and lifetime of JSON Web Tokens. [`TokenKind::parse`](crate::TokenKind::parse) creates
/// it.
#[derive(Clone)]
pub struct Jwt {
    method: String,
    keys: Arc<Keys>,
    pub(super) ttl: Duration,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

/// Other issuers may write any number with a fraction. Times are in seconds.
#[derive(Deserialize)]
struct Payload {
    username: Option<String>,
    revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
    /// The user and the name.
    cfgstore_person: Option<(String, String)>,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jwt")
            .field("method", &self.method)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

impl Jwt {
    /// Parses options of the form `name=value`, and reads the key files that they name.
    pub(super) fn load<'a>(options: impl Iterator<Item = &'a str>) -> Result<Jwt, String> {
        let mut values = HashMap::new();
        for option in options {
            let Some((name @ ("sign-method" | "pub-key" | "priv-key" | "ttl"), value)) =
                option.split_once('=')
            else {
                return Err(format!(
                    "{option:?} is not an option; use sign-method=, pub-key=, priv-key= or ttl="
                ));
            };
            if !value.is_empty() && values.insert(name, value).is_some() {
                return Err(format!("{name} is given twice"));
            }
        }
        let file = |name: &str| {
            let read =
                |path| std::fs::read(path).map_err(|error| format!("cannot read {name} {path}: {error}"));
            values.get(name).map(read).transpose()
        };
        let method = values.get("sign-method").copied().unwrap_or_default();
        let keys = Keys::parse(method, file("pub-key")?.as_deref(), file("priv-key")?.as_deref())?;
        Ok(Jwt {
            method: method.to_owned(),
            keys: Arc::new(keys),
            ttl: values
                .get("ttl")
                .copied()
                .map_or(Ok(DEFAULT_TOKEN_TTL), duration::parse)?,
        })
    }

    /// Returns a token, or `None` without a private key.
    pub(super) fn sign(&self, claims: &Claims) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let exp = claims.expires_unix_ms.div_ceil(1_000);
        let (user, revision) = (&claims.user, claims.auth_revision);
        let payload = match &claims.person {
            None => json!({ "username": user, "revision": revision, "exp": exp }),
            Some(name) => json!({ "cfgstore_person": [user, name], "revision": revision, "exp": exp }),
        };
        let message = [header, payload]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = BASE64.encode(self.keys.sign(message.as_bytes())?);
        Some(format!("{message}.{signature}"))
    }

    /// Returns the claims of an authentic token, which may have expired. The configured algorithm is used,
    /// never the one that the token names.
    pub(super) fn verify(&self, token: &str, now_unix_ms: u64) -> Option<Claims> {
        let (message, signature) = token.rsplit_once('.')?;
        if !self
            .keys
            .verify(message.as_bytes(), &BASE64.decode(signature).ok()?)
        {
            return None;
        }
        let (header, payload) = message.split_once('.')?;
        let header: Header = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
        let payload: Payload = serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()?;
        let in_ms = |secs: f64| (secs * 1_000.0) as u64;
        let has_begun = payload.nbf.map_or(0, in_ms) <= now_unix_ms;
        let (user, person) = match payload.cfgstore_person {
            Some((user, name)) => (user, Some(name)),
            None => (payload.username?, None),
        };
        (header.alg == self.method && has_begun).then_some(Claims {
            user,
            auth_revision: payload.revision as u64,
            expires_unix_ms: payload.exp.map_or(u64::MAX, in_ms),
            person,
        })
    }
}
