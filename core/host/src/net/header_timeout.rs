//! Limits the time in which an HTTP/2 client must complete the headers of a request.
//!
//! The HTTP/2 library has no such limit, and a call's own timeout starts only after its headers. A connection
//! may be idle between two frames for any time.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::Sleep;

use crate::net::authority::{FRAME_HEADER_BYTES, FrameHeader, PREFACE};

/// Follows the frame boundaries in the bytes that a client sends.
#[derive(Debug)]
pub(crate) struct HeaderTimeout {
    limit: Duration,
    frame_header: [u8; FRAME_HEADER_BYTES],
    /// Number of bytes in `frame_header`.
    filled: usize,
    /// Remaining bytes of the current payload, or of the preface.
    remaining: usize,
    /// Whether the current payload is subject to the limit.
    is_limited: bool,
    /// Whether another frame must follow the current payload.
    is_continued: bool,
    /// The timer, which starts when the client first pauses within headers.
    running: Option<Pin<Box<Sleep>>>,
}

impl HeaderTimeout {
    pub fn new(limit: Duration) -> HeaderTimeout {
        HeaderTimeout {
            limit,
            frame_header: [0; FRAME_HEADER_BYTES],
            filled: 0,
            remaining: PREFACE.len(),
            is_limited: true,
            is_continued: true,
            running: None,
        }
    }

    /// Advances over received bytes.
    pub fn pass(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let wanted = match self.remaining {
                0 => FRAME_HEADER_BYTES - self.filled,
                payload => payload,
            };
            let part;
            (part, bytes) = bytes.split_at(wanted.min(bytes.len()));
            if self.remaining > 0 {
                self.remaining -= part.len();
            } else {
                self.frame_header[self.filled..][..part.len()].copy_from_slice(part);
                self.filled += part.len();
                if let Some(frame) = FrameHeader::of(&self.frame_header[..self.filled]) {
                    (self.filled, self.remaining) = (0, frame.length);
                    (self.is_limited, self.is_continued) = (!frame.is_data(), frame.is_continued());
                }
            }
            if !self.is_incomplete() {
                self.running = None;
            }
        }
    }

    fn is_incomplete(&self) -> bool {
        self.filled > 0 || self.is_continued || (self.is_limited && self.remaining > 0)
    }

    /// Completes when the client is late. Must be polled whenever a read has to wait.
    pub fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        if !self.is_incomplete() {
            return Poll::Pending;
        }
        let limit = self.limit;
        let running = self
            .running
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        ready!(running.as_mut().poll(cx));
        let text = format!("the client did not complete its headers within {limit:?}");
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);
    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";

    async fn expires(timeout: &mut HeaderTimeout, within: Duration) -> bool {
        tokio::time::timeout(within, poll_fn(|cx| timeout.poll_late(cx)))
            .await
            .is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_incomplete_headers_expire() {
        for (frames, is_late) in [
            (&b""[..], true),
            (SETTINGS, false),
            (b"\0\0", true),
            (b"\0\0\x02\x01\x04\0\0\0\x01a", true),
            (b"\0\0\x02\x01\x04\0\0\0\x01ab", false),
            (b"\0\0\x01\x01\0\0\0\0\x01a", true),
            (b"\0\0\x01\x01\0\0\0\0\x01a\0\0\0\x09\x04\0\0\0\x01", false),
            (b"\0\0\x09\0\0\0\0\0\x01data", false),
        ] {
            for size in [1, 7, 100] {
                let mut timeout = HeaderTimeout::new(LIMIT);
                [PREFACE, frames]
                    .concat()
                    .chunks(size)
                    .for_each(|chunk| timeout.pass(chunk));
                assert_eq!(expires(&mut timeout, 2 * LIMIT).await, is_late, "{frames:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn further_bytes_do_not_extend_the_limit() {
        let mut timeout = HeaderTimeout::new(LIMIT);
        timeout.pass(&[PREFACE, SETTINGS, b"\0\0\x09\x01\x04\0\0\0\x01"].concat());
        assert!(!expires(&mut timeout, LIMIT * 2 / 3).await);
        timeout.pass(b"a");
        assert!(expires(&mut timeout, LIMIT * 2 / 3).await);
    }
}
