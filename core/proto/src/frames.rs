//! Plain frames, which carry gRPC's unary calls over a host's socket without HTTP/2.
//!
//! A client sends [`PREFACE`], and then makes one call at a time. It cancels a call by closing the connection. A frame
//! consists of its kind in one byte, the length of its content in four big-endian bytes, and the content.
//!
//! | | frames |
//! |---|---|
//! | a request | `HEAD` with the method's path and the metadata, then `MESSAGE` |
//! | a response | `HEAD` with the HTTP status and the metadata, a `PIECE` for each part of gRPC's body, then `END` with the trailers |
//! | in place of a response | [`CLOSING`] |
//!
//! A path, a status and each `name:value` end with a line feed. A `MESSAGE` is also a message of gRPC with its prefix.
//!
//! A server offers frames by binding its socket under a name that ends in [`SOCKET_SUFFIX`], before it renames the
//! file. `getpeername` tells each client that name. So the offer costs no round trip, cannot outlive its server, and is
//! not passed on by a proxy. An incompatible format needs another suffix.

use tonic::Status;
use tonic::codegen::http::header::{CONTENT_TYPE, TE};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, request,
};
use tonic::metadata::GRPC_CONTENT_TYPE;

use crate::rpc::{RPCS, Rpc, row_of};

/// The end of the name under which a socket that serves frames was bound.
pub const SOCKET_SUFFIX: &str = "~frames";
/// The first byte of a connection. Neither HTTP nor TLS starts with it.
pub const PREFACE: u8 = 0xcf;
/// The server's last frame. It has processed no request since its last response, and will process none.
pub const CLOSING: [u8; PREFIX_BYTES] = [CLOSE, 0, 0, 0, 0];

/// Maximum size of the path and the metadata of a request.
pub const MAX_HEAD_BYTES: usize = 16 << 10;
/// Maximum size of a request's message: the highest valid `--max-request-bytes` plus the gRPC overhead.
pub const MAX_MESSAGE_BYTES: usize = (256 << 20) + (512 << 10);

const PREFIX_BYTES: usize = 5;

const MESSAGE: u8 = 0;
const HEAD: u8 = 1;
const PIECE: u8 = 2;
const END: u8 = 3;
const CLOSE: u8 = 4;

/// Returns whether frames carry the calls of a method. It must neither stream nor wait for other clients.
pub fn can_carry(rpc: &Rpc) -> bool {
    !rpc.long_running || rpc.path == "/cfgstore.v1.Agent/Status"
}

/// Encodes a request. `message` has gRPC's prefix.
pub fn encode_request(path: &str, metadata: &HeaderMap, message: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(256 + message.len());
    // These two are the same in every call.
    let metadata = metadata
        .iter()
        .filter(|(name, _)| *name != CONTENT_TYPE && *name != TE);
    put_frame(&mut out, HEAD, |out| {
        put_line(out, path.as_bytes());
        put_metadata(out, metadata);
    });
    out.extend_from_slice(message);
    out
}

/// A request up to its message.
#[derive(Debug)]
pub struct RequestHead {
    /// The head that the call would have over HTTP/2.
    pub parts: request::Parts,
    /// The position of gRPC's body, which is the message with its prefix.
    pub body_start: usize,
    /// The size of that body.
    pub body_bytes: usize,
}

/// Decodes the start of a request, or returns `None` until the length of its message has arrived.
///
/// # Errors
/// Returns the response to a request that is malformed, announces too large a frame, or opens a stream.
pub fn decode_request(bytes: &[u8]) -> Result<Option<RequestHead>, Status> {
    let Some((kind, head)) = first_frame(bytes, MAX_HEAD_BYTES)? else {
        return Ok(None);
    };
    let body_start = PREFIX_BYTES + head.len();
    let message_bytes = match (kind, prefix(&bytes[body_start..], MAX_MESSAGE_BYTES)?) {
        (HEAD, None) => return Ok(None),
        (HEAD, Some((MESSAGE, length))) => length,
        _ => return Err(malformed()),
    };

    let (path, metadata) = split_at(head, b'\n')?;
    let (mut parts, ()) = Request::new(()).into_parts();
    parts.method = Method::POST;
    parts.uri = PathAndQuery::try_from(path).map_err(|_| malformed())?.into();
    parts.headers = decode_metadata(metadata)?;
    parts.headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    parts.headers.insert(TE, HeaderValue::from_static("trailers"));
    // An unknown method passes, because the members behind an agent may know it.
    if row_of(parts.uri.path()).is_some_and(|row| !can_carry(&RPCS[row])) {
        return Err(Status::unimplemented("cfgstore: this call needs gRPC"));
    }
    Ok(Some(RequestHead {
        parts,
        body_start,
        body_bytes: PREFIX_BYTES + message_bytes,
    }))
}

/// Appends the first frame of a response.
pub fn put_head(out: &mut Vec<u8>, status: StatusCode, metadata: &HeaderMap) {
    put_frame(out, HEAD, |out| {
        put_line(out, status.as_str().as_bytes());
        put_metadata(out, metadata.iter());
    });
}

/// Appends a part of a response's body.
pub fn put_piece(out: &mut Vec<u8>, piece: &[u8]) {
    put_frame(out, PIECE, |out| out.extend_from_slice(piece));
}

/// Appends the last frame of a response.
pub fn put_end(out: &mut Vec<u8>, trailers: &HeaderMap) {
    put_frame(out, END, |out| put_metadata(out, trailers.iter()));
}

/// What a server has replied to a request.
#[derive(Debug)]
pub enum Reply {
    /// The response with gRPC's body, and the trailers.
    Response(Response<Vec<u8>>, HeaderMap),
    /// See [`CLOSING`].
    Closing,
}

/// Collects the frames of one response.
#[derive(Debug)]
pub struct ReplyDecoder {
    response: Option<Response<Vec<u8>>>,
    remaining_bytes: usize,
}

impl ReplyDecoder {
    /// `max_bytes` limits the contents of all frames together.
    pub fn new(max_bytes: usize) -> ReplyDecoder {
        ReplyDecoder {
            response: None,
            remaining_bytes: max_bytes,
        }
    }

    /// Removes the complete frames of the reply from `received`, and returns it after its last one.
    ///
    /// # Errors
    /// Fails if the reply is malformed, or announces too large a frame.
    pub fn decode(&mut self, received: &mut Vec<u8>) -> Result<Option<Reply>, Status> {
        let (mut used, mut reply) = (0, None);
        while reply.is_none()
            && let Some((kind, content)) = first_frame(&received[used..], self.remaining_bytes)?
        {
            used += PREFIX_BYTES + content.len();
            self.remaining_bytes -= content.len();
            match (kind, self.response.take()) {
                (CLOSE, None) => reply = Some(Reply::Closing),
                (HEAD, None) => {
                    let (status, metadata) = split_at(content, b'\n')?;
                    let response = self.response.insert(Response::default());
                    *response.status_mut() = StatusCode::from_bytes(status).map_err(|_| malformed())?;
                    *response.headers_mut() = decode_metadata(metadata)?;
                }
                (PIECE, Some(response)) => self
                    .response
                    .insert(response)
                    .body_mut()
                    .extend_from_slice(content),
                (END, Some(response)) => reply = Some(Reply::Response(response, decode_metadata(content)?)),
                _ => return Err(malformed()),
            }
        }
        received.drain(..used);
        Ok(reply)
    }
}

fn put_frame(out: &mut Vec<u8>, kind: u8, put_content: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(&[kind, 0, 0, 0, 0]);
    let start = out.len();
    put_content(out);
    // No receiver accepts the largest length.
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
}

fn put_line(out: &mut Vec<u8>, text: &[u8]) {
    out.extend_from_slice(text);
    out.push(b'\n');
}

/// A name contains no colon, and a value no line feed.
fn put_metadata<'a>(out: &mut Vec<u8>, metadata: impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)>) {
    for (name, value) in metadata {
        out.extend_from_slice(name.as_ref());
        out.push(b':');
        put_line(out, value.as_bytes());
    }
}

/// Returns the kind and the length of the first frame, if they have arrived.
fn prefix(bytes: &[u8], limit: usize) -> Result<Option<(u8, usize)>, Status> {
    let Some(&[kind, ref length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    match u32::from_be_bytes(*length) as usize {
        // Clients recognize this text of grpc-go.
        length if length > limit => Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({length} vs. {limit})"
        ))),
        length => Ok(Some((kind, length))),
    }
}

/// Returns the kind and the content of the first frame, if it is complete.
fn first_frame(bytes: &[u8], limit: usize) -> Result<Option<(u8, &[u8])>, Status> {
    Ok(prefix(bytes, limit)?.and_then(|(kind, length)| Some((kind, bytes[PREFIX_BYTES..].get(..length)?))))
}

fn decode_metadata(mut lines: &[u8]) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    while !lines.is_empty() {
        let (line, rest) = split_at(lines, b'\n')?;
        let (name, value) = split_at(line, b':')?;
        let name = HeaderName::from_bytes(name).map_err(|_| malformed())?;
        let value = HeaderValue::from_bytes(value).map_err(|_| malformed())?;
        metadata.try_append(name, value).map_err(|_| malformed())?;
        lines = rest;
    }
    Ok(metadata)
}

/// Returns what precedes and what follows the first `separator`.
fn split_at(bytes: &[u8], separator: u8) -> Result<(&[u8], &[u8]), Status> {
    let index = bytes
        .iter()
        .position(|&byte| byte == separator)
        .ok_or_else(malformed)?;
    Ok((&bytes[..index], &bytes[index + 1..]))
}

fn malformed() -> Status {
    Status::internal("cfgstore: a frame is malformed")
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use tonic::Code;

    use super::*;

    const SEEDS: u64 = 300;
    const PUT: &str = "/etcdserverpb.KV/Put";

    fn some_bytes(random: &mut StdRng) -> Vec<u8> {
        (0..random.random_range(0..40)).map(|_| random.random()).collect()
    }

    /// Names repeat, and values have any byte that HTTP allows.
    fn some_metadata(random: &mut StdRng) -> HeaderMap {
        let mut metadata = HeaderMap::new();
        for _ in 0..random.random_range(0..6) {
            let name = ["token", "grpc-timeout", "x-bin"][random.random_range(0..3_usize)];
            let mut value = some_bytes(random);
            value.retain(|byte| !byte.is_ascii_control());
            metadata.append(name, HeaderValue::from_bytes(&value).unwrap());
        }
        metadata
    }

    fn message(content: &[u8]) -> Vec<u8> {
        let mut message = Vec::new();
        put_frame(&mut message, MESSAGE, |out| out.extend_from_slice(content));
        message
    }

    /// Returns the encoding of a random response, and the reply that it stands for.
    fn some_response(random: &mut StdRng) -> (Vec<u8>, Reply) {
        let (mut out, mut response) = (Vec::new(), Response::<Vec<u8>>::default());
        *response.status_mut() = StatusCode::from_u16(random.random_range(200..600)).unwrap();
        *response.headers_mut() = some_metadata(random);
        put_head(&mut out, response.status(), response.headers());
        for _ in 0..random.random_range(0..4) {
            let piece = some_bytes(random);
            put_piece(&mut out, &piece);
            response.body_mut().extend(piece);
        }
        let trailers = some_metadata(random);
        put_end(&mut out, &trailers);
        (out, Reply::Response(response, trailers))
    }

    #[test]
    fn a_request_is_decoded_as_soon_as_the_length_of_its_message_has_arrived() {
        for seed in 0..SEEDS {
            let random = &mut StdRng::seed_from_u64(seed);
            let (mut metadata, body) = (some_metadata(random), message(&some_bytes(random)));
            metadata.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
            metadata.insert(TE, HeaderValue::from_static("trailers"));
            let bytes = encode_request(PUT, &metadata, &body);
            let needed = bytes.len() - body.len() + PREFIX_BYTES;
            for arrived in 0..=bytes.len() {
                let head = decode_request(&bytes[..arrived]).unwrap();
                assert_eq!(head.is_some(), arrived >= needed, "seed {seed}");
                if let Some(head) = head {
                    assert_eq!((head.parts.uri.path(), &head.parts.headers), (PUT, &metadata));
                    assert_eq!(bytes[head.body_start..][..head.body_bytes], body, "seed {seed}");
                }
            }
        }
    }

    #[test]
    fn replies_are_decoded_however_they_are_cut() {
        for seed in 0..SEEDS {
            let random = &mut StdRng::seed_from_u64(seed);
            let (response, expected) = some_response(random);
            let (mut decoder, mut received, mut replies) = (ReplyDecoder::new(1_000), Vec::new(), Vec::new());
            for chunk in [&response[..], &CLOSING]
                .concat()
                .chunks(random.random_range(1..100))
            {
                received.extend_from_slice(chunk);
                while let Some(reply) = decoder.decode(&mut received).unwrap() {
                    replies.push(reply);
                }
            }
            let expected = [expected, Reply::Closing];
            assert_eq!(format!("{replies:?}"), format!("{expected:?}"), "seed {seed}");
            assert!(received.is_empty(), "seed {seed}");
        }
    }

    #[test]
    fn damaged_frames_are_refused_or_stay_within_their_bytes() {
        let mut refusals = 0;
        for seed in 0..10 * SEEDS {
            let random = &mut StdRng::seed_from_u64(seed);
            let mut request = encode_request(PUT, &some_metadata(random), &message(b"k"));
            let (mut response, _) = some_response(random);
            for bytes in [&mut request, &mut response] {
                let index = random.random_range(0..bytes.len());
                bytes[index] = random.random();
            }
            match decode_request(&request) {
                Ok(head) => assert!(head.is_none_or(|head| head.body_start < request.len())),
                Err(_) => refusals += 1,
            }
            let length = response.len();
            match ReplyDecoder::new(1_000).decode(&mut response) {
                Ok(Some(Reply::Response(response, _))) => assert!(response.body().len() < length),
                Ok(_) => {}
                Err(_) => refusals += 1,
            }
        }
        assert!(refusals > SEEDS);
    }

    #[test]
    fn a_frame_past_its_limit_is_refused_by_its_length() {
        let announce =
            |kind, length: usize| [&[kind][..], &u32::try_from(length).unwrap().to_be_bytes()].concat();
        let with_message = |length| encode_request(PUT, &HeaderMap::new(), &announce(MESSAGE, length));
        assert!(decode_request(&announce(HEAD, MAX_HEAD_BYTES)).unwrap().is_none());
        assert!(
            decode_request(&with_message(MAX_MESSAGE_BYTES))
                .unwrap()
                .is_some()
        );
        for request in [
            announce(HEAD, MAX_HEAD_BYTES + 1),
            with_message(MAX_MESSAGE_BYTES + 1),
        ] {
            assert_eq!(
                decode_request(&request).unwrap_err().code(),
                Code::ResourceExhausted
            );
        }

        let mut response = Vec::new();
        put_head(&mut response, StatusCode::OK, &HeaderMap::new());
        put_piece(&mut response, &[0; 60]);
        response.extend(announce(PIECE, 60));
        let refusal = ReplyDecoder::new(100).decode(&mut response).unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
    }

    #[test]
    fn a_stream_is_refused_and_an_unknown_method_is_not() {
        let decode = |path| decode_request(&encode_request(path, &HeaderMap::new(), &message(b"")));
        assert_eq!(
            decode("/etcdserverpb.Watch/Watch").unwrap_err().code(),
            Code::Unimplemented
        );
        assert!(decode("/etcdserverpb.KV/New").unwrap().is_some());
    }

    #[test]
    fn no_method_with_a_stream_travels_in_frames() {
        let pool = prost_reflect::DescriptorPool::decode(crate::FILE_DESCRIPTOR_SET).unwrap();
        for rpc in RPCS.iter().filter(|rpc| can_carry(rpc)) {
            let (service, name) = rpc.path[1..].split_once('/').unwrap();
            let service = pool.get_service_by_name(service).unwrap();
            let method = service.methods().find(|method| method.name() == name).unwrap();
            assert!(
                !method.is_client_streaming() && !method.is_server_streaming(),
                "{name}"
            );
        }
    }
}
