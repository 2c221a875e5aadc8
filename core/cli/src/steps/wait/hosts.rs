//! Waits until the hosts that may read some keys show a revision.

use std::collections::BTreeSet;
use std::time::Duration;

use cfgstore_client::fleet::{Fleet, Host, Survey};

use super::Deadline;
use crate::steps::hosts::{escape_cell, host_state_at};

/// How far a revision has got.
pub struct HostTally {
    revision: i64,
    /// The number of hosts that show it.
    pub reached: usize,
    /// The hosts that lack it, and should follow.
    pub behind: Vec<Host>,
    /// The hosts that lack it, and have signed off or are lost.
    pub skipped: Vec<Host>,
    /// Why hosts may be missing.
    pub gaps: Vec<String>,
    /// The names of the machines that have not reported since a restore.
    unheard: BTreeSet<String>,
}

impl HostTally {
    /// Returns once there are no [reasons](Self::reasons) to wait, or at the deadline.
    pub async fn wait_for(
        fleet: &Fleet,
        revision: i64,
        lost_after: Duration,
        deadline: &mut Deadline,
    ) -> HostTally {
        loop {
            let tally = HostTally::of(fleet.check(revision).await, revision, lost_after);
            if tally.reasons().is_empty() || !deadline.pause().await {
                return tally;
            }
        }
    }

    fn of(survey: Survey, revision: i64, lost_after: Duration) -> HostTally {
        let mut tally = HostTally {
            revision,
            reached: 0,
            behind: Vec::new(),
            skipped: Vec::new(),
            gaps: survey.gaps,
            unheard: survey.unheard.iter().map(|host| host.name.clone()).collect(),
        };
        for host in survey.hosts.into_iter().chain(survey.unheard) {
            if host.is_finished {
                continue;
            }
            if host.revision >= revision {
                tally.reached += 1;
            } else if host.is_stopped || host.reported_ago > lost_after {
                tally.skipped.push(host);
            } else {
                tally.behind.push(host);
            }
        }
        tally
    }

    /// Says why the revision is not confirmed. It is if no host can be missing, and each live one shows it. If hosts
    /// are known, at least one must do so.
    pub fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::from_iter(self.behind.iter().map(|host| self.describe(host)));
        if self.reached == 0 && self.behind.is_empty() && !self.skipped.is_empty() {
            reasons.push("all known hosts are lost or stopped".to_owned());
        }
        reasons.extend_from_slice(&self.gaps);
        if self
            .behind
            .iter()
            .any(|host| host.is_silent() || self.unheard.contains(&host.name))
        {
            reasons.push(
                "--wait waits for a silent host until --lost-after has passed. If it is gone, as a killed container is, run `cfgctl cluster remove NAME`, or add --lost-after 30s".to_owned(),
            );
        }
        reasons
    }

    pub fn summary(&self) -> String {
        let live = self.reached + self.behind.len();
        format!(
            "{} of {live} live hosts show revision {}",
            self.reached, self.revision
        )
    }

    pub fn describe(&self, host: &Host) -> String {
        let name = escape_cell(&host.name);
        if self.unheard.contains(&host.name) {
            return format!("{name} is silent since the restore: it may still serve its last values");
        }
        format!(
            "{name} ({}) is {}: it reported revision {} {}s ago",
            escape_cell(&host.data_dir),
            host_state_at(host, self.revision).name(),
            host.revision,
            host.reported_ago.as_secs()
        )
    }
}
