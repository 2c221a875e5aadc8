//! A client of DogStatsD, the datagram protocol of Datadog's agent. It carries events and metrics.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

use tokio::net::{UdpSocket, UnixDatagram, lookup_host};

use crate::message::Message;
use crate::text::{defuse, one_line};

const DEFAULT_PORT: u16 = 8125;
/// The largest datagrams that Datadog's agent recommends.
const MAX_UDP_BYTES: usize = 1_432;
const MAX_UNIX_BYTES: usize = 8_192;
/// Datadog truncates longer tags.
const MAX_TAG_BYTES: usize = 200;
/// The author and the comment of an event are cut to these sizes, so that it fits in one datagram.
const MAX_AUTHOR_BYTES: usize = 150;
const MAX_COMMENT_BYTES: usize = 500;
/// Time limit for one batch. A unix socket may queue as few as ten datagrams, so the server needs time to read.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// The address of a DogStatsD server, parsed from `udp://HOST[:PORT]` or `unix:///PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DogstatsdAddress {
    /// `HOST:PORT`.
    Udp(String),
    /// The path of a datagram socket.
    Unix(PathBuf),
}

impl FromStr for DogstatsdAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<DogstatsdAddress, String> {
        let address = match text.split_once("://") {
            Some(("unix" | "unixgram", path)) if path.starts_with('/') => {
                Some(DogstatsdAddress::Unix(path.into()))
            }
            Some(("udp", _)) => url::Url::parse(text).ok().and_then(|url| {
                let (host, port) = (url.host_str()?, url.port().unwrap_or(DEFAULT_PORT));
                Some(DogstatsdAddress::Udp(format!("{host}:{port}")))
            }),
            _ => None,
        };
        address.ok_or_else(|| format!("{text:?} is neither udp://HOST:PORT nor unix:///PATH"))
    }
}

impl fmt::Display for DogstatsdAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DogstatsdAddress::Udp(address) => write!(f, "udp://{address}"),
            DogstatsdAddress::Unix(path) => write!(f, "unix://{}", path.display()),
        }
    }
}

/// The rest of a batch was dropped.
#[derive(Debug, thiserror::Error)]
#[error("cannot send to DogStatsD at {address}: {source}")]
pub struct Dropped {
    /// The number of datagrams that were not sent.
    pub datagrams: usize,
    address: DogstatsdAddress,
    source: io::Error,
}

/// Sends lines to a DogStatsD server. Each batch uses a new socket, because the server replaces its socket file
/// or changes its address when it restarts.
#[derive(Clone, Debug)]
pub struct Dogstatsd {
    address: DogstatsdAddress,
    tags: Vec<(String, String)>,
}

impl Dogstatsd {
    /// Creates a client with the names and values of the tags for all its lines.
    pub fn new(address: DogstatsdAddress, tags: Vec<(String, String)>) -> Dogstatsd {
        Dogstatsd { address, tags }
    }

    /// Returns the end of a line: `tags`, and those of the client that have other names. As in Prometheus, a
    /// tag without a value is omitted.
    pub fn tags(&self, tags: &[(&str, &str)]) -> String {
        let common = self
            .tags
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let common = common.filter(|(name, _)| tags.iter().all(|(own, _)| own != name));
        let mut text = String::new();
        for (name, value) in tags
            .iter()
            .copied()
            .chain(common)
            .filter(|(_, value)| !value.is_empty())
        {
            text += if text.is_empty() { "|#" } else { "," };
            text += &field(&format!("{name}:{value}"), MAX_TAG_BYTES).replace([',', '#', ' '], "_");
        }
        text
    }

    /// Formats the event for a notification.
    pub(crate) fn event(&self, message: &Message) -> String {
        let title = message.event.as_ref().map(crate::Event::title);
        let title = title.as_deref().unwrap_or("configuration changed");
        let mut text = prose(&message.author.name(), MAX_AUTHOR_BYTES);
        if !message.reason().is_empty() {
            text = format!("{text}: {}", prose(message.reason(), MAX_COMMENT_BYTES));
        }
        let text = format!("{text}, revision {}", message.revision);
        let time = message.time_unix_ms / 1000;
        let tags = self.tags(&[("source", "cfgstore"), ("rule", &message.rule)]);
        format!(
            "_e{{{},{}}}:{title}|{text}|d:{time}{tags},change",
            title.len(),
            text.len()
        )
    }

    /// Sends `lines` in as few datagrams as possible, within two seconds. The server acknowledges nothing, so
    /// lines can be lost over UDP even if this succeeds.
    pub async fn send(&self, lines: &[String]) -> Result<(), Dropped> {
        let max_bytes = match self.address {
            DogstatsdAddress::Udp(_) => MAX_UDP_BYTES,
            DogstatsdAddress::Unix(_) => MAX_UNIX_BYTES,
        };
        let datagrams = pack(lines, max_bytes);
        let mut unsent = datagrams.len();
        let sending = async {
            let socket = Socket::connect(&self.address).await?;
            for datagram in &datagrams {
                socket.send(datagram.as_bytes()).await?;
                unsent -= 1;
            }
            Ok(())
        };
        let sent = tokio::time::timeout(SEND_TIMEOUT, sending).await;
        sent.unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|source| Dropped {
                datagrams: unsent,
                address: self.address.clone(),
                source,
            })
    }
}

/// Truncates `text` and replaces the characters that would start another field or line.
fn field(text: &str, max_bytes: usize) -> String {
    let mut field = one_line(text, max_bytes).replace('|', "_");
    while field.len() > max_bytes {
        field.pop();
    }
    field
}

/// Like [`field`], for the text of an event. There, Datadog notifies each `@name` and reads `\n` as a line break.
fn prose(text: &str, max_bytes: usize) -> String {
    field(&defuse(&defuse(text, "@"), "\\n"), max_bytes)
}

fn pack(lines: &[String], max_bytes: usize) -> Vec<String> {
    let mut datagrams: Vec<String> = Vec::new();
    for line in lines {
        match datagrams.last_mut() {
            Some(last) if last.len() + line.len() < max_bytes => last.extend([line, "\n"]),
            _ => datagrams.push(format!("{line}\n")),
        }
    }
    datagrams
}

enum Socket {
    Udp(UdpSocket),
    Unix(UnixDatagram),
}

impl Socket {
    async fn connect(address: &DogstatsdAddress) -> io::Result<Socket> {
        match address {
            DogstatsdAddress::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                Ok(Socket::Unix(socket))
            }
            DogstatsdAddress::Udp(address) => {
                // IPv4 is preferred, because Datadog's agent listens only there for `localhost`.
                let server = lookup_host(address).await?.min_by_key(|server| server.is_ipv6());
                let server = server.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let any: IpAddr = match server.ip() {
                    IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                    IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
                };
                let socket = UdpSocket::bind((any, 0)).await?;
                socket.connect(server).await?;
                Ok(Socket::Udp(socket))
            }
        }
    }

    async fn send(&self, datagram: &[u8]) -> io::Result<()> {
        match self {
            Socket::Unix(socket) => socket.send(datagram).await.map(drop),
            Socket::Udp(socket) => {
                socket.send(datagram).await?;
                // A closed port on the same host is usually reported at once.
                socket.take_error()?.map_or(Ok(()), Err)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::message;

    fn client(url: &str) -> Dogstatsd {
        Dogstatsd::new(
            url.parse().unwrap(),
            vec![("env".into(), "a,b".into()), ("rule".into(), "x".into())],
        )
    }

    #[test]
    fn addresses_are_parsed() {
        assert_eq!(client("udp://[::1]").address.to_string(), "udp://[::1]:8125");
        assert_eq!(client("unixgram:///a b").address.to_string(), "unix:///a b");
        for text in ["h:1", "tcp://h:1", "udp://", "udp://h:x", "unix://relative"] {
            text.parse::<DogstatsdAddress>().unwrap_err();
        }
    }

    #[test]
    fn a_comment_cannot_add_lines_or_fields_to_an_event() {
        let (client, mut message) = (client("udp://h:1"), message());
        message.comment = "é\nforged:1|c".into();
        assert_eq!(
            client.event(&message),
            "_e{21,33}:configuration changed|alice: é forged:1_c, revision 12|d:1795698000\
             |#source:cfgstore,rule:ops,env:a_b,change"
        );
        message.comment = r"@pagerduty \n".into();
        let event = client.event(&message);
        assert!(
            event.contains(": @\u{200b}pagerduty \\\u{200b}n, revision"),
            "{event}"
        );
        (message.comment, message.author.user) = ("€".repeat(5_000), "€".repeat(5_000));
        assert!(client.event(&message).len() < 800);
    }

    #[test]
    fn datagrams_hold_whole_lines() {
        assert_eq!(
            pack(&["aa", "b", "cc", "dd"].map(String::from), 5),
            ["aa\nb\n", "cc\n", "dd\n"]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_missing_or_full_socket_drops_lines_and_a_new_one_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dsd.socket");
        let client = client(&format!("unix://{}", path.display()));
        let lines = vec!["x".repeat(5_000); 10_000];
        assert_eq!(client.send(&lines[..2]).await.unwrap_err().datagrams, 2);
        let _never_read = UnixDatagram::bind(&path).unwrap();
        assert_eq!(
            client.send(&lines).await.unwrap_err().source.kind(),
            io::ErrorKind::TimedOut
        );
        tokio::time::resume();
        std::fs::remove_file(&path).unwrap();
        let restarted = UnixDatagram::bind(&path).unwrap();
        client.send(&lines[..1]).await.unwrap();
        assert_eq!(restarted.recv(&mut [0; MAX_UNIX_BYTES]).await.unwrap(), 5_001);
    }
}
