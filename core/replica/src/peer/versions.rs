//! Keeps members that are too old out of the cluster, in both directions.
//!
//! A member names its version in each call. The last release does not, and its calls look like those of the release
//! before it, so such a caller is asked. One that does not answer is admitted until it does: both write
//! the same log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_common::version::{OLDEST_SUPPORTED_VERSION, is_too_old};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tonic::Status;

use crate::MemberConfig;
use crate::bootstrap::query;
use crate::raft::state_machine::Published;

/// The least time between two questions to one member.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns why a member is refused. `version` is `None` if only its feature level is known.
pub(crate) fn advice(member_id: u64, version: Option<&str>) -> String {
    let version = version.map_or_else(|| format!("before {OLDEST_SUPPORTED_VERSION}"), str::to_owned);
    format!(
        "member {member_id:016x} runs cfgstore {version}, which cannot share a cluster with {}; upgrade every \
         member to {OLDEST_SUPPORTED_VERSION} first",
        env!("CARGO_PKG_VERSION")
    )
}

/// What this member knows of another one's version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// This member has just started, and waits for the answer.
    Pending,
    Admitted,
    /// It has this version.
    TooOld(String),
}

/// The verdicts on the other members. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Versions(Arc<Shared>);

#[derive(Default)]
struct Shared {
    known: Mutex<Known>,
    has_questions: Notify,
}

#[derive(Default)]
struct Known {
    verdicts: BTreeMap<u64, Verdict>,
    to_ask: BTreeSet<u64>,
}

impl Versions {
    /// Holds back each other member that has ever started, until it has been asked.
    pub(crate) fn await_all(&self, own_id: u64, published: &Published) {
        let membership = published.position().membership;
        let mut known = self.0.known.lock().ignore_poison();
        for (&id, node) in membership.membership().nodes() {
            if id != own_id && node.incarnation != 0 {
                known.verdicts.insert(id, Verdict::Pending);
                known.to_ask.insert(id);
            }
        }
    }

    /// Records a call that names its version, as only admitted members do.
    pub(crate) fn admit(&self, member_id: u64) {
        let mut known = self.0.known.lock().ignore_poison();
        known.verdicts.remove(&member_id);
        known.to_ask.remove(&member_id);
    }

    /// Returns the verdict on a caller that names no version. A refused one is asked again, because it may have been
    /// upgraded.
    pub(crate) fn of_caller(&self, member_id: u64) -> Verdict {
        let mut known = self.0.known.lock().ignore_poison();
        let verdict = known.verdicts.get(&member_id).cloned();
        if matches!(verdict, None | Some(Verdict::TooOld(_))) {
            known.to_ask.insert(member_id);
            self.0.has_questions.notify_one();
        }
        verdict.unwrap_or(Verdict::Admitted)
    }

    /// Returns the version of a member that is refused.
    pub(crate) fn refused_version(&self, member_id: u64) -> Option<String> {
        match self.0.known.lock().ignore_poison().verdicts.get(&member_id) {
            Some(Verdict::TooOld(version)) => Some(version.clone()),
            _ => None,
        }
    }

    /// Fails if a member must not be called.
    pub(crate) fn check_callee(&self, member_id: u64) -> Result<(), Status> {
        match self.refused_version(member_id) {
            Some(version) => Err(Status::unavailable(advice(member_id, Some(&version)))),
            None => Ok(()),
        }
    }

    /// Asks the members whose version is needed. Runs as a task.
    pub(crate) async fn ask_when_needed(self, config: MemberConfig, published: Published) {
        loop {
            let to_ask = std::mem::take(&mut self.0.known.lock().ignore_poison().to_ask);
            if to_ask.is_empty() {
                self.0.has_questions.notified().await;
                continue;
            }
            join_all(to_ask.into_iter().map(|id| self.ask(id, &config, &published))).await;
            tokio::time::sleep(ASK_INTERVAL).await;
        }
    }

    async fn ask(&self, member_id: u64, config: &MemberConfig, published: &Published) {
        let membership = published.position().membership;
        // The next call of a member that the membership does not list yet asks again.
        let Some(node) = membership.membership().get_node(&member_id) else {
            self.admit(member_id);
            return;
        };
        let version = query::version_of(config, member_id, &node.peer_urls).await;

        let mut known = self.0.known.lock().ignore_poison();
        let before = known.verdicts.get(&member_id);
        let verdict = match version {
            Some(version) if is_too_old(&version) => Verdict::TooOld(version),
            Some(_) => Verdict::Admitted,
            None => {
                // Without a verdict, its next call passes, and asks again.
                if before == Some(&Verdict::Pending) {
                    known.verdicts.remove(&member_id);
                }
                return;
            }
        };
        if let Verdict::TooOld(version) = &verdict
            && before != Some(&verdict)
        {
            tracing::error!("{}", advice(member_id, Some(version)));
        }
        known.verdicts.insert(member_id, verdict);
    }
}
