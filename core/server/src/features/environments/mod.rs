//! The `cfgstore.v1.Environments` service, which creates environments, writes their variables and reveals their
//! secrets.
//!
//! An environment, such as `shop/prod`, is an application's set of variables, and each variable is a key in the store.
//! This service encrypts and decrypts the secrets among them. Its writes then take the same paths as any others.
//!
//! A write can also be proposed for review as a *change set*. A *reserved* name is one that controls how programs run,
//! and that an administrator must allow first.
//!
//! Planning and decryption can take long, so they run on `short_work`, a pool of worker threads.

mod after_restore;
mod declaration;
mod examine;
pub(super) mod exported;
pub(super) mod forgotten;
pub(super) mod import;
mod other_keys;
mod plan;
mod recovery;
mod reveal;
mod wording;

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, check_name};
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, KeyRange, State, prefix_range_end};
use tonic::{Response, Status};

use super::change_sets::ChangeSets;
use super::change_sets::view::ChangeSetView;
use super::history::edit;
use super::hosts::Hosts;
use super::reveals::Reveals;
use crate::auth;
use crate::context::variables::{allowed_reserved_names, reveal_denied_error, variable_error};
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use plan::VariablesPlan;
use recovery::Safeguards;

/// The values of the argument `is_read` of [`bounded`], which limits the size of a response. When memory is short, a
/// large response to a read may be refused, but never that to a write.
const READ_ONLY: bool = true;
const HAS_WRITTEN: bool = false;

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

/// Checks the names in a request, and describes the request for the audit log. Returns its environment.
fn validate_and_audit<'a, T>(
    request: &Request<T>,
    environment: &str,
    names: impl ExactSizeIterator<Item = &'a String>,
    other_keys: &[pb::KeyWrite],
) -> Result<Name, Status> {
    let environment: Name = environment.parse().map_err(variable_error)?;
    if names.len() > MAX_VARIABLES {
        return Err(variable_error(Problem::Full.of(environment.as_str())));
    }
    let names: Vec<_> = names
        .map(|name| check_name(name.as_bytes()))
        .collect::<Result<_, _>>()
        .map_err(variable_error)?;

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

/// Returns the error for a call that has lost its race with other writes.
fn contention_error() -> Status {
    errors::contention(cause!("other writes came first").hint("nothing was changed, try again"))
}

/// The gRPC methods.
impl Environments {
    pub async fn declare(
        &self,
        request: Request<pb::DeclareEnvironmentRequest>,
    ) -> Reply<pb::EnvironmentResponse> {
        let params = request.get_ref();
        let environment = validate_and_audit(&request, &params.environment, params.allow.iter(), &[])?;
        let header = Some(self.declare_environment(&request, &environment, params).await?);
        Ok(Response::new(pb::EnvironmentResponse { header }))
    }

    pub async fn delete(
        &self,
        request: Request<pb::DeleteEnvironmentRequest>,
    ) -> Reply<pb::EnvironmentResponse> {
        let environment = validate_and_audit(&request, &request.get_ref().environment, [].iter(), &[])?;
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let command = declaration::delete_command(&state, &request.caller(), &environment)?;
        let header = Some(
            self.commit(&request, &command)
                .await?
                .ok_or_else(contention_error)?,
        );
        Ok(Response::new(pb::EnvironmentResponse { header }))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListEnvironmentsRequest>,
    ) -> Reply<pb::ListEnvironmentsResponse> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let caller = request.caller();
        // An empty list would make this caller report that an environment does not exist.
        if auth::has_anonymous_role(&state, &caller) {
            return Err(errors::denied_to_anonymous());
        }
        let ctx = self.ctx.clone();
        let with_recovery = request.get_ref().with_recovery;
        let list = move || {
            let safeguards = with_recovery.then(|| Safeguards::of(&ctx, &state));
            let describe = |environment: &Name| pb::Environment {
                name: environment.to_string(),
                allowed: allowed_reserved_names(&state, environment),
                may_reveal: ctx.secrets.may_reveal(&state, &caller, environment),
                recovery: safeguards
                    .as_ref()
                    .map(|safeguards| safeguards.judge(&state, environment)),
            };
            let environments = visible_environments(&state, &caller)?
                .into_iter()
                .map(describe)
                .collect();
            bounded(pb::ListEnvironmentsResponse { environments }, READ_ONLY)
        };
        self.ctx.short_work.run(list).await?
    }

    /// Writes or proposes variables. It plans again if another write came first, or once it has created the
    /// environment.
    pub async fn write(
        &self,
        request: Request<pb::WriteVariablesRequest>,
    ) -> Reply<pb::WriteVariablesResponse> {
        let params = request.get_ref();
        let caller = request.caller();
        // `describe` sets the request's text in the audit log. The name is unchecked here, so its length is limited.
        if params.dry_run {
            request.describe(|_| format!("environment {:.128}, dry run", params.environment));
        }
        let names = params.variables.iter().map(|variable| &variable.name);
        let environment = validate_and_audit(&request, &params.environment, names, &params.other_keys)?;
        if params.accepts_backup {
            return self.accept_backup(&request, &environment).await;
        }

        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            self.ctx.linearizable().await?;
            let state = self.ctx.member.state();
            // If this member still lacks a new master key, wait briefly for it.
            self.ctx.secrets.wait_for_new_master_key(&state).await;
            let (command, plan) = self.plan_on_worker(&state, &caller, &environment, params).await?;

            let is_written = |name: &str| params.variables.iter().any(|variable| variable.name == name);
            let mut response = pb::WriteVariablesResponse {
                header: Some(self.ctx.header(state.revision())),
                results: plan.results.clone(),
                change_set: 0,
                has_other_keys: !params.other_keys.is_empty() || !params.bases.is_empty(),
                overriding_hosts: self.hosts.hosts_with_override(&environment, is_written),
            };
            // Check the values against their schemas, also in a dry run.
            self.ctx.validator.allow(&state, command.clone()).await?;
            if params.dry_run || plan.is_empty() {
                return bounded(response, READ_ONLY);
            }

            // The environment is created, or its reserved names allowed, only now that the plan has proved valid and
            // not empty. The next round plans again with the environment's real encryption key.
            if !state.has_environment(&environment) || !plan.names_to_allow.is_empty() {
                let declaration = pb::DeclareEnvironmentRequest {
                    allow: plan.names_to_allow,
                    ..Default::default()
                };
                self.declare_environment(&request, &environment, &declaration)
                    .await?;
                continue;
            }

            // `proposal` is the description of a change set, and is empty for a direct write. If only the record of the
            // import changes, there is nothing to review, and the write is direct.
            if !params.proposal.is_empty() && plan.changes_keys() {
                let ctx = self.ctx.clone();
                let description = params.proposal.clone();
                let propose = move |state: &State, caller: &Caller| {
                    plan.to_change_set(&ctx, state, caller, &description)
                };
                response.change_set = self
                    .change_sets
                    .commit_step_under_lock(&caller, propose)
                    .await?
                    .id;
                return bounded(response, HAS_WRITTEN);
            }

            if command.grows() {
                self.ctx.check_quota(plan.cost_bytes()).await?;
            }
            // No header means that another write came first, so the next round plans again.
            response.header = self.commit(&request, &command).await?;
            if let Some(header) = &response.header {
                self.ctx.wait_for_redaction(header.revision).await;
                return bounded(response, HAS_WRITTEN);
            }
        }
        Err(contention_error())
    }

    /// Decrypts secrets for the caller, and records that it has seen them.
    pub async fn reveal(&self, request: Request<pb::RevealRequest>) -> Reply<pb::RevealResponse> {
        let params = request.get_ref();
        let caller = request.caller();
        let names = params.variables.iter().map(|variable| &variable.name);
        let environment = validate_and_audit(&request, &params.environment, names, &[])?;

        self.ctx.linearizable().await?;
        let ctx = self.ctx.clone();
        let state = ctx.member.state();
        if !ctx.secrets.may_reveal(&state, &caller, &environment) {
            return Err(reveal_denied_error("reading a secret", &environment));
        }
        // The caller exports a copy for outages. Record that, so that the status can say when the copy is outdated.
        if params.exported_revision > 0
            && let Some(command) =
                exported::record_export_command(&state, &environment, params.exported_revision)
        {
            ctx.propose(Caller::internal(), command).await?;
        }

        ctx.secrets.wait_for_new_master_key(&state).await;
        let call = request.call();
        let decrypt = move || {
            let writer = ctx.variable_writer(&state, &caller, &environment);
            reveal::decrypt_secrets(&writer, &request.get_ref().variables)
        };
        let reveal::RevealedSecrets { templates, record } = self.ctx.short_work.run(decrypt).await??;
        if !templates.is_empty() {
            self.reveals.record(&call.caller, record).await;
        }
        bounded(pb::RevealResponse { templates }, READ_ONLY)
    }

    /// Returns the warnings about the variables in a change set.
    pub async fn examine(&self, request: Request<pb::ExamineRequest>) -> Reply<pb::ExamineResponse> {
        self.ctx.linearizable().await?;
        let ctx = self.ctx.clone();
        let hosts = self.hosts.clone();
        let state = ctx.member.state();
        ctx.secrets.wait_for_new_master_key(&state).await;

        let examine = move || {
            let caller = request.caller();
            let view = ChangeSetView::find(&state, &caller, request.get_ref().change_set)?;
            let warnings = examine::review_warnings(&ctx, &hosts, &view);
            bounded(pb::ExamineResponse { warnings }, READ_ONLY)
        };
        self.ctx.short_work.run(examine).await?
    }
}

impl Environments {
    /// Makes the hosts give up the variables that they have held on to since a restore.
    async fn accept_backup(
        &self,
        request: &Request<pb::WriteVariablesRequest>,
        environment: &Name,
    ) -> Reply<pb::WriteVariablesResponse> {
        let params = request.get_ref();
        if !params.variables.is_empty() || !params.other_keys.is_empty() || !params.proposal.is_empty() {
            return Err(Status::invalid_argument(
                "cfgstore: a request that accepts the backup's variables can neither write nor propose anything",
            ));
        }
        request.describe(|_| format!("environment {environment}, accept the backup's variables"));
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let header = match after_restore::accept_command(&state, &request.caller(), environment)? {
            Some(command) if !params.dry_run => self.commit(request, &command).await?,
            _ => Some(self.ctx.header(state.revision())),
        };
        Ok(Response::new(pb::WriteVariablesResponse {
            header,
            ..Default::default()
        }))
    }

    /// Plans a write on a worker thread. Returns the command that would carry it out, and the plan.
    async fn plan_on_worker(
        &self,
        state: &Arc<State>,
        caller: &Caller,
        environment: &Name,
        params: &pb::WriteVariablesRequest,
    ) -> Result<(Command, VariablesPlan), Status> {
        let ctx = self.ctx.clone();
        let state = state.clone();
        let caller = caller.clone();
        let environment = environment.clone();
        let params = params.clone();
        let holds = if state.ancestors().is_empty() {
            Vec::new()
        } else {
            self.hosts.holds(&environment)
        };
        let edits = self
            .hosts
            .laggards_with(cfgstore_link_values::Cause::Edited, &environment);
        let make_plan = move || {
            let is_copy = !params.import && !params.copy_of.is_empty();
            let source = if is_copy {
                Some(params.copy_of.parse::<Name>().map_err(variable_error)?)
            } else {
                None
            };
            let writer_in = |environment| ctx.variable_writer(&state, &caller, environment);
            let mut plan =
                VariablesPlan::new(writer_in(&environment), source.as_ref().map(writer_in), &params)?;
            plan.release_deleted(&state, &environment, &params, &holds)?;
            plan.rewrite_edited(&state, &environment, &params, &edits);
            Ok((plan.to_command()?, plan))
        };
        self.ctx.short_work.run(make_plan).await?
    }

    /// Creates an environment with its first encryption key, or changes the reserved names that it allows.
    async fn declare_environment<T>(
        &self,
        request: &Request<T>,
        environment: &Name,
        params: &pb::DeclareEnvironmentRequest,
    ) -> Result<ResponseHeader, Status> {
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            let state = self.ctx.read_as_root(&request.caller()).await?;
            let Some(command) = declaration::declare_command(&state, environment, params)? else {
                return Ok(self.ctx.header(state.revision()));
            };
            self.ctx.check_quota(declaration::ESTIMATED_BYTES).await?;
            self.ctx.ensure_data_key(environment).await?;
            if let Some(header) = self.commit(request, &command).await? {
                return Ok(header);
            }
        }
        Err(contention_error())
    }

    /// Commits a command, and returns `None` if another write came first. A call over the local socket also waits for
    /// this host's mirror, so that the host reads its own writes.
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

/// Returns the environments in which the caller has any permission.
fn visible_environments<'a>(state: &'a State, caller: &Caller) -> Result<Vec<&'a Name>, Status> {
    auth::check(state, caller, |access| {
        let reaches = |folder: &[u8]| access.reaches_any(KeyRange::new(folder, &prefix_range_end(folder)));
        Ok(state
            .environments()
            .filter(|environment| reaches(environment.folder().as_bytes()))
            .collect())
    })
}
