//! Answers DNS queries for the addresses of registered services, over UDP and TCP at `--listen-dns-urls`.
//!
//! The protocol is in [`cfgstore_dns`]. This file binds the ports, and passes the sockets to that crate.

use std::io::ErrorKind;
use std::net::SocketAddr;

use cfgstore_dns::{Dns, Settings};
use cfgstore_host::listeners::{Host, Listener, Socket};
use cfgstore_host::net::port::Port;
use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use futures_util::future::{BoxFuture, join_all};
use tokio::net::UdpSocket;

pub(crate) const FLAG: &str = "--listen-dns-urls";

/// The number of attempts to bind port 0. The system then chooses a free UDP port, but the same number may be in use
/// for TCP.
const EPHEMERAL_PORT_ATTEMPTS: usize = 16;

pub(crate) struct DnsListener {
    addresses: Vec<SocketAddr>,
    settings: Settings,
    /// The UDP sockets, which `bind` opens. The server manages only the TCP ports.
    udp: Vec<UdpSocket>,
}

impl DnsListener {
    pub fn new(urls: &[String], domains: Vec<String>) -> Result<DnsListener, StartError> {
        let mut addresses = Vec::new();
        for url in urls {
            let invalid_url = || {
                StartError::config(
                    FLAG,
                    format!("{url:?} is not valid: use udp://IP:PORT, which also serves TCP"),
                )
            };
            let address = url.strip_prefix("udp://").ok_or_else(invalid_url)?;
            // `ListenAddress` cannot parse `udp://`, so parse `udp://127.0.0.1:8600` as `http://127.0.0.1:8600`.
            // `Listener::url` below restores the scheme for display.
            let parsed = ListenAddress::parse(&format!("http://{address}")).map_err(|_| invalid_url())?;
            addresses.extend(parsed.iter().filter_map(|address| address.tcp().copied()));
        }
        Ok(DnsListener {
            addresses,
            settings: Settings { domains },
            udp: Vec::new(),
        })
    }
}

/// Binds the same port for UDP and for TCP.
async fn bind_udp_and_tcp(address: SocketAddr) -> Result<(UdpSocket, Vec<Port>), StartError> {
    let to_start_error = |source: std::io::Error| {
        let address = format!("udp://{address}");
        match source.kind() {
            ErrorKind::AddrInUse => StartError::AddressInUse { address },
            _ => StartError::Listen { address, source },
        }
    };
    let udp = UdpSocket::bind(address).await.map_err(to_start_error)?;
    let bound = udp.local_addr().map_err(to_start_error)?;
    Ok((udp, Port::bind_all(&mut vec![ListenAddress::Tcp(bound)]).await?))
}

impl Listener for DnsListener {
    fn name(&self) -> &'static str {
        "dns"
    }

    fn url(&self, address: &ListenAddress) -> String {
        address.to_string().replacen("http", "udp", 1)
    }

    fn bind<'a>(&'a mut self, _: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Box::pin(async move {
            let mut ports = Vec::new();
            for address in &self.addresses {
                let mut bound = bind_udp_and_tcp(*address).await;
                for _ in 1..EPHEMERAL_PORT_ATTEMPTS {
                    if bound.is_err() && address.port() == 0 {
                        bound = bind_udp_and_tcp(*address).await;
                    }
                }
                let (udp, tcp) = bound.map_err(|error| error.caused_by(FLAG))?;
                self.udp.push(udp);
                ports.extend(tcp);
            }
            Ok(ports)
        })
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, host: Host) -> BoxFuture<'static, ()> {
        let DnsListener { settings, udp, .. } = *self;
        let config = host.config();
        let answers_strangers = config.allow_anonymous || config.services.role.is_some();
        if answers_strangers && !sockets.iter().all(Socket::is_loopback) {
            tracing::warn!(
                target: "cfgstore_server::listeners::dns",
                "{FLAG} answers other hosts without a login or a rate limit: keep its port off the internet"
            );
        }
        // `bind` has opened one socket for UDP and one for TCP at each address.
        let ports = Vec::from_iter(udp.into_iter().zip(sockets).map(|(udp, tcp)| {
            let dns = Dns::new(
                settings.clone(),
                host.discovery(),
                host.visitors_of_port(&tcp, "dns"),
            );
            async move {
                let for_tcp = dns.clone();
                let over_tcp = tcp.serve(move |stream, _| {
                    let dns = for_tcp.clone();
                    async move { dns.serve_tcp(stream).await }
                });
                tokio::join!(dns.serve_udp(udp), over_tcp);
            }
        }));
        Box::pin(async move {
            // A DNS query changes nothing, so a shutdown need not wait for those in progress.
            tokio::select! {
                _ = join_all(ports) => {}
                () = host.stopped() => {}
            }
        })
    }
}
