//! The `cfgstore.v1.Environments` service. It encrypts and decrypts, and its writes then take the ordinary paths.

mod declaration;
mod examine;
pub(super) mod exported;
pub(super) mod import;
mod other_keys;
mod plan;
mod reveal;

use std::sync::Arc;

use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, check_name};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_store::{Caller, Command, KeyRange, State, prefix_range_end};
use tonic::{Response, Status};

use super::change_sets::ChangeSets;
use super::change_sets::view::View;
use super::history::edit;
use super::hosts::Hosts;
use super::reveals::Reveals;
use crate::context::variables::{allowed_names, may_not_reveal, refusal};
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::grpc::unread::bounded;
use crate::grpc::{Reply, Request};
use crate::host::mirror::Mirror;
use crate::{auth, errors};
use plan::Plan;

pub(crate) struct Environments {
    ctx: Arc<Context>,
    mirror: Mirror,
    change_sets: Arc<ChangeSets>,
    reveals: Arc<Reveals>,
    hosts: Arc<Hosts>,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    change_sets: &Arc<ChangeSets>,
    reveals: &Arc<Reveals>,
    hosts: &Arc<Hosts>,
) -> Environments {
    Environments {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        change_sets: change_sets.clone(),
        reveals: reveals.clone(),
        hosts: hosts.clone(),
    }
}

/// Checks the names in a request, and gives them to the audit log.
fn describe<'a, T>(
    request: &Request<T>,
    environment: &str,
    names: impl ExactSizeIterator<Item = &'a String>,
    other_keys: &[pb::KeyWrite],
) -> Result<Name, Status> {
    let environment: Name = environment.parse().map_err(refusal)?;
    if names.len() > MAX_VARIABLES {
        return Err(refusal(Problem::Full.of(environment.as_str())));
    }
    let names: Vec<_> = names
        .map(|it| check_name(it.as_bytes()))
        .collect::<Result<_, _>>()
        .map_err(refusal)?;
    let others = other_keys::describe(other_keys);
    request.describe(|_| match names.len() {
        0 => format!("environment {environment}{others}"),
        count => format!(
            "environment {environment}, variables ({count}) {}{others}",
            names.join(" ")
        ),
    });
    Ok(environment)
}

fn contention() -> Status {
    errors::contention("other writes came first; nothing was changed, try again")
}

/// The gRPC methods.
impl Environments {
    pub async fn declare(
        &self,
        request: Request<pb::DeclareEnvironmentRequest>,
    ) -> Reply<pb::EnvironmentResponse> {
        let asked = request.get_ref();
        let environment = describe(&request, &asked.environment, asked.allow.iter(), &[])?;
        let header = Some(self.create(&request, &environment, asked).await?);
        Ok(Response::new(pb::EnvironmentResponse { header }))
    }

    pub async fn delete(
        &self,
        request: Request<pb::DeleteEnvironmentRequest>,
    ) -> Reply<pb::EnvironmentResponse> {
        let environment = describe(&request, &request.get_ref().environment, [].iter(), &[])?;
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let command = declaration::delete(&state, &request.caller(), &environment)?;
        let header = Some(self.commit(&request, &command).await?.ok_or_else(contention)?);
        Ok(Response::new(pb::EnvironmentResponse { header }))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListEnvironmentsRequest>,
    ) -> Reply<pb::ListEnvironmentsResponse> {
        self.ctx.linearizable().await?;
        let (state, caller) = (self.ctx.member.state(), request.caller());
        let secrets = self.ctx.secrets.clone();
        let list = move || {
            let environments =
                Vec::from_iter(visible(&state, &caller)?.into_iter().map(|it| pb::Environment {
                    name: it.to_string(),
                    allowed: allowed_names(&state, it),
                    may_reveal: secrets.may_reveal(&state, &caller, it),
                }));
            bounded(pb::ListEnvironmentsResponse { environments }, true)
        };
        self.ctx.short_work.run(list).await?
    }

    pub async fn write(
        &self,
        request: Request<pb::WriteVariablesRequest>,
    ) -> Reply<pb::WriteVariablesResponse> {
        let (asked, caller) = (request.get_ref(), request.caller());
        if asked.dry_run {
            request.describe(|_| format!("environment {:.128}, dry run", asked.environment));
        }
        let environment = describe(
            &request,
            &asked.environment,
            asked.variables.iter().map(|it| &it.name),
            &asked.other_keys,
        )?;
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            self.ctx.linearizable().await?;
            let state = self.ctx.member.state();
            self.ctx.secrets.catch_up(&state).await;
            let given = (
                self.ctx.clone(),
                state.clone(),
                caller.clone(),
                environment.clone(),
                asked.clone(),
            );
            let planning = move || {
                let (ctx, state, caller, environment, asked) = given;
                let source =
                    (!asked.import && !asked.copy_of.is_empty()).then(|| asked.copy_of.parse::<Name>());
                let source = source.transpose().map_err(refusal)?;
                let writer = |environment| ctx.writer(&state, &caller, environment);
                let plan = Plan::new(writer(&environment), source.as_ref().map(writer), &asked)?;
                Ok::<_, Status>((plan.command()?, plan))
            };
            let (command, plan) = self.ctx.short_work.run(planning).await??;
            let mut response = pb::WriteVariablesResponse {
                header: Some(self.ctx.header(state.revision())),
                results: plan.results.clone(),
                change_set: 0,
                has_other_keys: !asked.other_keys.is_empty() || !asked.bases.is_empty(),
                overriding_hosts: self.hosts.overriding(&environment, |name| {
                    asked.variables.iter().any(|it| it.name == name)
                }),
            };
            self.ctx.validator.allow(&state, command.clone()).await?;
            if asked.dry_run || plan.is_empty() {
                return bounded(response, true);
            } else if !state.has_environment(&environment) || !plan.to_allow.is_empty() {
                let declaration = pb::DeclareEnvironmentRequest {
                    allow: plan.to_allow,
                    ..Default::default()
                };
                // The plan has shown that the environment will not stay empty.
                self.create(&request, &environment, &declaration).await?;
                continue;
            } else if !asked.proposal.is_empty() && plan.changes_keys() {
                let (ctx, description) = (self.ctx.clone(), asked.proposal.clone());
                let propose =
                    move |state: &State, caller: &Caller| plan.proposal(&ctx, state, caller, &description);
                response.change_set = self.change_sets.run_in_turn(&caller, propose).await?.id;
                return bounded(response, false);
            }
            if command.grows() {
                self.ctx.check_quota(plan.cost_bytes()).await?;
            }
            response.header = self.commit(&request, &command).await?;
            if response.header.is_some() {
                return bounded(response, false);
            }
        }
        Err(contention())
    }

    pub async fn reveal(&self, request: Request<pb::RevealRequest>) -> Reply<pb::RevealResponse> {
        let (asked, caller) = (request.get_ref(), request.caller());
        let environment = describe(
            &request,
            &asked.environment,
            asked.variables.iter().map(|it| &it.name),
            &[],
        )?;
        self.ctx.linearizable().await?;
        let (ctx, state) = (self.ctx.clone(), self.ctx.member.state());
        if !ctx.secrets.may_reveal(&state, &caller, &environment) {
            return Err(may_not_reveal("reading a secret", &environment));
        }
        if asked.exported_revision > 0
            && let Some(command) = exported::note(&state, &environment, asked.exported_revision)
        {
            ctx.propose(Caller::internal(), command).await?;
        }

        ctx.secrets.catch_up(&state).await;
        let call = request.call();
        let open = move || {
            reveal::open(
                &ctx.writer(&state, &caller, &environment),
                &request.get_ref().variables,
            )
        };
        let (templates, revealed) = self.ctx.short_work.run(open).await??;
        if !templates.is_empty() {
            self.reveals.record(&call.caller, revealed).await;
        }
        bounded(pb::RevealResponse { templates }, true)
    }

    pub async fn examine(&self, request: Request<pb::ExamineRequest>) -> Reply<pb::ExamineResponse> {
        self.ctx.linearizable().await?;
        let (ctx, hosts, state) = (self.ctx.clone(), self.hosts.clone(), self.ctx.member.state());
        ctx.secrets.catch_up(&state).await;

        let examine = move || {
            let caller = request.caller();
            let view = View::find(&state, &caller, request.get_ref().change_set)?;
            let warnings = examine::warnings(&ctx, &hosts, &view);
            bounded(pb::ExamineResponse { warnings }, true)
        };
        self.ctx.short_work.run(examine).await?
    }
}

impl Environments {
    async fn create<T>(
        &self,
        request: &Request<T>,
        environment: &Name,
        asked: &pb::DeclareEnvironmentRequest,
    ) -> Result<ResponseHeader, Status> {
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            let state = self.ctx.read_as_root(&request.caller()).await?;
            let Some(command) = declaration::declare(&state, environment, asked)? else {
                return Ok(self.ctx.header(state.revision()));
            };
            self.ctx.check_quota(declaration::COST_BYTES).await?;
            self.ctx.ensure_data_key(environment).await?;
            if let Some(header) = self.commit(request, &command).await? {
                return Ok(header);
            }
        }
        Err(contention())
    }

    /// Returns `None` if another write came first. A host reads its own writes.
    async fn commit<T>(
        &self,
        request: &Request<T>,
        command: &Command,
    ) -> Result<Option<ResponseHeader>, Status> {
        let done = self
            .ctx
            .propose_authorized(edit::LIMITS, &request.caller(), command)
            .await?;
        if request.peer.is_unix {
            self.mirror.wait_for_write(&done.header).await;
        }
        Ok(edit::was_applied(&done.outcome)?.then_some(done.header))
    }
}

fn visible<'a>(state: &'a State, caller: &Caller) -> Result<Vec<&'a Name>, Status> {
    auth::check(state, caller, |access| {
        let reaches = |folder: &[u8]| access.reaches_any(KeyRange::new(folder, &prefix_range_end(folder)));
        Ok(state
            .environments()
            .filter(|it| reaches(it.folder().as_bytes()))
            .collect())
    })
}
