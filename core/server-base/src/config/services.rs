//! The settings of service discovery, and the defaults for the name and the address under which a host's services
//! appear.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;

use cfgstore_discovery::{Settings, is_wildcard};

use super::host_of;

/// Stands for any remote host when a route is looked up. It is reserved for documentation (RFC 5737), so only the
/// default route covers it.
const ANY_REMOTE_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Service discovery on one host.
#[derive(Clone, Debug, Default)]
pub struct ServicesConfig {
    /// An empty host or address selects the default.
    pub settings: Settings,
    /// The role of DNS clients, and of Consul's clients without a token.
    pub role: Option<String>,
}

impl ServicesConfig {
    /// Returns the settings with their defaults filled in. `urls` are those under which the store is reached. The
    /// default address of this host's services is the one from which it reaches the store, or else the loopback
    /// address.
    pub fn settings_with_defaults(&self, data_dir: &Path, host_name: String, urls: &[String]) -> Settings {
        let mut settings = self.settings.clone();
        settings.data_dir = data_dir.to_owned();
        if settings.host.is_empty() {
            settings.host = host_name;
        }
        if settings.address.is_empty() || is_wildcard(&settings.address) {
            let routed = urls.iter().find_map(|url| source_address_for(url));
            settings.address = routed.unwrap_or(Ipv4Addr::LOCALHOST.into()).to_string();
        }
        settings
    }
}

/// Returns the address from which this host would reach `url`. It resolves no name, so that a start never waits for DNS.
fn source_address_for(url: &str) -> Option<IpAddr> {
    let host = host_of(url)?;
    let target = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if !address.is_unspecified() => address,
        _ if host == "localhost" => return None,
        // A name or a wildcard address is assumed to lie behind the default route.
        _ => ANY_REMOTE_ADDRESS,
    };
    let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    // Connecting a UDP socket only chooses the route, and sends nothing, so the port does not matter.
    socket.connect((target, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
