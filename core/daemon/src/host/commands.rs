//! Serves the commands with which `cfgctl` manages this host itself, such as `join`, `leave` and `backup create`.
//!
//! They are the calls of [`cfgstore_join::local`], and run one at a time. A call goes on if `cfgctl` is interrupted.
//! One that changes the host's role only prepares the *switch*, which is committed once the running server has stopped.
//!
//! The roles are those of a *single host* with a store of its own, a *member* that replicates a cluster's store, and an
//! *agent* that has no store.

use std::time::Duration;

use cfgstore_client::Result;
use cfgstore_join::{IdentityFolder, Keychain, enroll, local};
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_server::{Context, LocalCall, host_name, status_of};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::settings::is_autostarted;
use super::wording::refused;
use super::{Host, Running, StopReason, join, leave};
use crate::backups::{Backups, overview};

/// The allowed lifetimes of a new cluster's certificates.
const CERTIFICATE_SECS: std::ops::RangeInclusive<u64> = 10..=3_650 * 24 * 3_600;
/// How long the call `role` waits for a member to become ready.
const READY_WAIT: Duration = Duration::from_millis(500);

/// The last step of a switch, which checks the store once more and commits the new files. It runs when the server has
/// stopped, so no write comes between.
pub(super) type Commit = Box<dyn FnOnce() -> Result<()>>;

fn parse<T: DeserializeOwned>(call: &LocalCall) -> Result<T> {
    // The parser's message could quote a token.
    serde_json::from_slice(&call.body)
        .map_err(|_| refused("the request is malformed; use a cfgctl of the server's version"))
}

/// Answers calls, and returns once one has prepared a switch.
pub(super) async fn serve(
    host: &Host,
    running: &Running,
    backups: Option<&Backups>,
    calls: &mut mpsc::Receiver<LocalCall>,
) -> StopReason {
    let mut commit = None;
    while let Some(call) = calls.recv().await {
        let _join_guard = match call.name.as_str() {
            "join" | "leave" => Some(host.join_lock.lock().await),
            _ => None,
        };
        let answer = answer(host, running, backups, &call, &mut commit).await;
        // The caller may have been interrupted, so nobody may get this reply.
        let _ = call.reply.send(answer.map_err(status_of));
        // A restore has committed its switch already, so it needs only a restart.
        if commit.is_some() || data_dir::is_pending(running.data_dir()) {
            break;
        }
    }
    commit.map_or(StopReason::Restart, StopReason::Switch)
}

/// Carries out one call, and returns its response. If the call prepares a switch, its last step is stored in `commit`.
async fn answer(
    host: &Host,
    running: &Running,
    backups: Option<&Backups>,
    call: &LocalCall,
    commit: &mut Option<Commit>,
) -> Result<Value> {
    let mut changed = local::Changed::default();
    match call.name.as_str() {
        "role" => return Ok(json!(role(host, running).await?)),
        "backups" => {
            let overview = overview(&host.flags.backups, &host.data_dir, backups).await;
            return serde_json::to_value(overview).map_err(refused);
        }
        "backup" => {
            let backups = backups.ok_or_else(|| refused("this host has no store; run this on a member"))?;
            let (file, is_confirmed) = backups.create().await.map_err(refused)?;
            return Ok(json!({ "file": file.to_string_lossy(), "confirmed": is_confirmed }));
        }
        "console/enable" => return super::console::change(host, running, Some(parse(call)?)).await,
        "console/disable" => return super::console::change(host, running, None).await,
        "restore" => restore(host, running).await?,
        "create" => *commit = create(host, running, parse(call)?).await?,
        "join" => *commit = join::prepare(host, parse(call)?, Some(running), &mut changed).await?,
        "leave" => *commit = leave::prepare(host, parse(call)?, running, &mut changed).await?,
        _ => {
            return Err(refused(
                "the server does not know this call; restart it after an upgrade",
            ));
        }
    }

    // The failure of an earlier switch no longer matters.
    host.switch_failure.take();
    Ok(json!(changed))
}

/// Describes the host's present role and state.
async fn role(host: &Host, running: &Running) -> Result<local::Role> {
    let is_ready = match running {
        Running::Member(server) => tokio::time::timeout(READY_WAIT, server.ready()).await.is_ok(),
        Running::Agent(agent) => agent.is_following(),
    };
    let node = host.node()?;
    Ok(local::Role {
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
async fn create(host: &Host, running: &Running, request: local::Create) -> Result<Option<Commit>> {
    if let Some(node) = host.node()? {
        // The command may be repeated.
        if node.address == Some(request.address) {
            return Ok(None);
        }
        return Err(refused(
            "this host already belongs to a cluster; add others to it with `cfgctl token create`. To change the \
             address of its only member, run `cfgctl backup create` and `cfgctl backup restore --address ADDRESS --name NAME`",
        ));
    }
    if !CERTIFICATE_SECS.contains(&request.certificate_secs) {
        return Err(refused("--certificate-ttl must be between 10s and 3650d"));
    }
    host.flags.check_for_joining().map_err(refused)?;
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
    let staged = data_dir::stage(&host.data_dir, Stage::New)?;
    let folder = IdentityFolder::of_host(&staged);
    let name = request.name.unwrap_or_else(host_name);
    // `found` writes the identity of a founding member. The keychain holds the new cluster's CA.
    folder.found(
        &name,
        request.address.clone(),
        &Keychain::new(request.certificate_secs)?,
    )?;
    // The settings and the bound ports are dropped at once. Only their errors matter.
    host.settings(Some(&folder.node()?)).map_err(refused)?;
    enroll::bind(&request.address).await?;

    Ok(Some(Box::new(move || {
        check_users()?;
        Ok(data_dir::commit(&staged, Replace::Staged)?)
    })))
}

/// Commits the switch to the store that `cfgctl` has restored from a backup, if the server could start with it.
async fn restore(host: &Host, running: &Running) -> Result<()> {
    let staged = Stage::Restore.path(&host.data_dir);
    let present = host.node()?;
    if present.is_none() && !running.has_no_peers() {
        return Err(refused(
            "flags choose this host's cluster; use `cfgctl snapshot restore`",
        ));
    }
    let restored = IdentityFolder::of_host(&staged).node().ok();
    host.settings(restored.as_ref()).map_err(refused)?;

    // Check that the restored member's ports are free, by binding them briefly. Skip that if the running member holds
    // the same ports.
    let present_address = present.and_then(|node| node.address);
    if let Some(wanted) = restored.and_then(|node| node.address)
        && present_address.is_none_or(|address| address.ports() != wanted.ports())
    {
        enroll::bind(&wanted).await?;
    }
    Ok(data_dir::commit(&staged, Replace::Store)?)
}

/// Fails if the store could not become a cluster: it has peers already, has an alarm that blocks writes, or has clients
/// that authentication would lock out.
fn check_single_host(running: &Running) -> Result<()> {
    let is_alone = |ctx: &Context| {
        ctx.member
            .members()
            .iter()
            .all(|member| member.peer_urls.is_empty())
    };
    let Some(ctx) = running.context().filter(|ctx| is_alone(ctx)) else {
        return Err(refused(
            "this store belongs to a cluster that was set up with flags",
        ));
    };
    let state = ctx.member.state();
    if !state.alarms().is_empty() {
        return Err(refused("the store accepts no writes; see `cfgctl alarm list`"));
    }
    check_other_protocols(running)
}

/// Fails if a cluster would lock out the present clients of Consul's API, DNS or ZooKeeper's protocol. A cluster
/// enables authentication, so those clients need a role or a user from a flag.
pub(super) fn check_other_protocols(running: &Running) -> Result<()> {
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
        if let Some(url) = running.listening(protocol).first()
            && identity.is_none()
        {
            return Err(refused(format!(
                "a cluster requires authentication, which would lock out the clients of {url}; start cfgstored with {flag} first"
            )));
        }
    }
    Ok(())
}
