//! A member's settings for tokens and passwords.

use std::time::Duration;

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_server_base::start_error::StartError;

use super::jwt::Jwt;
use super::passwords::BCRYPT_COSTS;

pub(super) const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(300);

/// Settings for logins. All members of a cluster need the same `tokens`.
#[derive(Clone, Debug)]
pub struct AuthSettings {
    /// The kind of token that a login returns. Default [`TokenKind::Simple`].
    pub tokens: TokenKind,
    /// Time without use after which a simple token expires. Default 5 minutes.
    pub simple_token_ttl: Duration,
    /// The bcrypt cost of new password hashes, from 4 to 16. Default 10.
    pub bcrypt_cost: u32,
    /// The key for the secrets of environments. By default, the store creates one.
    pub master_keys: MasterKeys,
}

/// The kinds of token.
#[derive(Clone, Debug)]
pub enum TokenKind {
    /// Tokens that the members sign with a secret of their own, and that stay valid while they are in use.
    Simple,
    /// JSON Web Tokens, which have a fixed lifetime.
    Jwt(Jwt),
    /// No tokens. Logins fail, so users need client certificates.
    Disabled,
}

impl Default for AuthSettings {
    fn default() -> AuthSettings {
        AuthSettings {
            tokens: TokenKind::Simple,
            simple_token_ttl: DEFAULT_TOKEN_TTL,
            bcrypt_cost: 10,
            master_keys: MasterKeys::default(),
        }
    }
}

impl AuthSettings {
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        if BCRYPT_COSTS.contains(&self.bcrypt_cost) {
            return Ok(());
        }
        let (least, most) = BCRYPT_COSTS.into_inner();
        Err(StartError::config(
            "--bcrypt-cost",
            format!("is {}, must be between {least} and {most}", self.bcrypt_cost),
        ))
    }
}

impl TokenKind {
    /// Parses the value of `--auth-token`, and reads the key files that it names.
    pub fn parse(text: &str) -> Result<TokenKind, StartError> {
        let mut parts = text.split(',');
        let kind = match parts.next().unwrap_or_default() {
            "simple" => Ok(TokenKind::Simple),
            "jwt" => Jwt::load(parts).map(TokenKind::Jwt),
            "" => Ok(TokenKind::Disabled),
            other => Err(format!("{other:?} is not a kind of token; use simple or jwt")),
        };
        kind.map_err(|reason| StartError::config("--auth-token", reason))
    }
}
