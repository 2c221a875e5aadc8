//! Notification rules: their [`service`], and their delivery by the leader, with one [`task`] per rule.
//!
//! Notifications are not queued. Pending ones are read from the change log, and the progress of each rule is
//! part of the replicated state. An unreachable target therefore uses no memory, and a new leader resumes
//! without losing a notification. Deliveries that were not yet recorded are repeated.

mod events;
mod history;
mod metrics;
mod service;
mod stats;
mod task;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_notify::{Policy, Rule, Secrets, Sender};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::context::Context;
use crate::tasks::{LeaderTask, Tasks, Term};
use stats::Stats;

/// Interval of the checks for changed rules.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The sender, statistics and retry policy that all rules share.
pub(crate) struct Notifier {
    ctx: Arc<Context>,
    sender: Sender,
    stats: Stats,
    policy: Policy,
    /// Held while dead letters are resent, so that a second call does not send the same ones.
    resending: Arc<Mutex<()>>,
}

pub(super) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) -> Arc<Notifier> {
    let config = &ctx.config;
    let secrets = Secrets::new(&config.notify_secrets_dir);
    let notifier = Arc::new(Notifier {
        ctx: ctx.clone(),
        sender: Sender::new(secrets, config.notify_allowed_targets.clone())
            .with_dogstatsd(config.metrics.dogstatsd_client()),
        stats: Stats::default(),
        policy: Policy {
            give_up_after: config.notify_give_up_after,
            ..Policy::default()
        },
        resending: Arc::default(),
    });
    ctx.metrics.registry.register(&notifier);
    tasks.lead(&notifier, Dispatcher::new);
    notifier
}

/// The delivery task of a rule, aborted on drop.
struct Served {
    rule: Bytes,
    task: JoinHandle<()>,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts and stops the delivery tasks as the rules change.
struct Dispatcher {
    notifier: Arc<Notifier>,
    served: HashMap<String, Served>,
}

impl Dispatcher {
    fn new(notifier: Arc<Notifier>) -> Dispatcher {
        Dispatcher {
            notifier,
            served: HashMap::new(),
        }
    }
}

impl LeaderTask for Dispatcher {
    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    async fn run_round(&mut self, term: &Term) {
        let state = self.notifier.ctx.member.state();
        let current: HashMap<&str, &Bytes> = state
            .notifications()
            .map(|(name, known)| (name, &known.rule))
            .collect();
        self.served.retain(|name, served| {
            let is_unchanged = current
                .get(name.as_str())
                .is_some_and(|rule| **rule == served.rule);
            is_unchanged && !served.task.is_finished()
        });
        self.notifier.stats.retain(|name| current.contains_key(name));

        for (name, rule) in current {
            if !self.served.contains_key(name) {
                let served = Served {
                    rule: rule.clone(),
                    task: serve(&self.notifier, term, name, rule),
                };
                self.served.insert(name.to_owned(), served);
            }
        }
    }
}

impl Drop for Dispatcher {
    /// Only the leader has statistics.
    fn drop(&mut self) {
        self.notifier.stats.retain(|_| false);
    }
}

fn serve(notifier: &Arc<Notifier>, term: &Term, name: &str, rule: &Bytes) -> JoinHandle<()> {
    match Rule::from_bytes(rule) {
        Ok(parsed) => term.spawn(task::run(notifier.clone(), parsed, rule.clone())),
        Err(reason) => {
            // A newer version wrote the rule. It stays pending until a member that understands it becomes the
            // leader.
            notifier
                .stats
                .update(name, |stats| stats.last_error = Some(reason));
            term.spawn(std::future::pending())
        }
    }
}
