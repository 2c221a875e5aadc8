//! A minimal HTTP/2 and gRPC client that uses little CPU compared to the servers. Like real clients, it sends
//! indexed headers after the first call. It splits responses into frames but does not decode them.

use std::io;

use cfgstore_tests::{Cluster, TIMEOUT};
use cfgstore_tls::Connector;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The flow-control window, large enough never to block a server.
const WINDOW: u32 = 1 << 30;
const MAX_REQUEST_BYTES: i64 = 512;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// A member's URL, with the settings that a client needs for it.
#[derive(Clone)]
pub struct Endpoint {
    pub url: String,
    pub tls: Option<Connector>,
    pub token: Option<String>,
}

impl Endpoint {
    /// Returns the members without TLS settings or a token. The leader is first, so a single client uses it.
    pub fn all_of(cluster: &Cluster) -> Vec<Endpoint> {
        let mut urls = cluster.endpoints();
        urls.rotate_left(cluster.leader());
        let plain = |url| Endpoint {
            url,
            tls: None,
            token: None,
        };
        urls.into_iter().map(plain).collect()
    }

    fn authority(&self) -> &str {
        self.url.split_once("://").expect("a URL").1
    }

    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let socket = TcpStream::connect(self.authority()).await?;
        socket.set_nodelay(true)?;
        Ok(match &self.tls {
            Some(tls) => Box::new(tls.connect(&socket.peer_addr()?.ip().to_string(), socket).await?),
            None => Box::new(socket),
        })
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// One connection, to one method of one server.
pub struct Connection {
    stream: Box<dyn Stream>,
    input: Vec<u8>,
    output: Vec<u8>,
    next_stream: u32,
    path: &'static str,
    endpoint: Endpoint,
    /// Remaining send window in bytes.
    window: i64,
    /// Bytes received since the server's window was raised.
    received: u32,
}

/// An event on one stream.
pub enum Arrival<'a> {
    /// Bytes of a response, its framing included.
    Data(u32, &'a [u8]),
    /// The end of a call.
    End(u32),
}

impl Connection {
    /// Connects to `endpoint`.
    pub async fn open(endpoint: &Endpoint, path: &'static str) -> io::Result<Connection> {
        let mut connection = Connection {
            stream: endpoint.connect().await?,
            input: Vec::with_capacity(1 << 16),
            output: PREFACE.to_vec(),
            next_stream: 1,
            path,
            endpoint: endpoint.clone(),
            window: 65_535,
            received: 0,
        };
        // No push; a window for each stream.
        let mut settings = vec![0, 2, 0, 0, 0, 0, 0, 4];
        settings.extend(WINDOW.to_be_bytes());
        connection.frame(SETTINGS, 0, 0, &settings);
        connection.frame(WINDOW_UPDATE, 0, 0, &(WINDOW - 65_535).to_be_bytes());
        connection.flush().await?;
        Ok(connection)
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.frame_header(kind, flags, stream, payload.len());
        self.output.extend(payload);
    }

    fn frame_header(&mut self, kind: u8, flags: u8, stream: u32, length: usize) {
        self.output.extend(&(length as u32).to_be_bytes()[1..]);
        self.output.extend([kind, flags]);
        self.output.extend(stream.to_be_bytes());
    }

    /// Returns whether another request fits into the send window.
    pub fn can_send(&self) -> bool {
        self.window >= MAX_REQUEST_BYTES
    }

    /// Queues a call, and returns its stream. With `more`, the request stream stays open.
    pub fn call(&mut self, message: &[u8], more: bool) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let mut block = Vec::with_capacity(8);
        block.extend([0x83, 0x86 + u8::from(self.endpoint.tls.is_some())]); // POST, http or https
        if stream == 1 {
            let mut indexed = |name: &[u8], value: &str| {
                block.extend(name);
                assert!(value.len() < 127, "the length must fit into one byte");
                block.push(value.len() as u8);
                block.extend(value.as_bytes());
            };
            indexed(&[0x44], self.path);
            indexed(&[0x41], self.endpoint.authority());
            indexed(&[0x5f], "application/grpc");
            indexed(b"\x40\x02te", "trailers");
            if let Some(token) = &self.endpoint.token {
                indexed(b"\x40\x05token", token);
            }
        } else {
            block.extend(self.endpoint.token.is_some().then_some(0xc2));
            block.extend([0xc1, 0xc0, 0xbf, 0xbe]); // the same, newest last
        }
        self.frame(HEADERS, END_HEADERS, stream, &block);
        self.frame_header(DATA, if more { 0 } else { END_STREAM }, stream, message.len() + 5);
        self.output.push(0);
        self.output.extend((message.len() as u32).to_be_bytes());
        self.output.extend(message);
        self.window -= message.len() as i64 + 5;
        stream
    }

    /// Sends the queued frames.
    pub async fn flush(&mut self) -> io::Result<()> {
        if !self.output.is_empty() {
            self.stream.write_all(&self.output).await?;
            self.stream.flush().await?;
            self.output.clear();
        }
        Ok(())
    }

    /// Waits for input and calls `arrived` for the complete frames in it. Fails after [`TIMEOUT`].
    pub async fn receive(&mut self, mut arrived: impl FnMut(Arrival<'_>)) -> io::Result<()> {
        if tokio::time::timeout(TIMEOUT, self.stream.read_buf(&mut self.input)).await?? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the server closed the connection",
            ));
        }
        let input = std::mem::take(&mut self.input);
        let mut at = 0;
        while let Some(header) = input.get(at..at + 9) {
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
            let Some(payload) = input.get(at + 9..at + 9 + length) else {
                break;
            };
            let (kind, flags) = (header[3], header[4]);
            let stream = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
            at += 9 + length;
            match kind {
                DATA => {
                    self.received += length as u32;
                    arrived(Arrival::Data(stream, payload));
                }
                SETTINGS if flags & ACK == 0 => self.frame(SETTINGS, ACK, 0, &[]),
                PING if flags & ACK == 0 => self.frame(PING, ACK, 0, payload),
                WINDOW_UPDATE if stream == 0 => {
                    self.window += i64::from(u32::from_be_bytes(payload.try_into().expect("four bytes")));
                }
                GOAWAY => return Err(io::Error::other("the server sent GOAWAY")),
                _ => {}
            }
            if kind == RST_STREAM || (matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0) {
                arrived(Arrival::End(stream));
            }
        }
        self.input = input;
        self.input.drain(..at);
        if self.received > WINDOW / 4 {
            let raise = self.received.to_be_bytes();
            self.frame(WINDOW_UPDATE, 0, 0, &raise);
            self.received = 0;
        }
        Ok(())
    }
}
