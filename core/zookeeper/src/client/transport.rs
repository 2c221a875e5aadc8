//! The buffers of a client's connection.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::{ClientError, LENGTH_BYTES, frame_length};

/// ZooKeeper does not limit its responses, and lists the children of a node in a single one.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

const MIN_READ_BYTES: usize = 4096;

pub(super) trait Stream: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Stream for T {}

pub(super) struct Transport {
    stream: Pin<Box<dyn Stream>>,
    input: BytesMut,
    output: Vec<u8>,
    active: bool,
}

impl Transport {
    pub fn new(stream: Pin<Box<dyn Stream>>) -> Self {
        Self {
            stream,
            input: BytesMut::new(),
            output: Vec::new(),
            active: false,
        }
    }

    /// Returns the buffer that [`Self::next_frame`] writes.
    pub fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Returns whether any byte has arrived since the last call.
    pub fn take_activity(&mut self) -> bool {
        std::mem::take(&mut self.active)
    }

    /// Writes and reads at the same time, because a server stops reading while its responses pile up.
    pub async fn next_frame(&mut self) -> Result<Bytes, ClientError> {
        poll_fn(|context| self.poll_frame(context)).await
    }

    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, ClientError>> {
        loop {
            if let Some(length) = frame_length(&self.input, MAX_RESPONSE_BYTES)?
                && self.input.len() >= LENGTH_BYTES + length
            {
                self.input.advance(LENGTH_BYTES);
                return Poll::Ready(Ok(self.input.split_to(length).freeze()));
            }
            let written = self.poll_write(context);
            self.input.reserve(MIN_READ_BYTES);
            // A failed write is reported only after the server's last responses, which may explain it.
            match (
                pin!(self.stream.read_buf(&mut self.input)).poll(context)?,
                written,
            ) {
                (Poll::Ready(0), _) => {
                    let closed =
                        io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection");
                    return Poll::Ready(Err(closed.into()));
                }
                (Poll::Ready(_), _) => self.active = true,
                (Poll::Pending, Poll::Ready(Err(error))) => return Poll::Ready(Err(error.into())),
                (Poll::Pending, _) => return Poll::Pending,
            }
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            let written = ready!(self.stream.as_mut().poll_write(context, &self.output))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.drain(..written);
        }
        self.stream.as_mut().poll_flush(context)
    }
}
