//! A member refuses the agents and clients of releases before 0.6.0.

use cfgstore_proto::ErrorCode;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::members::Member;

/// Makes the call with which an agent of every release begins a connection.
async fn list_members(member: &Member, user_agent: &str) -> Result<(), Status> {
    let endpoint = Endpoint::from_shared(format!("http://{}", member.address())).unwrap();
    let channel = endpoint.user_agent(user_agent).unwrap().connect().await.unwrap();
    let request = pb::MemberListRequest::default();
    ClusterClient::new(channel).member_list(request).await.map(drop)
}

#[tokio::test]
async fn an_old_agent_sees_an_outage_that_names_the_upgrade() {
    let member = Member::cfgstored();
    for version in ["0.1.0", "0.5.0"] {
        let status = list_members(&member, &format!("cfgstore/{version}"))
            .await
            .unwrap_err();
        let code = ErrorCode::from_metadata(status.metadata());
        assert_eq!(
            (status.code(), code),
            (Code::Unavailable, Some(ErrorCode::NotSent))
        );
        let message = status.message();
        assert!(
            message.contains(version) && message.contains("to 0.6.0 first"),
            "{message}"
        );
    }
    for user_agent in ["cfgstore/0.6.0", "cfgstore/0.10.0", "grpc-go/0.5.0"] {
        list_members(&member, user_agent).await.unwrap();
    }
}
