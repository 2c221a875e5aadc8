//! The flags for tokens, passwords and the master key.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_common::duration;
use cfgstore_server::{AuthSettings, TokenKind};
use cfgstore_server_base::start_error::StartError;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct AuthFlags {
    /// Kind of token that a login returns: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m
    ///
    /// Use the same value on all members. An empty value allows only certificates.
    ///
    /// A simple token is signed with a random secret that the members share and that backups omit. Each member
    /// counts --auth-token-ttl from the login, or from the token's last use there since the member started, so
    /// their clocks must agree to well within that time.
    ///
    /// A JWT has the claims username, revision and exp, and lasts for ttl (5m unless given). After any change to users
    /// or roles, it no longer grants access to keys. sign-method is RS256, RS384, RS512, PS256, PS384, PS512, ES256,
    /// ES384, `EdDSA`, HS256, HS384 or HS512.
    ///
    /// priv-key is a PEM private key (RSA: 2048 to 4096 bits), or for HS a file with the secret. Without it, members
    /// only verify tokens that another system issues. pub-key is a PEM public key or certificate, and is optional if
    /// priv-key is given. Both files are read at startup.
    #[arg(long, default_value = "simple", value_name = "KIND", help_heading = "Users")]
    auth_token: String,
    /// Idle time after which a simple token expires, such as 600 (seconds) or 10m [default: 300]
    #[arg(long, value_name = "TIME", value_parser = parse_whole_seconds, help_heading = "Users")]
    auth_token_ttl: Option<u64>,
    /// Cost of new password hashes, from 4 to 16; each step doubles the time of a login [default: 10]
    #[arg(long, value_name = "COST", help_heading = "Users")]
    bcrypt_cost: Option<u32>,
    /// File with the key that protects backups and the secrets of environments, in a cluster without join tokens
    ///
    /// Give every member the same private file, from `openssl rand -base64 32` or `cfgctl env recovery-key`. It is also
    /// the recovery key. A single host and a cluster from `cfgctl cluster create` need no such file.
    #[arg(long, value_name = "FILE", help_heading = "Users")]
    master_key_file: Option<PathBuf>,
}

/// Parses a number of seconds, which is all that etcd takes here, or a duration with a unit.
fn parse_whole_seconds(text: &str) -> Result<u64, &'static str> {
    let with_unit = duration::parse(text).ok().filter(|time| time.subsec_nanos() == 0);
    let secs = text.parse().ok().or(with_unit.map(|time| time.as_secs()));
    secs.ok_or("expected a whole number of seconds, or a duration such as 10m")
}

impl AuthFlags {
    /// Returns the settings. As in etcd, 0 selects the default.
    pub fn to_settings(&self) -> Result<AuthSettings, StartError> {
        let default = AuthSettings::default();
        let ttl_secs = self.auth_token_ttl.filter(|secs| *secs > 0);
        Ok(AuthSettings {
            master_keys: self.read_master_keys()?,
            tokens: TokenKind::parse(&self.auth_token)?,
            simple_token_ttl: ttl_secs.map_or(default.simple_token_ttl, Duration::from_secs),
            bcrypt_cost: self
                .bcrypt_cost
                .filter(|cost| *cost > 0)
                .unwrap_or(default.bcrypt_cost),
        })
    }

    /// Reads `--master-key-file`. Without that flag, there are no keys.
    fn read_master_keys(&self) -> Result<MasterKeys, StartError> {
        let Some(file) = &self.master_key_file else {
            return Ok(MasterKeys::default());
        };
        MasterKeys::read(file).map_err(|error| {
            let error = cfgstore_os::container::explain_unreadable(&error);
            StartError::config("--master-key-file", format!("{}: {error}", file.display()))
        })
    }
}
