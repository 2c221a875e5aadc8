//! Proposes the consecutive writes of a ZooKeeper client, which must take effect in order.

use cfgstore_replica::ProposeError;
use cfgstore_server_base::errors;
use cfgstore_store::tree::{Create, Op, TreeError};
use cfgstore_store::{AuthError, Caller, Command, CommandError, KeyRange, Outcome, State};
use tonic::Status;

use super::{Context, PUT_COST_BYTES};
use crate::auth;

/// The result of one command of a group.
type Ordered = Result<Outcome, CommandError>;

impl Context {
    /// Like [`propose`](Context::propose), for writes to the tree. Returns one result for each command, and a
    /// refusal of one does not affect the others. After an error, any prefix of the commands may take effect.
    pub async fn propose_tree_writes(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<Ordered>, Status> {
        match self.propose_group(caller, commands).await? {
            Ok(results) => Ok(results),
            Err(refusal) if commands.len() == 1 => Ok(vec![Err(refusal)]),
            Err(_) => Box::pin(self.propose_singly(caller, commands)).await,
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
        match self.propose_in_order(self.limits(), caller, commands).await? {
            Ok(applied) => Ok(Ok(applied.into_iter().map(|one| one.result).collect())),
            Err(ProposeError::NoSpace) => Ok(Err(CommandError::NoSpace)),
            Err(ProposeError::TooLarge { .. }) => Ok(Err(TreeError::BadArguments.into())),
            Err(error) => Err(self.refusal(error)),
        }
    }

    /// Checks permissions before the quota, so that a refused caller raises no alarm.
    async fn admit_group(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Result<(), CommandError>, Status> {
        for command in commands {
            match self.authorize(caller, command).await {
                Err(status) if errors::is_auth_refusal(&status) => {
                    return Ok(Err(AuthError::PermissionDenied.into()));
                }
                authorized => authorized?,
            }
        }
        let ops = || commands.iter().flat_map(Command::tree_ops);
        // The log does not record that a caller is anonymous, so the store cannot check its keys.
        if auth::has_anonymous_role(&self.member.state(), caller)
            && let Err(refusal) =
                ops().try_for_each(|op| check_write(&self.member.state(), caller, path_of(op)))
        {
            return Ok(Err(refusal.into()));
        }
        // The store would apply such a write, so it is refused here. This member may lag behind a change of a rule.
        let hides = || {
            self.member
                .state()
                .tree()
                .is_some_and(|tree| tree.hides_protected(ops()))
        };
        if ops().any(|op| matches!(op, Op::SetAcl { .. })) || hides() {
            Box::pin(self.linearizable()).await?;
            if hides() {
                return Ok(Err(AuthError::PermissionDenied.into()));
            }
        }
        let puts = || ops().filter_map(put_of);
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
}

fn path_of(op: &Op) -> &str {
    match op {
        Op::Create(Create { path, .. })
        | Op::SetData { path, .. }
        | Op::SetAcl { path, .. }
        | Op::Delete { path, .. }
        | Op::Check { path, .. } => path,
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
