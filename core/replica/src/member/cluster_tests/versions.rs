//! A member beside others of older versions, which a small server imitates.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::join_server::{Join, JoinServer};
use cfgstore_proto::cfgstore::peer::v1::leader_client::LeaderClient;
use cfgstore_store::FeatureLevel;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Response, Status};

use super::support::{Cluster, wait_for, write};
use crate::identity::Identity;
use crate::peer::handshake;
use crate::wal::log::Owner;
use crate::{Member, ProposeError};

#[derive(Clone)]
struct OtherMember {
    id: u64,
    level: FeatureLevel,
    /// Without a version, it does not answer.
    version: Arc<Mutex<Option<&'static str>>>,
    questions: Arc<AtomicUsize>,
}

#[tonic::async_trait]
impl Join for OtherMember {
    async fn cluster(&self, _: Request<pb::ClusterRequest>) -> Result<Response<pb::ClusterResponse>, Status> {
        let version = *self.version.lock().unwrap();
        self.questions.fetch_add(1, Relaxed);
        Ok(Response::new(pb::ClusterResponse {
            member_id: self.id,
            feature_level: self.level as u32,
            version: version.ok_or(Status::unavailable("down"))?.to_owned(),
            ..pb::ClusterResponse::default()
        }))
    }
}

impl OtherMember {
    /// Adds a learner of this version that supports `level`.
    async fn add(member: &Member, version: Option<&'static str>, level: FeatureLevel) -> OtherMember {
        member.ready().await;
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://{}", incoming.local_addr().unwrap());
        let other = OtherMember {
            id: member.add_member(vec![url], true).await.unwrap().id,
            level,
            version: Arc::new(Mutex::new(version)),
            questions: Arc::default(),
        };
        tokio::spawn(Server::builder().serve_with_incoming(JoinServer::new(other.clone()), incoming));
        other
    }

    /// Calls `member` as 0.5.0 and 0.6.0 do, without naming a version.
    async fn call(&self, member: &Member) -> Result<(), Status> {
        let Owner { group_id, member_id } = member.0.owner;
        let identity = Identity {
            owner: Owner {
                group_id,
                member_id: self.id,
            },
            incarnation: 1,
            since: 0,
        };
        let mut request = handshake::request(
            &identity,
            &member.state(),
            member_id,
            pb::ReadIndexRequest::default(),
        );
        request.metadata_mut().remove("cfgstore-version").unwrap();
        let url = format!("http://{}", member.peer_addresses()[0]);
        let channel = Endpoint::from_shared(url).unwrap().connect().await.unwrap();
        LeaderClient::new(channel).read_index(request).await.map(drop)
    }
}

#[tokio::test]
async fn a_member_before_the_last_release_is_refused_until_it_is_upgraded() {
    let cluster = Cluster::start(1).await;
    let member = cluster.member(0);
    let other = OtherMember::add(member, None, FeatureLevel::Sites).await;
    wait_for("repeated questions to a member that does not answer", || async {
        other.call(member).await.unwrap();
        (other.questions.load(Relaxed) >= 3).then_some(())
    })
    .await;

    *other.version.lock().unwrap() = Some("0.5.0");
    let refusal = wait_for("a refusal", || async { other.call(member).await.err() }).await;
    for version in ["0.5.0", "0.6.0"] {
        assert!(refusal.message().contains(version), "{refusal}");
    }
    assert_eq!(member.refused_version_of(other.id).unwrap(), "0.5.0");
    write(member, "k", "v").await;

    *other.version.lock().unwrap() = Some("0.6.0");
    wait_for("the admission", || async { other.call(member).await.ok() }).await;
    assert_eq!(member.refused_version_of(other.id), None);
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_higher_level_needs_every_member_that_has_started() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (away, leader) = ((leader + 1) % 3, cluster.member(leader).clone());
    cluster.member(away).ready().await;
    leader.read_barrier().await.unwrap();
    let check = || leader.0.upgrade.all_support(FeatureLevel::SUPPORTED);
    assert_eq!(check().await, Ok(()));

    let member_id = OtherMember::add(&leader, Some("0.6.0"), FeatureLevel::Teams)
        .await
        .id;
    assert_eq!(check().await, Err(ProposeError::MemberTooOld { member_id }));
    leader.remove_member(member_id).await.unwrap();

    let member_id = cluster.member(away).status().member_id;
    cluster.end(away).await;
    assert_eq!(
        check().await,
        Err(ProposeError::MemberVersionUnknown { member_id })
    );
    cluster.shutdown().await;
}
