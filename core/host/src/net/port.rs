//! A listening socket together with the URL schemes that it serves.

use std::net::SocketAddr;
use std::path::Path;

use cfgstore_proto::frames;
use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::start_error::StartError;
use tokio::net::TcpListener;

use crate::net::listen::{Listener, listen_error};

/// As in etcd, an address that is listed with `http` and with `https` serves both on one socket.
#[derive(Debug)]
pub struct Port {
    pub(crate) listener: Listener,
    /// One URL for each scheme, with the port that the system chose.
    pub urls: Vec<ListenAddress>,
}

impl Port {
    /// Binds `urls`, and records in them the ports that the system chose.
    pub async fn bind_all(urls: &mut Vec<ListenAddress>) -> Result<Vec<Port>, StartError> {
        let mut ports: Vec<Port> = Vec::new();
        for url in &*urls {
            let other_scheme = url.clone().with_tls(!url.is_tls());
            if let Some(port) = ports.iter_mut().find(|port| port.urls.contains(&other_scheme)) {
                port.urls.push(url.clone());
                continue;
            }
            let listener = Listener::bind(url).await?;
            let bound = listener.address().map_err(|source| StartError::Listen {
                address: url.to_string(),
                source,
            })?;
            ports.push(Port {
                listener,
                urls: vec![bound.with_tls(url.is_tls())],
            });
        }
        *urls = ports.iter().flat_map(|port| port.urls.clone()).collect();
        Ok(ports)
    }

    /// Binds the host's socket, which offers [`frames`] to its clients.
    pub(crate) async fn bind_host_socket(path: &Path) -> Result<Port, StartError> {
        let url = ListenAddress::Unix(path.to_owned());
        let listener = Listener::bind_unix(path, frames::SOCKET_SUFFIX).await;
        Ok(Port {
            listener: listener.map_err(|error| listen_error(&url, error))?,
            urls: vec![url],
        })
    }

    /// Binds a port for TLS, even if no interface has the address yet.
    pub(crate) fn bind_ahead(address: SocketAddr) -> Result<Port, StartError> {
        let url = ListenAddress::TcpTls(address);
        let listener = cfgstore_os::listen_with_freebind(address)
            .and_then(TcpListener::from_std)
            .map_err(|error| listen_error(&url, error))?;
        Ok(Port {
            listener: Listener::Tcp(listener),
            urls: vec![url],
        })
    }

    pub(crate) fn serves_tls(&self) -> bool {
        self.urls.iter().any(ListenAddress::is_tls)
    }

    pub(crate) fn serves_plain_text(&self) -> bool {
        !self.urls.iter().all(ListenAddress::is_tls)
    }

    /// Returns whether only this host can connect.
    pub fn is_loopback(&self) -> bool {
        self.urls[0]
            .tcp()
            .is_some_and(|address| address.ip().to_canonical().is_loopback())
    }
}
