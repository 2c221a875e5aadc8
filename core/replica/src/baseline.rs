//! Raises every store to [`FeatureLevel::BASELINE`], so that no feature has to ask for its level.
//!
//! A store begins at the lowest level, because a log must replay as it was written. So the rise is a command in the
//! log, which each member proposes unless it finds the store raised. A majority must support the level. One member
//! that is down does not hold the store back, because every version that may share a cluster with this one knows it.
//!
//! The rise deletes the keys that clients have written in the server's namespaces. They are therefore moved below
//! [`MOVED_PREFIX`] first. If one cannot be moved, the store stays at its level.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_store::{
    Caller, Command, CommandError, Compare, CompareResult, CompareTarget, DeleteRange, FeatureLevel, Outcome,
    Put, Range, Record, RevealReport, State, Txn, TxnOp, TxnOpOutcome, Validated,
};
use futures_util::future::try_join_all;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::barrier::Barrier;
use crate::error::ProposeError;
use crate::member::{Applied, Inner, has_space_alarm};
use crate::proposal::deliver::Deliver;
use crate::proposal::queue::{Origin, Proposer};
use crate::raft::state_machine::Published;
use crate::space::LogSpace;
use crate::upgrade::UpgradeCheck;

/// Takes the place of [`RESERVED_PREFIX`] in a key that is moved. The key thus stays out of the hosts' mirrors.
const MOVED_PREFIX: &[u8] = b"/_cfgstore/moved/";
/// The moves that are proposed together, and so share their syncs.
const CONCURRENT_MOVES: usize = 32;
/// The part of a key that an error quotes.
const MAX_QUOTED_BYTES: usize = 200;
/// The delay after a refusal, unless a write asks for the next attempt earlier.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
enum Progress {
    #[default]
    Pending,
    /// A key cannot be moved, or the disk is full.
    Refused {
        attempt: u64,
        error: ProposeError,
    },
    Done,
}

/// Lets a member's callers wait for the rise.
#[derive(Clone, Default)]
pub(crate) struct Baseline {
    progress: watch::Sender<Progress>,
    is_wanted: Arc<Notify>,
    /// The number of the last attempt that has begun.
    last_attempt: Arc<AtomicU64>,
}

impl Baseline {
    /// Returns whether a command may precede the rise of a store at `level`. An operator needs such commands to log
    /// in, to withdraw a release, and to remove whatever prevents a move. They take over no namespace.
    pub(crate) fn is_needless_for(level: FeatureLevel, caller: &Caller, command: &Command) -> bool {
        !command.grows() && FeatureLevel::raised_by(caller, command) <= level.max(FeatureLevel::Users)
    }

    /// Waits until the store is raised, or until that has been refused once.
    pub(crate) async fn attempted(&self) {
        let mut progress = self.progress.subscribe();
        // The sender lives as long as `self`.
        let _ = progress.wait_for(|now| !matches!(now, Progress::Pending)).await;
    }

    /// Waits until the store is raised. The refusal of an attempt that has begun already does not count, because its
    /// cause may be gone.
    pub(crate) async fn reached(&self, limit: Duration) -> Result<(), ProposeError> {
        let begun = self.last_attempt.load(SeqCst);
        self.is_wanted.notify_one();
        let is_decided = |now: &Progress| match now {
            Progress::Pending => false,
            Progress::Refused { attempt, .. } => *attempt > begun,
            Progress::Done => true,
        };
        let mut progress = self.progress.subscribe();
        let _ = timeout(limit, progress.wait_for(is_decided)).await;
        match progress.borrow().clone() {
            Progress::Done => Ok(()),
            Progress::Refused { error, .. } => Err(error),
            Progress::Pending => Err(ProposeError::NoLeader { leader_id: None }),
        }
    }
}

/// Why an attempt has failed.
enum Failure {
    /// The cluster did not respond, or the store changed meanwhile.
    Temporary(String),
    /// Nothing changes until an operator acts.
    Refused(ProposeError),
}

impl Failure {
    fn temporary(error: impl ToString) -> Failure {
        Failure::Temporary(error.to_string())
    }

    fn not_moved(record: &Record, reason: impl ToString) -> Failure {
        Failure::Refused(ProposeError::KeyNotMoved {
            key: record
                .key()
                .escape_ascii()
                .take(MAX_QUOTED_BYTES)
                .map(char::from)
                .collect(),
            reason: reason.to_string(),
        })
    }
}

/// The task that raises the store.
pub(crate) struct Rise {
    baseline: Baseline,
    published: Published,
    proposer: Proposer,
    barrier: Barrier,
    deliver: Deliver,
    upgrade: UpgradeCheck,
    space: LogSpace,
    /// The time limit of each step.
    limit: Duration,
    /// The delay after a temporary failure.
    backoff: Duration,
}

impl Rise {
    pub(crate) fn new(member: &Inner) -> Rise {
        Rise {
            baseline: member.baseline.clone(),
            published: member.published.clone(),
            proposer: member.proposer.clone(),
            barrier: member.barrier.clone(),
            deliver: member.deliver.clone(),
            upgrade: member.upgrade.clone(),
            space: member.space.clone(),
            limit: Duration::from_millis(member.config.propose_timeout_ms),
            backoff: Duration::from_millis(member.config.heartbeat_interval_ms),
        }
    }

    /// Ends once the store is raised.
    pub(crate) async fn run(self) {
        let Baseline {
            progress,
            is_wanted,
            last_attempt,
        } = &self.baseline;
        while !self.is_raised() {
            let attempt = last_attempt.fetch_add(1, SeqCst) + 1;
            match self.attempt().await {
                Ok(()) => {}
                Err(Failure::Temporary(reason)) => {
                    tracing::debug!(reason, "cannot upgrade the store's data yet");
                    sleep(self.backoff).await;
                }
                Err(Failure::Refused(error)) => {
                    let before = progress.send_replace(Progress::Refused {
                        attempt,
                        error: error.clone(),
                    });
                    if !matches!(before, Progress::Refused { error: logged, .. } if logged == error) {
                        tracing::error!("cannot upgrade the store's data: {error}");
                    }
                    let _ = timeout(RETRY_AFTER_REFUSAL, is_wanted.notified()).await;
                }
            }
        }
        progress.send_replace(Progress::Done);
    }

    fn is_raised(&self) -> bool {
        self.published.state().feature_level() >= FeatureLevel::BASELINE
    }

    async fn attempt(&self) -> Result<(), Failure> {
        let barrier = self.barrier.enqueue(&self.deliver).map_err(Failure::temporary)?;
        self.response(barrier).await?.map_err(Failure::temporary)?;
        if self.is_raised() {
            return Ok(());
        }
        let supported = self.upgrade.majority_supports(FeatureLevel::BASELINE).await;
        supported.map_err(Failure::temporary)?;

        let records = self.published.state().client_keys_in_server_namespaces();
        // The store would refuse the moves too, but only after they had used scarce space in every member's log.
        if !records.is_empty() && (has_space_alarm(&self.published.state()) || self.space.is_short(true)) {
            return Err(Failure::Refused(ProposeError::NoSpace));
        }
        for records in records.chunks(CONCURRENT_MOVES) {
            try_join_all(
                records
                    .iter()
                    .map(|record| self.move_key(record, Source::Present)),
            )
            .await?;
        }

        // Until the rise, a member of the last release accepts further such keys. The read shares its log entry with
        // the rise, so it shows exactly what that deletes.
        let read = Txn {
            success: vec![TxnOp::Range(Range {
                key: RESERVED_PREFIX.into(),
                ..Range::default()
            })],
            ..Txn::default()
        };
        let rise = Command::ReportReveals(RevealReport::Start.into());
        let mut applied = match self.propose(&[Command::Txn(read), rise]).await? {
            Ok(applied) => applied,
            Err(error @ ProposeError::NoSpace) => return Err(Failure::Refused(error)),
            Err(error) => return Err(Failure::temporary(error)),
        };
        if let Ok(Outcome::Txn(outcome)) = applied.remove(0).result
            && let [TxnOpOutcome::Range(before)] = &outcome.responses[..]
        {
            self.keep_latecomers(before.state()).await;
        }
        Ok(())
    }

    /// Stores the keys that clients wrote between the moves and the rise.
    pub(crate) async fn keep_latecomers(&self, before_rise: &State) {
        let has_expired =
            |record: &Record| record.lease() != 0 && self.published.state().lease(record.lease()).is_none();
        for record in before_rise.client_keys_in_server_namespaces() {
            while !has_expired(&record) {
                match self.move_key(&record, Source::Deleted).await {
                    Ok(()) => break,
                    Err(Failure::Temporary(_)) => sleep(self.backoff).await,
                    Err(Failure::Refused(error)) => {
                        tracing::error!(
                            %error,
                            "cannot move the key {}, which a client wrote during the upgrade; read it at revision {}",
                            record.key().escape_ascii(),
                            before_rise.revision()
                        );
                        break;
                    }
                }
            }
        }
    }

    async fn move_key(&self, record: &Record, source: Source) -> Result<(), Failure> {
        let (target, command) = plan_move(&self.published.state(), record, source);
        let applied = match self.propose(&[command]).await? {
            Ok(mut applied) => applied.remove(0),
            Err(error @ ProposeError::TooLarge { .. }) => return Err(Failure::not_moved(record, error)),
            Err(error @ ProposeError::NoSpace) => return Err(Failure::Refused(error)),
            Err(error) => return Err(Failure::temporary(error)),
        };
        match applied.result {
            Ok(Outcome::Txn(outcome)) if outcome.succeeded => {
                tracing::warn!(
                    "moved the key {} to {}, because only cfgstore may write in its folder",
                    record.key().escape_ascii(),
                    target.escape_ascii()
                );
                Ok(())
            }
            Ok(_) => Err(Failure::temporary("a key has changed before its move")),
            Err(error @ (CommandError::SchemasChanged { .. } | CommandError::LeaseNotFound { .. })) => {
                Err(Failure::temporary(error))
            }
            Err(CommandError::NoSpace) => Err(Failure::Refused(ProposeError::NoSpace)),
            Err(error) => Err(Failure::not_moved(record, error)),
        }
    }

    async fn propose(&self, commands: &[Command]) -> Result<Result<Vec<Applied>, ProposeError>, Failure> {
        match self
            .proposer
            .enqueue(&Caller::internal(), commands, Origin::Client)
        {
            Ok(response) => self.response(response).await,
            Err(error) => Ok(Err(error)),
        }
    }

    async fn response<T>(&self, receiver: tokio::sync::oneshot::Receiver<T>) -> Result<T, Failure> {
        let response = timeout(self.limit, receiver).await.map_err(Failure::temporary)?;
        response.map_err(Failure::temporary)
    }
}

/// Whether the key of a move still exists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Present,
    Deleted,
}

/// Returns the new name of a key, and the command that moves it there. That never replaces another key.
fn plan_move(state: &State, record: &Record, source: Source) -> (Bytes, Command) {
    let mut target = [MOVED_PREFIX, &record.key()[RESERVED_PREFIX.len()..]].concat();
    while state.get(&target).is_some() {
        target.extend(format!("@{}", record.mod_revision()).bytes());
    }
    let target = Bytes::from(target);

    let has_revision = |key: Bytes, revision: i64| Compare {
        key,
        range_end: Bytes::new(),
        target: CompareTarget::Mod(revision),
        result: CompareResult::Equal,
    };
    let mut txn = Txn {
        compare: vec![has_revision(target.clone(), 0)],
        success: vec![TxnOp::Put(Put {
            lease: record.lease(),
            ..Put::new(target.clone(), record.value_bytes())
        })],
        failure: Vec::new(),
    };
    if source == Source::Present {
        txn.compare
            .push(has_revision(record.key_bytes(), record.mod_revision()));
        txn.success
            .push(TxnOp::DeleteRange(DeleteRange::single(record.key_bytes())));
    }

    // No schema applies to a reserved key.
    let command = Command::Validated(Validated {
        schema_revision: state.schema_revision(),
        violations: Vec::new(),
        command: Box::new(Command::Txn(txn)),
    });
    (target, command)
}
