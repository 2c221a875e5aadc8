//! The `cfgstore.v1.ChangeSets` service. A change set is a stored proposal to change several keys, which others review,
//! and whose publication writes all the keys in one revision.
//!
//! A *step* is an event in the life of a change set, such as its proposal, an approval or its publication. Each method
//! *plans* a step against the present state, and proposes it to Raft as one command. So a member can fail at any moment
//! without leaving a step half done. The command only applies if the state that its plan has seen still holds, and the
//! step is planned again otherwise.
//!
//! A change set can be scheduled. If it is *temporary*, it also has an *end*, at which the leader restores the earlier
//! values. Planning can be costly, so it runs on a worker thread of the pool `short_work`.

pub(super) mod amend;
mod approvals;
pub(super) mod confidential;
pub(super) mod forecast;
pub(super) mod period;
pub(super) mod proposal;
pub(super) mod proposal_lock;
pub(super) mod records;
pub(super) mod revert;
pub(crate) mod role_guard;
pub(super) mod room;
mod seen;
pub(super) mod steps;
pub(super) mod timeline;
pub(super) mod view;
mod wording;

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_host::grpc::Request;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Caller, Command, State, Txn};
use pb::change_set_step::Kind;
use pb::review_change_set_request::Verdict;
use tokio::sync::Mutex;
use tonic::{Response, Status};

use super::history::edit;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::fence;
pub(crate) use approvals::void_approvals;
pub(crate) use confidential::change_auth;
use view::ChangeSetView;
use wording::StepError;

type Reply = Result<Response<pb::ChangeSetResponse>, Status>;

/// Tells [`bounded`] that a response belongs to a read, which may be refused if it is large and memory is short.
const IS_READ: bool = true;

pub(crate) struct ChangeSets {
    ctx: Arc<Context>,
    /// This host's copy of the store in shared memory, from which local programs read.
    mirror: Mirror,
    /// Lets this member of the cluster make one proposal at a time, because proposals compete for the next id. A
    /// proposal also needs the cluster-wide lock of [`proposal_lock`], as changes of roles do. With this mutex, at most
    /// one proposal of each member queues for that lock, so a change of a role never waits behind many.
    proposing: Mutex<()>,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror) -> Arc<ChangeSets> {
    Arc::new(ChangeSets {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        proposing: Mutex::default(),
    })
}

/// The kind of call that a description of a change set answers.
#[derive(Clone, Copy, PartialEq)]
enum ResponseTo {
    /// The caller has only asked for it.
    Read,
    /// The caller has just taken a step.
    Write,
}

/// One step of a change set that is planned, but not yet proposed.
pub(super) struct PlannedStep {
    /// The change set after the step, without its differences.
    pub set: pb::ChangeSet,
    /// `None` if the step has been taken already.
    pub command: Option<Command>,
    /// The size that the step adds to the store. It is 0 for a step that the quota must not stop.
    pub cost_bytes: usize,
    /// The comment for the history of the written keys. `None` keeps the caller's comment.
    pub comment: Option<String>,
}

impl PlannedStep {
    /// Returns the plan for a step that has been taken already.
    pub fn unchanged(set: pb::ChangeSet) -> PlannedStep {
        PlannedStep {
            set,
            command: None,
            cost_bytes: 0,
            comment: None,
        }
    }

    /// Returns the plan that stores a change set's new state, even if the store has reached its quota.
    pub fn ignoring_quota(state: &State, set: pb::ChangeSet) -> PlannedStep {
        PlannedStep {
            command: Some(steps::command_ignoring_quota(
                state,
                records::update_txn(set.clone()),
            )),
            ..PlannedStep::unchanged(set)
        }
    }

    /// Fails if the store has no room for the step.
    pub async fn check_quota(&self, ctx: &Context) -> Result<(), Status> {
        if self.cost_bytes > 0 && self.command.as_ref().is_some_and(Command::grows) {
            ctx.check_quota(self.cost_bytes).await?;
        }
        Ok(())
    }

    /// Proposes a step that the leader has decided on its own. Returns the step, or `None` if it was taken already or
    /// another one came first.
    pub async fn propose_decision(
        mut self,
        ctx: &Context,
        caller: Caller,
    ) -> Result<Option<pb::ChangeSetStep>, Status> {
        let Some(command) = self.command else {
            return Ok(None);
        };
        let caller = Caller {
            comment: self.comment,
            ..caller
        };

        let outcome = ctx.propose_decision(caller, command).await?;
        if !edit::was_applied(&outcome)? {
            return Ok(None);
        }
        Ok(self.set.steps.pop())
    }
}

/// The gRPC methods.
impl ChangeSets {
    pub async fn propose(&self, request: Request<pb::ProposeChangeSetRequest>) -> Reply {
        let caller = request.caller();
        let ctx = self.ctx.clone();
        let plan = move |state: &State, caller: &Caller| {
            proposal::plan_proposal(state, caller, request.get_ref(), &*ctx)
        };
        let stored = self.commit_step_under_lock(&caller, plan).await?;
        Ok(self.respond_after_step(caller, stored).await)
    }

    pub async fn get(&self, request: Request<pb::GetChangeSetRequest>) -> Reply {
        self.ctx.linearizable().await?;
        self.respond_with_change_set(request.caller(), *request.get_ref(), ResponseTo::Read)
            .await
    }

    pub async fn list(
        &self,
        request: Request<pb::ListChangeSetsRequest>,
    ) -> Result<Response<pb::ListChangeSetsResponse>, Status> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let list = move || bounded(view::list(&state, &request.caller(), request.get_ref())?, IS_READ);
        self.ctx.short_work.run(list).await?
    }

    pub async fn review(&self, request: Request<pb::ReviewChangeSetRequest>) -> Reply {
        let caller = request.caller();
        let review = request.get_ref().clone();
        match review.verdict() {
            Verdict::Reject => {
                self.take_simple_step(&request, review.id, Kind::Rejected, &review.comment, &[])
                    .await
            }
            // A missing verdict is an error, which `steps::plan_step` reports for `Kind::Unspecified`.
            Verdict::Unspecified => {
                self.take_simple_step(&request, review.id, Kind::Unspecified, "", &[])
                    .await
            }
            Verdict::Approve => {
                request.describe(|_| format!("change set {}, step approved", review.id));
                let plan = move |state: &State, caller: &Caller| {
                    steps::plan_approval(&ChangeSetView::find(state, caller, review.id)?, &review)
                };
                let stored = self.commit_step(&caller, plan).await?;
                Ok(self.respond_after_step(caller, stored).await)
            }
        }
    }

    /// Previews the values that keys will have over time, because of scheduled starts and ends.
    pub async fn timelines(
        &self,
        request: Request<pb::TimelinesRequest>,
    ) -> Result<Response<pb::TimelinesResponse>, Status> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let caller = request.caller();
        let preview = move || {
            let access = state
                .auth()
                .access(&caller)
                .map_err(cfgstore_server_base::errors::of_auth)?;
            bounded(
                timeline::preview_writes(&state, access, request.get_ref()),
                IS_READ,
            )
        };
        self.ctx.short_work.run(preview).await?
    }

    /// Replaces a running temporary change set by one with other values or another end.
    pub async fn amend(&self, request: Request<pb::AmendChangeSetRequest>) -> Reply {
        let caller = request.caller();
        let args = request.get_ref().clone();
        let id = args.id;
        request.describe(|_| format!("change set {id}, amendment"));

        let ctx = self.ctx.clone();
        let plan = move |state: &State, caller: &Caller| {
            amend::plan_amendment(&ChangeSetView::find(state, caller, id)?, &args, &*ctx)
        };
        let stored = self.commit_step_under_lock(&caller, plan).await?;
        let response = self.respond_after_step(caller, stored).await;
        self.wait_for_mirror(&request, response).await
    }

    pub async fn publish(&self, request: Request<pb::PublishChangeSetRequest>) -> Reply {
        let pb::PublishChangeSetRequest {
            id,
            emergency_reason,
            fence: locks,
        } = request.get_ref();
        let kind = if emergency_reason.is_empty() {
            Kind::Published
        } else {
            Kind::Emergency
        };
        let response = self
            .take_simple_step(&request, *id, kind, emergency_reason, locks)
            .await?;
        self.wait_for_mirror(&request, response).await
    }

    /// Undoes a published change set with a new one.
    pub async fn revert(&self, request: Request<pb::RevertChangeSetRequest>) -> Reply {
        let caller = request.caller();
        let args = request.get_ref().clone();
        let id = args.id;
        request.describe(|_| format!("change set {id}, revert"));
        if args.dry_run {
            return self.preview_revert(caller, args).await;
        }

        let ctx = self.ctx.clone();
        let plan = move |state: &State, caller: &Caller| {
            revert::plan_revert(&ChangeSetView::find(state, caller, id)?, &args, &*ctx)
        };
        let stored = self.commit_step_under_lock(&caller, plan).await?;
        let response = self.respond_after_step(caller, stored).await;
        self.wait_for_mirror(&request, response).await
    }

    pub async fn discard(&self, request: Request<pb::DiscardChangeSetRequest>) -> Reply {
        let pb::DiscardChangeSetRequest { id, comment } = request.get_ref();
        self.take_simple_step(&request, *id, Kind::Discarded, comment, &[])
            .await
    }

    /// Deletes the values of a finished change set. The key with its steps stays, so that its id is not used again.
    pub async fn erase(
        &self,
        request: Request<pb::EraseChangeSetRequest>,
    ) -> Result<Response<pb::EraseChangeSetResponse>, Status> {
        let caller = request.caller();
        let id = request.get_ref().id;
        request.describe(|_| format!("change set {id}"));

        let state = self.ctx.read_as_root(&caller).await?;
        let set = records::get(&state, id).ok_or_else(|| view::not_found_error(id))?;
        if !records::is_closed(&set) {
            let has_release = set.release.is_some();
            return Err(StepError::EraseWhileOpen { id, has_release }.into());
        }
        if set.awaits_end {
            return Err(StepError::EraseBeforeEnd { id }.into());
        }

        let txn = Txn {
            success: vec![records::put_or_delete(records::entries_key(id), None)],
            ..Txn::default()
        };
        self.ctx.propose(caller, Command::ServerTxn(txn)).await?;
        Ok(Response::new(pb::EraseChangeSetResponse {}))
    }
}

impl ChangeSets {
    /// Responds with the change set that a revert would store, and stores nothing.
    async fn preview_revert(&self, caller: Caller, args: pb::RevertChangeSetRequest) -> Reply {
        self.ctx.linearizable().await?;
        let ctx = self.ctx.clone();
        let state = self.ctx.member.state();
        let preview = move || {
            let reverted = ChangeSetView::find(&state, &caller, args.id)?;
            let (draft, note_on_kept) = revert::draft_revert(&reverted, &args.comment, &*ctx)?;
            let view = revert::view_of_draft(&draft, &reverted);

            let mut set =
                describe_change_set(&ctx, view, pb::GetChangeSetRequest::default(), ResponseTo::Read);
            // The preview is not stored, so it has no id.
            set.id = 0;
            set.warnings.extend(note_on_kept);
            bounded(response_with_header(&ctx, &state, set), IS_READ)
        };
        self.ctx.short_work.run(preview).await?
    }

    /// Delays the response to a caller on the unix socket until this host's mirror has its write. Such a caller reads
    /// from the mirror, and must find its own write there.
    async fn wait_for_mirror<T>(
        &self,
        request: &Request<T>,
        response: Response<pb::ChangeSetResponse>,
    ) -> Reply {
        if request.peer.is_unix
            && let Some(header) = &response.get_ref().header
        {
            self.mirror.wait_for_write(header).await;
        }
        Ok(response)
    }

    /// Takes a step that needs only a kind and a comment.
    async fn take_simple_step<T>(
        &self,
        request: &Request<T>,
        id: i64,
        kind: Kind,
        comment: &str,
        locks: &[pb::FencingLock],
    ) -> Reply {
        request.describe(|_| format!("change set {id}, step {}", kind.as_str_name().to_lowercase()));
        fence::check_size(locks)?;
        let (caller, cluster_id) = (request.caller(), self.ctx.cluster_id());
        let (comment, locks) = (comment.to_owned(), locks.to_vec());
        let plan = move |state: &State, caller: &Caller| {
            fence::check_held(&locks, state, cluster_id, caller)?;
            let mut plan = steps::plan_step(&ChangeSetView::find(state, caller, id)?, kind, &comment)?;
            if let Some(Command::Publish(publication)) = &mut plan.command {
                publication.txn.compare.extend(fence::comparisons(&locks));
            }
            Ok(plan)
        };
        let stored = self.commit_step(&caller, plan).await?;
        Ok(self.respond_after_step(caller, stored).await)
    }

    /// Like [`ChangeSets::commit_step`], but under the cluster-wide lock of [`proposal_lock`], for a step that stores
    /// proposed values. Its plan checks that no role can read those values without the right to read their keys, so a
    /// change of a role between the plan and the write could void it.
    pub(super) async fn commit_step_under_lock(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &Caller) -> Result<PlannedStep, Status> + Send + Sync + 'static,
    ) -> Result<pb::ChangeSet, Status> {
        // This read comes before the locks. Without a quorum, all callers then time out together, instead of one after
        // the other.
        self.ctx.linearizable().await?;
        let _proposing = self.proposing.lock().await;
        proposal_lock::with_lock(&self.ctx, Box::pin(self.commit_step(caller, plan))).await
    }

    /// Plans and proposes a step until no other write comes between the two. Returns the change set as stored.
    pub(super) async fn commit_step(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &Caller) -> Result<PlannedStep, Status> + Send + Sync + 'static,
    ) -> Result<pb::ChangeSet, Status> {
        let planner = Arc::new(plan);
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            self.ctx.linearizable().await?;
            let planning = {
                let planner = planner.clone();
                let state = self.ctx.member.state();
                let caller = caller.clone();
                move || planner(&state, &caller)
            };
            let plan = self.ctx.short_work.run(planning).await??;
            let Some(command) = &plan.command else {
                return Ok(plan.set);
            };
            plan.check_quota(&self.ctx).await?;

            // A gradual release tries a change set on a part of the requests, and its withdrawal is proposed with the
            // server's own rights (`internal`). The store would otherwise ask for the permission to write the keys,
            // which a reviewer may lack. The plan has checked that the caller may withdraw. A caller that is limited to
            // a list of `roles` keeps only their rights.
            let is_withdrawal = plan.set.state() == pb::change_set::State::Withdrawn;
            let is_user_with_all_roles = caller.user.is_some() && caller.roles.is_none();
            let caller = Caller {
                internal: caller.internal || (is_withdrawal && is_user_with_all_roles),
                comment: plan.comment.or_else(|| caller.comment.clone()),
                ..caller.clone()
            };
            let done = self
                .ctx
                .propose_authorized(edit::LIMITS, &caller, command)
                .await?;
            if edit::was_applied(&done.outcome)? {
                let revision = done.header.revision;
                self.ctx.wait_for_redaction(revision).await;
                return Ok(pb::ChangeSet { revision, ..plan.set });
            }
        }
        Err(cfgstore_server_base::errors::contention(
            cause!("other writes came first in each attempt").hint("nothing was changed, try again"),
        ))
    }

    /// Builds the response to a step that has been taken, and never fails, because an error would make the caller
    /// repeat the step. If the full description fails, for example because the caller has lost a right since, the
    /// response has only the change set as the caller has stored it.
    pub(super) async fn respond_after_step(
        &self,
        caller: Caller,
        mut stored: pb::ChangeSet,
    ) -> Response<pb::ChangeSetResponse> {
        records::clear_server_fields(&mut stored);
        let request = pb::GetChangeSetRequest {
            id: stored.id,
            ..Default::default()
        };
        let described = self
            .respond_with_change_set(caller, request, ResponseTo::Write)
            .await;
        described.unwrap_or_else(|_| {
            Response::new(pb::ChangeSetResponse {
                header: Some(self.ctx.current_header()),
                change_set: Some(stored),
            })
        })
    }

    /// Describes a change set on a worker thread. After a write, this waits for a free worker, because a refusal would
    /// make the client repeat the write.
    async fn respond_with_change_set(
        &self,
        caller: Caller,
        request: pb::GetChangeSetRequest,
        response_to: ResponseTo,
    ) -> Reply {
        let ctx = self.ctx.clone();
        let state = self.ctx.member.state();
        let respond = move || {
            let set = describe_change_set(
                &ctx,
                ChangeSetView::find(&state, &caller, request.id)?,
                request,
                response_to,
            );
            bounded(
                response_with_header(&ctx, &state, set),
                response_to == ResponseTo::Read,
            )
        };
        match response_to {
            ResponseTo::Read => self.ctx.short_work.run(respond).await?,
            ResponseTo::Write => self.ctx.short_work.run_when_free(respond).await?,
        }
    }
}

/// Returns the whole message of a change set, with its warnings, its violations of schemas, and its *timelines*, which
/// preview the values of its keys over time. This must run on a worker thread.
fn describe_change_set(
    ctx: &Context,
    view: ChangeSetView<'_>,
    request: pb::GetChangeSetRequest,
    response_to: ResponseTo,
) -> pb::ChangeSet {
    let was_just_published =
        response_to == ResponseTo::Write && view.set.state() == pb::change_set::State::Published;
    let timelines = if was_just_published || !records::is_finished(&view.set) {
        timeline::preview_change_set(&view, request.at_unix_ms, request.merges)
    } else {
        timeline::Timelines::default()
    };
    if view.set.state() != pb::change_set::State::Open {
        return pb::ChangeSet {
            as_proposed: records::differences_before_merge(view.state, view.set.id),
            timelines: timelines.keys,
            ..view.into_message()
        };
    }

    // An open change set also says what its publication would run into. The time 0 means as scheduled, or else now.
    let at_unix_ms = match request.at_unix_ms {
        0 => view
            .set
            .schedule
            .as_ref()
            .map_or(0, |schedule| schedule.at_unix_ms),
        requested => requested,
    };
    // A change set with a period is merged field by field with later edits. The request can ask to assume that.
    let warnings =
        period::collision_warnings(&view, at_unix_ms, request.merges || records::merges(&view.set));
    let violations = Some(steps::find_violations(ctx, view.state, &view.differences));
    pb::ChangeSet {
        warnings,
        violations,
        may_approve: view.check_may_approve().is_ok() && !view.has_approved(&timelines.unseen),
        timelines_digest: timelines.digest(),
        timelines: timelines.keys,
        ..view.into_message()
    }
}

fn response_with_header(ctx: &Context, state: &State, set: pb::ChangeSet) -> pb::ChangeSetResponse {
    pb::ChangeSetResponse {
        header: Some(ctx.header(state.revision())),
        change_set: Some(set),
    }
}
