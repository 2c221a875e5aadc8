//! Proposes commands that must take effect in the order in which a client sent them.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::ProposeError;
use cfgstore_store::tree::{Create, Op, TreeCommand, TreeError};
use cfgstore_store::{AuthError, Caller, Command, CommandError, KeyRange, Outcome, State};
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
            let group = self.validated_group(commands).await?;
            let applied = match self.member.propose_in_order(caller, &group).await {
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
        let puts = || commands.iter().flat_map(operations).filter_map(put_of);
        let cost_bytes = puts()
            .map(|(path, data)| PUT_COST_BYTES + path.len() + data.len())
            .sum();
        if cost_bytes == 0 || self.fits_quota(&self.member.state(), cost_bytes) {
            return Ok(Ok(()));
        }
        // The store checks the roles for each key only when it applies the write, which is too late for the alarm.
        if let Err(refusal) = puts().try_for_each(|(path, _)| check_write(&self.member.state(), caller, path))
        {
            return Ok(Err(refusal.into()));
        }
        Ok(self
            .check_quota(cost_bytes)
            .await
            .map_err(|_| CommandError::NoSpace))
    }

    async fn validated_group(&self, commands: &[Command]) -> Result<Vec<Command>, Status> {
        let state = self.member.state();
        let mut group = Vec::with_capacity(commands.len());
        for command in commands {
            group.push(self.validator.validated(&state, command.clone()).await?);
            if state.schema_revision() != 0 && group.len() < commands.len() {
                // Each validation may occupy this thread for a millisecond.
                tokio::task::yield_now().await;
            }
        }
        Ok(group)
    }
}

fn operations(command: &Command) -> &[Op] {
    let Command::Tree(command) = command else {
        return &[];
    };
    match &**command {
        TreeCommand::Write(write) => &write.ops,
        _ => &[],
    }
}

/// Returns the path and the new data of an operation that needs space.
fn put_of(op: &Op) -> Option<(&str, &[u8])> {
    match op {
        Op::Create(Create { path, data, .. }) | Op::SetData { path, data, .. } => {
            Some((path, data.as_deref().unwrap_or_default()))
        }
        Op::SetAcl { path, .. } => Some((path, &[])),
        Op::Delete { .. } | Op::Check { .. } => None,
    }
}

fn check_write(state: &State, caller: &Caller, path: &str) -> Result<(), AuthError> {
    let name = path.strip_prefix('/').unwrap_or(path);
    let key = [state.tree_prefix().unwrap_or_default(), name.as_bytes()].concat();
    state.auth().access(caller)?.check_write(KeyRange::Single(&key))
}

fn violates_schema(result: &Result<Outcome, CommandError>) -> bool {
    let Ok(Outcome::Tree(outcome)) = result else {
        return false;
    };
    matches!(outcome.result, Err(failure) if failure.error == TreeError::SchemaViolation)
}
