//! The Agent service: Status, and locks that are bound to a stream.

use agent::hold_request::Request;
use agent::hold_response::Response;
use cfgstore_proto::cfgstore::v1 as agent;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::alarm_request::AlarmAction;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::common::{TestServer, assert_status, eventually, prefix, soon};

/// One Hold stream.
struct Hold {
    requests: mpsc::UnboundedSender<agent::HoldRequest>,
    responses: Streaming<agent::HoldResponse>,
}

impl Hold {
    async fn open(channel: Channel, name: &str, ttl_ms: u64, wait_ms: u64) -> Hold {
        let name = name.to_owned().into();
        Hold::start(
            channel,
            Request::Acquire(agent::Acquire {
                name,
                ttl_ms,
                wait_ms,
                ..Default::default()
            }),
        )
        .await
    }

    async fn start(channel: Channel, first: Request) -> Hold {
        let (requests, stream) = mpsc::unbounded_channel();
        requests
            .send(agent::HoldRequest { request: Some(first) })
            .unwrap();
        let stream = UnboundedReceiverStream::new(stream);
        let responses = AgentClient::new(channel).hold(stream).await.unwrap().into_inner();
        Hold { requests, responses }
    }

    /// Does nothing if the stream has ended.
    fn send(&self, request: Request) {
        let _ = self.requests.send(agent::HoldRequest {
            request: Some(request),
        });
    }

    async fn next(&mut self) -> Response {
        soon(self.responses.message())
            .await
            .unwrap()
            .expect("the stream is open")
            .response
            .unwrap()
    }

    async fn acquired(&mut self) -> agent::Acquired {
        match self.next().await {
            Response::Acquired(acquired) => acquired,
            other => panic!("{other:?}"),
        }
    }

    async fn ended(&mut self) {
        assert!(soon(self.responses.message()).await.unwrap().is_none());
    }
}

async fn leases(server: &TestServer) -> usize {
    server
        .leases()
        .lease_leases(pb::LeaseLeasesRequest {})
        .await
        .unwrap()
        .into_inner()
        .leases
        .len()
}

async fn queue_len(server: &TestServer) -> usize {
    server
        .kv()
        .range(prefix("l/"))
        .await
        .unwrap()
        .into_inner()
        .kvs
        .len()
}

#[tokio::test]
async fn status_reports_paths_and_revisions() {
    let server = TestServer::start().await;
    let revision = server.put("k", "v").await;
    let status = || async {
        server
            .agent()
            .status(agent::StatusRequest::default())
            .await
            .unwrap()
            .into_inner()
    };
    let first = status().await;
    assert_eq!(first.version, env!("CARGO_PKG_VERSION"));
    assert_eq!((first.revision, first.pid), (revision, std::process::id()));
    assert_eq!(first.data_dir, server.server.data_dir().display().to_string());
    assert_eq!(
        first.mirror_dir,
        server.server.mirror_dir().unwrap().display().to_string()
    );
    assert_ne!(first.member_id, 0);
    eventually("the mirror follows", async || {
        status().await.mirror_revision == revision
    })
    .await;
    assert!(status().await.mirror_generation >= 2);
}

#[tokio::test]
async fn a_held_lock_is_released_when_asked_to() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 10_000, 0).await;
    let acquired = hold.acquired().await;
    assert_eq!(acquired.key, format!("l/{:x}", acquired.lease));
    assert_eq!(acquired.token, 2);
    hold.requests
        .send(agent::HoldRequest {
            request: Some(Request::Release(agent::Release {})),
        })
        .unwrap();
    assert!(matches!(hold.next().await, Response::Released(_)));
    hold.ended().await;
    assert_eq!((queue_len(&server).await, leases(&server).await), (0, 0));
}

#[tokio::test]
async fn a_release_is_confirmed_only_after_it_succeeded() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    hold.acquired().await;
    server.corrupt(AlarmAction::Activate).await;
    hold.requests
        .send(agent::HoldRequest {
            request: Some(Request::Release(agent::Release {})),
        })
        .unwrap();
    server.assert_writes_refused().await;
    server.corrupt(AlarmAction::Deactivate).await;
    assert!(matches!(hold.next().await, Response::Released(_)));
    assert_eq!((queue_len(&server).await, leases(&server).await), (0, 0));
}

#[tokio::test]
async fn a_lock_is_freed_at_once_when_its_client_goes_away() {
    let server = TestServer::start().await;
    // Use a separate connection, so that dropping it looks like a killed client.
    let channel = server.connect_socket().await;
    let mut hold = Hold::open(channel, "l", 3_600_000, 0).await;
    let first = hold.acquired().await;
    let mut next = Hold::open(server.channel.clone(), "l", 3_600_000, 60_000).await;
    eventually("the other waits", async || queue_len(&server).await == 2).await;
    drop(hold);
    let second = next.acquired().await;
    assert!(second.token > first.token, "the fencing token grows");
    assert_eq!(leases(&server).await, 1);
}

#[tokio::test]
async fn a_wait_times_out() {
    let server = TestServer::start().await;
    let mut holder = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    holder.acquired().await;
    for wait_ms in [0, 50] {
        let mut other = Hold::open(server.channel.clone(), "l", 60_000, wait_ms).await;
        assert!(matches!(other.next().await, Response::TimedOut(_)));
        other.ended().await;
        assert_eq!((queue_len(&server).await, leases(&server).await), (1, 1));
    }
}

#[tokio::test]
async fn a_waiter_that_goes_away_leaves_nothing_behind() {
    let server = TestServer::start().await;
    let mut holder = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    holder.acquired().await;
    let other = Hold::open(server.channel.clone(), "l", 60_000, 60_000).await;
    eventually("it waits", async || queue_len(&server).await == 2).await;
    drop(other);
    eventually("it is gone", async || leases(&server).await == 1).await;
    assert_eq!(queue_len(&server).await, 1);
}

#[tokio::test]
async fn a_lock_outlives_its_ttl_as_long_as_its_stream() {
    let server = TestServer::start().await;
    // The server raises the TTL to its minimum of 2 s.
    let mut hold = Hold::open(server.channel.clone(), "l", 1, 0).await;
    let acquired = hold.acquired().await;
    let request = pb::LeaseTimeToLiveRequest {
        id: acquired.lease,
        keys: false,
    };
    let granted = server
        .leases()
        .lease_time_to_live(request)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(granted.granted_ttl, 2);
    // The lock must outlive the TTL, so real time has to pass.
    let quiet = tokio::time::timeout(std::time::Duration::from_millis(3_500), hold.responses.message()).await;
    assert!(quiet.is_err(), "{quiet:?}");
    assert_eq!(queue_len(&server).await, 1);
}

#[tokio::test]
async fn a_check_is_answered_with_the_validity_of_the_lease() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    assert!(hold.acquired().await.valid_ms >= 60_000);
    hold.send(Request::Check(agent::Check {}));
    let Response::Valid(validity) = hold.next().await else {
        panic!("a check must be answered");
    };
    assert!((1..=60_000).contains(&validity.valid_ms), "{validity:?}");
}

#[tokio::test]
async fn checks_whose_responses_pile_up_end_the_stream() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    hold.acquired().await;
    eventually("the lock is released", async || {
        (0..1_000).for_each(|_| hold.send(Request::Check(agent::Check {})));
        leases(&server).await == 0
    })
    .await;
}

#[tokio::test]
async fn only_the_lock_that_was_acquired_can_be_resumed() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    let agent::Acquired { token, lease, .. } = hold.acquired().await;
    let resume = |name: &'static str, token, lease| {
        let name = name.into();
        Hold::start(
            server.channel.clone(),
            Request::Resume(agent::Resume { name, token, lease }),
        )
    };
    for (name, token, lease) in [
        ("m", token, lease),
        ("l", token + 1, lease),
        ("l", token, lease ^ 1),
    ] {
        let mut wrong = resume(name, token, lease).await;
        assert!(matches!(wrong.next().await, Response::Lost(_)));
    }
    let mut resumed = resume("l", token, lease).await;
    assert_eq!(resumed.acquired().await.token, token);
    drop(resumed);
    eventually("it ends with its new stream", async || leases(&server).await == 0).await;
}

#[tokio::test]
async fn a_lost_lock_is_reported() {
    let server = TestServer::start().await;
    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    let acquired = hold.acquired().await;
    server
        .leases()
        .lease_revoke(pb::LeaseRevokeRequest { id: acquired.lease })
        .await
        .unwrap();
    assert!(matches!(hold.next().await, Response::Lost(_)));
    hold.ended().await;

    let mut hold = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    let acquired = hold.acquired().await;
    server.delete(std::str::from_utf8(&acquired.key).unwrap()).await;
    assert!(matches!(hold.next().await, Response::Lost(_)));
    hold.ended().await;
    eventually("its lease is revoked", async || leases(&server).await == 0).await;
}

#[tokio::test]
async fn the_first_request_must_acquire_a_name() {
    let server = TestServer::start().await;
    let (requests, stream) = mpsc::unbounded_channel();
    requests
        .send(agent::HoldRequest {
            request: Some(Request::Release(agent::Release {})),
        })
        .unwrap();
    let mut responses = server
        .agent()
        .hold(UnboundedReceiverStream::new(stream))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        soon(responses.message()).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let mut nameless = Hold::open(server.channel.clone(), "", 1, 0).await;
    assert_eq!(
        soon(nameless.responses.message()).await.unwrap_err().message(),
        "etcdserver: key is not provided"
    );
    assert_eq!(leases(&server).await, 0);
}

#[tokio::test]
async fn a_lock_that_exceeds_the_quota_is_refused() {
    const QUOTA: usize = 60_000;
    let server = TestServer::start_with(|config| {
        config.max_request_bytes = QUOTA;
        config.quota_backend_bytes = QUOTA as u64;
    })
    .await;
    // This leaves space for exactly one lease and its key.
    server.put("k", &"x".repeat(QUOTA - 600)).await;
    let mut first = Hold::open(server.channel.clone(), "l", 60_000, 0).await;
    first.acquired().await;
    let mut second = Hold::open(server.channel.clone(), "other", 60_000, 0).await;
    assert_status(
        soon(second.responses.message()).await,
        Code::ResourceExhausted,
        "etcdserver: mvcc: database space exceeded",
    );
    assert_eq!(leases(&server).await, 1);
}
