//! The delivery task of one rule. It reads changes, sends messages and records progress as the rule's state
//! machine directs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_notify::{Found, Progress, Rule, Schedule, Step};
use cfgstore_os::now_unix_ms;
use cfgstore_replica::ProposeError;
use cfgstore_store::{Caller, Command, CommandError, DeadLetter, NotificationProgress};
use rand::RngExt;
use tokio::sync::watch;

use super::Notifier;
use super::history::{Window, WindowQuery};

/// A window that spans more records is built on another thread.
const INLINE_RECORDS: usize = 1_000;

/// Changes are batched for this long, so that rules do not scan after every write.
const BATCH_DELAY: Duration = Duration::from_millis(10);

/// A rule that has been behind for longer than this may have missed changes that left no trace in the change
/// log.
const MAY_HAVE_MISSED: Duration = Duration::from_secs(2);

/// Serves a rule until the task is aborted, the rule is replaced or removed, or the leader's term ends.
pub(super) async fn run(notifier: Arc<Notifier>, rule: Rule, stored_rule: Bytes) {
    // A new leader may not have applied the progress that its predecessors recorded. After a failure here, the
    // next check of the rules starts the task again.
    if notifier.ctx.member.read_barrier().await.is_err() {
        return;
    }
    let done_through = notifier
        .ctx
        .member
        .state()
        .notifications()
        .find(|(name, _)| *name == rule.name)
        .map(|(_, known)| known.done_through_revision);
    let Some(done_through) = done_through else {
        return;
    };
    let started = Instant::now();
    let task = Task {
        schedule: Schedule::new(notifier.policy.clone(), done_through, Duration::ZERO),
        rule: Arc::new(rule),
        stored_rule,
        window: Window::default(),
        started,
        was_at_newest: false,
        behind_since: None,
        window_read_at: started,
        notifier,
    };
    task.run().await;
}

struct Task {
    notifier: Arc<Notifier>,
    rule: Arc<Rule>,
    stored_rule: Bytes,
    schedule: Schedule,
    window: Window,
    started: Instant,
    /// Whether the task has caught up at least once.
    was_at_newest: bool,
    /// When the first change arrived after the task last caught up.
    behind_since: Option<Instant>,
    /// When the state behind the current window was read.
    window_read_at: Instant,
}

impl Task {
    async fn run(mut self) {
        let mut applied = self.notifier.ctx.member.applied();
        loop {
            match self.schedule.step(self.now()) {
                Step::Scan { after } => {
                    let found = self.scan(after, &mut applied).await;
                    // An outdated rule must not mark changes as done that its successor matches.
                    if self.is_outdated() {
                        return;
                    }
                    self.schedule.found(found, self.now());
                }
                Step::Send { .. } if self.is_outdated() => return,
                Step::Send { revision } => self.send(revision).await,
                Step::Record(progress) => {
                    if !self.record(progress).await {
                        return;
                    }
                }
                Step::Wait { until, or_changes } => {
                    let pause = until.map(|until| until.saturating_sub(self.now()));
                    let time = async {
                        match pause {
                            Some(pause) => tokio::time::sleep(pause).await,
                            None => std::future::pending().await,
                        }
                    };
                    tokio::select! {
                        () = time => {}
                        changed = applied.changed(), if or_changes => match changed {
                            Ok(()) => {
                                self.behind_since.get_or_insert_with(Instant::now);
                                tokio::time::sleep(BATCH_DELAY).await;
                                self.schedule.changed();
                            }
                            // The member has stopped.
                            Err(_) => return,
                        },
                    }
                }
            }
        }
    }

    /// The task is aborted only at the next check of the rules, and a write may come before that.
    fn is_outdated(&self) -> bool {
        let state = self.notifier.ctx.member.state();
        !state
            .notifications()
            .any(|(name, known)| name == self.rule.name && known.rule == self.stored_rule)
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn scan(&mut self, after: i64, applied: &mut watch::Receiver<i64>) -> Found {
        self.window.discard_through(after);
        if self.window.is_exhausted(after) {
            // Mark the revision as seen only here, just before reading the state, so that `changed` reports
            // everything that the window lacks.
            applied.borrow_and_update();
            self.window_read_at = Instant::now();
            let state = self.notifier.ctx.member.state();
            let behind = self
                .behind_since
                .is_some_and(|since| since.elapsed() >= MAY_HAVE_MISSED);
            // A burst of large writes can evict all changes of a key within a moment.
            let may_be_evicted = state.is_change_log_filling() && state.pruned_through() > after;
            let search_keys = behind || may_be_evicted || !self.was_at_newest;
            let query = WindowQuery {
                cluster_id: self.notifier.ctx.cluster_id(),
                rule: self.rule.clone(),
                after,
                search_keys,
            };
            let records = state.changes(after + 1).ok();
            let is_short =
                !search_keys && records.is_some_and(|records| records.size_hint().0 <= INLINE_RECORDS);
            self.window = if is_short {
                query.window(&state)
            } else {
                let making = tokio::task::spawn_blocking(move || query.window(&state));
                // The task fails only when the runtime shuts down.
                making.await.unwrap_or_default()
            };
        }
        if let Some((from, to)) = self.window.lost.take() {
            return Found::Lost { from, to };
        }
        if let Some(message) = self.window.messages.front() {
            return Found::Message {
                revision: message.revision,
            };
        }
        if self.window.is_newest {
            self.was_at_newest = true;
            // Delivering the window may have taken hours, and newer changes may have waited equally long.
            let is_behind = applied.has_changed().unwrap_or_default();
            self.behind_since = is_behind.then_some(self.window_read_at);
        }
        Found::Nothing {
            through: self.window.through,
            is_newest: self.window.is_newest,
        }
    }

    async fn send(&mut self, revision: i64) {
        let message = self.window.messages.front();
        let message = message.filter(|message| message.revision == revision);
        let message = message.expect("the message to send is the first one in the window");
        let linked = super::events::with_console_link(&self.notifier.ctx, message);
        let message = linked.as_ref().unwrap_or(message);
        let notifier = &self.notifier;
        let outcome = notifier
            .sender
            .send(&self.rule, message, now_unix_ms() as i64)
            .await;
        let name = self.rule.name.as_str();
        match (&outcome, self.schedule.last_error()) {
            (Ok(()), Some(_)) => tracing::info!(rule = name, revision, "notifications are delivered again"),
            (Err(failure), None) => {
                tracing::warn!(rule = name, revision, %failure, "a notification could not be delivered; it will be retried");
            }
            (Err(failure), Some(_)) => {
                tracing::debug!(rule = name, revision, %failure, "delivery failed again")
            }
            (Ok(()), None) => tracing::trace!(rule = name, revision, "delivered"),
        }
        let failed = outcome.is_err();
        self.schedule.sent(
            outcome,
            self.started.elapsed(),
            rand::rng().random_range(0.0..1.0),
        );
        let last_error = self.schedule.last_error().map(str::to_owned);
        notifier.stats.update(name, |stats| {
            stats.deliveries += u64::from(!failed);
            stats.failures += u64::from(failed);
            stats.last_error = last_error;
        });
    }

    /// Replicates the progress. Returns `false` if the rule was removed, or if another member now leads and
    /// tracks delivery itself.
    async fn record(&mut self, progress: Progress) -> bool {
        let name = self.rule.name.clone();
        for letter in &progress.dead_letters {
            let (from, to) = (letter.from_revision, letter.to_revision);
            tracing::warn!(rule = %name, from, to, reason = %letter.reason, "a notification was abandoned and became a dead letter");
        }
        let time_unix_ms = now_unix_ms() as i64;
        let letters = progress.dead_letters.iter().map(|letter| DeadLetter {
            id: 0,
            from_revision: letter.from_revision,
            to_revision: letter.to_revision,
            reason: letter.reason.clone(),
            time_unix_ms,
        });
        let command = Command::NotificationProgress(NotificationProgress {
            name,
            done_through_revision: progress.done_through,
            dead_letters: letters.collect(),
            forget: Vec::new(),
        });
        let ctx = &self.notifier.ctx;
        match ctx.propose_unchecked(&Caller::internal(), command).await {
            Ok(applied) => match applied.result {
                Ok(_) => self.schedule.recorded(&progress, self.now()),
                Err(CommandError::RuleNotFound { .. }) => return false,
                Err(error) => {
                    tracing::warn!(rule = %self.rule.name, %error, "cannot record the progress of notifications");
                    self.schedule.not_recorded(self.now());
                }
            },
            Err(ProposeError::NoLeader { .. }) => return false,
            Err(error) => {
                tracing::debug!(rule = %self.rule.name, %error, "cannot record the progress of notifications");
                self.schedule.not_recorded(self.now());
            }
        }
        true
    }
}
