//! A member that has missed `auth enable`.

use cfgstore_proto::cfgstore::peer::v1::VoteRequest;
use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;
use cfgstore_proto::etcdserverpb::StatusRequest;
use cfgstore_test_support::free_port;
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

use super::session::*;
use crate::common::TestServer;
use crate::leaderless::start_with_peer_address;

const READ: &str = "'key':<k>,'serializable':true";

/// Calls the server like a member that has authentication enabled, but sends no log.
async fn announce_users(server: &TestServer, peer_address: &str) {
    let status = server.maintenance().status(StatusRequest {}).await.unwrap();
    let header = status.into_inner().header.unwrap();
    let mut request = Request::new(VoteRequest::default());
    for (name, number) in [
        ("cfgstore-peer-protocol", 3),
        ("cfgstore-feature-level", 15),
        ("cfgstore-cluster-id", header.cluster_id),
        ("cfgstore-to", header.member_id),
        ("cfgstore-from", 1),
        ("cfgstore-from-life", 1),
        ("cfgstore-from-since", 9),
        ("cfgstore-auth-revision", 3),
    ] {
        request
            .metadata_mut()
            .insert(name, format!("{number:x}").parse().unwrap());
    }
    let channel = Endpoint::new(format!("http://{peer_address}"))
        .unwrap()
        .connect_lazy();
    // Only the handshake matters.
    let _ = RaftClient::new(channel).vote(request).await;
}

#[tokio::test]
async fn no_keys_are_served_once_a_peer_has_announced_users() {
    let peer_address = format!("127.0.0.1:{}", free_port());
    let server = start_with_peer_address(&peer_address).await;
    let anonymous = Session::new(server.channel.clone());
    anonymous.ok("KV/Range", READ).await;

    // These calls are admitted before the announcement.
    let calls = [
        ("KV/Range", [READ]),
        ("KV/RangeStream", [READ]),
        (
            "KV/Txn",
            ["'success':[{'request_range':{'key':<k>,'serializable':true}}]"],
        ),
        ("Watch/Watch", ["'create_request':{'key':<k>}"]),
        ("Maintenance/HashKV", [""]),
        ("Maintenance/Snapshot", [""]),
    ];
    let (mut senders, mut early) = (Vec::new(), Vec::new());
    for (method, requests) in &calls {
        let ((sender, delay), anonymous) = (oneshot::channel(), &anonymous);
        senders.push(sender);
        early.push(async move {
            anonymous
                .open_delayed(method, requests, delay)
                .await?
                .next()
                .await
        });
    }
    let (early, late) = tokio::join!(join_all(early), async {
        announce_users(&server, &peer_address).await;
        drop(senders);
        anonymous.call("KV/Range", READ).await
    });
    for result in early.into_iter().chain([late]) {
        assert_eq!(result.unwrap_err().code(), Code::Unavailable);
    }
    anonymous.ok("Maintenance/Status", "").await;
}
