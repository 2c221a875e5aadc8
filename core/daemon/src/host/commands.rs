//! Serves the commands with which `cfgctl` manages this host itself, such as `join`, `leave` and `backup create`.
//!
//! They are the calls of [`cfgstore_join::local`], and run one at a time. A call goes on if `cfgctl` is interrupted.
//! One that changes the host's role only prepares the *switch*, which is committed once the running server has stopped.
//!
//! A host is a *single host* with a store of its own, a member of a cluster, or an agent without a store.

use std::time::Duration;

use cfgstore_client::Result;
use cfgstore_host::host::report::host_name;
use cfgstore_join::{IdentityFolder, Keychain, enroll, local};
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_server::{Context, NoData, status_from_error};
use cfgstore_server_base::supervisor::LocalCall;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::settings::is_autostarted;
use super::wording::{CommandError, flags_error, request_error, request_error_with_hint};
use super::{Host, RunningServer, StopReason, join, leave, lost_store, restore};
use crate::backups::{Backups, build_overview};

/// The allowed lifetimes of a new cluster's certificates.
const CERTIFICATE_TTL_RANGE_SECS: std::ops::RangeInclusive<u64> = 10..=3_650 * 24 * 3_600;
/// How long the call `role` waits for a member to become ready.
const READY_TIMEOUT: Duration = Duration::from_millis(500);

/// The last step of a switch, which checks the store once more and commits the new files. It runs when the server has
/// stopped, so no write comes between.
pub(super) type CommitFn = Box<dyn FnOnce() -> Result<()>>;

fn parse_request<T: DeserializeOwned>(call: &LocalCall) -> Result<T> {
    // The parser's message could quote a token.
    serde_json::from_slice(&call.body).map_err(|_| CommandError::MalformedRequest.into())
}

/// Answers calls, and returns once one has prepared a switch.
pub(super) async fn serve(
    host: &Host,
    running: &RunningServer,
    backups: Option<&Backups>,
    calls: &mut mpsc::Receiver<LocalCall>,
) -> StopReason {
    let mut commit = None;
    while let Some(call) = calls.recv().await {
        let _join_guard = match call.name.as_str() {
            "join" | "leave" | "restore" => Some(host.join_lock.lock().await),
            _ => None,
        };
        let response = handle_call(host, running, backups, &call, &mut commit).await;
        // The caller may have been interrupted, so nobody may get this reply.
        let _ = call.reply.send(response.map_err(status_from_error));
        if commit.is_some() {
            break;
        }
    }
    commit.map_or(StopReason::Restart, StopReason::Switch)
}

/// Carries out one call, and returns its response. If the call prepares a switch, its last step is stored in `commit`.
async fn handle_call(
    host: &Host,
    running: &RunningServer,
    backups: Option<&Backups>,
    call: &LocalCall,
    commit: &mut Option<CommitFn>,
) -> Result<Value> {
    check_has_data(running, &call.name)?;
    let mut changed = local::RoleChangeResponse::default();
    match call.name.as_str() {
        "role" => return Ok(json!(describe_role(host, running).await?)),
        "backups" => {
            let overview = build_overview(&host.flags.backups, &host.data_dir, backups).await;
            return serde_json::to_value(overview).map_err(request_error);
        }
        "backup" => {
            let backups = backups.ok_or(CommandError::NoStore)?;
            let (file, is_confirmed) = backups
                .create_manual_backup()
                .await
                .map_err(request_error_with_hint)?;
            return Ok(json!({ "file": file.to_string_lossy(), "confirmed": is_confirmed }));
        }
        "backup/confirm-copy" => {
            let backups = backups.ok_or(CommandError::NoStore)?;
            let request: cfgstore_backup::ConfirmCopyRequest = parse_request(call)?;
            backups
                .confirm_copy(request.file.as_ref())
                .await
                .map_err(request_error_with_hint)?;
            return Ok(json!({}));
        }
        "start-fresh" => *commit = lost_store::prepare_fresh_start(host, running)?,
        "console/enable" => {
            return super::console::set_enabled(host, running, Some(parse_request(call)?)).await;
        }
        "console/disable" => return super::console::set_enabled(host, running, None).await,
        "restore" => {
            *commit = restore::prepare_restore(host, parse_request(call)?, running, &mut changed).await?
        }
        "create" => *commit = prepare_create(host, running, parse_request(call)?).await?,
        "join" => {
            *commit = join::prepare_join(host, parse_request(call)?, Some(running), &mut changed).await?
        }
        "leave" => *commit = leave::prepare_leave(host, parse_request(call)?, running, &mut changed).await?,
        _ => return Err(CommandError::UnknownCall.into()),
    }

    // The failure of an earlier switch no longer matters.
    host.switch_failure.take();
    Ok(json!(changed))
}

/// Fails if the store serves no data, and the call would take it for one that does.
fn check_has_data(running: &RunningServer, call: &str) -> Result<()> {
    let Some(no_data) = running.context().and_then(|ctx| ctx.no_data) else {
        return Ok(());
    };
    let needs_data = match call {
        "backup" | "backup/confirm-copy" | "console/enable" => true,
        // Without a sign of an earlier store, this is how a cluster with `--require-membership` begins.
        "create" => no_data != NoData::AwaitsCluster,
        _ => false,
    };
    if needs_data {
        return Err(request_error_with_hint(no_data.message()));
    }
    Ok(())
}

/// Describes the host's present role and state.
async fn describe_role(host: &Host, running: &RunningServer) -> Result<local::RoleResponse> {
    let is_ready = match running {
        RunningServer::Member(server) => tokio::time::timeout(READY_TIMEOUT, server.ready()).await.is_ok(),
        RunningServer::Agent(agent) => agent.is_following(),
    };
    let node = host.node()?;
    Ok(local::RoleResponse {
        is_ready: is_ready && node.as_ref().is_none_or(|node| !node.is_founding),
        is_autostarted: is_autostarted(),
        can_rejoin: true,
        ignored_variables: host.flags.ignored_variables.clone(),
        refusal: host.switch_failure.borrow().clone(),
        node,
    })
}

/// Prepares turning a single host into the first member of a new cluster, with the store that it has. Returns `None` if
/// the host is a member at that address already.
async fn prepare_create(
    host: &Host,
    running: &RunningServer,
    request: local::CreateClusterRequest,
) -> Result<Option<CommitFn>> {
    if let Some(node) = host.node()? {
        // The command may be repeated.
        if node.address == Some(request.address) {
            return Ok(None);
        }
        return Err(CommandError::AlreadyInCluster.into());
    }
    if !CERTIFICATE_TTL_RANGE_SECS.contains(&request.certificate_secs) {
        return Err(CommandError::CertificateTtlOutOfRange.into());
    }
    host.flags.check_for_joining().map_err(flags_error)?;
    check_single_host(running)?;

    // Unless the administrator has confirmed it with `keep_users`, the store's users must not gain access to the new
    // cluster. They are checked now, and again when the server has stopped. `None` skips both checks.
    let store_to_check = if request.keep_users {
        None
    } else {
        running.context().cloned()
    };
    let check_users = move || {
        let Some(ctx) = &store_to_check else { return Ok(()) };
        let state = ctx.member.state();
        let users = state.auth().users();
        local::check_users(users.map(|(name, user)| (name, user.password_hash.is_some())))
    };
    check_users()?;

    // Create the new identity beside the present files, and make sure that the server could start with it.
    let staged = data_dir::create_staging_dir(&host.data_dir, StagingPurpose::New)?;
    let folder = IdentityFolder::of_host(&staged);
    let name = request.name.unwrap_or_else(host_name);
    // The keychain holds the new cluster's CA.
    folder.create_founding_member(
        &name,
        request.address.clone(),
        &Keychain::new(request.certificate_secs)?,
    )?;
    // The settings and the bound ports are dropped at once. Only their errors matter.
    host.build_settings(Some(&folder.node()?))
        .map_err(request_error)?;
    enroll::bind_member_ports(&request.address).await?;

    Ok(Some(Box::new(move || {
        check_users()?;
        Ok(data_dir::commit_staged(&staged, ReplaceScope::Staged)?)
    })))
}

/// Fails if the store could not become a cluster: it has peers already, has an alarm that blocks writes, or has clients
/// that authentication would lock out.
fn check_single_host(running: &RunningServer) -> Result<()> {
    let has_no_peers = |ctx: &Context| {
        ctx.member
            .members()
            .iter()
            .all(|member| member.peer_urls.is_empty())
    };
    let Some(ctx) = running.context().filter(|ctx| has_no_peers(ctx)) else {
        return Err(CommandError::CreateInManualCluster.into());
    };
    let state = ctx.member.state();
    if !state.alarms().is_empty() {
        return Err(CommandError::StoreHasAlarm.into());
    }
    check_other_protocols(running)
}

/// Fails if a cluster would lock out the present clients of Consul's API, DNS or ZooKeeper's protocol. A cluster
/// enables authentication, so those clients need a role or a user from a flag.
pub(super) fn check_other_protocols(running: &RunningServer) -> Result<()> {
    let Some(ctx) = running.context() else {
        return Ok(());
    };
    if ctx.member.state().auth().is_enabled() {
        return Ok(());
    }

    let service_role = &ctx.config.services.role;
    let zookeeper_user = &ctx.config.zookeeper.user;
    for (protocol, flag, identity) in [
        ("consul", "--service-role", service_role),
        ("dns", "--service-role", service_role),
        ("zookeeper", "--zookeeper-user", zookeeper_user),
    ] {
        if let Some(url) = running.listener_urls(protocol).first()
            && identity.is_none()
        {
            return Err(CommandError::WouldLockOutClients { url, flag }.into());
        }
    }
    Ok(())
}
