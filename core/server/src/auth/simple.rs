//! Simple tokens: claims with an HMAC under the cluster's token secret.
//!
//! Every member can verify them, so a login writes no log entry and survives restarts and leader changes.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::hmac;

use super::tokens::Claims;

/// Separates the user from the name of a person. It is not UTF-8, so no name contains it.
const BEFORE_PERSON: u8 = 0xff;

pub(super) fn sign(secret: &[u8], claims: &Claims) -> String {
    let numbers = [claims.auth_revision, claims.expires_unix_ms].map(u64::to_le_bytes);
    let mut message = [numbers.as_flattened(), claims.user.as_bytes()].concat();
    if let Some(person) = &claims.person {
        message.push(BEFORE_PERSON);
        message.extend(person.as_bytes());
    }
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), &message);
    format!("{}.{}", BASE64.encode(tag), BASE64.encode(message))
}

/// Returns the claims of an authentic token, which may have expired.
pub(super) fn verify(secret: &[u8], token: &str) -> Option<Claims> {
    let (tag, message) = token.split_once('.')?;
    let (tag, message) = (BASE64.decode(tag).ok()?, BASE64.decode(message).ok()?);
    hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, secret), &message, &tag).ok()?;
    let (auth_revision, rest) = message.split_first_chunk()?;
    let (expires_unix_ms, names) = rest.split_first_chunk()?;
    let mut names = names
        .splitn(2, |byte| *byte == BEFORE_PERSON)
        .map(|name| String::from_utf8(name.to_vec()));
    Some(Claims {
        user: names.next()?.ok()?,
        person: names.next().transpose().ok()?,
        auth_revision: u64::from_le_bytes(*auth_revision),
        expires_unix_ms: u64::from_le_bytes(*expires_unix_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_invalidates_a_token() {
        let claims = Claims {
            user: "jürgen.b".to_owned(),
            auth_revision: 7,
            expires_unix_ms: 9,
            person: Some("Jürgen B".to_owned()),
        };
        let token = sign(b"secret", &claims);
        assert_eq!(verify(b"secret", &token), Some(claims));
        assert_eq!(verify(b"other", &token), None);
        for (at, letter) in token.char_indices() {
            let mut changed = token.clone();
            changed.replace_range(at..=at, if letter == 'A' { "B" } else { "A" });
            assert_eq!(verify(b"secret", &changed), None);
            assert_eq!(verify(b"secret", &token[..at]), None);
        }
    }
}
