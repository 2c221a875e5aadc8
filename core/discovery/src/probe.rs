//! Runs the HTTP, TCP and command checks that decide whether an instance of a service is healthy.
//!
//! Whoever registers an instance chooses its checks, so they are restricted. A check connects only to its instance's
//! address or to loopback, and only within the allowed networks. It keeps nothing of a response but the status, so it
//! cannot be used to read a service.
//!
//! An HTTP check has no body. By default it is a GET with `Accept: text/plain, text/*, */*`. The head of its response
//! may have 2,048 headers and 256 KiB. A command's output is discarded, and its children end with it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::services::{Check, Health};
use cfgstore_http::{HEAD_START, SystemRoots, Tls, try_each};
use cfgstore_tls::{ClientSettings, Connector};
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{ACCEPT, CONNECTION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue, TRANSFER_ENCODING};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use url::{Position, Url};

use crate::settings::{IpNet, Settings, is_wildcard};

/// The default interval of a check, and the longest default timeout.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
/// The limit on checks that run at the same time. They must leave file descriptors for the clients.
const MAX_CONCURRENT_CHECKS: usize = 256;

type RunCommand = fn(&[String]) -> BoxFuture<'static, io::Result<ExitStatus>>;

/// The settings and limits that all checks of a host share.
pub(crate) struct Prober {
    /// The networks to which checks may connect.
    networks: Vec<IpNet>,
    roots: SystemRoots,
    run_permits: Semaphore,
    run_command: RunCommand,
}

/// One check that the host runs itself.
pub(crate) struct Probe {
    pub interval: Duration,
    timeout: Duration,
    action: Action,
    prober: Arc<Prober>,
}

enum Action {
    Tcp(Target),
    Http(Target, Box<Request<Full<Bytes>>>, TlsMode),
    Command(Vec<String>),
}

/// Whether an HTTP check uses TLS, and whether it then verifies the server's certificate.
enum TlsMode {
    Plain,
    Verified,
    Unverified(Connector),
}

struct Target {
    /// An IP address without brackets, or a name.
    host: String,
    port: u16,
}

/// Why the host refuses to run a check. `wording.rs` has the sentences.
pub(crate) enum InvalidCheck {
    InvalidTarget(url::ParseError),
    TargetHasUser,
    NoPort,
    /// The target is neither loopback nor the instance itself.
    OtherHost {
        own_address: String,
    },
    OutsideNetworks(IpAddr),
    UnknownScheme,
    Tls(String),
    UnknownMethod,
    InvalidUrl(hyper::http::Error),
    InvalidHeader {
        name: String,
    },
}

impl Prober {
    pub fn new(settings: &Settings) -> Arc<Prober> {
        let default_networks = || {
            ["127.0.0.0/8", "::1", &settings.address]
                .into_iter()
                .filter_map(crate::parse_network)
                .collect()
        };
        Arc::new(Prober {
            networks: settings.check_networks.clone().unwrap_or_else(default_networks),
            roots: SystemRoots::default(),
            run_permits: Semaphore::new(MAX_CONCURRENT_CHECKS),
            run_command: settings.run_command,
        })
    }

    /// Prepares a check of the instance at `address` and `port`. Returns `None` for a TTL check.
    pub fn prepare(
        self: &Arc<Self>,
        check: &Check,
        address: &str,
        port: u16,
    ) -> Result<Option<Probe>, InvalidCheck> {
        let own_target = if address.contains(':') {
            format!("[{address}]:{port}")
        } else {
            format!("{address}:{port}")
        };

        let action = if let Some(target) = &check.tcp {
            // An empty target stands for the instance's own address and port.
            let target = if target.is_empty() { &own_target } else { target };
            let url = parse_url(&format!("tcp://{target}"))?;
            Action::Tcp(self.permitted_target(&url, address)?)
        } else if let Some(target) = &check.http {
            let url = if target.starts_with('/') {
                parse_url(&format!("http://{own_target}{target}"))?
            } else {
                parse_url(target)?
            };
            let tls_mode = tls_mode(&url, check)?;
            Action::Http(
                self.permitted_target(&url, address)?,
                Box::new(build_request(&url, check)?),
                tls_mode,
            )
        } else if let Some(command) = &check.command {
            Action::Command(command.clone())
        } else {
            return Ok(None);
        };

        let interval = check.interval.unwrap_or(DEFAULT_INTERVAL);
        Ok(Some(Probe {
            interval,
            timeout: check.timeout.unwrap_or(interval.min(DEFAULT_INTERVAL)),
            action,
            prober: self.clone(),
        }))
    }

    /// Returns the host and port of a URL, if a check of the instance at `address` may connect there.
    fn permitted_target(&self, url: &Url, address: &str) -> Result<Target, InvalidCheck> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        // A target of `0.0.0.0` or `::` means the instance itself.
        let host = if is_wildcard(host) { address } else { host };
        let port = url.port_or_known_default().filter(|port| *port != 0);
        let port = port.ok_or(InvalidCheck::NoPort)?;

        let is_permitted = match host.parse::<IpAddr>() {
            Ok(ip) => ip.is_loopback() || address.parse() == Ok(ip),
            Err(_) => host.eq_ignore_ascii_case("localhost") || host.eq_ignore_ascii_case(address),
        };
        if !is_permitted {
            return Err(InvalidCheck::OtherHost {
                own_address: address.to_owned(),
            });
        }
        // Only a literal IP address can be checked here. A DNS name is checked at each run, by `resolve`.
        if let Ok(ip) = host.parse() {
            self.check_network(ip)?;
        }
        Ok(Target {
            host: host.to_owned(),
            port,
        })
    }

    /// Fails unless the address is in one of the allowed networks.
    fn check_network(&self, ip: IpAddr) -> Result<(), InvalidCheck> {
        if !self
            .networks
            .iter()
            .any(|network| network.contains(&ip.to_canonical()))
        {
            return Err(InvalidCheck::OutsideNetworks(ip));
        }
        Ok(())
    }

    /// Returns the allowed addresses of a target. The check then connects to exactly these, so a DNS answer that
    /// changes after this test cannot redirect it.
    ///
    /// It fails if the name has addresses, but none of them is allowed.
    async fn resolve(&self, Target { host, port }: &Target) -> Result<Vec<SocketAddr>, String> {
        let found = lookup_host((host.as_str(), *port)).await;
        let mut addresses = Vec::from_iter(found.map_err(|error| format!("{host} has no address: {error}"))?);
        let error = addresses
            .iter()
            .find_map(|address| self.check_network(address.ip()).err());
        addresses.retain(|address| self.check_network(address.ip()).is_ok());
        match error {
            Some(error) if addresses.is_empty() => Err(error.to_string()),
            _ => Ok(addresses),
        }
    }
}

impl Probe {
    /// Runs the check once, and returns its state with a line of human-readable output.
    pub async fn run(&self) -> (Health, String) {
        let _permit = self.prober.run_permits.acquire().await;
        match tokio::time::timeout(self.timeout, self.run_without_timeout()).await {
            Ok(Ok(result)) => result,
            Ok(Err(reason)) => (Health::Critical, reason),
            Err(_elapsed) => (Health::Critical, format!("no result within {:?}", self.timeout)),
        }
    }

    async fn run_without_timeout(&self) -> Result<(Health, String), String> {
        match &self.action {
            Action::Tcp(target) => {
                let addresses = self.prober.resolve(target).await?;
                let connected = try_each(&addresses, HEAD_START, TcpStream::connect).await;
                let connected = connected.ok_or_else(|| format!("{} has no address", target.host))?;
                connected.map_err(|error| format!("can't connect: {error}"))?;
                Ok((Health::Passing, "connected".to_owned()))
            }

            Action::Http(target, request, tls_mode) => {
                let tls = match tls_mode {
                    TlsMode::Plain => None,
                    TlsMode::Verified => Some(Tls::System(&self.prober.roots)),
                    TlsMode::Unverified(connector) => Some(Tls::Settings(connector)),
                };
                let addresses = self.prober.resolve(target).await?;
                let response =
                    cfgstore_http::send(&*addresses, &target.host, tls, Request::clone(request)).await;
                let status = response.map_err(|error| error.to_string())?.head.status;
                let (health, remark) = match status.as_u16() {
                    200..300 => (Health::Passing, ""),
                    300..400 => (Health::Critical, "; a check follows no redirect"),
                    429 => (Health::Warning, ""),
                    _ => (Health::Critical, ""),
                };
                Ok((health, format!("HTTP {status}{remark}")))
            }

            Action::Command(command) => {
                let status = (self.prober.run_command)(command).await;
                let status = status.map_err(|error| format!("the command cannot be run: {error}"))?;
                let health = match status.code() {
                    Some(0) => Health::Passing,
                    Some(1) => Health::Warning,
                    _ => Health::Critical,
                };
                Ok((health, status.to_string()))
            }
        }
    }
}

fn parse_url(text: &str) -> Result<Url, InvalidCheck> {
    let url = Url::parse(text).map_err(InvalidCheck::InvalidTarget)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(InvalidCheck::TargetHasUser);
    }
    Ok(url)
}

fn tls_mode(url: &Url, check: &Check) -> Result<TlsMode, InvalidCheck> {
    let without_verification = ClientSettings {
        skip_verify: true,
        ..ClientSettings::default()
    };
    match url.scheme() {
        "http" => Ok(TlsMode::Plain),
        "https" if !check.tls_skip_verify => Ok(TlsMode::Verified),
        "https" => Connector::new(&without_verification)
            .map(TlsMode::Unverified)
            .map_err(|error| InvalidCheck::Tls(error.to_string())),
        _ => Err(InvalidCheck::UnknownScheme),
    }
}

fn build_request(url: &Url, check: &Check) -> Result<Request<Full<Bytes>>, InvalidCheck> {
    let method = if check.method.is_empty() {
        "GET"
    } else {
        &check.method
    };
    if !["GET", "HEAD", "POST", "OPTIONS"].contains(&method) {
        return Err(InvalidCheck::UnknownMethod);
    }

    let mut request = Request::builder()
        .method(method)
        .uri(&url[Position::BeforePath..Position::AfterQuery])
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .header(CONNECTION, "close")
        .header(ACCEPT, "text/plain, text/*, */*")
        .body(Full::default())
        .map_err(InvalidCheck::InvalidUrl)?;
    if method == "POST" {
        // hyper states no length for an empty body, and many servers then answer 411.
        request.headers_mut().insert(CONTENT_LENGTH, 0.into());
    }

    // The check's own headers must not announce a body.
    for (name, value) in &check.headers {
        match (HeaderName::try_from(name), HeaderValue::try_from(value)) {
            (Ok(name), Ok(value))
                if (name != CONTENT_LENGTH || value == "0") && name != TRANSFER_ENCODING =>
            {
                request.headers_mut().insert(name, value);
            }
            _ => return Err(InvalidCheck::InvalidHeader { name: name.clone() }),
        }
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepare_error(networks: Option<&str>, address: &str, check: &str) -> String {
        let settings = Settings {
            address: "192.0.2.1".to_owned(),
            check_networks: networks.map(|network| vec![network.parse().unwrap()]),
            ..Settings::default()
        };
        let prober = Prober::new(&settings);
        let prepared = prober.prepare(&serde_json::from_str(check).unwrap(), address, 80);
        prepared.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_check_reaches_only_its_instance_or_loopback_within_the_allowed_networks() {
        for (networks, address, check, expected) in [
            (None, "192.0.2.1", r#"{"http":"/health"}"#, ""),
            (None, "192.0.2.9", r#"{"tcp":"[::1]:9"}"#, ""),
            (None, "192.0.2.9", r#"{"tcp":true}"#, "--service-check-networks"),
            (
                None,
                "::ffff:192.0.2.9",
                r#"{"tcp":true}"#,
                "--service-check-networks",
            ),
            (Some("192.0.2.0/24"), "192.0.2.9", r#"{"tcp":true}"#, ""),
            (
                Some("192.0.2.0/24"),
                "192.0.2.9",
                r#"{"tcp":"127.0.0.1:9"}"#,
                "--service-check-networks",
            ),
            (
                Some("192.0.2.0/24"),
                "192.0.2.9",
                r#"{"http":"http://192.0.2.8/"}"#,
                "only to loopback",
            ),
            (
                None,
                "192.0.2.1",
                r#"{"http":"http://other.test/"}"#,
                "only to loopback",
            ),
            (
                None,
                "192.0.2.1",
                r#"{"http":"http://127.0.0.1@other.test/"}"#,
                "has a user",
            ),
            (
                None,
                "192.0.2.1",
                r#"{"http":"ftp://127.0.0.1/"}"#,
                "must begin with",
            ),
            (
                None,
                "192.0.2.1",
                r#"{"http":"/","headers":{"a":"b\r\nc: d"}}"#,
                "cannot send",
            ),
            (None, "192.0.2.1", r#"{"tcp":"localhost"}"#, "no port"),
        ] {
            let found = prepare_error(networks, address, check);
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{check}: {found}"
            );
        }
    }
}
