//! The protocol of the `cfgstore.v1.Agent/Hold` stream, which holds a lock as long as its client is
//! connected.
//!
//! A server that stops does not end the lock, because its holder is still at work. It leaves the lease alone,
//! and the next server keeps the lock until the holder resumes it there.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{LockRefusal, ReadWriteClaim, cause, locks_contend, locks_may_mismatch};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::framing::Streaming;
use cfgstore_server_base::stop::Stop;
use cfgstore_server_base::{errors, trace};
use futures_util::{FutureExt, StreamExt};
use pb::hold_request::Request as HoldRequest;
use pb::hold_response::Response as HoldResponse;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status};

use super::handover::{Handover, HeldLock};
use super::metrics::HostMetrics;
use super::sync::Watched;

/// How long a stopping server waits for holders that are ending at the same time. Their locks are released.
const LINGER: Duration = Duration::from_millis(50);
/// Maximum time for the last renewal of a lease that a stopping server leaves to its holder.
const LAST_RENEWAL_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time that a client which does not wait for a lock waits for the release of an abandoned one.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of responses that end a stream: `detached` and a status.
const FINAL_RESPONSES: usize = 2;

/// What the server sends on the stream of a lock.
pub type HoldResponses = Streaming<pb::HoldResponse>;

/// The first request of a stream.
pub enum Claim {
    /// The client wants the lock.
    Acquire(pb::Acquire),
    /// The client held the lock on an earlier stream.
    Resume(pb::Resume),
}

/// The reason why a client stopped holding or waiting for a lock.
pub enum HoldEnd {
    /// The client requested the release.
    Released,
    /// The stream was closed or failed.
    Disconnected,
    /// The client has waited as long as it wanted to.
    TimedOut(LockRefusal),
    /// The client does not hold the lock any more, for this reason.
    Lost(String),
    /// A call for the lock has failed.
    Failed(Status),
    /// The server stops while the client holds the lock. The lease is valid until this time.
    Detached(Instant),
}

impl HoldEnd {
    /// The lock was lost because its key was deleted.
    pub fn deleted() -> HoldEnd {
        HoldEnd::Lost("the lock's key was deleted, or its lease revoked".to_owned())
    }

    /// The lock that a client wants to resume no longer exists.
    pub fn ended_while_detached() -> HoldEnd {
        HoldEnd::Lost("its agent stopped, and its lease ended before the next one took over".to_owned())
    }
}

/// Acquires and releases a lock, either at the local member or at remote members.
pub trait Holder: Send + 'static {
    /// Waits for the lock and holds it. Returns the reason why it stopped.
    fn hold(&mut self, claim: Claim, stream: &mut HoldStream) -> impl Future<Output = HoldEnd> + Send;

    /// Frees everything that [`Holder::hold`] acquired. Fails if the release could not be confirmed.
    fn release(self) -> impl Future<Output = Result<(), Status>> + Send;

    /// Renews the lease for the last time, and returns until when it is valid. The lease is not revoked, even
    /// if the future is dropped after its first poll.
    fn leave(self) -> impl Future<Output = Option<Instant>> + Send;
}

/// The names of the locks whose clients have disconnected, and whose release is not committed yet.
///
/// A program that drops a lock gets no confirmation, and must not be refused if it asks for the lock again at once.
#[derive(Clone, Default)]
pub struct Abandoned(Watched<Vec<Bytes>>);

impl Abandoned {
    async fn release(&self, name: &Bytes, holder: impl Holder) {
        self.0.update(|names| names.push(name.clone()));
        // Nobody is left to hear of a failure.
        let _ = holder.release().await;
        self.0.update(|names| {
            if let Some(index) = names.iter().position(|other| other == name) {
                names.swap_remove(index);
            }
        });
    }

    /// Waits for the release of the abandoned locks for which `is_obstacle` is true.
    async fn released(&self, is_obstacle: impl Fn(&[u8]) -> bool) {
        // The connection of the previous holder may have closed in the same round of events.
        tokio::task::yield_now().await;
        let mut names = self.0.watch();
        let ending = Vec::from_iter(names.get().into_iter().filter(|name| is_obstacle(name)));
        let have_ended = |names: &Vec<Bytes>| !ending.iter().any(|it| names.contains(it));
        // After the timeout, the lock counts as held.
        let _ = timeout(ABANDONED_TIMEOUT, names.wait_until(have_ended)).await;
    }
}

/// What the handover needs to know about the client of a stream.
#[derive(Default)]
pub struct Origin {
    /// Records the lock for the next server.
    pub handover: Arc<Handover>,
    /// The name of the access rule that applies to the process, if any.
    pub rule: Option<String>,
    pub(crate) is_adopter: bool,
}

/// One stream that holds, or waits for, one lock.
pub struct HoldStream {
    requests: Streaming<pb::HoldRequest>,
    responses: mpsc::Sender<Result<pb::HoldResponse, Status>>,
    metrics: Arc<HostMetrics>,
    origin: Origin,
    name: Bytes,
    opened: Instant,
    /// When the latest answered request arrived. The validity of the lock is counted from this time.
    asked_at: Instant,
    is_resumed: bool,
    is_held: bool,
}

/// Serves a stream in a task of its own.
pub fn serve(
    requests: Streaming<pb::HoldRequest>,
    holder: impl Holder,
    metrics: Arc<HostMetrics>,
    abandoned: Abandoned,
    origin: Origin,
) -> Response<HoldResponses> {
    // There is always space for the final responses, so the holder never waits for the channel.
    let (responses, stream) = mpsc::channel(FINAL_RESPONSES + 2);
    let hold = HoldStream {
        requests,
        responses,
        metrics,
        origin,
        name: Bytes::new(),
        opened: Instant::now(),
        asked_at: Instant::now(),
        is_resumed: false,
        is_held: false,
    };
    tokio::spawn(trace::inherit(hold.run(holder, abandoned)));
    Response::new(Box::pin(ReceiverStream::new(stream)))
}

impl HoldStream {
    async fn run(mut self, mut holder: impl Holder, abandoned: Abandoned) {
        let _open = self.origin.handover.streams.subscribe();
        let (name, claim) = match self.first().await {
            Ok(first) => first,
            Err(end) => return self.end(end).await,
        };
        if matches!(&claim, Claim::Acquire(acquire) if acquire.wait_ms == 0) {
            abandoned
                .released(|other| locks_contend(other, &name) || locks_may_mismatch(other, &name))
                .await;
            let _ = timeout(
                ABANDONED_TIMEOUT,
                self.origin.handover.wait_for_pending_releases(&name),
            )
            .await;
        } else if matches!(claim, Claim::Acquire(_)) && !abandoned.0.get().is_empty() {
            // A mismatch is refused even if the caller would wait.
            abandoned.released(|other| locks_may_mismatch(other, &name)).await;
        }
        let end = holder.hold(claim, &mut self).await;
        self.count(&end);
        if let HoldEnd::Detached(valid_until) = end {
            let renewed = timeout(LAST_RENEWAL_TIMEOUT, holder.leave()).await;
            let valid_until = renewed.ok().flatten().unwrap_or(valid_until);
            return self.end(HoldEnd::Detached(valid_until)).await;
        }
        let is_provisional = self.origin.is_adopter || (self.is_resumed && !self.is_held);
        if is_provisional && matches!(end, HoldEnd::Failed(_) | HoldEnd::Disconnected) {
            // The holder still relies on its lease.
            let _ = timeout(LAST_RENEWAL_TIMEOUT, holder.leave()).await;
            return self.end(end).await;
        }
        if matches!(end, HoldEnd::Lost(_)) {
            // Another client may get the lock at any moment, so notify this client first.
            self.end(end).await;
            // The stream has ended, and the holder logs its own errors.
            let _ = holder.release().await;
            return;
        }
        if matches!(end, HoldEnd::Disconnected) {
            return abandoned.release(&name, holder).await;
        }
        match (end, holder.release().await) {
            (HoldEnd::Released, Err(status)) => self.end(HoldEnd::Failed(status)).await,
            (end, _) => self.end(end).await,
        }
    }

    fn count(&self, end: &HoldEnd) {
        if self.is_held {
            let is_lost = matches!(end, HoldEnd::Lost(_) | HoldEnd::Failed(_));
            self.metrics.locks_lost.fetch_add(is_lost.into(), Relaxed);
            self.metrics.locks_held.fetch_sub(1, Relaxed);
        } else if matches!(end, HoldEnd::TimedOut(_)) {
            self.metrics.locks_timed_out.fetch_add(1, Relaxed);
            self.metrics.lock_wait.record(self.opened.elapsed());
        }
    }

    /// Sends the final response.
    async fn end(mut self, end: HoldEnd) {
        let response = match end {
            HoldEnd::Disconnected => return,
            HoldEnd::Released => Ok(HoldResponse::Released(pb::Released {})),
            HoldEnd::TimedOut(refusal) => Ok(HoldResponse::TimedOut(pb::TimedOut {
                holders: refusal.holders.map(|values| pb::LockHolders { values }),
            })),
            HoldEnd::Lost(reason) => Ok(HoldResponse::Lost(pb::Lost { reason })),
            HoldEnd::Failed(status) => Err(status),
            HoldEnd::Detached(valid_until) => {
                let validity = self.validity(valid_until);
                self.respond(Ok(HoldResponse::Detached(validity))).await;
                // A client that cannot resume takes this as the loss of its lock.
                Err(errors::stopped())
            }
        };
        self.respond(response).await;
    }

    async fn respond(&mut self, response: Result<HoldResponse, Status>) {
        let response = response.map(|response| pb::HoldResponse {
            response: Some(response),
        });
        // The client may have disconnected.
        let _ = self.responses.send(response).await;
    }

    fn validity(&self, valid_until: Instant) -> pb::Validity {
        let valid_ms = valid_until.saturating_duration_since(self.asked_at).as_millis();
        pb::Validity {
            valid_ms: valid_ms.try_into().unwrap_or(u64::MAX),
        }
    }

    /// Notifies the client that it holds the lock, and answers its checks until it releases the lock or
    /// disconnects, or the server stops. `valid_until` returns the time before which the lease cannot expire.
    pub async fn keep(
        &mut self,
        mut acquired: pb::Acquired,
        valid_until: impl Fn() -> Instant + Sync,
        stop: &Stop,
    ) -> HoldEnd {
        self.is_held = true;
        self.metrics.locks_held.fetch_add(1, Relaxed);
        if !self.is_resumed {
            self.metrics.locks_acquired.fetch_add(1, Relaxed);
            self.metrics.lock_wait.record(self.opened.elapsed());
        }
        acquired.valid_ms = self.validity(valid_until()).valid_ms.max(1);
        acquired.data_dir.clone_from(&self.origin.handover.data_dir);
        let (lease, token, cluster_id) = (acquired.lease, acquired.token, acquired.cluster_id);
        if !self.origin.is_adopter {
            self.origin.handover.remove_adopted_lock(lease);
        }
        self.respond(Ok(HoldResponse::Acquired(acquired))).await;
        let (name, rule) = (self.name.to_vec(), self.origin.rule.clone());
        let (handover, lock) = (
            self.origin.handover.clone(),
            HeldLock {
                name,
                token,
                cluster_id,
                rule,
            },
        );
        let stopped = stop.stopped().then(|()| tokio::time::sleep(LINGER));
        tokio::select! {
            biased;
            end = self.answer_checks(&valid_until) => end,
            never = handover.persist_while_held(lease, &lock) => match never {},
            () = stopped => {
                if self.origin.is_adopter && !handover.is_holder_alive(lease) {
                    return HoldEnd::Released;
                }
                handover.pass_to_next_server(lease, lock);
                HoldEnd::Detached(valid_until())
            }
        }
    }

    async fn answer_checks(&mut self, valid_until: &(impl Fn() -> Instant + Sync)) -> HoldEnd {
        loop {
            if let Err(end) = self.next_check().await {
                return end;
            }
            if self.responses.capacity() <= FINAL_RESPONSES {
                let reason = cause!("cfgstore: too many checks of a lock")
                    .hint("read each response before the next check");
                return HoldEnd::Failed(reason.into_status(Code::ResourceExhausted));
            }
            // The response must be queued together with this change, so nothing is awaited between them.
            self.asked_at = Instant::now();
            let response = Some(HoldResponse::Valid(self.validity(valid_until())));
            // The client may have disconnected.
            let _ = self.responses.try_send(Ok(pb::HoldResponse { response }));
        }
    }

    /// Returns the name of the lock, and the first request.
    async fn first(&mut self) -> Result<(Bytes, Claim), HoldEnd> {
        let Some(Ok(first)) = self.requests.next().await else {
            return Err(HoldEnd::Disconnected);
        };
        let (name, claim) = match first.request {
            Some(HoldRequest::Acquire(mut acquire)) => {
                // The lock's name says whether the caller wants to wait, and the client leaves it to us to apply that.
                if ReadWriteClaim::parse(&acquire.name).is_some_and(|(claim, _)| !claim.waits) {
                    acquire.wait_ms = 0;
                }
                (acquire.name.clone(), Claim::Acquire(acquire))
            }
            Some(HoldRequest::Resume(resume)) => (resume.name.clone(), Claim::Resume(resume)),
            _ => {
                let reason = "cfgstore: the first request of Hold must be acquire or resume";
                return Err(HoldEnd::Failed(Status::invalid_argument(reason)));
            }
        };
        if name.is_empty() {
            return Err(HoldEnd::Failed(errors::empty_key()));
        }
        self.is_resumed = matches!(claim, Claim::Resume(_));
        self.name = name.clone();
        Ok((name, claim))
    }

    /// Waits until a client that does not hold the lock yet gives up or disconnects.
    pub async fn released_or_closed(&mut self) -> HoldEnd {
        loop {
            if let Err(end) = self.next_check().await {
                return end;
            }
        }
    }

    /// Waits for a check. Fails if the client releases the lock or disconnects instead.
    async fn next_check(&mut self) -> Result<(), HoldEnd> {
        loop {
            let request = tokio::select! {
                request = self.requests.next() => request,
                () = self.responses.closed() => None,
            };
            let Some(Ok(request)) = request else {
                return Err(HoldEnd::Disconnected);
            };
            match request.request {
                Some(HoldRequest::Check(_)) => return Ok(()),
                Some(HoldRequest::Release(_)) => return Err(HoldEnd::Released),
                Some(HoldRequest::Acquire(_) | HoldRequest::Resume(_)) => {
                    let reason = cause!("cfgstore: this stream has its lock already")
                        .hint("open another for another lock");
                    return Err(HoldEnd::Failed(reason.into_status(Code::FailedPrecondition)));
                }
                // Ignore unknown requests from newer clients.
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use futures_util::stream;
    use tokio::sync::oneshot;

    use super::*;

    /// A holder that ends with the given reason and completes its release when the test signals it.
    struct FakeHolder(HoldEnd, oneshot::Receiver<()>);

    impl Holder for FakeHolder {
        async fn hold(&mut self, _: Claim, _: &mut HoldStream) -> HoldEnd {
            std::mem::replace(&mut self.0, HoldEnd::Disconnected)
        }

        async fn release(self) -> Result<(), Status> {
            self.1.await.map_err(|_| errors::stopped())
        }

        async fn leave(self) -> Option<Instant> {
            None
        }
    }

    fn hold(end: HoldEnd) -> (HoldResponses, oneshot::Sender<()>) {
        hold_among(end, Abandoned::default())
    }

    fn hold_among(end: HoldEnd, abandoned: Abandoned) -> (HoldResponses, oneshot::Sender<()>) {
        let acquire = pb::Acquire {
            name: "l".into(),
            ..Default::default()
        };
        let message = pb::HoldRequest {
            request: Some(HoldRequest::Acquire(acquire)),
        };
        let requests = stream::iter([Ok(message)]).boxed();
        let (release, on_release) = oneshot::channel();
        (
            serve(
                requests,
                FakeHolder(end, on_release),
                Arc::default(),
                abandoned,
                Origin::default(),
            )
            .into_inner(),
            release,
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lock_is_reported_before_it_is_released() {
        let (mut responses, _release) = hold(HoldEnd::deleted());
        let lost = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        let lost = lost.expect("the client is notified").unwrap().unwrap();
        assert!(matches!(lost.response, Some(HoldResponse::Lost(_))));
        assert!(responses.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_waits_for_the_release_of_an_abandoned_lock_but_not_for_ever() {
        for is_released in [true, false] {
            let abandoned = Abandoned::default();
            let (_, release) = hold_among(HoldEnd::Disconnected, abandoned.clone());
            tokio::time::sleep(ABANDONED_TIMEOUT).await;
            let (mut responses, _release) = hold_among(HoldEnd::deleted(), abandoned);
            assert!(timeout(ABANDONED_TIMEOUT / 2, responses.next()).await.is_err());
            if is_released {
                release.send(()).unwrap();
            }
            let early = timeout(ABANDONED_TIMEOUT / 4, responses.next()).await;
            assert_eq!(early.is_ok(), is_released);
            assert_eq!(responses.next().await.is_none(), is_released);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_is_confirmed_only_after_it_completed() {
        let (mut responses, release) = hold(HoldEnd::Released);
        let early = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        assert!(early.is_err(), "{early:?}");
        release.send(()).unwrap();
        let released = responses.next().await.unwrap().unwrap();
        assert!(matches!(released.response, Some(HoldResponse::Released(_))));

        let (mut responses, release) = hold(HoldEnd::Released);
        drop(release);
        assert!(
            responses.next().await.unwrap().is_err(),
            "the lock may still be held"
        );
    }
}
