//! Runs the leader's tasks.
//!
//! Such a task decides by this member's clock and state, which are outdated if the member was paused or disconnected.
//! So the runner creates it anew for each term, runs it only while that term lasts, and binds all that it proposes to
//! that term. To add one, implement [`LeaderTask`] in a file of its own, and pass it to
//! [`Tasks::lead`](super::Tasks::lead).

use std::time::Duration;

use cfgstore_server_base::runtime::ticks;
use tokio::sync::watch;
use tokio::time::timeout;

use super::term::{Observer, Term};
use crate::context::term::bind_to_term;

/// The time between two checks of the leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Work that the leader repeats. A value lives for one term, so it remembers nothing from an earlier one.
pub(crate) trait LeaderTask: Send + 'static {
    /// Returns the pause after a round. The first round runs when the term begins.
    fn interval(&self) -> Duration;

    /// Does what is due. If the term ends meanwhile, the round goes on, but its writes fail as they do without a leader.
    fn run_round(&mut self, term: &Term) -> impl Future<Output = ()> + Send;
}

/// Publishes the term in which this member leads, and keeps its clock running. Never returns.
pub(super) async fn follow_terms(observer: Observer, terms: watch::Sender<Option<Term>>) {
    let mut ticks = ticks(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let mandate = observer().mandate;
        let known = terms.borrow().clone();
        if mandate != known.as_ref().map(|term| term.mandate) {
            terms.send_replace(mandate.map(|mandate| Term::begin(mandate, observer.clone())));
        } else if let Some(term) = known {
            term.time();
        }
    }
}

/// Runs a new task in each term that [`follow_terms`] publishes.
pub(super) async fn run_in_each_term<T: LeaderTask>(
    mut terms: watch::Receiver<Option<Term>>,
    new_task: impl Fn() -> T,
) {
    loop {
        let current = terms.borrow_and_update().clone();
        if let Some(term) = current {
            run_rounds(new_task(), &term, terms.clone()).await;
        }
        if terms.changed().await.is_err() {
            return;
        }
    }
}

/// Returns when `terms` changes.
async fn run_rounds(mut task: impl LeaderTask, term: &Term, mut terms: watch::Receiver<Option<Term>>) {
    loop {
        if term.is_current() {
            bind_to_term(term.mandate, task.run_round(term)).await;
        }
        let interval = task.interval();
        let has_term_ended = timeout(interval, terms.changed()).await.is_ok();
        if has_term_ended {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
