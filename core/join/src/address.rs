//! The address at which others reach a member, a server of the cluster, and the sockets that it binds for that.
//!
//! The two can differ. Behind NAT no interface of the machine has the address, and a DNS name may lead anywhere.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_tls::rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use crate::{invalid, pb};

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The file in which a member records its address, once an interface of this machine has had that address. Behind NAT
/// the file is never written.
const OWN_ADDRESS_FILE: &str = "own-address";

/// A member's address, as the others reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// An IP address or a DNS name.
    pub host: String,
    /// The port for application hosts and people.
    pub client_port: u16,
    /// The port for other members.
    pub peer_port: u16,
}

impl Default for Address {
    fn default() -> Address {
        Address {
            host: String::new(),
            client_port: 2379,
            peer_port: 2380,
        }
    }
}

impl Address {
    /// Fails unless the host and the ports are ones that others could connect to.
    pub fn check(&self) -> Result<()> {
        let is_wildcard = self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        if is_wildcard || ServerName::try_from(self.host.as_str()).is_err() {
            return Err(invalid(
                "--address must be the IP address or DNS name at which other hosts reach this one, without a scheme or port",
            ));
        }
        if self.client_port == self.peer_port || self.ports().contains(&0) {
            return Err(invalid(
                "--port and --peer-port must be two different ports above 0",
            ));
        }
        Ok(())
    }

    /// Returns whether one of this machine's interfaces has the address. This may wait for DNS.
    pub fn is_local(&self) -> bool {
        TcpListener::bind((self.host.as_str(), 0)).is_ok()
    }

    /// Returns whether the host is a DNS name, for which a lookup may give an outdated answer.
    pub fn is_dns_name(&self) -> bool {
        self.host.parse::<IpAddr>().is_err()
    }

    /// Returns whether this machine once had the address, and has lost it. While the machine has the address, this
    /// records that fact in `folder`. It may wait for DNS.
    pub fn check_if_address_lost(&self, folder: &Path) -> bool {
        let was_local = self.was_local(folder);
        let is_local = self.is_local();
        if is_local && !was_local {
            // A failure is ignored, because a full disk has its own alarm.
            let _ = cfgstore_os::replace_file(&folder.join(OWN_ADDRESS_FILE), self.host.as_bytes(), 0o600);
        }
        was_local && !is_local
    }

    fn was_local(&self, folder: &Path) -> bool {
        std::fs::read_to_string(folder.join(OWN_ADDRESS_FILE)).is_ok_and(|host| host == self.host)
    }

    /// Tests whether the address leads to this machine, as through NAT, by connecting to its client port.
    pub async fn is_forwarded_here(&self) -> bool {
        // If the machine's own IP address has changed, the member still listens only on the old one, and the test would
        // fail. So a temporary listener on the new interface accepts the connection.
        let _listener = self.listen_on_outgoing_interface();
        dial(&self.endpoint()).await.is_ok()
    }

    /// Listens on the client port of the interface through which this machine reaches the address, if that is possible.
    fn listen_on_outgoing_interface(&self) -> Option<TcpListener> {
        let target = self.endpoint().to_socket_addrs().ok()?.next()?;
        let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        // Connecting a UDP socket only chooses the route, and sends nothing.
        socket.connect(target).ok()?;
        TcpListener::bind((socket.local_addr().ok()?.ip(), self.client_port)).ok()
    }

    /// Returns the client port and the peer port.
    pub fn ports(&self) -> [u16; 2] {
        [self.client_port, self.peer_port]
    }

    /// Returns `host:port`.
    pub fn with_port(&self, port: u16) -> String {
        let is_ipv6 = self.host.contains(':');
        if is_ipv6 {
            format!("[{}]:{port}", self.host)
        } else {
            format!("{}:{port}", self.host)
        }
    }

    /// Returns `host:port` for clients.
    pub fn endpoint(&self) -> String {
        self.with_port(self.client_port)
    }

    /// Returns the URL at which other members reach this one, as the cluster's list of members has it.
    pub fn peer_url(&self) -> String {
        format!("https://{}", self.with_port(self.peer_port))
    }

    /// Returns what to bind for each of the [`Address::ports`]. A name, or an address behind NAT, needs all interfaces.
    pub fn bind_addresses(&self) -> [SocketAddr; 2] {
        let ip = match self.host.parse() {
            Ok(ip) if TcpListener::bind((ip, 0)).is_ok() => ip,
            Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            // A name may resolve to IPv4 or IPv6, so a dual-stack socket is best. Binding an IPv4-mapped address tests
            // whether the system has those.
            Err(_) if TcpListener::bind((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0)).is_ok() => {
                Ipv6Addr::UNSPECIFIED.into()
            }
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        self.ports().map(|port| SocketAddr::new(ip, port))
    }

    /// Returns the sockets to bind when the member restarts. Unlike [`Address::bind_addresses`], it never falls back to
    /// all interfaces for an IP address that [`Address::check_if_address_lost`] has recorded in `folder`. If that
    /// address comes up late at boot, it would look like an address behind NAT, and the fallback could open the ports
    /// on a public interface.
    pub fn bind_addresses_on_restart(&self, folder: &Path) -> [SocketAddr; 2] {
        match self.host.parse() {
            Ok(ip) if self.was_local(folder) => self.ports().map(|port| SocketAddr::new(ip, port)),
            _ => self.bind_addresses(),
        }
    }
}

impl From<pb::MemberAddress> for Address {
    fn from(address: pb::MemberAddress) -> Address {
        Address {
            host: address.host,
            client_port: address.client_port.try_into().unwrap_or(0),
            peer_port: address.peer_port.try_into().unwrap_or(0),
        }
    }
}

impl From<Address> for pb::MemberAddress {
    fn from(address: Address) -> pb::MemberAddress {
        pb::MemberAddress {
            host: address.host,
            client_port: address.client_port.into(),
            peer_port: address.peer_port.into(),
        }
    }
}

/// Connects to `host:port` once.
pub async fn dial(target: &str) -> Result<TcpStream> {
    let reason = match tokio::time::timeout(DIAL_TIMEOUT, TcpStream::connect(target)).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no answer".to_owned(),
    };
    let message = cause!("cannot reach {target}: {reason}")
        .hint("check that the member runs, and open that port in the firewall");
    Err(Error::new(ErrorKind::Unavailable, message))
}
