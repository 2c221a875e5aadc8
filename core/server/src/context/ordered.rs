//! Proposes commands that must take effect in the order in which a client sent them.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::ProposeError;
use cfgstore_store::tree::{Op, TreeCommand, TreeError};
use cfgstore_store::{Caller, Command, CommandError, Outcome, State};
use tonic::Status;

use super::{Context, MAX_PROPOSAL_ATTEMPTS, PUT_COST_BYTES};
use crate::errors;

/// The result of one command of a group.
type Ordered = Result<Outcome, CommandError>;

impl Context {
    /// Like [`propose`](Context::propose), for writes to the tree. Returns one result for each command, and a
    /// refusal of one does not affect the others. After an error, any prefix of the commands may take effect.
    pub async fn propose_in_order(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
    ) -> Result<Vec<Ordered>, Status> {
        match self.propose_group(caller, &commands).await? {
            Ok(results) => Ok(results),
            Err(refusal) if commands.len() == 1 => Ok(vec![Err(refusal)]),
            Err(_) => Box::pin(self.propose_singly(caller, &commands)).await,
        }
    }

    async fn propose_singly(&self, caller: &Caller, commands: &[Command]) -> Result<Vec<Ordered>, Status> {
        let mut results = Vec::with_capacity(commands.len());
        for command in commands.chunks(1) {
            match self.propose_group(caller, command).await? {
                Ok(result) => results.extend(result),
                Err(refusal) => results.push(Err(refusal)),
            }
        }
        Ok(results)
    }

    /// Proposes the commands in one log entry. The inner error means that nothing was written, because at least
    /// one command is refused.
    async fn propose_group(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Result<Vec<Ordered>, CommandError>, Status> {
        if let Err(refusal) = self.admit_group(caller, commands).await? {
            return Ok(Err(refusal));
        }
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            let group = self.validated_group(caller, commands).await?;
            let applied = match self.member.propose_in_order(group).await {
                Ok(applied) => applied,
                Err(ProposeError::NoSpace) => return Ok(Err(CommandError::NoSpace)),
                Err(ProposeError::TooLarge { .. }) => {
                    return Ok(Err(CommandError::Tree(TreeError::BadArguments)));
                }
                Err(error) => return Err(self.refusal(error)),
            };
            // All commands carry the same schema revision, so none took effect if it is outdated.
            if applied
                .iter()
                .any(|one| matches!(one.result, Err(CommandError::SchemasChanged { .. })))
            {
                continue;
            }
            let violations = applied.iter().filter(|one| violates_schema(&one.result)).count();
            self.metrics.schema_refusals.fetch_add(violations as u64, Relaxed);
            let results = applied.into_iter().map(|one| one.result);
            return Ok(Ok(results.collect()));
        }
        let schema_revision = self.member.state().schema_revision();
        Err(errors::of_command(CommandError::SchemasChanged {
            schema_revision,
        }))
    }

    /// Checks limits, permissions and the quota, in that order, so that a refused caller raises no alarm.
    async fn admit_group(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Result<(), CommandError>, Status> {
        let check = |state: &State| -> Result<(), CommandError> {
            commands.iter().try_for_each(|command| {
                cfgstore_store::check(command, &self.limits())?;
                Ok(state.authorize(caller, command)?)
            })
        };
        if check(&self.member.state()).is_err() {
            // The right may have been granted at another member a moment ago.
            self.linearizable().await?;
            if let Err(refusal) = check(&self.member.state()) {
                return Ok(Err(refusal));
            }
        }
        Ok(match commands.iter().map(cost_bytes).sum() {
            0 => Ok(()),
            cost_bytes => self
                .check_quota(cost_bytes)
                .await
                .map_err(|_| CommandError::NoSpace),
        })
    }

    async fn validated_group(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<(Caller, Command)>, Status> {
        let state = self.member.state();
        let mut group = Vec::with_capacity(commands.len());
        for command in commands {
            group.push((
                caller.clone(),
                self.validator.validated(&state, command.clone()).await?,
            ));
            if state.schema_revision() != 0 && group.len() < commands.len() {
                // Each validation may occupy this thread for a millisecond.
                tokio::task::yield_now().await;
            }
        }
        Ok(group)
    }
}

/// Estimates how much of the quota a command needs.
fn cost_bytes(command: &Command) -> usize {
    let Command::Tree(command) = command else { return 0 };
    let TreeCommand::Write(write) = &**command else {
        return 0;
    };
    let of_put = |path: &str, data: Option<&[u8]>| PUT_COST_BYTES + path.len() + data.map_or(0, <[u8]>::len);
    let costs = write.ops.iter().map(|op| match op {
        Op::Create(create) => of_put(&create.path, create.data.as_deref()),
        Op::SetData { path, data, .. } => of_put(path, data.as_deref()),
        Op::SetAcl { path, .. } => of_put(path, None),
        Op::Delete { .. } | Op::Check { .. } => 0,
    });
    costs.sum()
}

fn violates_schema(result: &Result<Outcome, CommandError>) -> bool {
    let Ok(Outcome::Tree(outcome)) = result else {
        return false;
    };
    matches!(outcome.result, Err(failure) if failure.error == TreeError::SchemaViolation)
}
