//! Server addresses and their syntax.

use std::path::PathBuf;

use crate::error::{Error, Result};
use crate::settings::credentials::TlsOptions;

/// The servers that a client connects to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Address {
    /// This host's embedded store, reached through the unix socket in the data directory and started on
    /// demand.
    #[default]
    Embedded,
    /// The agent or member behind this unix socket.
    Unix(PathBuf),
    /// Members of a cfgstore or etcd cluster. The list is never empty.
    Members(Vec<MemberAddress>),
    /// Members reached through an agent on this host, which is started on demand and has its socket in
    /// [`agent_dir`](crate::host::agent_dir). The list is never empty.
    Agent(Vec<MemberAddress>),
    /// The server behind this unix socket, reached through an agent that is started on demand. It gives a
    /// client with a password a mirror of that user's keys.
    SocketAgent(PathBuf),
}

/// Host and port of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAddress {
    /// Host name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Whether the scheme is `https`.
    pub tls: bool,
}

const DEFAULT_PORT: u16 = 2379;

impl Address {
    /// Parses an address in the syntax that settings use:
    ///
    /// - empty: the embedded store of this host;
    /// - `unix:///run/cfgstore/cfgstore.sock`: that socket;
    /// - `http://a:2379,http://b:2379`: those members. The scheme and the port 2379 may be left out;
    /// - `https://a:2379,https://b:2379`: the same, with TLS;
    /// - `agent:http://a:2379,http://b:2379`: those members, through an agent of this host.
    pub fn parse(text: &str) -> Result<Address> {
        Address::parse_with(text, &TlsOptions::default())
    }

    /// Like [`Address::parse`], but a member without a scheme uses TLS if any of the TLS options is set.
    pub fn parse_with(text: &str, tls: &TlsOptions) -> Result<Address> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Address::Embedded);
        }
        if let Some(path) = text.strip_prefix("unix:") {
            let path = path.strip_prefix("//").unwrap_or(path);
            if !path.starts_with('/') {
                return Err(Error::invalid(format!(
                    "address {text:?}: a unix socket needs an absolute path, as in unix:///run/cfgstore.sock"
                )));
            }
            return Ok(Address::Unix(path.into()));
        }
        if let Some(members) = text.strip_prefix("agent:") {
            return Ok(Address::Agent(Address::members(members, tls)?));
        }
        Ok(Address::Members(Address::members(text, tls)?))
    }

    /// Returns the URLs of the servers that the address names. The embedded store has no URL.
    pub fn urls(&self) -> Vec<String> {
        match self {
            Address::Embedded => Vec::new(),
            Address::Unix(socket) | Address::SocketAgent(socket) => {
                vec![format!("unix://{}", socket.display())]
            }
            Address::Members(members) | Address::Agent(members) => {
                members.iter().map(MemberAddress::url).collect()
            }
        }
    }

    fn members(text: &str, tls: &TlsOptions) -> Result<Vec<MemberAddress>> {
        if text.contains('@') {
            // The message omits the address, because it may contain a password.
            return Err(Error::invalid(
                cause!("an address cannot contain a user or a password").hint("use their own settings"),
            ));
        }
        let members = text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .map(|part| MemberAddress::parse(part, *tls != TlsOptions::default()))
            .collect::<Result<Vec<_>>>()?;
        if members.is_empty() {
            return Err(Error::invalid(format!("address {text:?} names no member")));
        }
        Ok(members)
    }
}

impl MemberAddress {
    fn parse(text: &str, tls_by_default: bool) -> Result<MemberAddress> {
        let bad = |why: &str| {
            Error::invalid(format!(
                "address {text:?} {why}; expected nothing, unix:///path, or http[s]://host:port[,…]"
            ))
        };
        let (tls, rest) = match text.split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            Some(_) => return Err(bad("has an unknown scheme")),
            None => (tls_by_default, text),
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        if authority.contains(['/', '?', '#']) {
            return Err(bad("has more than a host and a port"));
        }
        let (host, port) = match authority.strip_prefix('[') {
            Some(v6) => {
                let (host, after) = v6.split_once(']').ok_or_else(|| bad("lacks a closing bracket"))?;
                host.parse::<std::net::Ipv6Addr>()
                    .map_err(|_| bad("has a bad IPv6 address"))?;
                match after {
                    "" => (host, None),
                    _ => (
                        host,
                        Some(
                            after
                                .strip_prefix(':')
                                .ok_or_else(|| bad("has text after the bracket"))?,
                        ),
                    ),
                }
            }
            None => match authority.split_once(':') {
                Some((host, port)) => (host, Some(port)),
                None => (authority, None),
            },
        };
        if host.is_empty() || host.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err(bad("has no valid host"));
        }
        let port = match port {
            None => DEFAULT_PORT,
            Some(port) => match port.parse() {
                Ok(port) if port != 0 => port,
                _ => return Err(bad("has a bad port")),
            },
        };
        Ok(MemberAddress {
            host: host.to_owned(),
            port,
            tls,
        })
    }

    /// Returns `http://host:port` or `https://host:port`.
    pub fn url(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}", self.authority())
    }

    /// Returns `host:port`, with brackets around an IPv6 address.
    pub fn authority(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    fn members(text: &str) -> Vec<String> {
        match Address::parse(text).unwrap() {
            Address::Members(members) | Address::Agent(members) => {
                members.iter().map(MemberAddress::authority).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn addresses_are_read_as_documented() {
        assert_eq!(Address::parse(" ").unwrap(), Address::Embedded);
        assert_eq!(
            Address::parse("unix:///a/b").unwrap(),
            Address::Unix("/a/b".into())
        );
        assert_eq!(Address::parse("unix:/a/b").unwrap(), Address::Unix("/a/b".into()));
        assert_eq!(members("http://a:1, http://b/,c"), ["a:1", "b:2379", "c:2379"]);
        assert_eq!(members("http://[::1]:7,[::2]"), ["[::1]:7", "[::2]:2379"]);
        assert_eq!(members("agent:http://a:1,b"), ["a:1", "b:2379"]);
        assert!(matches!(Address::parse("agent:a").unwrap(), Address::Agent(_)));
    }

    #[test]
    fn bad_addresses_are_refused() {
        for text in [
            "unix://a",
            "ftp://a",
            "http://",
            "http://a:0",
            "http://a:99999",
            "http://a:b",
            "http://a/x",
            "http://u@a",
            "http://[::1",
            "http://[zz]",
            "http://[::1]x",
            ",",
            "agent:",
            "agent:unix:///a",
            "embedded:/dir",
            "a b",
        ] {
            assert_eq!(
                Address::parse(text).unwrap_err().kind,
                ErrorKind::InvalidArgument,
                "{text}"
            );
        }
    }

    #[test]
    fn a_password_in_an_address_is_not_repeated() {
        let error = Address::parse("https://shop:hunter2,x@a").unwrap_err();
        assert!(!error.message.contains("hunter2"), "{error}");
    }

    #[test]
    fn tls_options_make_https_the_default_scheme() {
        let urls = |tls: &TlsOptions| match Address::parse_with("a:1,http://b:1,https://c:1", tls).unwrap() {
            Address::Members(members) => members.iter().map(MemberAddress::url).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        let mut tls = TlsOptions::default();
        assert_eq!(urls(&tls), ["http://a:1", "http://b:1", "https://c:1"]);
        tls.ca_file = Some("ca.crt".into());
        assert_eq!(urls(&tls), ["https://a:1", "http://b:1", "https://c:1"]);
    }
}
