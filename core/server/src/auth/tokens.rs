//! Issues and verifies tokens of the configured kind. Verified tokens are cached, so a call costs one lookup.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_os::now_unix_ms;
use cfgstore_server_base::errors;
use cfgstore_server_base::workers::Workers;
use cfgstore_store::Secret;
use tonic::Status;

use super::recent::Recent;
use super::settings::{AuthSettings, TokenKind};
use super::simple;

const MAX_TOKEN_BYTES: usize = 4_096;
/// A person returns to the provider after this time, so that its decisions take effect.
const SIGN_ON_TTL_MS: u64 = 8 * 3_600_000;

/// The content of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claims {
    pub user: String,
    /// The auth revision at the login.
    pub auth_revision: u64,
    pub expires_unix_ms: u64,
    /// The name of a person from single sign-on. Use does not extend such a token.
    pub person: Option<String>,
}

/// The tokens of one member. Each `secret` parameter is the cluster's current token secret.
pub(crate) struct Tokens {
    pub kind: TokenKind,
    ttl_ms: u64,
    /// Computes the signatures of JWTs, which take milliseconds with large keys.
    workers: Workers,
    verified: Mutex<Verified>,
    /// Checksums of tokens that remain in use although authentication is disabled.
    obsolete: Mutex<Recent<u32, ()>>,
}

#[derive(Default)]
struct Verified {
    /// The secret with which the simple tokens in `claims` were verified.
    secret: Option<Secret>,
    claims: Recent<Box<str>, Claims>,
}

impl Tokens {
    pub fn new(settings: &AuthSettings) -> Tokens {
        Tokens {
            kind: settings.tokens.clone(),
            ttl_ms: in_ms(match &settings.tokens {
                TokenKind::Jwt(jwt) => jwt.ttl,
                TokenKind::Simple | TokenKind::Disabled => settings.simple_token_ttl,
            }),
            workers: Workers::for_long_work(),
            verified: Mutex::default(),
            obsolete: Mutex::default(),
        }
    }

    pub async fn issue(
        &self,
        secret: Option<&Secret>,
        user: &str,
        person: Option<String>,
        auth_revision: u64,
    ) -> Result<String, Status> {
        let ttl_ms = person.as_ref().map_or(self.ttl_ms, |_| SIGN_ON_TTL_MS);
        let claims = Claims {
            user: user.to_owned(),
            auth_revision,
            expires_unix_ms: now_unix_ms().saturating_add(ttl_ms),
            person,
        };
        match self.kind.clone() {
            TokenKind::Simple => Ok(simple::sign(
                secret.ok_or_else(errors::auth_not_enabled)?.expose(),
                &claims,
            )),
            TokenKind::Jwt(jwt) => {
                let token = self.workers.run(move || jwt.sign(&claims)).await?;
                token.ok_or_else(|| Status::unknown("auth: token signing attempted with verify-only key"))
            }
            TokenKind::Disabled => Err(errors::login_failed()),
        }
    }

    /// Adds `token` to the cache if it is an authentic JWT.
    pub async fn load(&self, token: &str) -> Result<(), Status> {
        let TokenKind::Jwt(jwt) = self.kind.clone() else {
            return Ok(());
        };
        if token.len() > MAX_TOKEN_BYTES || self.verified.lock().ignore_poison().claims.get(token).is_some() {
            return Ok(());
        }
        let owned = token.to_owned();
        if let Some(claims) = self
            .workers
            .run(move || jwt.verify(&owned, now_unix_ms()))
            .await?
        {
            self.verified
                .lock()
                .ignore_poison()
                .claims
                .insert(token.into(), claims);
        }
        Ok(())
    }

    /// Returns the claims of a valid token, and extends the life of a simple one at this member. A JWT is
    /// valid only after [`Tokens::load`].
    pub fn claims(&self, secret: Option<&Secret>, token: &str, now_unix_ms: u64) -> Option<Claims> {
        let is_simple = matches!(self.kind, TokenKind::Simple);
        let mut verified = self.verified.lock().ignore_poison();
        if is_simple && verified.secret.as_ref() != secret {
            *verified = Verified {
                secret: secret.cloned(),
                claims: Recent::default(),
            };
        }
        let claims = match verified.claims.get(token) {
            Some(claims) => claims,
            None if is_simple && token.len() <= MAX_TOKEN_BYTES => {
                verified
                    .claims
                    .insert(token.into(), simple::verify(secret?.expose(), token)?);
                verified.claims.get(token)?
            }
            None => return None,
        };
        if claims.expires_unix_ms <= now_unix_ms {
            return None;
        }
        if is_simple && claims.person.is_none() {
            claims.expires_unix_ms = now_unix_ms.saturating_add(self.ttl_ms);
        }
        Some(claims.clone())
    }

    /// Records that `token` is no sign that another member knows authentication to be enabled.
    pub fn set_obsolete(&self, token: &str) {
        self.obsolete
            .lock()
            .ignore_poison()
            .insert(crc32c::crc32c(token.as_bytes()), ());
    }

    pub fn is_obsolete(&self, token: &str) -> bool {
        self.obsolete
            .lock()
            .ignore_poison()
            .get(&crc32c::crc32c(token.as_bytes()))
            .is_some()
    }
}

fn in_ms(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_simple_token_lives_while_it_is_used_and_the_secret_stays() {
        let [issuer, member] = [(); 2].map(|()| Tokens::new(&AuthSettings::default()));
        let (secret, mut now) = (Secret::new(b"secret"), now_unix_ms());
        let token = issuer.issue(Some(&secret), "a", None, 5).await.unwrap();
        assert!(issuer.claims(Some(&secret), &token, now).is_some());
        assert_eq!(issuer.claims(Some(&Secret::new(b"new")), &token, now), None);
        for _ in 0..3 {
            now += member.ttl_ms - 1;
            assert_eq!(member.claims(Some(&secret), &token, now).unwrap().user, "a");
        }
        assert_eq!(issuer.claims(Some(&secret), &token, now), None);
        for _ in 0..2 {
            assert_eq!(member.claims(Some(&secret), &token, now + member.ttl_ms), None);
        }
    }

    #[tokio::test]
    async fn use_does_not_extend_the_token_of_a_person() {
        let (tokens, secret) = (Tokens::new(&AuthSettings::default()), Secret::new(b"secret"));
        let token = tokens
            .issue(Some(&secret), "a", Some("A".to_owned()), 5)
            .await
            .unwrap();
        let end = tokens.claims(Some(&secret), &token, 0).unwrap().expires_unix_ms;
        assert!(tokens.claims(Some(&secret), &token, end - 1).is_some());
        assert_eq!(tokens.claims(Some(&secret), &token, end), None);
    }
}
