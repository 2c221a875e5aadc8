//! Examines a host that has joined a cluster with a token, to explain why it no longer follows that cluster.
//!
//! Such a host has a folder with its certificate and the members' addresses. It is either a member, which holds a
//! replica of the store, or an application host, whose agent only follows the members.

use cfgstore_client::{Address, AgentStatus, Client, Error, ErrorKind};
use cfgstore_join::{IdentityFolder, Node, enroll, pb};
use cfgstore_vocabulary::{Finding, Topic};
use tokio::task::JoinSet;

/// How long a member may take to answer.
const MEMBER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
pub const RUN_STATUS_ON_MEMBER: &str = "run `sudo cfgctl cluster status` on a member";

/// This host, if it has joined a cluster.
pub struct JoinedHost {
    /// The folder with the host's identity. Only root and the server's user can read it.
    pub folder: IdentityFolder,
    /// The status of this host's server, which is called an agent whether or not it is a member.
    agent: AgentStatus,
}

/// Why an application host does not follow its cluster.
enum Disconnection {
    /// This user cannot read the host's identity, so only the agent's last error is known.
    Unexamined {
        agent_error: String,
    },
    /// The cluster has removed the host.
    Removed(Node),
    /// The cluster was restored from a backup that does not know the host.
    RestoredWithout(Node),
    /// The host and the members do not accept each other's certificates.
    HandshakeFailed {
        node: Node,
        error: String,
    },
    /// The member at this address answers, but cannot write.
    NoQuorum {
        member: String,
    },
    Unreachable {
        error: String,
    },
}

impl JoinedHost {
    /// Returns `None` unless the client uses the local socket of a host that has joined.
    pub async fn of(client: &Client) -> Option<JoinedHost> {
        if !matches!(client.options().address, Address::Embedded | Address::Unix(_)) {
            return None;
        }
        let agent = client.agent_status().await.ok()??;
        let folder = IdentityFolder::of_host(&agent.data_dir);
        (agent.pid != 0 && folder.0.is_dir()).then_some(JoinedHost { folder, agent })
    }

    pub fn is_member(&self) -> bool {
        cfgstore_os::data_dir::read_host_role(&self.agent.data_dir).has_store
    }

    /// Returns the problem of an application host that does not follow its cluster, if it has one.
    pub async fn find_disconnection(&self, topic: Topic) -> Option<Finding> {
        let disconnection = self.diagnose().await?;
        let (message, remedy) = disconnection.message_and_remedy();
        let problem = topic.problem("disconnected", message, &remedy);
        Some(problem.with_detail(disconnection.error()))
    }

    async fn diagnose(&self) -> Option<Disconnection> {
        // There is nothing to diagnose on a member, or if the agent has no error. With `publish_failed`, the error is
        // about writing the host's local copy of the keys, and not about the connection.
        if self.is_member() || self.agent.last_error.is_empty() || self.agent.publish_failed {
            return None;
        }
        let Ok(node) = self.folder.node() else {
            let agent_error = self.agent.last_error.clone();
            return Some(Disconnection::Unexamined { agent_error });
        };

        // The agent only sees a refused TLS handshake, which gives no reason. So ask the members whether they would
        // renew the host's certificate. If they refuse, the kind of the error tells why.
        let endpoints = node.endpoints();
        let no_last_write = 0;
        let check =
            enroll::check_registration_as_of(&self.folder, &endpoints, node.cluster_id, no_last_write);
        let error = match tokio::time::timeout(MEMBER_TIMEOUT, check).await {
            Ok(Ok(_)) => return None,
            Ok(Err(error)) => error,
            Err(_elapsed) => Error::new(ErrorKind::Timeout, &*self.agent.last_error),
        };

        Some(match error.kind {
            ErrorKind::Denied => Disconnection::Removed(node),
            ErrorKind::NotFound => Disconnection::RestoredWithout(node),
            ErrorKind::Tls => Disconnection::HandshakeFailed {
                node,
                error: error.message,
            },
            _ => match self.find_leaderless_member(&node).await {
                Some(member) => Disconnection::NoQuorum { member },
                None => Disconnection::Unreachable { error: error.message },
            },
        })
    }

    /// Returns the address of a member that answers, if none of those that answer can write.
    async fn find_leaderless_member(&self, node: &Node) -> Option<String> {
        let mut calls = JoinSet::new();
        for endpoint in node.endpoints() {
            let client = enroll::anonymous_client(&self.folder, &endpoint).ok()?;
            calls.spawn(async move {
                let request = pb::DiscoverRequest::default();
                let response = tokio::time::timeout(MEMBER_TIMEOUT, client.discover(&request)).await;
                Some((endpoint, response.ok()?.ok()?))
            });
        }

        let mut responses = Vec::from_iter(calls.join_all().await.into_iter().flatten());
        responses.retain(|(_, response)| response.cluster_id == node.cluster_id);
        if responses.iter().any(|(_, response)| response.is_writable) {
            return None;
        }
        responses.into_iter().map(|(endpoint, _)| endpoint).min()
    }
}

impl Disconnection {
    /// Returns the error that shows the disconnection, or nothing.
    fn error(&self) -> &str {
        match self {
            Disconnection::Unexamined { agent_error: error }
            | Disconnection::HandshakeFailed { error, .. }
            | Disconnection::Unreachable { error } => error,
            _ => "",
        }
    }

    fn message_and_remedy(&self) -> (String, String) {
        let cut_off = "this host is cut off from its cluster".to_owned();
        match self {
            Disconnection::Unexamined { .. } => (
                cut_off,
                "`sudo cfgctl cluster status` shows whether it was removed".to_owned(),
            ),
            Disconnection::Removed(node) => (
                format!("this host, {}, was removed from its cluster", node.name),
                how_to_rejoin(node),
            ),
            Disconnection::RestoredWithout(node) => (
                format!(
                    "the cluster was restored without this host, {}, which serves old values until it joins again",
                    node.name
                ),
                how_to_rejoin(node),
            ),
            Disconnection::HandshakeFailed { node, .. } => (
                cut_off,
                format!(
                    "after a restore from before `rotate-ca`, run `cfgctl cluster remove {}` on a member, and `cfgctl join \
                     --set-aside` here with a new token",
                    node.name
                ),
            ),
            Disconnection::NoQuorum { member } => (
                format!(
                    "this host reaches the member at {member}, but that has no leader, because it has lost its quorum"
                ),
                format!(
                    "start the missing members; to find them, {RUN_STATUS_ON_MEMBER}. If they are gone for good, see docs/operate/incident.md#recover-a-lost-cluster"
                ),
            ),
            Disconnection::Unreachable { .. } => (
                cut_off,
                format!(
                    "check the network, and {RUN_STATUS_ON_MEMBER}; if the cluster has other addresses now, run `cfgctl join --keep-rights` here"
                ),
            ),
        }
    }
}

fn how_to_rejoin(node: &Node) -> String {
    // Only a member has an address.
    let create = match node.address {
        Some(_) => "`cfgctl token create member`",
        None => "`cfgctl token create`",
    };
    format!("{create} on a member prints the `cfgctl join` command that adds it again")
}
