//! Queries other members about their cluster outside of the connections that need an identity.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use cfgstore_common::version::is_too_old;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::join_client::JoinClient;
use futures_util::future::join_all;
use tonic::transport::Endpoint;

use crate::MemberConfig;
use crate::cluster::InitialMember;
use crate::peer::versions;
use crate::platform;
use crate::raft::types::MemberNode;

/// Timeout of a query.
const LIMIT: Duration = Duration::from_secs(1);

/// A member's description of its cluster.
#[derive(Clone, Debug)]
pub(super) struct ClusterInfo {
    pub(super) group_id: u64,
    /// Empty if the member has no membership yet.
    pub(super) members: BTreeMap<u64, MemberNode>,
    pub(super) applied_index: u64,
}

/// Result of querying one peer URL.
#[derive(Debug)]
pub(super) struct QueryResult {
    pub(super) url: String,
    pub(super) response: Result<ClusterInfo, String>,
}

impl fmt::Display for QueryResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.response {
            Ok(response) if response.members.is_empty() => write!(f, "{} has no membership yet", self.url),
            Ok(response) => write!(f, "{} belongs to cluster {:016x}", self.url, response.group_id),
            Err(error) => write!(f, "{}: {error}", self.url),
        }
    }
}

/// Queries all listed members except this one, concurrently.
pub(super) async fn all(config: &MemberConfig, members: &[InitialMember]) -> Vec<QueryResult> {
    let urls = members
        .iter()
        .filter(|member| member.name != config.name)
        .flat_map(|member| &member.peer_urls)
        .filter(|url| !config.peer_urls.contains(url));
    join_all(urls.map(|url| one(config, url))).await
}

/// Returns the version of a member, unless none of its URLs responds.
pub(crate) async fn version_of(config: &MemberConfig, member_id: u64, urls: &[String]) -> Option<String> {
    let responses = join_all(urls.iter().map(|url| ask(config, url))).await;
    let mut responses = responses.into_iter().flatten();
    Some(
        responses
            .find(|response| response.member_id == member_id)?
            .version,
    )
}

async fn one(config: &MemberConfig, url: &str) -> QueryResult {
    QueryResult {
        url: url.to_owned(),
        response: ask(config, url).await.and_then(cluster_info),
    }
}

async fn ask(config: &MemberConfig, url: &str) -> Result<pb::ClusterResponse, String> {
    #[cfg(test)]
    let url = config.reach.get(url).map_or(url, String::as_str);
    match tokio::time::timeout(LIMIT, query(config, url.to_owned())).await {
        Ok(response) => response,
        Err(_) => Err(format!("no response within {LIMIT:?}")),
    }
}

async fn query(config: &MemberConfig, url: String) -> Result<pb::ClusterResponse, String> {
    let endpoint = Endpoint::from_shared(url).map_err(|error| error.to_string())?;
    let channel = platform::connect(&endpoint, config.peer_tls.as_ref())
        .await
        .map_err(|error| {
            // tonic's own message is only "transport error".
            std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string)
        })?;
    let response = JoinClient::new(channel).cluster(pb::ClusterRequest {}).await;
    Ok(response
        .map_err(|status| status.message().to_owned())?
        .into_inner())
}

fn cluster_info(response: pb::ClusterResponse) -> Result<ClusterInfo, String> {
    if is_too_old(&response.version) {
        return Err(versions::advice(response.member_id, Some(&response.version)));
    }
    let member = |member: pb::Member| {
        let node = MemberNode {
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            incarnation: member.incarnation,
            promote_when_ready: false,
        };
        (member.id, node)
    };
    Ok(ClusterInfo {
        group_id: response.group_id,
        members: response.members.into_iter().map(member).collect(),
        applied_index: response.applied_index,
    })
}
