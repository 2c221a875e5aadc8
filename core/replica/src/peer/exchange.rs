//! Frequent calls over a stream that stays open. A message on a stream needs no headers, no handshake and no
//! new task, so it costs a fraction of a unary call.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::peer::link::{Link, Peer, Peers};
use crate::peer::traffic::PeerChannel;

/// A stream to one member with one response for each request. It is opened when it is needed.
pub(crate) struct Exchange<M, T>(Option<(mpsc::Sender<M>, Streaming<T>)>);

impl<M: Clone, T> Exchange<M, T> {
    pub(crate) fn new() -> Self {
        Self(None)
    }

    /// Sends a message, which may arrive twice, and returns its response. A call that fails or is cancelled
    /// closes the stream, so a later call never receives its response.
    pub(crate) async fn call<F>(
        &mut self,
        peers: &Peers,
        peer: &Peer,
        link: &Link,
        message: M,
        open: impl FnOnce(PeerChannel, Request<ReceiverStream<M>>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<Streaming<T>>, Status>>,
    {
        // The stream may be older than the refusal of its member.
        peers.versions().check_callee(peer.id)?;
        // The stream may have ended long ago, so its failure says nothing about the member.
        if let Some((requests, mut responses)) = self.0.take()
            && requests.try_send(message.clone()).is_ok()
            && let Ok(Some(response)) = responses.message().await
        {
            self.0 = Some((requests, responses));
            return Ok(response);
        }
        let (channel, generation) = peers.channel(peer, link)?;
        let reopen = async {
            let ended = || Status::unavailable("the peer ended the stream");
            let (requests, receiver) = mpsc::channel(1);
            requests.try_send(message).map_err(|_| ended())?;
            let request = peers.request(peer, ReceiverStream::new(receiver));
            let mut responses = open(channel, request).await?.into_inner();
            let response = responses.message().await?.ok_or_else(ended)?;
            self.0 = Some((requests, responses));
            Ok(response)
        };
        // The box keeps this large and rare future out of every call.
        let response = Box::pin(reopen).await;
        response.inspect_err(|status| peers.failed(link, generation, status))
    }
}
