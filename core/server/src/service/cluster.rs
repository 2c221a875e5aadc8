//! etcd's Cluster service, which lists and changes the members. As in etcd, its response headers have no
//! revision.

use std::sync::Arc;

use cfgstore_client::{ANCESTORS_HEADER, LEADER_HEADER, cause};
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_replica::MemberInfo;
use cfgstore_server_base::errors;
use tonic::codegen::http::Uri;
use tonic::{Code, Response, Status};

use crate::context::Context;

pub(super) struct Cluster(pub Arc<Context>);

impl Cluster {
    /// Confirms the root role before a membership change. The leader trusts a forwarded change, and a
    /// follower may have outdated users.
    async fn authorize<T>(
        &self,
        request: &Request<T>,
        object: impl FnOnce(&T) -> String,
    ) -> Result<(), Status> {
        request.describe(object);
        if self.0.member.status().is_leader {
            self.0.serializable_as_root(&request.caller()).await?;
        } else {
            self.0.read_as_root(&request.caller()).await?;
        }
        Ok(())
    }

    /// In a cluster with tokens, a member's URL must match the record of its identity.
    fn check_urls_are_free(&self) -> Result<(), Status> {
        match self.0.config.node {
            None => Ok(()),
            Some(_) => Err(
                cause!("cfgstore: this cluster gets its members from `cfgctl join`")
                    .hint("to give one another address, run `cfgctl join --address ADDRESS` on it")
                    .into_status(Code::FailedPrecondition),
            ),
        }
    }

    fn members(&self) -> Vec<pb::Member> {
        self.0
            .member
            .members()
            .into_iter()
            .map(|info| self.member(info))
            .collect()
    }

    fn member(&self, info: MemberInfo) -> pb::Member {
        let own = info.id == self.0.member_id;
        pb::Member {
            id: info.id,
            name: info.name,
            peer_ur_ls: info.peer_urls,
            // This member knows its own URLs before they are replicated.
            client_ur_ls: if own && info.client_urls.is_empty() {
                self.0.config.client_urls()
            } else {
                info.client_urls
            },
            is_learner: info.is_learner,
        }
    }

    /// Returns the value of [`LEADER_HEADER`].
    fn leader_for_agents(&self) -> Option<u64> {
        /// Every write costs the leader a message for each agent that it serves, so a large fleet must stay spread.
        const MAX_WATCHES: usize = 64;

        let leader = self.0.member.leader_id()?;
        if leader == self.0.member_id && self.0.hub.counts().watches >= MAX_WATCHES {
            return None;
        }
        Some(leader)
    }

    /// Returns the value of [`ANCESTORS_HEADER`].
    fn ancestors(&self) -> String {
        let state = self.0.member.state();
        let ids = state
            .ancestors()
            .iter()
            .map(|ancestor| format!("{:x}", ancestor.cluster_id));
        ids.collect::<Vec<_>>().join(",")
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(self.0.header(0))
    }
}

/// Validates and sorts peer URLs. As in etcd, each must consist of exactly a scheme, a host and a port.
fn peer_urls(mut urls: Vec<String>, needs_tls: bool) -> Result<Vec<String>, Status> {
    if urls.is_empty() || !urls.iter().all(|url| is_peer_url(url)) {
        return Err(errors::invalid_urls());
    }
    if needs_tls && !urls.iter().all(|url| url.starts_with("https://")) {
        return Err(
            cause!("cfgstore: a member with --secure sends its data only over TLS")
                .hint("give a peer URL with https://")
                .into_status(Code::InvalidArgument),
        );
    }
    urls.sort();
    Ok(urls)
}

fn is_peer_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else {
        return false;
    };
    let has_scheme = matches!(uri.scheme_str(), Some("http" | "https"));
    let has_port = uri.port_u16().is_some() && uri.host().is_some_and(|host| !host.is_empty());
    let no_user = uri
        .authority()
        .is_some_and(|authority| !authority.as_str().contains('@'));
    // The parser reports an empty path as "/", but etcd rejects an explicit trailing slash.
    has_scheme && has_port && no_user && uri.path() == "/" && !url.ends_with('/') && uri.query().is_none()
}

/// The gRPC methods.
impl Cluster {
    pub async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Reply<pb::MemberListResponse> {
        if request.into_inner().linearizable {
            self.0.linearizable().await?;
        }
        let mut response = Response::new(pb::MemberListResponse {
            header: self.header(),
            members: self.members(),
        });
        let ancestors = self.ancestors();
        if !ancestors.is_empty()
            && let Ok(ancestors) = ancestors.parse()
        {
            response.metadata_mut().insert(ANCESTORS_HEADER, ancestors);
        }
        if let Some(leader) = self.leader_for_agents()
            && let Ok(leader) = format!("{leader:x}").parse()
        {
            response.metadata_mut().insert(LEADER_HEADER, leader);
        }
        Ok(response)
    }

    pub async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Reply<pb::MemberAddResponse> {
        let urls = peer_urls(request.get_ref().peer_ur_ls.clone(), self.0.config.secure)?;
        self.authorize(&request, |_| format!("member at {}", urls.join(",")))
            .await?;
        self.check_urls_are_free()?;
        let request = request.into_inner();
        let added = self
            .0
            .member
            .add_member(urls, request.is_learner)
            .await
            .map_err(errors::of_membership)?;
        Ok(Response::new(pb::MemberAddResponse {
            header: self.header(),
            member: Some(self.member(added)),
            members: self.members(),
        }))
    }

    pub async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Reply<pb::MemberRemoveResponse> {
        self.authorize(&request, |request| format!("member {:x}", request.id))
            .await?;
        self.0
            .member
            .remove_member(request.into_inner().id)
            .await
            .map_err(errors::of_membership)?;
        Ok(Response::new(pb::MemberRemoveResponse {
            header: self.header(),
            members: self.members(),
        }))
    }

    pub async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Reply<pb::MemberUpdateResponse> {
        let urls = peer_urls(request.get_ref().peer_ur_ls.clone(), self.0.config.secure)?;
        self.authorize(&request, |request| {
            format!("member {:x} at {}", request.id, urls.join(","))
        })
        .await?;
        self.check_urls_are_free()?;
        let request = request.into_inner();
        self.0
            .member
            .update_member(request.id, urls)
            .await
            .map_err(errors::of_membership)?;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: self.header(),
            members: self.members(),
        }))
    }

    pub async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Reply<pb::MemberPromoteResponse> {
        self.authorize(&request, |request| format!("member {:x}", request.id))
            .await?;
        self.0
            .member
            .promote_member(request.into_inner().id)
            .await
            .map_err(errors::of_membership)?;
        Ok(Response::new(pb::MemberPromoteResponse {
            header: self.header(),
            members: self.members(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_url_is_scheme_host_and_port() {
        let accepted = ["http://b:2380", "https://10.0.0.1:2380", "http://[::1]:2380"];
        let urls = peer_urls(accepted.map(str::to_owned).to_vec(), false).unwrap();
        assert!(urls.is_sorted() && urls.len() == 3);
        for refused in [
            "",
            "b:2380",
            "http://b",
            "http://:2380",
            "ftp://b:2380",
            "http://b:2380/",
            "http://b:2380/path",
            "http://b:2380?x=1",
            "http://user@b:2380",
            "http://b:port",
        ] {
            let status = peer_urls(vec!["http://a:1".into(), refused.into()], false).unwrap_err();
            assert_eq!(
                status.message(),
                "etcdserver: given member URLs are invalid",
                "{refused}"
            );
        }
        peer_urls(Vec::new(), false).unwrap_err();
    }
}
