//! Revokes expired leases.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_store::{AlarmKind, Caller, Command, CommandError, LeaseRevoke};

use crate::lease::lessor::{Lessor, RETRY};
use crate::proposal::queue::{Origin, Proposer};
use crate::raft::state_machine::Published;
use crate::stats::Counters;

/// Proposes the revocation of each expired lease until it succeeds or this member loses leadership. Runs as a
/// task.
///
/// Only one batch from [`Lessor::expired`] is in flight at a time, so a mass expiry delays neither other
/// writes nor heartbeats.
pub(crate) async fn run(lessor: Lessor, published: Published, proposer: Proposer, counters: Arc<Counters>) {
    loop {
        let (leader, ids) = lessor.expired().await;
        // Revocations are refused while the corruption alarm is raised, so each attempt would only grow the
        // log.
        if published.state().has_alarm(AlarmKind::Corrupt) {
            ids.into_iter().for_each(|id| lessor.retry(leader, id));
            tokio::time::sleep(RETRY).await;
            continue;
        }
        let caller = Caller::internal();
        let propose = |id| {
            let command = Command::LeaseRevoke(LeaseRevoke { id });
            (id, proposer.enqueue(&caller, &[command], Origin::Leader(leader)))
        };
        let proposed: Vec<_> = ids.into_iter().map(propose).collect();
        let mut all_gone = true;
        for (id, outcome) in proposed {
            let is_gone = match outcome {
                Ok(outcome) => match outcome.await {
                    Ok(Ok(applied)) => {
                        let applied = &applied[0];
                        counters
                            .leases_expired
                            .fetch_add(applied.result.is_ok().into(), Relaxed);
                        matches!(applied.result, Ok(_) | Err(CommandError::LeaseNotFound { .. }))
                    }
                    Ok(Err(_)) | Err(_) => false,
                },
                Err(_) => false,
            };
            if !is_gone {
                lessor.retry(leader, id);
                all_gone = false;
            }
        }
        if !all_gone {
            tokio::time::sleep(RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use cfgstore_store::Store;

    use super::*;
    use crate::clock::Clock;
    use crate::leadership::Leader;
    use crate::position::Position;
    use crate::proposal::deliver::Deliver;
    use crate::proposal::queue::QueueLimits;

    #[tokio::test(start_paused = true)]
    async fn revocations_do_not_fill_the_queue_and_end_with_their_term() {
        let state = Store::new().state();
        let lessor = Lessor::new(1);
        lessor.follow(Leader { term: 1, id: 1 }, || state.clone());
        for id in 1..=10_000 {
            lessor.granted(id, 1);
        }
        let limits = QueueLimits {
            request_bytes: usize::MAX,
            batch_commands: usize::MAX,
            batch_bytes: usize::MAX,
            queued_commands: usize::MAX,
            queued_bytes: usize::MAX,
        };
        let proposer = Proposer::new(limits, Clock::default(), Deliver::to_this_runtime());
        let published = Published::new(Position::initial(state));
        tokio::spawn(run(lessor, published, proposer.clone(), Arc::default()));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let (proposal, _in_flight) = proposer.take().expect("some revocations are proposed");
        assert!(proposal.len() < 1000, "{} are queued", proposal.len());
        assert!(proposer.take().is_none());
        assert!(!proposal.is_valid_under(Leader { term: 2, id: 1 }));
    }
}
