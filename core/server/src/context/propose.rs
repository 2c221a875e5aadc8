//! The path by which the commands of all protocols are proposed.
//!
//! Rare steps are boxed, because every write would otherwise carry and copy their futures.

use std::borrow::Cow;
use std::slice;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use cfgstore_replica::{Applied, ProposeError};
use cfgstore_server_base::{errors, trace};
use cfgstore_store::tree::TreeError;
use cfgstore_store::{Caller, CheckLimits, Command, CommandError, LeaseGrant, Outcome};
use tonic::Status;

use super::{Context, Done, MAX_PROPOSAL_ATTEMPTS};
use crate::auth;

impl Context {
    /// Checks `command` against permissions, limits and schemas, proposes it, and waits until it is applied.
    pub async fn propose(&self, caller: Caller, command: Command) -> Result<Done, Status> {
        self.authorize(&caller, &command).await?;
        self.propose_authorized(self.limits(), &caller, &command).await
    }

    /// Like [`propose`](Context::propose), for a command that undoes what the server did for `caller`. It also
    /// succeeds if the caller has lost its rights since.
    pub(crate) async fn propose_cleanup(&self, caller: Caller, command: Command) -> Result<Done, Status> {
        let is_permitted = self.member.state().authorize(&caller, &command).is_ok();
        let caller = if is_permitted { caller } else { Caller::internal() };
        self.propose_authorized(self.limits(), &caller, &command).await
    }

    /// Checks the permissions for `command` in advance, so that a refused caller causes no validation, alarm or
    /// log entry. The store checks them again when it applies the command.
    pub(crate) async fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), Status> {
        self.authorize_within(self.limits(), caller, command).await
    }

    /// Like [`authorize`](Context::authorize), for a command that may have other limits, because the server built it.
    pub(crate) async fn authorize_within(
        &self,
        limits: CheckLimits,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), Status> {
        self.permit(|state| {
            if auth::check(state, caller, |access| Ok(access.is_root()))? {
                return Ok(());
            }
            // The limits bound the work of the permission check.
            cfgstore_store::check(command, &limits).map_err(errors::of_command)?;
            state.authorize(caller, command).map_err(errors::of_auth)
        })
        .await
    }

    /// Like [`propose`](Context::propose), for a command whose permissions were already checked. Commands that
    /// the server built itself may have other limits.
    pub(crate) async fn propose_authorized(
        &self,
        limits: CheckLimits,
        caller: &Caller,
        command: &Command,
    ) -> Result<Done, Status> {
        self.try_propose(limits, caller, command)
            .await?
            .map_err(errors::of_command)
    }

    /// Like [`propose_authorized`](Context::propose_authorized). The inner error comes from the store.
    pub(crate) async fn try_propose(
        &self,
        limits: CheckLimits,
        caller: &Caller,
        command: &Command,
    ) -> Result<Result<Done, CommandError>, Status> {
        let applied = self
            .propose_in_order(limits, caller, slice::from_ref(command))
            .await?;
        let applied = applied.map_err(|error| self.refusal(error))?.pop();
        Ok(self.done(applied.expect("each command has a result")))
    }

    /// Like [`propose`](Context::propose), but the same log entry first grants leases, unless they exist. Returns
    /// whether all are new, which they may also be if `command` fails.
    pub(crate) async fn propose_with_leases(
        &self,
        limits: CheckLimits,
        caller: &Caller,
        grants: &[LeaseGrant],
        command: Command,
    ) -> Result<(bool, Result<Done, Status>), Status> {
        let commands = Vec::from_iter(grants.iter().copied().map(Command::LeaseGrant).chain([command]));
        for command in &commands {
            self.authorize_within(limits, caller, command).await?;
        }
        let applied = self.propose_in_order(limits, caller, &commands).await?;
        let mut results = applied.map_err(|error| self.refusal(error))?;
        let applied = results.pop().expect("each command has a result");
        let mut are_new = true;
        for granted in results {
            match granted.result {
                Ok(_) => {}
                Err(CommandError::LeaseExists { .. }) => are_new = false,
                Err(error) => return Err(errors::of_command(error)),
            }
        }
        Ok((are_new, self.done(applied).map_err(errors::of_command)))
    }

    fn done(&self, applied: Applied) -> Result<Done, CommandError> {
        if let Some(applying) = applied.applying {
            trace::event("committed", || applying.start);
            trace::event("applied", || applying.end);
        }
        applied.result.map(|outcome| Done {
            outcome,
            header: self.header_of_term(applied.revision, applied.term),
        })
    }

    /// Checks a decision of the leader against the schemas, and proposes it.
    pub(crate) async fn propose_decision(&self, caller: Caller, command: Command) -> Result<Outcome, Status> {
        let command = self.validator.validated(&self.member.state(), command).await?;
        let applied = self.propose_unchecked(&caller, command).await;
        applied
            .map_err(|error| self.refusal(error))?
            .result
            .map_err(errors::of_command)
    }

    /// Checks authorized commands against limits and schemas, and proposes them in one log entry. If there are
    /// several, each must [have puts](Command::has_puts) or be safe to repeat, because a change of the schemas
    /// refuses only those with puts.
    pub(super) async fn propose_in_order(
        &self,
        limits: CheckLimits,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Result<Vec<Applied>, ProposeError>, Status> {
        if let Some(finding) = self.membership_finding() {
            let refusal = cfgstore_client::Message::new(finding.message).hint(finding.remedy);
            return Err(refusal.into_status(tonic::Code::FailedPrecondition));
        }
        for command in commands {
            self.check_restore_notice(command)?;
            self.check_superseded(caller, command)?;
            cfgstore_store::check(command, &limits).map_err(errors::of_command)?;
            let state = self.member.state();
            // The log does not record that a caller is anonymous, so the store cannot make this check.
            if auth::has_anonymous_role(&state, caller) {
                state.authorize(caller, command).map_err(errors::of_auth)?;
            }
            let puts = super::variables::collect_variable_puts(&state, command);
            drop(state);
            if !puts.is_empty() {
                Box::pin(self.check_puts(caller, puts)).await?;
            }
        }
        let mut attempts = 0;
        loop {
            let validated = if self.member.state().schema_revision() == 0 {
                Cow::Borrowed(commands)
            } else {
                Cow::Owned(Box::pin(self.validated(commands)).await?)
            };
            trace::event("proposed", Instant::now);
            let applied = self.append(caller, &validated).await;
            attempts += 1;
            let results = applied.as_deref().unwrap_or_default();
            for _ in results.iter().filter(|applied| violates_schema(applied)) {
                self.metrics.schema_refusals.fetch_add(1, Relaxed);
            }
            if let Some(last) = results.last()
                && self.is_after_restore_notice(commands, last.revision)
            {
                let reason = "a restore is about to replace the cluster".to_owned();
                return Ok(Err(ProposeError::Unavailable { reason }));
            }
            // If the schemas have changed even in the last attempt, the client can safely retry.
            if attempts == MAX_PROPOSAL_ATTEMPTS || !results.iter().any(has_outdated_schemas) {
                return Ok(applied);
            }
        }
    }

    /// Validates all commands against the same schemas.
    async fn validated(&self, commands: &[Command]) -> Result<Vec<Command>, Status> {
        let state = self.member.state();
        let mut validated = Vec::with_capacity(commands.len());
        for command in commands {
            if !validated.is_empty() {
                // Each validation may occupy this thread for a millisecond.
                tokio::task::yield_now().await;
            }
            validated.push(self.validator.validated(&state, command.clone()).await?);
        }
        Ok(validated)
    }

    pub(super) fn refusal(&self, error: ProposeError) -> Status {
        match error {
            ProposeError::Timeout { .. } if !self.is_connected() => errors::timed_out_unconnected(),
            error => errors::of_propose(error),
        }
    }

    /// Returns whether the members needed for a write are reachable: a majority if this member leads,
    /// otherwise the leader.
    fn is_connected(&self) -> bool {
        let status = self.member.status();
        let peers = self.member.stats().peers();
        match status.leader_id {
            _ if status.is_leader => {
                let reached = 1 + peers.values().filter(|peer| peer.active.load(Relaxed)).count();
                2 * reached > 1 + peers.len()
            }
            Some(leader) => peers.get(&leader).is_none_or(|peer| peer.active.load(Relaxed)),
            None => true,
        }
    }
}

fn has_outdated_schemas(applied: &Applied) -> bool {
    matches!(applied.result, Err(CommandError::SchemasChanged { .. }))
}

fn violates_schema(applied: &Applied) -> bool {
    match &applied.result {
        Ok(Outcome::Tree(outcome)) => {
            matches!(outcome.result, Err(failure) if failure.error == TreeError::SchemaViolation)
        }
        result => matches!(result, Err(CommandError::SchemaViolation { .. })),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Put, SchemaRule, SetSchema, Txn, TxnOp};
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn the_servers_transaction_passes_the_schemas_and_excludes_clients() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = crate::context::open(&dir).await;
        let propose = |command| ctx.propose(Caller::default(), command);
        let put = |key: &'static str, value: &'static str| Put {
            key: key.into(),
            value: value.into(),
            ..Put::default()
        };
        let state = put("/_cfgstore/change/1/state", "published");
        let publish = |value| {
            Command::ServerTxn(Txn {
                success: vec![TxnOp::Put(state.clone()), TxnOp::Put(put("/limit", value))],
                ..Txn::default()
            })
        };
        let bind = SetSchema {
            pattern: "*".into(),
            schema: Some(SchemaRule {
                schema: r#"{"type": "integer"}"#.into(),
                sealed: false,
            }),
            checked_revision: 1,
            extended: false,
        };
        propose(Command::SetSchema(bind)).await.unwrap();

        let refused = propose(publish("true")).await.err().unwrap();
        assert!(refused.message().starts_with("cfgstore: /limit"), "{refused}");
        let revision = propose(publish("7")).await.unwrap().header.revision;
        for key in [&state.key[..], b"/limit"] {
            assert_eq!(ctx.member.state().get(key).unwrap().mod_revision(), revision);
        }

        let refused = propose(Command::Put(state.clone())).await.err().unwrap();
        assert_eq!(refused.code(), Code::FailedPrecondition);
        assert_eq!(
            refused.message(),
            "cfgstore: only the server writes the keys below /_cfgstore/change/; keep your own keys outside /_cfgstore/"
        );
        ctx.member.shutdown().await.unwrap();
    }
}
