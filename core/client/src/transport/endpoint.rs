//! Connects to a single server address.

use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use cfgstore_proto::frames;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use crate::fork::{Registration, SocketFd};
use crate::settings::address::{Address, MemberAddress};
use crate::settings::options::Options;
use crate::settings::trust;

/// A unix socket path or TCP address of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Unix(PathBuf),
    Tcp(MemberAddress),
}

impl Endpoint {
    pub fn of(options: &Options) -> Vec<Endpoint> {
        match &options.address {
            Address::Embedded | Address::Agent(_) | Address::SocketAgent(_) => {
                vec![Endpoint::Unix(options.host_paths().socket())]
            }
            Address::Unix(path) => vec![Endpoint::Unix(path.clone())],
            Address::Members(members) => members.iter().cloned().map(Endpoint::Tcp).collect(),
        }
    }

    pub fn is_unix(&self) -> bool {
        matches!(self, Endpoint::Unix(_))
    }

    /// Returns the scheme and authority for requests.
    pub fn origin(&self) -> String {
        match self {
            Endpoint::Unix(_) => "http://localhost".to_owned(),
            Endpoint::Tcp(member) => member.url(),
        }
    }

    /// Connects to the endpoint. DNS lookups use the runtime's blocking pool if `may_spawn` is true, and this
    /// thread otherwise. `limit` is divided among the resolved addresses, so that an unresponsive one does
    /// not use all the time.
    pub async fn connect(&self, may_spawn: bool, limit: Duration) -> io::Result<Socket> {
        let stream = match self {
            Endpoint::Unix(path) => Stream::Unix(trust::connect(path).await?),
            Endpoint::Tcp(member) => Stream::Tcp(connect_tcp(member, may_spawn, limit).await?),
        };
        let registration = Registration::new(stream.as_fd().as_raw_fd());
        Ok(Socket { registration, stream })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Unix(path) => write!(f, "unix://{}", path.display()),
            Endpoint::Tcp(member) => f.write_str(&member.url()),
        }
    }
}

async fn connect_tcp(member: &MemberAddress, may_spawn: bool, limit: Duration) -> io::Result<TcpStream> {
    connect_any(&resolve(member, may_spawn).await?, limit).await
}

async fn connect_any(addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    let share = limit / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    for address in addresses {
        match timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Ok(Err(error)) => last = error,
            Err(_) => last = io::Error::new(io::ErrorKind::TimedOut, "the connection attempt timed out"),
        }
    }
    Err(last)
}

async fn resolve(member: &MemberAddress, may_spawn: bool) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = member.host.parse() {
        return Ok(vec![SocketAddr::new(ip, member.port)]);
    }
    if may_spawn {
        return Ok(tokio::net::lookup_host((member.host.as_str(), member.port))
            .await?
            .collect());
    }
    Ok((member.host.as_str(), member.port).to_socket_addrs()?.collect())
}

/// A connected socket that forked children close automatically.
#[derive(Debug)]
pub(crate) struct Socket {
    /// Declared before `stream`, so that the descriptor is unregistered before it is closed.
    #[allow(dead_code, reason = "kept for its drop")]
    registration: Registration,
    stream: Stream,
}

#[derive(Debug)]
enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Stream::Tcp(stream) => stream.as_fd(),
            Stream::Unix(stream) => stream.as_fd(),
        }
    }
}

impl Socket {
    /// Fails if a process of another user listens at this unix socket.
    pub fn check_private(&self) -> io::Result<()> {
        match &self.stream {
            Stream::Unix(stream) => trust::check_private_peer(stream),
            Stream::Tcp(_) => Ok(()),
        }
    }

    /// Returns whether the server has bound its socket under a name that offers [`frames`].
    pub fn offers_frames(&self) -> bool {
        let Stream::Unix(stream) = &self.stream else {
            return false;
        };
        stream.peer_addr().is_ok_and(|address| {
            let name = address
                .as_pathname()
                .map(|path| path.as_os_str().as_encoded_bytes());
            name.is_some_and(|name| name.ends_with(frames::SOCKET_SUFFIX.as_bytes()))
        })
    }

    pub fn second_fd(&self) -> io::Result<SocketFd> {
        SocketFd::duplicate(self.stream.as_fd())
    }
}

macro_rules! on_stream {
    ($self:expr, $stream:ident => $call:expr) => {
        match &mut $self.get_mut().stream {
            Stream::Tcp(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
            Stream::Unix(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        on_stream!(self, stream => stream.poll_read(cx, buf))
    }
}

/// Discards what is written after the server has closed the connection. The next read fails as well, but it first
/// delivers the server's last bytes: the reason for a TLS refusal, or the last call that it has processed.
fn unless_closed(written: io::Result<usize>, bytes: usize) -> io::Result<usize> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset};
    match written {
        Err(error) if matches!(error.kind(), BrokenPipe | ConnectionReset) => Ok(bytes),
        written => written,
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        on_stream!(self, stream => stream.poll_write(cx, buf))
            .map(|written| unless_closed(written, buf.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_stream!(self, stream => stream.poll_write_vectored(cx, bufs))
            .map(|written| unless_closed(written, bufs.iter().map(|buf| buf.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self, stream => stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream as Stream};
    use std::os::fd::AsRawFd;

    #[tokio::test]
    async fn an_unresponsive_address_does_not_block_the_next() {
        let full = TcpListener::bind("127.0.0.1:0").unwrap();
        // SAFETY: an open socket that listens already; the call changes the length of its queue.
        unsafe { libc::listen(full.as_raw_fd(), 0) };
        let unresponsive = full.local_addr().unwrap();
        let mut filling = Vec::new();
        while let Ok(stream) = Stream::connect_timeout(&unresponsive, Duration::from_millis(200)) {
            filling.push(stream);
            assert!(filling.len() < 100, "the accept queue never filled up");
        }
        let good = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [unresponsive, good.local_addr().unwrap()];
        let stream = timeout(
            Duration::from_secs(8),
            connect_any(&addresses, Duration::from_secs(8)),
        );
        let stream = stream
            .await
            .expect("the second address should be reached within the limit")
            .unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);
    }
}
