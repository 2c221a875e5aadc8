//! The flags for tokens and passwords.

use std::time::Duration;

use cfgstore_server::{AuthSettings, StartError, TokenKind};
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct AuthFlags {
    /// Kind of token that a login returns: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m
    #[arg(long, default_value = "simple", value_name = "KIND", help_heading = "Users")]
    auth_token: String,
    /// Time without use after which a simple token expires, in seconds [default: 300]
    #[arg(long, value_name = "SECONDS", help_heading = "Users")]
    auth_token_ttl: Option<u64>,
    /// Cost of new password hashes, from 4 to 16; each step doubles the time of a login [default: 10]
    #[arg(long, value_name = "COST", help_heading = "Users")]
    bcrypt_cost: Option<u32>,
}

impl AuthFlags {
    /// Returns the settings. As in etcd, 0 selects the default.
    pub fn read(&self) -> Result<AuthSettings, StartError> {
        let default = AuthSettings::default();
        let ttl_secs = self.auth_token_ttl.filter(|secs| *secs > 0);
        Ok(AuthSettings {
            tokens: TokenKind::parse(&self.auth_token)?,
            simple_token_ttl: ttl_secs.map_or(default.simple_token_ttl, Duration::from_secs),
            bcrypt_cost: self
                .bcrypt_cost
                .filter(|cost| *cost > 0)
                .unwrap_or(default.bcrypt_cost),
        })
    }
}
