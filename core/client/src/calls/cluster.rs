//! Cluster membership.

use std::io;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use cfgstore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Response;

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::credentials::TlsOptions;
use crate::settings::options::Options;
use crate::transport::call::{Call, send};
use crate::transport::etcd::is_etcd;
use crate::transport::pin::ClusterPin;

/// A member of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// Member id.
    pub id: u64,
    /// Member name. Empty until the member has started.
    pub name: String,
    /// URLs for traffic between members.
    pub peer_urls: Vec<String>,
    /// URLs for clients. Empty until the member has started.
    pub client_urls: Vec<String>,
    /// Whether the member is a learner, which does not vote.
    pub is_learner: bool,
}

impl Member {
    /// Returns the client URL at which a client with these options should contact this member.
    ///
    /// # Errors
    /// Fails if the member advertises none, or if the client would lose the TLS that protects its password.
    pub fn client_url(&self, options: &Options) -> Result<&str> {
        let find = |prefix: &str| self.client_urls.iter().find(|url| url.starts_with(prefix));
        let needs_tls = options
            .address
            .urls()
            .iter()
            .any(|url| url.starts_with("https://"));
        let prefers_tls = needs_tls || options.tls != TlsOptions::default();
        let secure = find("https://").filter(|_| prefers_tls);
        let any = find("http").or(self.client_urls.first()).filter(|_| !needs_tls);
        secure.or(any).map(String::as_str).ok_or_else(|| {
            let kind = if needs_tls { "https" } else { "client" };
            Error::new(
                ErrorKind::Unavailable,
                cause!("member {} advertises no {kind} URL", self.name)
                    .hint("check its --advertise-client-urls"),
            )
        })
    }
}

impl From<pb::Member> for Member {
    fn from(member: pb::Member) -> Member {
        Member {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_ur_ls,
            client_urls: member.client_ur_ls,
            is_learner: member.is_learner,
        }
    }
}

/// The membership of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// The members, including the effect of the call that returned them.
    pub members: Vec<Member>,
}

impl Members {
    fn new(header: Option<pb::ResponseHeader>, members: Vec<pb::Member>) -> Members {
        Members {
            cluster_id: header.map_or(0, |header| header.cluster_id),
            members: members.into_iter().map(Member::from).collect(),
        }
    }
}

impl Client {
    /// Lists the members of the cluster.
    pub async fn members(&self) -> Result<Members> {
        let request = pb::MemberListRequest { linearizable: true };
        let call = Call::read("member list", b"");
        let response = send!(self, call, ClusterClient, member_list, request).await?;
        Ok(Members::new(response.header, response.members))
    }

    /// Adds a member and returns its id and the new membership. Start the member afterwards.
    pub async fn add_member(&self, peer_urls: Vec<String>, is_learner: bool) -> Result<(u64, Members)> {
        let request = pb::MemberAddRequest {
            peer_ur_ls: peer_urls,
            is_learner,
        };
        let call = Call::write("member add", b"");
        let response = send!(self, call, ClusterClient, member_add, request).await?;
        let id = response.member.map_or(0, |member| member.id);
        Ok((id, Members::new(response.header, response.members)))
    }

    /// Removes a member.
    pub async fn remove_member(&self, id: u64) -> Result<Members> {
        let request = pb::MemberRemoveRequest { id };
        let call = Call::write("member remove", b"");
        let response = send!(self, call, ClusterClient, member_remove, request).await?;
        Ok(Members::new(response.header, response.members))
    }

    /// Changes a member's peer URLs.
    pub async fn update_member(&self, id: u64, peer_urls: Vec<String>) -> Result<Members> {
        let request = pb::MemberUpdateRequest {
            id,
            peer_ur_ls: peer_urls,
        };
        let call = Call::write("member update", b"");
        let response = send!(self, call, ClusterClient, member_update, request).await?;
        Ok(Members::new(response.header, response.members))
    }

    /// Promotes a learner to a voter.
    pub async fn promote_member(&self, id: u64) -> Result<Members> {
        let request = pb::MemberPromoteRequest { id };
        let call = Call::write("member promote", b"");
        let response = send!(self, call, ClusterClient, member_promote, request).await?;
        Ok(Members::new(response.header, response.members))
    }

    /// Transfers leadership to another member. The call must be sent to the leader.
    pub async fn move_leader(&self, target_id: u64) -> Result<()> {
        let request = pb::MoveLeaderRequest { target_id };
        let call = Call::write("move leader", b"");
        send!(self, call, MaintenanceClient, move_leader, request).await?;
        Ok(())
    }

    /// Returns whether the members are etcd's.
    pub async fn is_etcd(&self) -> Result<bool> {
        let ask = |connection| async { is_etcd(connection).await.map(Response::new) };
        self.call(Call::read("server check", b""), ask).await
    }
}

impl Client {
    /// Makes this client, and all others with its [`ClusterPin`], use the leader until that fails. A write then needs no
    /// detour through a follower. Returns `false` if there is nothing to do, as with etcd and behind a proxy.
    ///
    /// # Errors
    /// Fails if the leader cannot be reached or takes no further agent. The clients then stay where they are.
    pub async fn move_to_leader(&self) -> io::Result<bool> {
        self.connections().move_to_leader(self.deadline()).await
    }
}

impl ClusterPin {
    /// Asks a member for the current member list, through a client that is pinned to this cluster.
    pub async fn update_members(&self, client: &Client) -> io::Result<()> {
        let deadline = client.deadline();
        let connection = client
            .connections()
            .shared(deadline)
            .await
            .map_err(io::Error::other)?;
        tokio::time::timeout_at(deadline, self.check(&connection)).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::address::Address;

    #[test]
    fn an_advertised_url_does_not_turn_tls_off() {
        for (address, has_ca, advertised, expected) in [
            ("https://a", false, "http://b,https://b", Some("https://b")),
            ("https://a", false, "http://b", None),
            ("unix:///a", true, "http://b,https://b", Some("https://b")),
            (
                "http://a",
                false,
                "unix:///b,http://b,https://b",
                Some("http://b"),
            ),
        ] {
            let options = Options {
                address: Address::parse(address).unwrap(),
                tls: TlsOptions {
                    ca_file: has_ca.then(|| "ca.crt".into()),
                    ..TlsOptions::default()
                },
                ..Options::default()
            };
            let member = Member {
                client_urls: advertised.split(',').map(str::to_owned).collect(),
                ..Member::default()
            };
            assert_eq!(member.client_url(&options).ok(), expected, "{address}");
        }
    }
}
