//! Follows the list of the cluster's members, and remembers it for the agent's next start.
//!
//! An agent is started with the addresses of some members, its *endpoints*. With the whole list, it still finds the
//! cluster after those members have been replaced. The file has two lines of URLs: first the endpoints, and then the
//! members that were found through them.
//!
//! The agent asks for the list every three seconds, and [`ClusterPin`] applies these rules:
//!
//! - It takes at most 16 addresses of voters, and only those with the same scheme as the endpoints.
//! - It ignores a list that lacks the URL by which the agent reached the answering member.
//! - It sends the agent's password to a listed `http://` address only after that server has named the right cluster.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::{Address, Client, ClusterPin, MemberAddress};

use super::AgentConfig;
use super::rights::Standing;
use crate::host::sync::Watcher;

/// The list is read this often, because a new member must be known before the last old one is removed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);

/// The members that an agent knows besides its endpoints.
pub(super) struct MemberList {
    /// The state that the agent's clients share about their cluster, including the list in use.
    cluster: ClusterPin,
    path: PathBuf,
    /// The first line of the file. If the agent is started with other endpoints, the saved members are ignored.
    endpoints_line: String,
    /// The list that was last read from the file or written to it. A failed write is not repeated.
    saved: Vec<MemberAddress>,
}

impl MemberList {
    /// Gives the saved members to the clients of `cluster`.
    pub fn load(config: &AgentConfig, cluster: &ClusterPin) -> MemberList {
        let path = config.paths().last_members();
        let endpoints_line = config.upstream.urls().join(",") + "\n";
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let saved = text
            .strip_prefix(&endpoints_line)
            // Without its newline, the line was cut off, and its last address may be wrong (`:23` for `:2379`).
            .and_then(|urls| urls.strip_suffix('\n'))
            .and_then(|urls| AgentConfig::parse_members(urls).ok())
            .unwrap_or_default();
        cluster.set_members(saved.clone());
        MemberList {
            cluster: cluster.clone(),
            path,
            endpoints_line,
            saved,
        }
    }

    /// Keeps the list and the file current. `standing` says whether the cluster admits the agent, and this returns when
    /// its sender is dropped.
    pub async fn refresh_periodically(mut self, client: Client, mut standing: Watcher<Standing>) {
        // The agent asks only while the cluster admits it. Otherwise each request would cause another failing login.
        while standing
            .wait_until(|standing| matches!(standing, Standing::Admitted(_)))
            .await
            .is_some()
        {
            if !self.cluster.members().is_empty()
                && let Err(error) = self.cluster.update_members(&client).await
            {
                tracing::debug!(%error, "the member list was not updated");
            }
            self.save(self.cluster.members());
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    fn save(&mut self, members: Vec<MemberAddress>) {
        if members == self.saved {
            return;
        }
        let urls = Address::Members(members.clone()).urls().join(",");
        tracing::info!(
            members = urls,
            "the agent uses these members besides its endpoints"
        );

        let content = format!("{}{urls}\n", self.endpoints_line);
        if let Err(error) = super::small_file::replace(&self.path, content.as_bytes()) {
            tracing::warn!(%error, "the member list was not saved, so a restarted agent knows only its endpoints");
        }
        self.saved = members;
    }
}
