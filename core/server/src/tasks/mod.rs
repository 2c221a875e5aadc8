//! Background tasks that run as long as a member serves.
//!
//! [`leader`] runs those that only the leader has: [`compactor`], [`disk_alarm`] and the tasks of several features.
//!
//! [`compaction_hashes`] and [`leader_loss`] maintain local information for the services. [`free_memory`] returns
//! unused memory to the system.

pub(crate) mod compaction_hashes;
pub(crate) mod compactor;
pub(crate) mod disk_alarm;
pub(crate) mod free_memory;
pub(crate) mod hash_kv;
mod leader;
pub(crate) mod leader_loss;
mod term;

use std::sync::Arc;

use cfgstore_replica::Member;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) use leader::LeaderTask;
pub(crate) use term::{LeaderTime, Term};
use term::{Observation, Observer};

/// The running tasks of a member.
pub(crate) struct Tasks {
    aborted: JoinSet<()>,
    awaited: JoinSet<()>,
    /// The term in which this member leads, if it does.
    terms: watch::Receiver<Option<Term>>,
}

impl Tasks {
    pub fn new(member: Member) -> Tasks {
        Tasks::observing(Arc::new(move || Observation::of(&member)))
    }

    fn observing(observer: Observer) -> Tasks {
        let (publisher, terms) = watch::channel(None);
        let mut tasks = Tasks {
            aborted: JoinSet::new(),
            awaited: JoinSet::new(),
            terms,
        };
        tasks.spawn(leader::follow_terms(observer, publisher));
        tasks
    }

    /// Runs a task whenever this member leads. `new_task` creates it from `shared` at the start of each term.
    pub fn lead<S: Send + Sync + 'static, T: LeaderTask>(
        &mut self,
        shared: &Arc<S>,
        new_task: impl Fn(Arc<S>) -> T + Send + 'static,
    ) {
        let shared = shared.clone();
        let terms = self.terms.clone();
        self.spawn(leader::run_in_each_term(terms, move || new_task(shared.clone())));
    }

    /// Runs `task` until the member has served its last call.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.aborted.spawn(task);
    }

    /// Runs a task that ends by itself soon after the stop. The shutdown waits for it.
    pub fn spawn_awaited(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.awaited.spawn(task);
    }

    pub async fn finish(mut self) {
        while self.awaited.join_next().await.is_some() {}
    }
}
