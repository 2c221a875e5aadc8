//! Restricts the vote of a member whose log was damaged, until the log is repaired.
//!
//! Such a member may have lost a record that it had acknowledged. If it voted as usual, it could help elect a leader
//! that lacks a committed entry.
//!
//! So the member moves to a term far beyond any vote that it may have forgotten, and follows only a leader that is
//! elected afterwards. Until it is repaired, it supports a candidate, itself included, only if that candidate's log
//!
//! - has an entry from a leader of that term or a later one, because every leader has all committed entries; or
//! - is at least as new as the logs of all other voters, because each committed entry is in one of those.
//!
//! The second rule lets a cluster recover in which no majority is undamaged. The member is repaired once its own log
//! meets either rule. Until then, the empty file `repair-TERM` preserves the restriction across restarts.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_os::data_dir::REPAIR;
use openraft::raft::VoteRequest;

use crate::disk::{Disk, write_file_atomically};
use crate::peer::link::Peers;
use crate::raft::log_store::LogStore;
use crate::raft::types::{CommittedLeaderId, LogId, Raft, Vote};
use crate::wal::format::{self, Record};
use crate::wal::log::Log;
use crate::{failover, platform};

/// How many terms a damaged member skips. Pre-votes keep terms from growing without an election, so a forgotten vote is
/// far fewer terms ahead than this. The one exception: another damaged member has just skipped ahead too, and the
/// forgotten vote was cast in the resulting election.
const SKIPPED_TERMS: u64 = 10_000;

/// Returns a term beyond any in which the member may have voted.
pub(crate) fn safe_term(log: &Log) -> u64 {
    let voted = log.state.vote.map(|vote| vote.term);
    voted.max(log.state.last.map(|last| last.term)).unwrap_or(0) + SKIPPED_TERMS
}

/// Durably moves the member to `term`, unless it has reached it.
pub(crate) fn enter_term(log: &mut Log, term: u64) -> io::Result<()> {
    if log.state.vote.is_some_and(|vote| vote.term >= term) {
        return Ok(());
    }
    log.commit_without_writer(&[Record::Vote(format::Vote {
        term,
        member: log.settings.owner.member_id,
        committed: false,
    })])
}

/// Creates the file `repair-TERM`. Call this before cutting off the damaged part of the log, which is the only other
/// evidence of the damage.
pub(crate) fn create_repair_file(log: &Log, data_dir: &Path) -> io::Result<()> {
    let name = format!("{REPAIR}{}", safe_term(log));
    write_file_atomically(&*log.settings.disk, data_dir, &name, &[])
}

/// The restriction of this member's vote. Clones share it.
#[derive(Clone)]
pub(crate) struct Repair {
    disk: Arc<dyn Disk>,
    /// The files `repair-TERM`. There are none if the member needs no repair.
    files: Vec<PathBuf>,
    /// The entry that a candidate's log must reach. `None` allows every candidate, because it sorts before any `Some`.
    required: Arc<Mutex<Option<LogId>>>,
}

impl Repair {
    /// Continues the repair that has begun, if there is one.
    pub(crate) fn resume(log: &mut Log, data_dir: &Path) -> io::Result<Repair> {
        let disk = log.settings.disk.clone();
        let mut files = Vec::new();
        let mut required = None;
        for name in disk.list(data_dir)? {
            if let Some(Ok(term)) = name.strip_prefix(REPAIR).map(str::parse) {
                enter_term(log, term)?;
                // This is the lowest possible id in that term, so any entry of a leader elected since then reaches it.
                required = required.max(Some(LogId::new(CommittedLeaderId { term, node_id: 0 }, 0)));
                files.push(data_dir.join(name));
            }
        }
        let required = Arc::new(Mutex::new(required));
        Ok(Repair {
            disk,
            files,
            required,
        })
    }

    /// Returns whether this member may support a candidate whose log ends with `last`.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        last >= *self.required.lock().ignore_poison()
    }

    /// Waits until the log is repaired, and lifts the restriction. Runs as a task.
    pub(crate) async fn run(self, raft: Raft, peers: Peers, log: LogStore, interval: Duration) {
        if self.files.is_empty() {
            return;
        }
        tracing::warn!(
            "this member may have lost an acknowledged write to log damage; it does not vote until a leader has \
             repaired its log or all other members have responded"
        );

        loop {
            let raft_state = raft.with_raft_state(|state| {
                let membership = state.membership_state.effective().membership();
                (state.log_ids.last().copied(), membership.clone())
            });
            let Ok((last, membership)) = raft_state.await else {
                return;
            };
            if self.may_vote_for(last) {
                break;
            }

            // Ask the other voters where their logs end. A pre-vote changes nothing, and its response names that end.
            let request = VoteRequest::new(Vote::new(0, peers.own_id()), None);
            let mut last_log_ids = Vec::new();
            for id in membership.voter_ids().filter(|id| *id != peers.own_id()) {
                let peer = peers.peer(id, membership.get_node(&id));
                let response = failover::pre_vote(&peers, &peer, &request, interval).await;
                last_log_ids.push(response.map(|response| response.last_log_id));
            }

            // Once all have responded, the second rule of the header applies: lower the requirement to their newest
            // log.
            if last_log_ids.iter().all(Option::is_some) {
                // The outer `Option` says whether a voter has responded, and the inner one is `None` for an empty log.
                let newest_log_id = last_log_ids.into_iter().flatten().max().flatten();
                let mut required = self.required.lock().ignore_poison();
                *required = (*required).min(newest_log_id);
            }
            tokio::time::sleep(interval).await;
        }

        // The repaired entries must be on the disk before the restriction ends. An empty write waits for all earlier
        // ones.
        if log.submit_and_wait(Vec::new()).await.is_err() {
            return;
        }
        *self.required.lock().ignore_poison() = None;
        tracing::info!("this member has caught up with the remaining voters, and votes again");
        // A file that remains only makes the next start repeat the check.
        let _ =
            platform::blocking(move || self.files.iter().try_for_each(|file| self.disk.remove(file))).await;
    }
}
