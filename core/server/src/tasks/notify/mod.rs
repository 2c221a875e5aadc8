//! Delivers notifications while this member is the leader, with one [`task`] per rule.
//!
//! Notifications are not queued. Pending ones are read from the change log, and the progress of each rule is
//! part of the replicated state. An unreachable target therefore uses no memory, and a new leader resumes
//! without losing a notification. Deliveries that were not yet recorded are repeated.

mod history;
mod stats;
mod task;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cfgstore_notify::{Policy, Rule, Secrets, Sender};
use cfgstore_replica::Mandate;
use tokio::task::JoinHandle;

pub(crate) use history::messages_between;
pub(crate) use stats::Stats;

use crate::config::Config;
use crate::context::Context;
use crate::tasks::ticks;

/// Interval of the checks for leadership and for changed rules.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The sender, statistics and retry policy that all rules share.
#[derive(Debug)]
pub(crate) struct Notifier {
    pub sender: Sender,
    pub stats: Stats,
    pub policy: Policy,
}

impl Notifier {
    pub fn new(config: &Config) -> Notifier {
        let secrets = Secrets::new(&config.notify_secrets_dir);
        Notifier {
            sender: Sender::new(secrets, config.notify_allowed_targets.clone())
                .with_dogstatsd(config.metrics.dogstatsd_client()),
            stats: Stats::default(),
            policy: Policy {
                give_up_after: config.notify_give_up_after,
                ..Policy::default()
            },
        }
    }
}

/// The delivery task of a rule, aborted on drop.
struct Served {
    mandate: Mandate,
    rule: Bytes,
    task: JoinHandle<()>,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts and stops the delivery tasks as leadership and rules change.
pub(crate) async fn run(ctx: Arc<Context>) {
    let mut ticks = ticks(POLL_INTERVAL);
    let mut served = HashMap::new();
    loop {
        ticks.tick().await;
        let mandate = ctx.member.mandate();
        let state = ctx.member.state();
        let Some(mandate) = mandate.filter(|_| state.notifications().next().is_some()) else {
            served.clear();
            ctx.notifier.stats.retain(|_| false);
            continue;
        };
        let current: HashMap<&str, &Bytes> = state
            .notifications()
            .map(|(name, known)| (name, &known.rule))
            .collect();
        served.retain(|name: &String, served: &mut Served| {
            current
                .get(name.as_str())
                .is_some_and(|rule| **rule == served.rule)
                && served.mandate == mandate
                && !served.task.is_finished()
        });
        ctx.notifier.stats.retain(|name| current.contains_key(name));
        for (name, rule) in current {
            if !served.contains_key(name) {
                let served_now = Served {
                    mandate,
                    rule: rule.clone(),
                    task: serve(&ctx, mandate, name, rule),
                };
                served.insert(name.to_owned(), served_now);
            }
        }
    }
}

fn serve(ctx: &Arc<Context>, mandate: Mandate, name: &str, rule: &Bytes) -> JoinHandle<()> {
    match Rule::from_bytes(rule) {
        Ok(rule) => tokio::spawn(task::run(ctx.clone(), mandate, rule)),
        Err(reason) => {
            // A newer version wrote the rule. It stays pending until a member that understands it becomes the
            // leader.
            ctx.notifier
                .stats
                .update(name, |stats| stats.last_error = Some(reason));
            tokio::spawn(std::future::pending())
        }
    }
}

/// Milliseconds since 1970, by this host's clock.
pub(crate) fn now_unix_ms() -> i64 {
    let since = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
