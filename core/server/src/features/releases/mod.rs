//! The `cfgstore.v1.Releases` service, which tries a *change set*, a proposal to change several keys, on a growing
//! share of the requests before it is published.
//!
//! A release keeps its plan and its results in the record of its change set. The module [`steps`] writes the new values
//! as *candidates* beside the real keys, and a record that tells the hosts which requests get them. The hosts report
//! their counts of failed and slow requests, which stay in memory ([`fleet`]). From those, the leader's [`judge`]
//! decides whether to advance or to withdraw the release.
//!
//! Each method plans one command on a worker thread, and proposes it through [`ChangeSets::commit_step`].

pub(super) mod fleet;
mod judge;
pub(super) mod plan;
pub(super) mod steps;
mod wording;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use cfgstore_host::grpc::Request;
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::judge::Verdict;
use cfgstore_server_base::metrics::{Collector, Samples, catalog};
use cfgstore_store::{AlarmKind, Caller, State};
use pb::change_set_step::Kind;
use tonic::{Response, Status};

use super::change_sets::view::ChangeSetView;
use super::change_sets::{self, ChangeSets, PlannedStep, records};
use super::hosts::Hosts;
use crate::context::Context;
use crate::tasks::Tasks;
use fleet::Fleet;
use plan::ReleasePlan;
use steps::ReleasePlanner;
use wording::ReleaseError;

type Reply = Result<Response<pb::ChangeSetResponse>, Status>;

/// A publication has three operations for each key: it compares the key, deletes its candidate, and writes it. Together
/// they take at most this much, besides the key and its value.
const MAX_OVERHEAD_PER_KEY_BYTES: usize = 100;
/// The record of a change set takes at most this much.
const MAX_RECORD_BYTES: usize = 256 << 10;

/// The decisions of the judge, with their labels in the metrics.
const DECISIONS: [(Kind, &str); 3] = [
    (Kind::Advanced, "advanced"),
    (Kind::Published, "published"),
    (Kind::Withdrawn, "withdrawn"),
];

pub(crate) struct Releases {
    ctx: Arc<Context>,
    /// This host's copy of the store in shared memory, from which local programs read.
    mirror: Mirror,
    change_sets: Arc<ChangeSets>,
    /// The last report of each host.
    hosts: Arc<Hosts>,
    /// How often this member's judge has made each of the [`DECISIONS`].
    decisions: [AtomicU64; 3],
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    change_sets: &Arc<ChangeSets>,
    hosts: &Arc<Hosts>,
    tasks: &mut Tasks,
) -> Arc<Releases> {
    let releases = Arc::new(Releases {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        change_sets: change_sets.clone(),
        hosts: hosts.clone(),
        decisions: Default::default(),
    });
    ctx.metrics.registry.register(&releases);
    tasks.lead(&releases, judge::Judge::new);
    releases
}

/// The gRPC methods.
impl Releases {
    pub async fn start(self: &Arc<Self>, request: Request<pb::StartReleaseRequest>) -> Reply {
        let id = request.get_ref().id;
        let plan = self.prepare_start(id, &request.get_ref().plan)?;
        let caller = request.caller();
        request.describe(|_| format!("release {id}, start"));
        // The start stores values, so it takes the cluster-wide lock that keeps roles from changing meanwhile.
        let stored = self.change_sets.commit_step_under_lock(&caller, plan).await?;
        self.respond_after_step(&request, stored).await
    }

    pub async fn status(self: &Arc<Self>, request: Request<pb::ReleaseStatusRequest>) -> Reply {
        self.ctx.linearizable().await?;
        let this = self.clone();
        let caller = request.caller();
        let id = request.get_ref().id;
        self.ctx
            .short_work
            .run(move || this.describe_release(&caller, id))
            .await?
    }

    pub async fn advance(self: &Arc<Self>, request: Request<pb::AdvanceReleaseRequest>) -> Reply {
        let pb::AdvanceReleaseRequest { id, step } = *request.get_ref();
        // The step 0 means the running one. The plan may run several times, so its first run replaces 0 with the actual
        // number. Otherwise, if the judge ended that step in between, the retry would end the next step too.
        let step = AtomicU32::new(step);
        let advance = move |planner: &ReleasePlanner<'_>| {
            planner.view.check_may_write()?;
            // This fails, as intended, if the number is set already.
            let _ = step.compare_exchange(0, planner.current_step_number() as u32, Relaxed, Relaxed);
            let no_reason = "";
            planner.advance(step.load(Relaxed), no_reason)
        };
        self.commit_and_respond(&request, id, "advance", advance).await
    }

    /// Pauses or resumes a release. Reviewers may pause it too, but only writers resume it.
    pub async fn pause(self: &Arc<Self>, request: Request<pb::PauseReleaseRequest>) -> Reply {
        let pb::PauseReleaseRequest { id, resume } = *request.get_ref();
        let name = if resume { "resume" } else { "pause" };
        self.commit_and_respond(&request, id, name, move |planner| {
            if resume {
                planner.view.check_may_write()?;
            } else {
                planner.view.check_may_stop()?;
            }
            planner.pause(!resume)
        })
        .await
    }

    pub async fn withdraw(self: &Arc<Self>, request: Request<pb::WithdrawReleaseRequest>) -> Reply {
        let pb::WithdrawReleaseRequest { id, reason } = request.get_ref().clone();
        self.commit_and_respond(&request, id, "withdraw", move |planner| {
            planner.view.check_may_stop()?;
            planner.withdraw(&reason)
        })
        .await
    }

    /// Serves `ChangeSets/Review`, because the rejection of a change set withdraws its release.
    pub async fn review(self: &Arc<Self>, request: Request<pb::ReviewChangeSetRequest>) -> Reply {
        let pb::ReviewChangeSetRequest { id, comment, .. } = request.get_ref().clone();
        let is_rejection = request.get_ref().verdict() == pb::review_change_set_request::Verdict::Reject;
        // A lagging member might not know of the release yet.
        if is_rejection {
            self.ctx.linearizable().await?;
        }
        let has_release =
            || records::get(&self.ctx.member.state(), id).is_some_and(|set| set.release.is_some());
        if !is_rejection || !has_release() {
            return self.change_sets.review(request).await;
        }

        request.describe(|_| format!("release {id}, withdraw"));
        let caller = request.caller();
        let reject = self.with_planner(id, move |planner| {
            planner.view.check_may_reject()?;
            planner.withdraw(&comment)
        });
        let stored = self.change_sets.commit_step(&caller, reject).await?;
        Ok(self.change_sets.respond_after_step(caller, stored).await)
    }
}

impl Releases {
    /// Returns the function that plans the start of a release, with all its checks. It must run on a worker thread.
    pub(super) fn prepare_start(
        self: &Arc<Self>,
        id: i64,
        plan: &Option<pb::ReleasePlan>,
    ) -> Result<impl Fn(&State, &Caller) -> Result<PlannedStep, Status> + use<>, Status> {
        let plan = ReleasePlan::from_wire(plan)?;
        let this = self.clone();
        Ok(self.with_planner(id, move |planner| {
            planner.view.check_may_write()?;
            let planned = planner.start(&plan)?;
            this.check_size(planner.view)?;
            // Candidates are stored under keys that no schema covers, so this checks them under their real keys.
            change_sets::steps::check_schemas(&this.ctx, planner.view)?;
            Ok(planned)
        }))
    }

    /// Takes the step that `plan` returns, and responds. `name` describes the step in the log of requests.
    async fn commit_and_respond<T>(
        self: &Arc<Self>,
        request: &Request<T>,
        id: i64,
        name: &str,
        plan: impl Fn(&ReleasePlanner<'_>) -> Result<PlannedStep, Status> + Send + Sync + 'static,
    ) -> Reply {
        request.describe(|_| format!("release {id}, {name}"));
        let caller = request.caller();
        let stored = self
            .change_sets
            .commit_step(&caller, self.with_planner(id, plan))
            .await?;
        self.respond_after_step(request, stored).await
    }

    /// Turns `plan` into the kind of function that [`ChangeSets::commit_step`] takes, which finds the release `id` in a
    /// state. `plan` must check that the caller may take the step.
    fn with_planner<F: Fn(&ReleasePlanner<'_>) -> Result<PlannedStep, Status>>(
        self: &Arc<Self>,
        id: i64,
        plan: F,
    ) -> impl Fn(&State, &Caller) -> Result<PlannedStep, Status> + use<F> {
        let this = self.clone();
        move |state: &State, caller: &Caller| {
            let view = ChangeSetView::find(state, caller, id)?;
            plan(&ReleasePlanner {
                fleet: &Fleet::of(&this.hosts, &view, this.ctx.cluster_id()),
                view: &view,
                cluster_id: this.ctx.cluster_id(),
            })
        }
    }

    /// Responds to a step that has been taken.
    async fn respond_after_step<T>(
        self: &Arc<Self>,
        request: &Request<T>,
        mut stored: pb::ChangeSet,
    ) -> Reply {
        records::clear_server_fields(&mut stored);
        let caller = request.caller();
        let id = stored.id;
        let header = self.ctx.current_header();
        // A caller on the unix socket reads from this host's mirror, and must find its own write there.
        if request.peer.is_unix {
            self.mirror.wait_for_write(&header).await;
        }

        let this = self.clone();
        let describe = move || this.describe_release(&caller, id);
        match self.ctx.short_work.run_when_free(describe).await {
            Ok(Ok(response)) => Ok(response),
            // An error would make the caller repeat the step, so it gets the change set as it was stored instead.
            _ => Ok(Response::new(pb::ChangeSetResponse {
                header: Some(header),
                change_set: Some(stored),
            })),
        }
    }

    /// Returns a change set with the live counts of its release. The caller must be on a worker thread.
    fn describe_release(&self, caller: &Caller, id: i64) -> Reply {
        let state = self.ctx.member.state();
        let view = ChangeSetView::find(&state, caller, id)?;
        let fleet = Fleet::of(&self.hosts, &view, self.ctx.cluster_id());
        let mut set = view.into_message();
        set.differences.clear();

        let is_running = set.state() == pb::change_set::State::Releasing;
        let release = set.release.as_mut().ok_or(ReleaseError::NotStarted { id })?;
        if is_running {
            let plan = ReleasePlan::from_wire(&release.plan)?;
            let observations = fleet.observe(id, release, &plan);
            let verdict = fleet.record_verdict(release, &observations, &plan);
            let is_store_full = state.has_alarm(AlarmKind::NoSpace) || state.has_alarm(AlarmKind::DiskFull);
            if verdict == Verdict::Passed && is_store_full {
                release.reason += " It cannot continue while the store is full.";
            }
        }
        Ok(Response::new(pb::ChangeSetResponse {
            header: Some(self.ctx.header(state.revision())),
            change_set: Some(set),
        }))
    }

    /// Fails if the final publication would not fit into the log. It names each key three times, so it is larger than
    /// the start.
    fn check_size(&self, view: &ChangeSetView<'_>) -> Result<(), Status> {
        let size = |difference: &pb::Difference| {
            3 * difference.key.len()
                + difference.proposed.as_ref().map_or(0, |value| value.len())
                + MAX_OVERHEAD_PER_KEY_BYTES
        };
        let limit_bytes = self.ctx.config.member_config().max_request_bytes - MAX_RECORD_BYTES;
        if view.differences.iter().map(size).sum::<usize>() > limit_bytes {
            return Err(ReleaseError::TooLarge.into());
        }
        Ok(())
    }

    fn count_decision(&self, kind: Kind) {
        if let Some(index) = DECISIONS.iter().position(|(decision, _)| *decision == kind) {
            self.decisions[index].fetch_add(1, Relaxed);
        }
    }
}

impl Collector for Releases {
    fn collect(&self, samples: &mut Samples) {
        samples.add(
            &catalog::RELEASES_RUNNING,
            &[],
            steps::running_release_ids(&self.ctx.member.state()).len(),
        );
        for ((_, name), count) in DECISIONS.iter().zip(&self.decisions) {
            samples.add(&catalog::RELEASE_DECISIONS, &[name], count.load(Relaxed));
        }
    }
}
