//! The URLs on which a server listens.

use std::fmt;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::path::PathBuf;

/// An address to serve on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// A TCP address; port 0 lets the system choose.
    Tcp(SocketAddr),
    /// The absolute path of a unix socket.
    Unix(PathBuf),
    /// Like `Tcp`, with TLS.
    TcpTls(SocketAddr),
    /// Like `Unix`, with TLS.
    UnixTls(PathBuf),
}

impl ListenAddress {
    /// Parses `http://host:port` or `unix:///path`. A host name resolves to all of its local addresses, for
    /// example `localhost` to 127.0.0.1 and ::1. As in etcd, `unix://host:port` is a socket with that name in
    /// the working directory. The schemes `https` and `unixs` select TLS.
    pub fn parse(url: &str) -> Result<Vec<ListenAddress>, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let is_tls = matches!(scheme, "https" | "unixs");
        if matches!(scheme, "unix" | "unixs") {
            if rest.is_empty() {
                return Err(format!("{url:?} names no path; use unix:///run/cfgstore.sock"));
            }
            return std::path::absolute(rest)
                .map(|path| vec![ListenAddress::Unix(path).with_tls(is_tls)])
                .map_err(|error| {
                    format!("{url:?} is relative to a working directory that cannot be used: {error}")
                });
        }
        if !matches!(scheme, "http" | "https") {
            return Err(format!(
                "{url:?} is not an address; use http://host:port, https://host:port or unix:///path"
            ));
        }
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let found = authority
            .to_socket_addrs()
            .map_err(|error| format!("{url:?} does not name an address with a port: {error}"))?;
        let found = of_this_host(found.collect());
        if found.is_empty() {
            return Err(format!("{url:?} names no address"));
        }
        Ok(found
            .into_iter()
            .map(|address| ListenAddress::Tcp(address).with_tls(is_tls))
            .collect())
    }

    /// Returns whether the address serves TLS.
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::TcpTls(_) | Self::UnixTls(_))
    }

    /// Returns the same socket with or without TLS.
    pub fn with_tls(self, is_tls: bool) -> ListenAddress {
        match (self, is_tls) {
            (Self::Tcp(address) | Self::TcpTls(address), false) => Self::Tcp(address),
            (Self::Tcp(address) | Self::TcpTls(address), true) => Self::TcpTls(address),
            (Self::Unix(path) | Self::UnixTls(path), false) => Self::Unix(path),
            (Self::Unix(path) | Self::UnixTls(path), true) => Self::UnixTls(path),
        }
    }

    /// Returns the TCP address, or `None` for a unix socket.
    pub fn tcp(&self) -> Option<&SocketAddr> {
        match self {
            Self::Tcp(address) | Self::TcpTls(address) => Some(address),
            Self::Unix(_) | Self::UnixTls(_) => None,
        }
    }

    /// Parses several URLs and removes duplicate addresses.
    pub fn parse_all<'a>(urls: impl IntoIterator<Item = &'a String>) -> Result<Vec<ListenAddress>, String> {
        let mut all = Vec::new();
        for url in urls {
            for address in ListenAddress::parse(url)? {
                if !all.contains(&address) {
                    all.push(address);
                }
            }
        }
        Ok(all)
    }
}

/// Removes addresses that this host cannot bind, such as `::1` when IPv6 is disabled. If no address would
/// remain, all are kept so that binding reports the error.
fn of_this_host(mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_here = |address: &SocketAddr| match TcpListener::bind((address.ip(), 0)) {
        Ok(_) => true,
        Err(error) => !matches!(
            error.raw_os_error(),
            Some(libc::EADDRNOTAVAIL | libc::EAFNOSUPPORT)
        ),
    };
    if found.len() > 1 && found.iter().any(is_here) {
        found.retain(is_here);
    }
    // The system would choose a different port for each address, but clients need a single port for the name.
    if found.first().is_some_and(|address| address.port() == 0) {
        found.truncate(1);
    }
    found
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ListenAddress::Tcp(address) => write!(f, "http://{address}"),
            ListenAddress::Unix(path) => write!(f, "unix://{}", path.display()),
            ListenAddress::TcpTls(address) => write!(f, "https://{address}"),
            ListenAddress::UnixTls(path) => write!(f, "unixs://{}", path.display()),
        }
    }
}

/// Returns the host of an `http` or `https` URL.
pub fn host_of(url: &str) -> Option<&str> {
    let rest = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"))?;
    rest.split('/').next().map(without_port)
}

/// Returns the host of `HOST` or `HOST:PORT`.
pub fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        // The colon could also be part of an IPv6 address.
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let tcp = ListenAddress::parse("http://127.0.0.1:2379").unwrap();
        assert_eq!(tcp, [ListenAddress::Tcp("127.0.0.1:2379".parse().unwrap())]);
        assert_eq!(tcp[0].to_string(), "http://127.0.0.1:2379");
        assert_eq!(
            ListenAddress::parse("unix:///run/x").unwrap(),
            [ListenAddress::Unix("/run/x".into())]
        );
        assert_eq!(
            ListenAddress::parse("unix://localhost:2379").unwrap(),
            [ListenAddress::Unix(
                std::env::current_dir().unwrap().join("localhost:2379")
            )]
        );
        for url in ["https://127.0.0.1:1", "unixs:///run/x"] {
            assert_eq!(ListenAddress::parse(url).unwrap()[0].to_string(), url);
        }
        for (url, text) in [
            ("127.0.0.1:1", "http://host:port"),
            ("http://127.0.0.1", "port"),
            ("unix://", "names no path"),
            ("", "not an address"),
        ] {
            let error = ListenAddress::parse(url).unwrap_err();
            assert!(error.contains(text), "{url}: {error}");
        }
    }

    #[test]
    fn a_host_name_resolves_to_its_local_addresses() {
        let addresses =
            |texts: &[&str]| -> Vec<SocketAddr> { texts.iter().map(|text| text.parse().unwrap()).collect() };
        // 240.0.0.0/4 is reserved: no host has such an address.
        let found = of_this_host(addresses(&["240.0.0.1:80", "127.0.0.1:80", "127.0.0.2:80"]));
        assert_eq!(found, addresses(&["127.0.0.1:80", "127.0.0.2:80"]));
        let elsewhere = addresses(&["240.0.0.1:80", "240.0.0.2:80"]);
        assert_eq!(of_this_host(elsewhere.clone()), elsewhere);
        assert_eq!(
            of_this_host(addresses(&["127.0.0.1:0", "127.0.0.2:0"])),
            addresses(&["127.0.0.1:0"])
        );
        let urls = ["http://127.0.0.1:1", "http://127.0.0.1:1/", "unix:///s"].map(str::to_owned);
        assert_eq!(ListenAddress::parse_all(&urls).unwrap().len(), 2);
    }
}
