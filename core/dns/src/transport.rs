//! Receives DNS questions and sends the replies, over UDP and TCP, with the limits on their size and time.

use std::io;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hickory_proto::op::ResponseCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use crate::Dns;
use crate::reply::{Reply, Transport};
use crate::request::Request;

/// The limit on a received packet. A question has one name of 255 bytes, and a few options.
const MAX_QUESTION_BYTES: usize = 4_096;
/// The limit on a reply over UDP. A small question with a forged sender must not cause a huge packet.
const MAX_UDP_BYTES: u16 = 8_192;
const MAX_LOOPBACK_UDP_BYTES: u16 = 65_000;
/// The limit on questions over UDP that wait for the table of instances or for the client's rights. Further ones that
/// would wait get SERVFAIL.
const MAX_PENDING_UDP_QUERIES: usize = 256;
/// The longest wait for an answer. It is shorter than the 5 s after which resolvers give up.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client over TCP may take to send its next question, and to read a reply.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

impl Dns {
    /// Answers the questions that reach a socket, until the future is dropped.
    pub async fn serve_udp(&self, socket: UdpSocket) {
        let mut buffer = vec![0; MAX_QUESTION_BYTES];
        let mut waiting = FuturesUnordered::new();
        loop {
            let (packet, peer) = tokio::select! {
                biased;
                Some(answered) = waiting.next() => answered,
                received = socket.recv_from(&mut buffer) => {
                    let Ok((length, peer)) = received else {
                        // The kernel lacks memory. Asking again at once would spin.
                        sleep(Duration::from_millis(10)).await;
                        continue;
                    };
                    let Some(request) = Request::parse(&buffer[..length]) else { continue };
                    let is_local = peer.ip().to_canonical().is_loopback();
                    let max_bytes = if is_local { MAX_LOOPBACK_UDP_BYTES } else { MAX_UDP_BYTES };
                    let transport = Transport::Udp { max_bytes };
                    // Nearly every answer is ready at once, so poll it once without a timer. If it is not ready, that
                    // attempt is dropped, and a new one with a timeout goes into `waiting`.
                    match self.answer(&request, transport).now_or_never() {
                        Some(packet) => (packet, peer),
                        None if waiting.len() >= MAX_PENDING_UDP_QUERIES => (servfail_reply(&request, transport), peer),
                        None => {
                            waiting.push(async move { (self.answer_with_timeout(&request, transport).await, peer) });
                            continue;
                        }
                    }
                }
            };
            // A client asks again if a packet is lost.
            let _ = socket.send_to(&packet, peer).await;
        }
    }

    /// Answers the questions of one connection in their order, until the client leaves, stalls or sends no DNS.
    pub async fn serve_tcp(&self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        let mut stream = BufReader::with_capacity(512, stream);
        while let Ok(Ok(request)) = timeout(TCP_TIMEOUT, read_request(&mut stream)).await {
            let packet = self.answer_with_timeout(&request, Transport::Tcp).await;
            let framed = [&(packet.len() as u16).to_be_bytes()[..], &packet].concat();
            drop(packet);
            if !matches!(timeout(TCP_TIMEOUT, stream.write_all(&framed)).await, Ok(Ok(()))) {
                return;
            }
            // The server has one thread. Yield, so that a client that sends many questions at once cannot starve the
            // others.
            tokio::task::yield_now().await;
        }
    }

    async fn answer_with_timeout(&self, request: &Request, transport: Transport) -> Vec<u8> {
        let answered = timeout(LOOK_UP_TIMEOUT, self.answer(request, transport)).await;
        answered.unwrap_or_else(|_| servfail_reply(request, transport))
    }
}

fn servfail_reply(request: &Request, transport: Transport) -> Vec<u8> {
    Reply::new(request, transport).finish(ResponseCode::ServFail)
}

async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Request> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_QUESTION_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await?;
    Request::parse(&packet).ok_or_else(|| io::ErrorKind::InvalidData.into())
}
