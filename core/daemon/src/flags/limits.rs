//! The flags that limit what one client address can occupy.

use cfgstore_common::duration;
use cfgstore_server::Config;
use cfgstore_server_base::start_error::StartError;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct LimitFlags {
    /// Maximum number of connections from one IP address; further ones are closed [default: 8192, at most half
    /// of all connections, and no limit for loopback]
    #[arg(long, value_name = "COUNT")]
    max_connections_per_address: Option<u32>,
    /// Maximum number of concurrent calls and streams from one IP address; further ones fail with "too many
    /// requests" (HTTP status 429) [default: 65536, and no limit for loopback]
    #[arg(long, value_name = "COUNT")]
    max_streams_per_address: Option<u32>,
    /// Timeout for a client's TLS handshake
    ///
    /// If handshakes time out when many clients reconnect after a restart, raise it, or use ECDSA keys, which
    /// sign faster than RSA keys.
    #[arg(long, default_value = "10s", value_name = "TIME")]
    handshake_timeout: String,
    /// Timeout for a client to send the request headers
    #[arg(long, default_value = "30s", value_name = "TIME")]
    header_timeout: String,
}

impl LimitFlags {
    pub fn set(&self, config: &mut Config) -> Result<(), StartError> {
        let time =
            |setting, text| duration::parse(text).map_err(|reason| StartError::Config { setting, reason });
        config.max_connections_per_address = self.max_connections_per_address;
        config.max_streams_per_address = self.max_streams_per_address;
        config.handshake_timeout = time("--handshake-timeout", &self.handshake_timeout)?;
        config.header_timeout = time("--header-timeout", &self.header_timeout)?;
        Ok(())
    }
}
