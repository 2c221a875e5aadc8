//! Serves the calls of [`cfgstore_join::local`], one at a time. A call goes on if `cfgctl` is interrupted.

use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Message, Result};
use cfgstore_join::{Folder, Keychain, enroll, local};
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_server::{LocalCall, host_name, status_of};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::settings::is_autostarted;
use super::{End, Host, Running, join, leave};
use crate::backups::{Backups, overview};

const CERTIFICATE_SECS: std::ops::RangeInclusive<u64> = 10..=3_650 * 24 * 3_600;
const READY_WAIT: Duration = Duration::from_millis(500);

/// Checks the store once more and commits a switch. It runs when the server has stopped, so no write comes between.
pub(super) type Commit = Box<dyn FnOnce() -> Result<()>>;

pub(super) fn refused(message: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidArgument, message.to_string())
}

pub(super) fn invalid(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

fn parse<T: DeserializeOwned>(call: &LocalCall) -> Result<T> {
    // The parser's message could quote a token.
    serde_json::from_slice(&call.body)
        .map_err(|_| refused("the request is malformed; use a cfgctl of the server's version"))
}

/// Returns once a call has prepared a switch.
pub(super) async fn serve(
    host: &Host,
    running: &Running,
    backups: Option<&Backups>,
    calls: &mut mpsc::Receiver<LocalCall>,
) -> End {
    let mut commit = None;
    while let Some(call) = calls.recv().await {
        let _turn = match call.name.as_str() {
            "join" | "leave" => Some(host.turn.lock().await),
            _ => None,
        };
        let answer = answer(host, running, backups, &call, &mut commit).await;
        // The caller may have left.
        let _ = call.reply.send(answer.map_err(status_of));
        if commit.is_some() || data_dir::is_pending(running.data_dir()) {
            break;
        }
    }
    commit.map_or(End::Restart, End::Switch)
}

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
    host.refusal.take();
    Ok(json!(changed))
}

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
        refusal: host.refusal.borrow().clone(),
        node,
    })
}

async fn create(host: &Host, running: &Running, request: local::Create) -> Result<Option<Commit>> {
    if let Some(node) = host.node()? {
        return match node.address == Some(request.address) {
            true => Ok(None),
            false => Err(refused(
                "this host already belongs to a cluster; add others to it with `cfgctl token create`. To change the \
                 address of its only member, run `cfgctl backup create` and `cfgctl backup restore --address ADDRESS --name NAME`",
            )),
        };
    }
    if !CERTIFICATE_SECS.contains(&request.certificate_secs) {
        return Err(refused("--certificate-ttl must be between 10s and 3650d"));
    }
    host.flags.check_for_joining().map_err(refused)?;
    check_single_host(running)?;
    let unconfirmed = running.context().filter(|_| !request.keep_users).cloned();
    let check_users = move || {
        let Some(ctx) = &unconfirmed else { return Ok(()) };
        let state = ctx.member.state();
        local::check_users(
            state
                .auth()
                .users()
                .map(|(name, it)| (name, it.password_hash.is_some())),
        )
    };
    check_users()?;
    let staged = data_dir::stage(&host.data_dir, Stage::New)?;
    let (folder, name) = (Folder::of_host(&staged), request.name.unwrap_or_else(host_name));
    folder.found(
        &name,
        request.address.clone(),
        &Keychain::new(request.certificate_secs)?,
    )?;
    host.settings(Some(&folder.node()?)).map_err(refused)?;
    enroll::bind(&request.address).await?;
    Ok(Some(Box::new(move || {
        check_users().and_then(|()| Ok(data_dir::commit(&staged, Replace::Staged)?))
    })))
}

/// Commits the switch to the store that `cfgctl` has prepared, if the server could start with it.
async fn restore(host: &Host, running: &Running) -> Result<()> {
    let (staged, present) = (Stage::Restore.path(&host.data_dir), host.node()?);
    let is_single = running.context().is_some_and(|it| it.config.peer_urls.is_empty());
    if present.is_none() && !is_single {
        return Err(refused(
            "flags choose this host's cluster; use `cfgctl snapshot restore`",
        ));
    }
    let node = Folder::of_host(&staged).node().ok();
    host.settings(node.as_ref()).map_err(refused)?;
    let [held, wanted] = [present, node].map(|node| node?.address);
    if let Some(address) = wanted.filter(|it| held.is_none_or(|held| held.ports() != it.ports())) {
        enroll::bind(&address).await?;
    }
    Ok(data_dir::commit(&staged, Replace::Store)?)
}

/// Fails if the store could not become a cluster.
fn check_single_host(running: &Running) -> Result<()> {
    let ctx = running.context().filter(|ctx| {
        ctx.member
            .members()
            .iter()
            .all(|member| member.peer_urls.is_empty())
    });
    let ctx = ctx.ok_or_else(|| refused("this store belongs to a cluster that was set up with flags"))?;
    let state = ctx.member.state();
    if !state.alarms().is_empty() {
        return Err(refused("the store accepts no writes; see `cfgctl alarm list`"));
    }
    check_clients(running)
}

/// Fails if authentication would lock out the clients of other protocols.
pub(super) fn check_clients(running: &Running) -> Result<()> {
    let Some(ctx) = running
        .context()
        .filter(|ctx| !ctx.member.state().auth().is_enabled())
    else {
        return Ok(());
    };
    let (role, user) = (&ctx.config.services.role, &ctx.config.zookeeper.user);
    for (protocol, flag, value) in [
        ("consul", "--service-role", role),
        ("dns", "--service-role", role),
        ("zookeeper", "--zookeeper-user", user),
    ] {
        if let (Some(url), None) = (running.listening(protocol).first(), value) {
            return Err(refused(format!(
                "a cluster requires authentication, which would lock out the clients of {url}; start cfgstored with {flag} first"
            )));
        }
    }
    Ok(())
}
