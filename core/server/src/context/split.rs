//! Stops writes and warns when a restore has split the cluster in two.
//!
//! A restore from a backup always begins a new cluster. If members of the old one still run, both could accept writes,
//! and their data would drift apart. `features/join/split.rs` detects that, and this file stores and acts on its
//! findings.
//!
//! A cluster is *superseded* if one of its members was restored and has gone on as the *successor*. It then refuses
//! writes. In other cases, such as a test copy, both clusters go on, and the status only reports the split.

use std::time::{Duration, Instant};

use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_store::{AuthCommand, AuthTxn, Caller, Command};
use cfgstore_vocabulary::Finding;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::Context;
use super::wording::SplitProblem;

/// Holds the [`Successor`] as JSON.
pub(crate) const SUCCESSOR_KEY: &[u8] = b"/_cfgstore/join/successor";
/// A restored member repeats its announcement well within this time.
const ANNOUNCEMENT_TTL: Duration = Duration::from_secs(30);

/// A member of this cluster that was restored, and has gone on as a cluster of its own.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Successor {
    pub name: String,
    /// The store key of that member's identity record in this cluster. `cfgctl cluster remove` deletes the record, and
    /// so lets writes resume.
    pub record: String,
}

/// This member's observations of another cluster with the same origin.
#[derive(Default)]
pub(crate) struct ClusterSplit {
    /// The successor that this member has seen itself. It is kept here too, because storing it takes a majority.
    pub successor: Option<Successor>,
    /// If this member was restored, these are the addresses of the former members that still run.
    pub remnants: Vec<String>,
    /// The address of a restored copy of this cluster, and the time of the copy's last announcement to this member.
    pub copy: Option<(String, Instant)>,
}

/// Returns whether a command only removes nodes: their records, their users and the secret of tokens.
fn only_deletes(command: &AuthTxn) -> bool {
    let deletes = |change: &AuthCommand| {
        matches!(
            change,
            AuthCommand::UserDelete { .. } | AuthCommand::ResetTokenSecret
        )
    };
    // The record of a member is marked before it is deleted.
    let removes_member = command.changes.contains(&AuthCommand::ResetTokenSecret);
    (removes_member || !command.txn.has_puts()) && command.changes.iter().all(deletes)
}

impl Context {
    /// Returns whether the successor still counts as one of this cluster's machines.
    fn is_registered(&self, successor: &Successor) -> bool {
        self.member.state().get(successor.record.as_bytes()).is_some()
    }

    /// Returns the successor that the store names, unless it has been removed from this cluster.
    pub(crate) fn stored_successor(&self) -> Option<Successor> {
        let successor = serde_json::from_slice(self.member.state().get(SUCCESSOR_KEY)?.value()).ok();
        successor.filter(|successor| self.is_registered(successor))
    }

    /// Returns the restored member that has superseded this cluster, if there is one.
    pub(crate) fn successor(&self) -> Option<Successor> {
        // `node` is `None` in a cluster that is set up by hand, without join tokens. Such a cluster may have the
        // records of a restored snapshot, which do not count.
        self.config.node.as_ref()?;
        let seen = self.split.lock().ignore_poison().successor.clone();
        self.stored_successor()
            .or(seen.filter(|successor| self.is_registered(successor)))
    }

    /// Fails with `code` if a restore has superseded this cluster.
    pub(crate) fn refuse_if_superseded(&self, code: Code) -> Result<(), Status> {
        let Some(finding) = self.superseded_finding() else {
            return Ok(());
        };
        let hint = "run `sudo cfgctl cluster status` on a member";
        Err(cause!("{}", finding.message).hint(hint).into_status(code))
    }

    /// Refuses a command in a superseded cluster, except those that let people log in, release locks, withdraw rights,
    /// handle alarms and remove members.
    pub(super) fn check_superseded(&self, caller: &Caller, command: &Command) -> Result<(), Status> {
        // The server's own transactions pass, because removing a member needs one.
        match command {
            Command::Auth(_) | Command::Alarm(_) | Command::LeaseRevoke(_) => Ok(()),
            Command::ServerTxn(_) if *caller == Caller::internal() => Ok(()),
            Command::AuthTxn(command) if only_deletes(command) => Ok(()),
            _ => self.refuse_if_superseded(Code::FailedPrecondition),
        }
    }

    /// Returns the problem for the status of a cluster that has been superseded.
    pub(crate) fn superseded_finding(&self) -> Option<Finding> {
        let successor = &self.successor()?.name;
        Some(SplitProblem::Superseded { successor }.into_finding())
    }

    /// Returns a finding for the status if another cluster with the same origin runs, and both accept writes.
    pub(crate) fn split_finding(&self) -> Option<Finding> {
        let split = self.split.lock().ignore_poison();
        if !split.remnants.is_empty() {
            let addresses = &split.remnants;
            return Some(SplitProblem::FormerMembersRun { addresses }.into_finding());
        }

        let (address, announced) = split.copy.as_ref()?;
        if announced.elapsed() >= ANNOUNCEMENT_TTL {
            return None;
        }

        Some(SplitProblem::RestoredCopyRuns { address }.into_finding())
    }
}
