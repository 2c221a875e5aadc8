//! The `cfgstore.v1.ChangeSets` service: proposals, their review and their publication.
//!
//! Each step is one command, so a member can fail at any moment without leaving a step half done.

pub(super) mod amend;
mod approvals;
pub(super) mod confidential;
pub(super) mod forecast;
pub(super) mod period;
pub(super) mod proposal;
pub(super) mod records;
pub(super) mod revert;
pub(super) mod room;
mod seen;
pub(super) mod steps;
pub(super) mod timeline;
pub(super) mod turn;
pub(super) mod view;

use std::sync::Arc;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_replica::Mandate;
use cfgstore_store::{Caller, Command, State, Txn};
use pb::change_set_step::Kind;
use pb::review_change_set_request::Verdict;
use tokio::sync::Mutex;
use tonic::{Response, Status};

use super::history::edit;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::grpc::Request;
use crate::grpc::unread::bounded;
use crate::host::mirror::Mirror;
pub(crate) use approvals::void_approvals;
pub(crate) use confidential::change_auth;
use view::View;

type Reply = Result<Response<pb::ChangeSetResponse>, Status>;

pub(crate) struct ChangeSets {
    ctx: Arc<Context>,
    mirror: Mirror,
    /// Proposals compete for the next id, so those of one member take turns. Only one of them then waits before a change of a role.
    proposing: Mutex<()>,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror) -> Arc<ChangeSets> {
    Arc::new(ChangeSets {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        proposing: Mutex::default(),
    })
}

/// One step of a change set.
pub(super) struct Plan {
    /// The change set after the step, without its differences.
    pub set: pb::ChangeSet,
    /// `None` if the step has been taken already.
    pub command: Option<Command>,
    /// 0 for a step that the quota must not stop.
    pub cost_bytes: usize,
    /// Replaces the caller's comment in the history.
    pub comment: Option<String>,
}

impl Plan {
    /// Returns the plan for a step that has been taken already.
    pub fn unchanged(set: pb::ChangeSet) -> Plan {
        Plan {
            set,
            command: None,
            cost_bytes: 0,
            comment: None,
        }
    }

    /// Returns the plan that stores a change set's new state, also in a full store.
    pub fn even_if_full(state: &State, set: pb::ChangeSet) -> Plan {
        Plan {
            command: Some(steps::even_if_full(state, records::rewrite(set.clone()))),
            ..Plan::unchanged(set)
        }
    }

    /// Fails if the store has no room for the step.
    pub async fn check_quota(&self, ctx: &Context) -> Result<(), Status> {
        match self.cost_bytes > 0 && self.command.as_ref().is_some_and(Command::grows) {
            true => ctx.check_quota(self.cost_bytes).await,
            false => Ok(()),
        }
    }

    /// Proposes a decision of the leader in the term of `mandate`. Returns the step, unless another one came first.
    pub async fn enact(
        mut self,
        ctx: &Context,
        mandate: Mandate,
        caller: Caller,
    ) -> Result<Option<pb::ChangeSetStep>, Status> {
        let Some(command) = self.command else {
            return Ok(None);
        };
        let caller = Caller {
            comment: self.comment,
            ..caller
        };
        let was_applied = edit::was_applied(&ctx.propose_as_leader(mandate, caller, command).await?)?;
        Ok(self.set.steps.pop().filter(|_| was_applied))
    }
}

/// The gRPC methods.
impl ChangeSets {
    pub async fn propose(&self, request: Request<pb::ProposeChangeSetRequest>) -> Reply {
        let caller = request.caller();
        let ctx = self.ctx.clone();
        let plan =
            move |state: &State, caller: &Caller| proposal::plan(state, caller, request.get_ref(), &*ctx);
        let stored = self.run_in_turn(&caller, plan).await?;
        Ok(self.confirm(caller, stored).await)
    }

    pub async fn get(&self, request: Request<pb::GetChangeSetRequest>) -> Reply {
        self.ctx.linearizable().await?;
        self.respond(request.caller(), *request.get_ref(), true).await
    }

    pub async fn list(
        &self,
        request: Request<pb::ListChangeSetsRequest>,
    ) -> Result<Response<pb::ListChangeSetsResponse>, Status> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let list = move || bounded(view::list(&state, &request.caller(), request.get_ref())?, true);
        self.ctx.short_work.run(list).await?
    }

    pub async fn review(&self, request: Request<pb::ReviewChangeSetRequest>) -> Reply {
        let (caller, review) = (request.caller(), request.get_ref().clone());
        match review.verdict() {
            Verdict::Reject => {
                self.step(&request, review.id, Kind::Rejected, &review.comment)
                    .await
            }
            Verdict::Unspecified => self.step(&request, review.id, Kind::Unspecified, "").await,
            Verdict::Approve => {
                request.describe(|_| format!("change set {}, step approved", review.id));
                let plan = move |state: &State, caller: &Caller| {
                    steps::approve(&View::find(state, caller, review.id)?, &review)
                };
                let stored = self.run(&caller, plan).await?;
                Ok(self.confirm(caller, stored).await)
            }
        }
    }

    pub async fn timelines(
        &self,
        request: Request<pb::TimelinesRequest>,
    ) -> Result<Response<pb::TimelinesResponse>, Status> {
        self.ctx.linearizable().await?;
        let (state, caller) = (self.ctx.member.state(), request.caller());
        let preview = move || {
            let access = state.auth().access(&caller).map_err(crate::errors::of_auth)?;
            bounded(timeline::of_writes(&state, access, request.get_ref()), true)
        };
        self.ctx.short_work.run(preview).await?
    }

    pub async fn amend(&self, request: Request<pb::AmendChangeSetRequest>) -> Reply {
        let (caller, asked) = (request.caller(), request.get_ref().clone());
        let (id, ctx) = (asked.id, self.ctx.clone());
        request.describe(|_| format!("change set {id}, amendment"));
        let plan =
            move |state: &State, caller: &Caller| amend::plan(&View::find(state, caller, id)?, &asked, &*ctx);
        let stored = self.run_in_turn(&caller, plan).await?;
        self.wait_for_mirror(&request, self.confirm(caller, stored).await)
            .await
    }

    pub async fn publish(&self, request: Request<pb::PublishChangeSetRequest>) -> Reply {
        let pb::PublishChangeSetRequest { id, emergency_reason } = request.get_ref();
        let kind = if emergency_reason.is_empty() {
            Kind::Published
        } else {
            Kind::Emergency
        };
        let response = self.step(&request, *id, kind, emergency_reason).await?;
        self.wait_for_mirror(&request, response).await
    }

    pub async fn revert(&self, request: Request<pb::RevertChangeSetRequest>) -> Reply {
        let (caller, asked) = (request.caller(), request.get_ref().clone());
        let (id, ctx) = (asked.id, self.ctx.clone());
        request.describe(|_| format!("change set {id}, revert"));
        if asked.dry_run {
            self.ctx.linearizable().await?;
            let state = self.ctx.member.state();
            let preview = move || {
                let reverted = View::find(&state, &caller, id)?;
                let (draft, kept) = revert::draft(&reverted, &asked.comment, &*ctx)?;
                let view = revert::view_of(&draft, &reverted);
                let mut set = describe(&ctx, view, pb::GetChangeSetRequest::default(), true);
                set.id = 0;
                set.warnings.extend(kept);
                bounded(response(&ctx, &state, set), true)
            };
            return self.ctx.short_work.run(preview).await?;
        }
        let plan = move |state: &State, caller: &Caller| {
            revert::plan(&View::find(state, caller, id)?, &asked, &*ctx)
        };
        let stored = self.run_in_turn(&caller, plan).await?;
        self.wait_for_mirror(&request, self.confirm(caller, stored).await)
            .await
    }

    pub async fn discard(&self, request: Request<pb::DiscardChangeSetRequest>) -> Reply {
        let pb::DiscardChangeSetRequest { id, comment } = request.get_ref();
        self.step(&request, *id, Kind::Discarded, comment).await
    }

    /// The key with the steps stays, so that its id is not used again.
    pub async fn erase(
        &self,
        request: Request<pb::EraseChangeSetRequest>,
    ) -> Result<Response<pb::EraseChangeSetResponse>, Status> {
        let (caller, id) = (request.caller(), request.get_ref().id);
        request.describe(|_| format!("change set {id}"));
        let state = self.ctx.read_as_root(&caller).await?;
        let set = records::get(&state, id).ok_or_else(|| view::not_found(id))?;
        if !records::is_closed(&set) {
            let remedy = if set.release.is_some() {
                "withdraw its release"
            } else {
                "discard it"
            };
            return Err(Status::failed_precondition(format!(
                "cfgstore: change set {id} is open; {remedy} first"
            )));
        }
        if set.awaits_end {
            return Err(Status::failed_precondition(format!(
                "cfgstore: change set {id} needs its values for its end; wait for that, or revert it first"
            )));
        }
        let txn = Txn {
            success: vec![records::write(records::entries_key(id), None)],
            ..Txn::default()
        };
        self.ctx.propose(caller, Command::ServerTxn(txn)).await?;
        Ok(Response::new(pb::EraseChangeSetResponse {}))
    }
}

impl ChangeSets {
    /// A host reads its own writes.
    async fn wait_for_mirror<T>(
        &self,
        request: &Request<T>,
        response: Response<pb::ChangeSetResponse>,
    ) -> Reply {
        if let Some(header) = response
            .get_ref()
            .header
            .as_ref()
            .filter(|_| request.peer.is_unix)
        {
            self.mirror.wait_for_write(header).await;
        }
        Ok(response)
    }

    async fn step<T>(&self, request: &Request<T>, id: i64, kind: Kind, comment: &str) -> Reply {
        request.describe(|_| format!("change set {id}, step {}", kind.as_str_name().to_lowercase()));
        let (caller, comment) = (request.caller(), comment.to_owned());
        let plan = move |state: &State, caller: &Caller| {
            steps::plan(&View::find(state, caller, id)?, kind, &comment)
        };
        let stored = self.run(&caller, plan).await?;
        Ok(self.confirm(caller, stored).await)
    }

    /// Like [`run`](ChangeSets::run), for a step that stores proposed values.
    pub(super) async fn run_in_turn(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &Caller) -> Result<Plan, Status> + Send + Sync + 'static,
    ) -> Result<pb::ChangeSet, Status> {
        // Without a quorum, the callers fail here together, and not one after the other.
        self.ctx.linearizable().await?;
        let _own = self.proposing.lock().await;
        turn::take(&self.ctx, Box::pin(self.run(caller, plan))).await
    }

    /// Plans and proposes a step until no other write comes between the two. Returns the change set as stored.
    pub(super) async fn run(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &Caller) -> Result<Plan, Status> + Send + Sync + 'static,
    ) -> Result<pb::ChangeSet, Status> {
        let plan = Arc::new(plan);
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            self.ctx.linearizable().await?;
            let (plan, state, planner) = (plan.clone(), self.ctx.member.state(), caller.clone());
            let plan = self.ctx.short_work.run(move || plan(&state, &planner)).await??;
            let Some(command) = &plan.command else {
                return Ok(plan.set);
            };
            plan.check_quota(&self.ctx).await?;
            // The store asks for the permission to write the keys, which a reviewer who withdraws a release may lack.
            let is_withdrawal = plan.set.state() == pb::change_set::State::Withdrawn;
            let caller = Caller {
                internal: caller.internal || is_withdrawal && caller.user.is_some() && caller.roles.is_none(),
                comment: plan.comment.or_else(|| caller.comment.clone()),
                ..caller.clone()
            };
            let done = self
                .ctx
                .propose_authorized(edit::LIMITS, &caller, command)
                .await?;
            if edit::was_applied(&done.outcome)? {
                let revision = done.header.revision;
                return Ok(pb::ChangeSet { revision, ..plan.set });
            }
        }
        Err(crate::errors::contention(
            "other writes came first in each attempt; nothing was changed, try again",
        ))
    }

    /// Responds to a step that has been taken. The caller may have lost a right or its login since, but an error would
    /// make it repeat the step. It then learns only what it has stored.
    pub(super) async fn confirm(
        &self,
        caller: Caller,
        mut stored: pb::ChangeSet,
    ) -> Response<pb::ChangeSetResponse> {
        stored.steps.iter_mut().for_each(|step| step.seen.clear());
        let request = pb::GetChangeSetRequest {
            id: stored.id,
            ..Default::default()
        };
        let described = self.respond(caller, request, false).await;
        described.unwrap_or_else(|_| {
            Response::new(pb::ChangeSetResponse {
                header: Some(self.ctx.current_header()),
                change_set: Some(pb::ChangeSet {
                    scheduler: None,
                    published_revision: 0,
                    ..stored
                }),
            })
        })
    }

    /// After a write, this waits for a free worker, because a refusal would make the client repeat the write.
    async fn respond(&self, caller: Caller, request: pb::GetChangeSetRequest, is_read: bool) -> Reply {
        let (ctx, state) = (self.ctx.clone(), self.ctx.member.state());
        let respond = move || {
            let set = describe(&ctx, View::find(&state, &caller, request.id)?, request, is_read);
            bounded(response(&ctx, &state, set), is_read)
        };
        match is_read {
            true => self.ctx.short_work.run(respond).await?,
            false => self.ctx.short_work.run_when_free(respond).await?,
        }
    }
}

/// Returns the whole message for the caller, who must be on a worker.
fn describe(ctx: &Context, view: View<'_>, request: pb::GetChangeSetRequest, is_read: bool) -> pb::ChangeSet {
    let is_publication = !is_read && view.set.state() == pb::change_set::State::Published;
    let timelines = match is_publication || !records::is_finished(&view.set) {
        true => timeline::of_change_set(&view, request.at_unix_ms),
        false => timeline::Timelines::default(),
    };
    if view.set.state() != pb::change_set::State::Open {
        return pb::ChangeSet {
            as_proposed: records::as_proposed(view.state, view.set.id),
            timelines: timelines.keys,
            ..view.into_message()
        };
    }
    let at_unix_ms = match request.at_unix_ms {
        0 => view.set.schedule.as_ref().map_or(0, |it| it.at_unix_ms),
        asked => asked,
    };
    let warnings = period::warnings(&view, at_unix_ms, request.merges || view.set.period.is_some());
    let violations = Some(steps::violations(ctx, view.state, &view.differences));
    pb::ChangeSet {
        warnings,
        violations,
        may_approve: view.check_approver().is_ok() && !view.has_approved(&timelines.unseen),
        timelines_digest: timelines.digest(),
        timelines: timelines.keys,
        ..view.into_message()
    }
}

fn response(ctx: &Context, state: &State, set: pb::ChangeSet) -> pb::ChangeSetResponse {
    pb::ChangeSetResponse {
        header: Some(ctx.header(state.revision())),
        change_set: Some(set),
    }
}
