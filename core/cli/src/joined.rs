//! What `cfgctl` can find out on a host that has joined with a token.

use cfgstore_client::{Address, AgentStatus, Client, Error, ErrorKind};
use cfgstore_join::{Folder, Node, enroll, pb};
use tokio::task::JoinSet;

const PATIENCE: std::time::Duration = std::time::Duration::from_secs(3);
pub const ON_A_MEMBER: &str = "run `sudo cfgctl cluster status` on a member";

pub struct Joined {
    /// Only root and the server's user can read it.
    pub folder: Folder,
    agent: AgentStatus,
}

impl Joined {
    /// Returns `None` unless the client uses the socket of such a host.
    pub async fn of(client: &Client) -> Option<Joined> {
        if !matches!(client.options().address, Address::Embedded | Address::Unix(_)) {
            return None;
        }
        let agent = client.agent_status().await.ok()??;
        let folder = Folder::of_host(&agent.data_dir);
        (agent.pid != 0 && folder.0.is_dir()).then_some(Joined { folder, agent })
    }

    pub fn is_member(&self) -> bool {
        cfgstore_os::data_dir::role(&self.agent.data_dir).has_store
    }

    /// Returns why an application host does not follow its cluster, and what to do.
    pub async fn disconnection(&self) -> Option<(String, String)> {
        if self.is_member() || self.agent.last_error.is_empty() || self.agent.publish_failed {
            return None;
        }
        let cut_off = |why: &str| format!("this host is cut off from its cluster ({why})");
        let Ok(node) = self.folder.node() else {
            let remedy = "`sudo cfgctl cluster status` shows whether it was removed";
            return Some((cut_off(&self.agent.last_error), remedy.to_owned()));
        };
        // A refused handshake gives no reason, but a refused renewal does.
        let endpoints = node.endpoints();
        let check = enroll::check_as_of(&self.folder, &endpoints, node.cluster_id, 0);
        let checked = tokio::time::timeout(PATIENCE, check).await;
        let silence = Error::new(ErrorKind::Timeout, &*self.agent.last_error);
        let error = checked.unwrap_or(Err(silence)).err()?;
        let create = match node.address {
            Some(_) => "`cfgctl token create member`",
            None => "`cfgctl token create`",
        };
        let rejoin = &format!("{create} on a member prints the `cfgctl join` command that adds it again");
        Some(match error.kind {
            ErrorKind::Denied => (
                format!("this host, {}, was removed from its cluster", node.name),
                rejoin.to_owned(),
            ),
            ErrorKind::NotFound => (
                format!(
                    "the cluster was restored without this host, {}, which serves old values until it joins again",
                    node.name
                ),
                rejoin.to_owned(),
            ),
            ErrorKind::Tls => (
                cut_off(&error.message),
                format!(
                    "after a restore from before `rotate-ca`, run `cfgctl cluster remove {}` on a member, and `cfgctl join \
                     --set-aside` here with a new token",
                    node.name
                ),
            ),
            _ => match self.member_without_leader(&node).await {
                Some(member) => (
                    format!(
                        "this host reaches the member at {member}, but that has no leader, because it has lost its quorum"
                    ),
                    format!(
                        "start the missing members; to find them, {ON_A_MEMBER}. If they are gone for good, see docs/lost-cluster.md"
                    ),
                ),
                None => (
                    cut_off(&error.message),
                    format!(
                        "check the network, and {ON_A_MEMBER}; if the cluster has other addresses now, run `cfgctl join TOKEN --keep-rights` here"
                    ),
                ),
            },
        })
    }

    /// Returns the address of a member that answers, if none of those that answer can write.
    async fn member_without_leader(&self, node: &Node) -> Option<String> {
        let mut calls = JoinSet::new();
        for endpoint in node.endpoints() {
            let client = enroll::anonymous(&self.folder, &endpoint).ok()?;
            calls.spawn(async move {
                let request = pb::DiscoverRequest::default();
                let answer = tokio::time::timeout(PATIENCE, client.discover(&request)).await;
                Some((endpoint, answer.ok()?.ok()?))
            });
        }

        let mut answers = Vec::from_iter(calls.join_all().await.into_iter().flatten());
        answers.retain(|(_, answer)| answer.cluster_id == node.cluster_id);
        if answers.iter().any(|(_, answer)| answer.is_writable) {
            return None;
        }
        answers.into_iter().map(|(endpoint, _)| endpoint).min()
    }
}
