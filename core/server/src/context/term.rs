//! Hands commands to the replica, and binds those of the leader's tasks to their term.
//!
//! The term belongs to the running future, and is no argument. So it also binds the writes of the functions that a task
//! shares with the calls of clients, such as the rotation of a key.

use std::slice;

use cfgstore_replica::{Applied, Mandate, ProposeError};
use cfgstore_store::{Caller, Command};

use super::Context;

tokio::task_local! {
    static MANDATE: Mandate;
}

/// Runs `work` so that each command that it proposes is appended in the term of `mandate`, or is dropped.
pub(crate) fn bind_to_term<F: Future>(mandate: Mandate, work: F) -> impl Future<Output = F::Output> {
    MANDATE.scope(mandate, work)
}

impl Context {
    /// Proposes commands in one log entry. No other function of the server proposes to the replica.
    pub(super) async fn append(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<Applied>, ProposeError> {
        match MANDATE.try_with(|mandate| *mandate) {
            // Boxing keeps this case out of the future of every write.
            Ok(mandate) => Box::pin(self.member.propose_in_order_as_leader(mandate, caller, commands)).await,
            Err(_) => self.member.propose_in_order(caller, commands).await,
        }
    }

    /// Proposes a command of the server's own, with no check but those of the store.
    pub(crate) async fn propose_unchecked(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Applied, ProposeError> {
        let mut applied = self.append(caller, slice::from_ref(&command)).await?;
        Ok(applied.pop().expect("each command has a result"))
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Put;

    use super::*;
    use crate::context::open;

    #[tokio::test]
    async fn no_way_of_proposing_outlasts_the_term() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let former = ctx.member.mandate().unwrap();
        ctx.member.shutdown().await.unwrap();

        let ctx = open(&dir).await;
        let put = || Command::Put(Put::new("k".into(), "v".into()));
        let propose_in_each_way = async || {
            [
                ctx.propose(Caller::internal(), put()).await.is_ok(),
                ctx.propose_decision(Caller::internal(), put()).await.is_ok(),
                ctx.propose_unchecked(&Caller::internal(), put()).await.is_ok(),
            ]
        };
        assert_eq!(bind_to_term(former, propose_in_each_way()).await, [false; 3]);
        assert!(ctx.member.state().get(b"k").is_none());

        let present = ctx.member.mandate().unwrap();
        assert_eq!(bind_to_term(present, propose_in_each_way()).await, [true; 3]);
        ctx.member.shutdown().await.unwrap();
    }
}
