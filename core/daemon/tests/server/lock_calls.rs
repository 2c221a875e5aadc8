//! What a client's lock costs and guarantees on each route: at a member's socket, at its port, and behind an agent.

use std::time::Duration;

use cfgstore_client::{Client, ErrorKind, LockOptions, Range};
use cfgstore_proto::cfgstore::v1::locks_client::LocksClient;
use cfgstore_proto::cfgstore::v1::take_response::State;
use cfgstore_proto::cfgstore::v1::{TakeRequest, TakeResponse};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::v3lockpb::LockRequest;
use futures_util::future::join_all;
use tonic::{Code, Status, Streaming};

use crate::common::{TIMEOUT, TestServer, eventually, prefix, soon};
use crate::members::{Host, Member, Proxy, client, put};

const AT_ONCE: LockOptions = LockOptions {
    ttl: Duration::from_secs(3_600),
    wait: Duration::ZERO,
};
const WAITING: LockOptions = LockOptions {
    wait: TIMEOUT,
    ..AT_ONCE
};

struct Routes {
    server: TestServer,
    /// The first two are those of a socket.
    clients: [Client; 3],
    _agent: (Host, Proxy),
}

impl Routes {
    async fn start() -> Routes {
        let server = TestServer::start().await;
        let url = server.server.urls()[0].clone();
        let address: std::net::SocketAddr = url.strip_prefix("http://").unwrap().parse().unwrap();
        let proxy = Proxy::to(address);
        let host = Host::start(&[&proxy]).await;
        let socket = format!("unix://{}", server.server.socket().display());
        Routes {
            clients: [client(&socket), host.client(), client(&url)],
            server,
            _agent: (host, proxy),
        }
    }

    async fn log_entries(&self) -> u64 {
        let status = self.server.maintenance().status(pb::StatusRequest {}).await;
        status.unwrap().into_inner().raft_index
    }
}

async fn entries(client: &Client) -> i64 {
    let queues = Range::prefix("/_cfgstore/lock/");
    client.range(&queues).await.unwrap().count
}

#[tokio::test]
async fn a_lock_and_its_release_are_one_log_entry_each_and_a_refusal_is_none() {
    let routes = Routes::start().await;
    for client in &routes.clients {
        // The leader also writes entries of its own now and then.
        eventually("nothing else is written", async || {
            let before = routes.log_entries().await;
            let mut lock = client.lock("l", &AT_ONCE).await.unwrap();
            let refused = client.lock("l", &AT_ONCE).await.unwrap_err();
            assert!(refused.message.contains("held by another"), "{refused}");
            lock.release().await.unwrap();
            routes.log_entries().await == before + 2
        })
        .await;
    }
}

#[tokio::test]
async fn the_losers_of_a_race_never_join_the_queue() {
    let routes = Routes::start().await;
    for client in &routes.clients {
        let before = client.store_revision().await.unwrap().revision;
        let results = join_all([(); 6].map(|()| client.lock("l", &AT_ONCE))).await;
        let mut winners = Vec::from_iter(results.into_iter().flatten());
        assert_eq!(winners.len(), 1);
        assert_eq!(client.store_revision().await.unwrap().revision, before + 1);
        winners[0].release().await.unwrap();
        eventually("no lease remains", async || {
            client.leases().await.unwrap().is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn a_race_has_one_winner_at_etcd_and_beside_a_longer_name() {
    for member in [Member::cfgstored(), Member::etcd()] {
        let proxy = Proxy::to(member.address());
        let host = Host::start(&[&proxy]).await;
        let client = host.client();
        let is_etcd = matches!(member, Member::Etcd { .. });
        // At etcd, a lock waits for those with longer names.
        let _other = client
            .lock(if is_etcd { "m" } else { "l/longer" }, &AT_ONCE)
            .await
            .unwrap();
        let results = join_all([(); 6].map(|()| client.lock("l", &AT_ONCE))).await;
        let errors = Vec::from_iter(results.iter().filter_map(|result| result.as_ref().err()));
        assert_eq!(errors.len(), 5);
        assert!(
            errors.iter().all(|error| error.kind == ErrorKind::Timeout),
            "{errors:?}"
        );
        assert_eq!(entries(&client).await, 2);
    }
}

#[tokio::test]
async fn the_revision_of_a_grant_includes_the_writes_of_the_previous_holder() {
    let routes = Routes::start().await;
    for client in &routes.clients {
        let mut first = client.lock("l", &AT_ONCE).await.unwrap();
        let (next, written) = tokio::join!(client.lock("l", &WAITING), async {
            eventually("the second waits", async || entries(client).await == 2).await;
            let written = put(client, "k", "v").await;
            first.release().await.unwrap();
            written
        });
        let mut next = next.unwrap();
        assert!(first.token() < next.token() && next.token() < written);

        // The release may be missing, because it changes no key that a holder reads.
        let granted_at = next.granted_at().unwrap();
        let newest = client.store_revision().await.unwrap();
        assert_eq!(granted_at.cluster_id, newest.cluster_id);
        assert!((written..=newest.revision).contains(&granted_at.revision));
        next.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_dropped_lock_can_be_taken_again_at_once() {
    let routes = Routes::start().await;
    for (name, client) in ["a", "b"].into_iter().zip(&routes.clients) {
        // The agent's wait for the release is bounded, so on a busy machine an attempt may fail.
        eventually("it is taken ten times in a row", async || {
            for _ in 0..10 {
                if client.lock(name, &AT_ONCE).await.is_err() {
                    return false;
                }
            }
            true
        })
        .await;
    }
}

async fn take(server: &TestServer, lease: i64, wait: bool) -> Result<Streaming<TakeResponse>, Status> {
    let request = TakeRequest {
        name: "l".into(),
        lease,
        ttl_secs: 3_600,
        wait,
        ..Default::default()
    };
    let response = LocksClient::new(server.channel.clone()).take(request).await;
    response.map(tonic::Response::into_inner)
}

async fn state(responses: &mut Streaming<TakeResponse>) -> State {
    soon(responses.message()).await.unwrap().unwrap().state()
}

#[tokio::test]
async fn take_shares_its_queue_with_etcds_lock_service() {
    let server = TestServer::start().await;
    let queued = async || server.kv().range(prefix("l/")).await.unwrap().into_inner().count;
    let revoke = async |id| {
        drop(
            server
                .leases()
                .lease_revoke(pb::LeaseRevokeRequest { id })
                .await
                .unwrap(),
        )
    };
    let lock = async |lease| {
        let name = "l".into();
        server.locks().lock(LockRequest { name, lease }).await.unwrap()
    };
    let first = server.grant(3_600).await;
    let last = server.grant(3_600).await;
    lock(first).await;
    assert_eq!(
        state(&mut take(&server, 1, false).await.unwrap()).await,
        State::Refused
    );

    let mut leaves = take(&server, 2, true).await.unwrap();
    let mut stays = take(&server, 3, true).await.unwrap();
    assert_eq!(state(&mut leaves).await, State::Queued);
    assert_eq!(state(&mut stays).await, State::Queued);
    drop(leaves);
    eventually("its entry is removed", async || queued().await == 2).await;

    let (granted, released) = tokio::join!(soon(lock(last)), async {
        eventually("etcd's client waits", async || queued().await == 3).await;
        revoke(first).await;
        assert_eq!(state(&mut stays).await, State::Acquired);
        let written = server.put("k", "v").await;
        revoke(3).await;
        written + 1
    });
    assert_eq!(granted.into_inner().header.unwrap().revision, released);
}

#[tokio::test]
async fn take_needs_a_lease_id_and_never_revokes_a_lease_that_it_did_not_grant() {
    let server = TestServer::start().await;
    assert_eq!(
        take(&server, 0, false).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let mut leases = Vec::new();
    for _ in 0..4 {
        leases.push(server.grant(3_600).await);
    }
    let attempt = async |&lease| state(&mut take(&server, lease, false).await.unwrap()).await;
    let states = join_all(leases.iter().map(attempt)).await;
    assert_eq!(
        states.iter().filter(|&&state| state == State::Acquired).count(),
        1
    );
    // A revocation would have been proposed before this write.
    server.put("k", "v").await;
    let left = server.leases().lease_leases(pb::LeaseLeasesRequest {}).await;
    assert_eq!(left.unwrap().into_inner().leases.len(), 4);
}
