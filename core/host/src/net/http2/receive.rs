//! The body of a request that arrives over HTTP/2.
//!
//! etcd's clients send a frame of about 15 bytes for each renewal of a lease, and `h2` needs 256 bytes to queue a
//! frame. Every frame is therefore taken from `h2` in the round in which it arrives, and small ones are joined. The
//! client may send more only when the service has read the data, so the flow control window bounds the memory.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use h2::{Reason, RecvStream};
use http_body::Frame;
use tonic::body::Body;

/// Smaller frames are joined until they reach this size.
const CHUNK_BYTES: usize = 4 << 10;

/// Fills the body of a request, whether or not the service reads it.
pub struct Receiver {
    inbox: Weak<Mutex<Inbox>>,
    arrival: OnceLock<Arc<Arrival>>,
}

/// Tells a new frame from other wakeups, so that an event of a watch costs no look at its requests.
struct Arrival {
    is_due: AtomicBool,
    task: Waker,
}

impl Wake for Arrival {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Release);
        self.task.wake_by_ref();
    }
}

/// Returns the body of a request, and the receiver that must be polled for as long as the request is served.
pub(super) fn body(stream: RecvStream) -> (Body, Receiver) {
    let mut inbox = Inbox {
        stream,
        chunks: VecDeque::new(),
        joined: Vec::new(),
        has_ended: false,
        error: None,
        reader: None,
    };
    inbox.fill(Waker::noop(), Waker::noop());
    // Most requests arrive whole, and need no lock.
    if inbox.has_ended {
        return (Body::new(inbox), Receiver::of(Weak::new()));
    }
    let inbox = Arc::new(Mutex::new(inbox));
    let receiver = Receiver::of(Arc::downgrade(&inbox));
    (Body::new(Arriving(inbox)), receiver)
}

impl Receiver {
    fn of(inbox: Weak<Mutex<Inbox>>) -> Receiver {
        let arrival = OnceLock::new();
        Receiver { inbox, arrival }
    }

    /// Takes the frames that have arrived, and has the task woken for the next one. All calls must come from the
    /// same task.
    pub fn receive(&self, cx: &Context<'_>) {
        let is_idle = |arrival: &Arc<Arrival>| !arrival.is_due.load(Acquire);
        if self.arrival.get().is_some_and(is_idle) {
            return;
        }
        let Some(inbox) = self.inbox.upgrade() else { return };
        let arrival = self.arrival.get_or_init(|| {
            Arc::new(Arrival {
                is_due: AtomicBool::new(false),
                task: cx.waker().clone(),
            })
        });
        arrival.is_due.store(false, Release);
        inbox
            .lock()
            .ignore_poison()
            .fill(&arrival.clone().into(), cx.waker());
    }
}

impl Drop for Receiver {
    /// Ends a body that another task still reads, because nothing will fill it any more.
    fn drop(&mut self) {
        let Some(inbox) = self.inbox.upgrade() else { return };
        let mut inbox = inbox.lock().ignore_poison();
        if !inbox.has_ended {
            (inbox.has_ended, inbox.error) = (true, Some(Reason::CANCEL.into()));
        }
        if let Some(reader) = inbox.reader.take() {
            reader.wake();
        }
    }
}

/// The data of a stream that the service has not read yet. Trailers are ignored.
struct Inbox {
    stream: RecvStream,
    chunks: VecDeque<Bytes>,
    /// The small frames that follow `chunks`.
    joined: Vec<u8>,
    has_ended: bool,
    error: Option<h2::Error>,
    reader: Option<Waker>,
}

impl Inbox {
    /// Takes all frames from `h2`, which wakes `arrival` for the next one. `task` is the calling task.
    fn fill(&mut self, arrival: &Waker, task: &Waker) {
        while !self.has_ended
            && let Poll::Ready(next) = self.stream.poll_data(&mut Context::from_waker(arrival))
        {
            match next {
                Some(Ok(data)) => self.push(data),
                Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => {
                    (self.has_ended, self.error) = (true, Some(error));
                }
                Some(Err(_)) | None => self.has_ended = true,
            }
            // The task that receives polls its own service next.
            if let Some(reader) = self.reader.take().filter(|reader| !reader.will_wake(task)) {
                reader.wake();
            }
        }
    }

    fn push(&mut self, data: Bytes) {
        if data.len() >= CHUNK_BYTES || (self.chunks.is_empty() && !data.is_empty()) {
            self.end_chunk();
            self.chunks.push_back(data);
        } else {
            self.joined.extend_from_slice(&data);
            if self.joined.len() >= CHUNK_BYTES {
                self.end_chunk();
            }
        }
    }

    fn end_chunk(&mut self) {
        if !self.joined.is_empty() {
            self.chunks.push_back(std::mem::take(&mut self.joined).into());
        }
    }

    /// Lets the client send this much again.
    fn release(&mut self, bytes: usize) {
        // This fails only if the stream's capacity has already been returned to the connection.
        let _ = self.stream.flow_control().release_capacity(bytes);
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        // The response may continue, and `h2` would keep this part of the connection's window until it ends.
        let unread = self.joined.len() + self.chunks.iter().map(Bytes::len).sum::<usize>();
        if unread > 0 {
            self.release(unread);
        }
    }
}

type Polled = Poll<Option<Result<Frame<Bytes>, h2::Error>>>;

impl http_body::Body for Inbox {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        if self.chunks.is_empty() {
            self.end_chunk();
        }
        if let Some(data) = self.chunks.pop_front() {
            self.release(data.len());
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        if self.has_ended {
            return Poll::Ready(self.error.take().map(Err));
        }
        self.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// The body of a request that has not arrived completely. An agent reads it in another task.
struct Arriving(Arc<Mutex<Inbox>>);

impl http_body::Body for Arriving {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        Pin::new(&mut *self.0.lock().ignore_poison()).poll_frame(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use http_body_util::BodyExt;
    use tonic::codegen::http::Request;

    use super::*;

    #[tokio::test]
    async fn unread_frames_are_joined_in_order_and_keep_the_window_closed() {
        const WINDOW_BYTES: usize = 65_535;
        let (near, far) = tokio::io::duplex(1 << 10);
        let (mut client, connection) = h2::client::handshake(near).await.unwrap();
        tokio::spawn(connection);
        let post = Request::post("http://localhost/").body(()).unwrap();
        let (_response, mut request) = client.send_request(post, false).unwrap();
        let mut server = h2::server::Builder::new();
        let server = server.data_frame_budget(usize::MAX).handshake::<_, Bytes>(far);
        let mut server = server.await.unwrap();
        let (accepted, _sender) = server.accept().await.unwrap().unwrap();
        tokio::spawn(async move { server.accept().await.map(drop) });
        let (body, receiver) = body(accepted.into_body());

        let sent = Bytes::from_iter((0..2 * WINDOW_BYTES).map(|n| (n % 251) as u8));
        let (mut rest, mut sizes) = (sent.clone(), [1; 5_000].into_iter().chain([CHUNK_BYTES]).cycle());
        while !rest.is_empty() {
            let frame = rest.split_to(sizes.next().unwrap().min(rest.len()));
            request.send_data(frame, rest.is_empty()).unwrap();
        }
        let inbox = receiver.inbox.upgrade().unwrap();
        poll_fn(|cx| {
            receiver.receive(cx);
            let mut inbox = inbox.lock().unwrap();
            assert!(inbox.chunks.len() <= 2 * WINDOW_BYTES / CHUNK_BYTES);
            match inbox.stream.flow_control().used_capacity() {
                WINDOW_BYTES => Poll::Ready(()),
                _ => Poll::Pending,
            }
        })
        .await;
        let receiving = poll_fn(|cx| {
            receiver.receive(cx);
            Poll::Pending
        });
        let collected = tokio::select! {
            collected = tokio::spawn(body.collect()) => collected,
            never = receiving => never,
        };
        assert_eq!(collected.unwrap().unwrap().to_bytes(), sent);
    }
}
