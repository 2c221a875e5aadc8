//! Keeps a new user from inheriting the approvals of a deleted one with the same name.
//!
//! A change set, a proposal to change several keys, records each approval under the name of its user. Before a user is
//! added, the approvals under its name are therefore *voided*: they stay in the record, but no longer count.

use cfgstore_proto::cfgstore::v1::change_set_step::Kind;
use cfgstore_store::{AuthCommand, Caller, Command, State};
use tonic::Status;

use super::{records, steps};
use crate::context::Context;

/// If `command` adds a user, this first voids the approvals that unfinished change sets have under that name. Nobody
/// can approve under the name until the user exists, so no approval is missed.
pub(crate) async fn void_approvals(
    ctx: &Context,
    caller: &Caller,
    command: &AuthCommand,
) -> Result<(), Status> {
    let AuthCommand::UserAdd { name, .. } = command else {
        return Ok(());
    };

    // A command has no effect if another step comes first, so this plans again until nothing is left to void. The loop
    // ends, because a change set has a limited number of steps.
    loop {
        let state = ctx.read_as_root(caller).await?;
        let name = name.clone();
        let commands = ctx
            .short_work
            .run_when_free(move || plan_voiding(&state, &name))
            .await?;
        if commands.is_empty() {
            return Ok(());
        }
        for command in commands {
            ctx.propose(caller.clone(), command).await?;
        }
    }
}

/// Returns the commands that void the approvals of a deleted user. A void approval keeps its `author` for the record,
/// and loses the `user` by which it counts.
fn plan_voiding(state: &State, name: &str) -> Vec<Command> {
    let mut commands = Vec::new();
    // The store will refuse to add such a user, and the approvals of an existing one must stay.
    if name.is_empty() || state.auth().user(name).is_some() {
        return commands;
    }

    for mut set in records::newest_first(state).filter(|set| !records::is_finished(set)) {
        let mut approvals = set.steps.iter_mut().filter(|step| step.kind() == Kind::Approved);
        if let Some(approval) = approvals.find(|step| step.user == name) {
            approval.user.clear();
            commands.push(steps::command_ignoring_quota(state, records::update_txn(set)));
        }
    }
    commands
}
