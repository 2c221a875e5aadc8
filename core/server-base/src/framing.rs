//! The framing of a gRPC body: its message boundaries and its final status.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use http_body::Frame;
use tonic::Status;
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::header::CONTENT_TYPE;

/// Size of the prefix of each message: a compression flag and the length.
pub const HEAD_BYTES: usize = 5;

/// The messages of one direction of a call.
pub type Streaming<T> = BoxStream<'static, Result<T, Status>>;

/// Returns the frame that ends a response with `status`, or `None` if the status cannot be encoded.
pub fn trailers(status: &Status) -> Option<Frame<Bytes>> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).ok()?;
    Some(Frame::trailers(trailers))
}

/// Tracks the position in a body that arrives in arbitrary chunks.
#[derive(Debug, Default)]
pub struct Messages {
    head: [u8; HEAD_BYTES],
    /// Bytes seen of the current message, including its prefix.
    passed: usize,
}

impl Messages {
    /// Advances over `data` and returns the number of message prefixes that it completes.
    pub fn pass(&mut self, mut data: &[u8]) -> u64 {
        let mut count = 0;
        while !data.is_empty() {
            let is_head = self.passed < HEAD_BYTES;
            let end = if is_head { HEAD_BYTES } else { self.length() };
            let (part, rest) = data.split_at((end - self.passed).min(data.len()));
            if is_head {
                self.head[self.passed..][..part.len()].copy_from_slice(part);
            }
            self.passed += part.len();
            data = rest;
            if self.passed >= HEAD_BYTES {
                count += u64::from(is_head);
                if self.passed == self.length() {
                    self.passed = 0;
                }
            }
        }
        count
    }

    /// Returns the number of bytes seen of the current, incomplete message.
    pub fn unfinished(&self) -> usize {
        self.passed
    }

    /// Returns the length of the current message including its prefix. The prefix must be complete.
    fn length(&self) -> usize {
        let [_, length @ ..] = self.head;
        HEAD_BYTES + u32::from_be_bytes(length) as usize
    }
}

/// Returns whether a request or a response has gRPC's content type.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_however_they_are_cut() {
        let message = |length: usize| [&[0][..], &(length as u32).to_be_bytes(), &vec![0; length]].concat();
        let body = [message(0), message(7), message(300), message(0), message(1)].concat();
        for size in [1, 2, 3, 5, 6, 100, body.len()] {
            let mut messages = Messages::default();
            let count: u64 = body.chunks(size).map(|piece| messages.pass(piece)).sum();
            assert_eq!(count, 5, "in pieces of {size}");
            assert_eq!(messages.unfinished(), 0, "in pieces of {size}");
        }
    }
}
