//! Reads the messages of a request.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use cfgstore_client::cause;
use cfgstore_server_base::framing::{HEAD_BYTES, Streaming};
use cfgstore_store::Caller;
use futures_util::StreamExt;
use futures_util::stream;
use http_body::Body;
use prost::Message;
use tonic::codegen::StdError;
use tonic::codegen::http::{HeaderMap, HeaderName};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::gzip::Inflater;
use crate::grpc::Call;
use crate::net::caller::Peer;

static GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
/// The flag in the prefix of a compressed message.
const COMPRESSED: u8 = 1;

/// A request that has passed the gate of a member.
pub struct Request<T> {
    /// The decoded message, or the stream of them.
    pub message: T,
    /// The gate's record of the call.
    pub call: Arc<Call>,
    /// The client at the other end of the connection.
    pub peer: Arc<Peer>,
}

impl<T> Request<T> {
    /// Returns the message.
    pub fn get_ref(&self) -> &T {
        &self.message
    }

    /// Returns the gate's record of the call.
    pub fn call(&self) -> Arc<Call> {
        self.call.clone()
    }

    /// Returns the caller that the gate established.
    pub fn caller(&self) -> Caller {
        self.call.caller.clone()
    }

    /// Marks the call as administrative, and names its object for the audit log. The text must contain no secret.
    pub fn describe(&self, object: impl FnOnce(&T) -> String) {
        self.call.object.get_or_init(|| object(&self.message));
    }

    /// Returns the message, and drops the rest.
    pub fn into_inner(self) -> T {
        self.message
    }
}

/// Decodes a message, whose keys and values then share its buffer.
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Decodes each message of a stream.
pub fn decode_each<M: Message + Default + 'static>(messages: Streaming<Bytes>) -> Streaming<M> {
    messages.map(|message| decode(message?)).boxed()
}

/// Splits a body into messages. Each gets a buffer of its exact size, so that a key that outlives its call does not
/// keep the connection's buffer in memory.
pub struct Reader<B> {
    body: B,
    max_message_bytes: usize,
    accepts_gzip: bool,
    inflater: Inflater,
    /// Received bytes that are not part of `head` or `message` yet.
    chunk: Bytes,
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    message: Vec<u8>,
}

impl<B: Body<Data = Bytes, Error: Into<StdError>> + Send + Unpin + 'static> Reader<B> {
    /// Fails if the headers announce another compression than gzip. The limit also applies to an inflated message.
    pub fn new(headers: &HeaderMap, body: B, max_message_bytes: usize) -> Result<Reader<B>, Status> {
        let encoding = headers.get(&GRPC_ENCODING).filter(|name| *name != "identity");
        if let Some(encoding) = encoding.filter(|name| *name != "gzip") {
            let text = cause!("cfgstore: the encoding {encoding:?} is not supported")
                .hint("use gzip or no compression");
            let mut status = text.into_status(Code::Unimplemented);
            let supported = MetadataValue::from_static("gzip,identity");
            status.metadata_mut().insert("grpc-accept-encoding", supported);
            return Err(status);
        }
        Ok(Reader {
            body,
            max_message_bytes,
            accepts_gzip: encoding.is_some(),
            inflater: Inflater::default(),
            chunk: Bytes::new(),
            head: [0; HEAD_BYTES],
            head_bytes: 0,
            message: Vec::new(),
        })
    }

    /// Reads a request that consists of one message, up to its end.
    pub async fn single(&mut self) -> Result<Bytes, Status> {
        if let Some(mut message) = poll_fn(|cx| self.poll_message(cx)).await?
            && poll_fn(|cx| self.poll_message(cx)).await?.is_none()
        {
            // The caller charges the inflated size to a budget, so there must be no wait after this one.
            return poll_fn(move |cx| self.poll_inflate(cx, &mut message)).await;
        }
        Err(Status::internal(
            "cfgstore: the request must have exactly one message",
        ))
    }

    /// Returns all messages. A cancellation by the client ends them without an error.
    pub fn into_stream(self) -> Streaming<Bytes> {
        let (mut open, mut arrived) = (Some(self), None);
        Box::pin(stream::poll_fn(move |cx| {
            let Some(reader) = &mut open else {
                return Poll::Ready(None);
            };
            let last = match ready!(reader.poll_inflated(cx, &mut arrived)) {
                Ok(Some(message)) => return Poll::Ready(Some(Ok(message))),
                Err(status) if status.code() != Code::Cancelled => Some(Err(status)),
                Ok(None) | Err(_) => None,
            };
            open = None;
            Poll::Ready(last)
        }))
    }

    /// Returns the next message. `arrived` keeps it while it waits to be inflated.
    fn poll_inflated(
        &mut self,
        cx: &mut Context<'_>,
        arrived: &mut Option<Bytes>,
    ) -> Poll<Result<Option<Bytes>, Status>> {
        if arrived.is_none() {
            *arrived = ready!(self.poll_message(cx))?;
        }
        let Some(message) = arrived else {
            return Poll::Ready(Ok(None));
        };
        let inflated = ready!(self.poll_inflate(cx, message));
        *arrived = None;
        Poll::Ready(inflated.map(Some))
    }

    /// Takes the message that was read last, and inflates it if its prefix says so.
    fn poll_inflate(&mut self, cx: &mut Context<'_>, message: &mut Bytes) -> Poll<Result<Bytes, Status>> {
        match self.head {
            [COMPRESSED, ..] => self.inflater.poll(cx, message, self.max_message_bytes),
            _ => Poll::Ready(Ok(std::mem::take(message))),
        }
    }

    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if !self.chunk.is_empty()
                && let Some(message) = self.consume_chunk()?
            {
                return Poll::Ready(Ok(Some(message)));
            }
            // Even an empty chunk refers to the connection's buffer.
            self.chunk = Bytes::new();
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Err(Status::from_error(error.into()))),
                None if self.head_bytes == 0 => return Poll::Ready(Ok(None)),
                None => {
                    return Poll::Ready(Err(Status::internal(
                        "cfgstore: the request ends inside a message",
                    )));
                }
            }
        }
    }

    /// Consumes the chunk up to the end of the current message, and returns the message if it is complete.
    fn consume_chunk(&mut self) -> Result<Option<Bytes>, Status> {
        let count = (HEAD_BYTES - self.head_bytes).min(self.chunk.len());
        self.chunk
            .copy_to_slice(&mut self.head[self.head_bytes..][..count]);
        self.head_bytes += count;
        if self.head_bytes < HEAD_BYTES {
            return Ok(None);
        }
        let missing =
            message_bytes(self.head, self.max_message_bytes, self.accepts_gzip)? - self.message.len();
        let count = missing.min(self.chunk.len());
        if count > self.message.spare_capacity_mut().len() {
            // The buffer grows with the received bytes, because only those are charged to a budget.
            self.message
                .reserve_exact(self.message.len().clamp(count, missing));
        }
        self.message.extend_from_slice(&self.chunk[..count]);
        self.chunk.advance(count);
        if count < missing {
            return Ok(None);
        }
        self.head_bytes = 0;
        Ok(Some(std::mem::take(&mut self.message).into()))
    }
}

/// Checks the prefix of a message and returns the length in it.
fn message_bytes(
    [flag, length @ ..]: [u8; HEAD_BYTES],
    limit: usize,
    accepts_gzip: bool,
) -> Result<usize, Status> {
    let length = u32::from_be_bytes(length) as usize;
    if flag != 0 && !(flag == COMPRESSED && accepts_gzip) {
        return Err(Status::internal(format!(
            "cfgstore: a message has the compression flag {flag}, which does not match the request's encoding"
        )));
    }
    if length > limit {
        // Clients of etcd recognize this text of grpc-go.
        return Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({length} vs. {limit})"
        )));
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::Compression;
    use flate2::read::GzEncoder;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    const LIMIT: usize = 300;

    fn reader(body: &[u8], chunk_bytes: usize) -> Reader<tonic::body::Body> {
        let frame = |chunk| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)));
        let frames = stream::iter(Vec::from_iter(body.chunks(chunk_bytes).map(frame)));
        Reader::new(
            &HeaderMap::new(),
            tonic::body::Body::new(StreamBody::new(frames)),
            LIMIT,
        )
        .unwrap()
    }

    #[tokio::test]
    async fn messages_get_exact_buffers_however_they_are_cut() {
        let sent = [0, 7, LIMIT, 1, 0].map(|length| Vec::from_iter((0..length).map(|byte| byte as u8)));
        let framed = |message: &Vec<u8>| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        let body = sent.each_ref().map(framed).concat();
        for size in [1, 2, 3, 5, 6, 100, body.len()] {
            let messages = reader(&body, size).into_stream();
            let read: Vec<Vec<u8>> = messages.map(|message| message.unwrap().into()).collect().await;
            assert_eq!(read, sent, "in chunks of {size}");
            assert!(read.iter().all(|message| message.capacity() == message.len()));
        }
    }

    #[tokio::test]
    async fn malformed_requests_are_refused() {
        for (body, text) in [
            (&b""[..], "exactly one"),
            (&[0; 10], "exactly one"),
            (&[0; 7], "ends inside"),
            (b"\0\0\0\x01\0a", "ends inside"),
            (b"\x01\0\0\0\0", "compression flag 1"),
            (b"\0\0\0\x01\x2d", "larger than max (301 vs. 300)"),
        ] {
            let mut reader = reader(body, 100);
            let status = reader.single().await.unwrap_err();
            assert!(status.message().contains(text), "{status}");
            assert!(reader.message.capacity() <= body.len());
        }
        let headers = HeaderMap::from_iter([(GRPC_ENCODING.clone(), "zstd".parse().unwrap())]);
        let refusal = Reader::new(&headers, tonic::body::Body::empty(), LIMIT).err();
        assert_eq!(refusal.unwrap().code(), Code::Unimplemented);
    }

    #[tokio::test]
    async fn compressed_messages_are_inflated_up_to_the_limit() {
        let compressed = |length: usize| {
            let mut message = Vec::new();
            let mut encoder = GzEncoder::new(std::io::repeat(7).take(length as u64), Compression::best());
            encoder.read_to_end(&mut message).unwrap();
            [&[COMPRESSED][..], &(message.len() as u32).to_be_bytes(), &message].concat()
        };
        let gzip = |body: &[u8]| Reader {
            accepts_gzip: true,
            ..reader(body, 7)
        };
        assert_eq!(gzip(&compressed(LIMIT)).single().await.unwrap(), [7; LIMIT][..]);
        let damaged = gzip(b"\x01\0\0\0\x01a").single().await.unwrap_err();
        assert!(damaged.message().contains("not valid gzip"), "{damaged}");

        let mixed = [
            compressed(2),
            b"\0\0\0\0\x01a".to_vec(),
            compressed(LIMIT + 1),
            compressed(1),
        ];
        let read = gzip(&mixed.concat()).into_stream();
        let read: Vec<_> = read
            .map(|message| message.map_err(|status| status.code()))
            .collect()
            .await;
        assert_eq!(
            read,
            [
                Ok(vec![7, 7].into()),
                Ok("a".into()),
                Err(Code::ResourceExhausted)
            ]
        );
    }
}
