//! Serves the calls of [`cfgstore_join::local`], one at a time. A call goes on if `cfgctl` is interrupted.

use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result};
use cfgstore_common::namespace::{CHANGE_PREFIX, JOBS, is_reserved};
use cfgstore_join::{Folder, Keychain, Kind, Node, check_name, enroll, local};
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_server::{LocalCall, host_name, status_of};
use cfgstore_store::{Range, Record, State};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::settings::is_autostarted;
use super::{End, Host, Running};
use crate::backups::{Backups, overview};

const CERTIFICATE_SECS: std::ops::RangeInclusive<u64> = 10..=3_650 * 24 * 3_600;
const READY_WAIT: Duration = Duration::from_millis(500);

/// Checks the store once more and commits a switch. It runs when the server has stopped, so no write comes between.
pub(super) type Commit = Box<dyn FnOnce() -> Result<()>>;

pub(super) fn refused(message: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidArgument, message.to_string())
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
        "join" => *commit = join(host, parse(call)?, Some(running)).await?,
        _ => {
            return Err(refused(
                "the server does not know this call; restart it after an upgrade",
            ));
        }
    }
    Ok(json!({}))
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
fn check_clients(running: &Running) -> Result<()> {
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

/// Names what joining would set aside. The host registers its services again, and its local access rules keep their roles
/// through the token.
pub(super) fn own_content(state: &State) -> Option<String> {
    let all = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Range::default()
    };
    let services = cfgstore_client::services::PREFIX.as_bytes();
    let is_own = |it: &Record| !(is_reserved(it.key()) || it.lease() != 0 && it.key().starts_with(services));
    let records = state.range(&all).map(|it| it.records).unwrap_or_default();
    let has_prefix = |prefix: &[u8]| records.iter().any(|it| it.key().starts_with(prefix));
    let is_job = |it: &Record| it.key().windows(JOBS.len()).any(|part| part == JOBS);
    let kinds = [
        ("keys", records.iter().any(is_own)),
        ("schemas", state.schemas().next().is_some()),
        ("protection", has_prefix(b"/_cfgstore/protect/")),
        ("change sets", has_prefix(CHANGE_PREFIX)),
        ("jobs", records.iter().any(is_job)),
        ("notification rules", state.notifications().next().is_some()),
        ("users", state.auth().users().next().is_some()),
    ];
    let found = Vec::from_iter(kinds.iter().filter(|it| it.1).map(|it| it.0));
    (!found.is_empty()).then(|| found.join(", "))
}

/// Prepares the switch to the token's cluster, unless this host belongs to it already. A host that joins by itself
/// passes no server.
pub(super) async fn join(
    host: &Host,
    request: local::Join,
    running: Option<&Running>,
) -> Result<Option<Commit>> {
    let token = request.checked_token()?;
    if let (Kind::Host, Some(flag)) = (token.kind, host.flags.listener_of_members()) {
        return Err(refused(format!(
            "an application host cannot serve {flag}; start cfgstored without it, or use a token from `cfgctl token create member`"
        )));
    }
    running.map(check_clients).transpose()?;
    host.flags.check_for_joining().map_err(refused)?;
    let ctx = running.and_then(Running::context);
    let is_needed = ctx.is_some_and(|it| it.member.is_current() && it.member.members().len() > 1);
    let set_aside = request.set_aside && !is_needed;
    let own_store = ctx.filter(|it| !set_aside && it.config.node.is_none()).cloned();
    let check_store = move || match own_store.as_ref().and_then(|it| own_content(&it.member.state())) {
        None => Ok(()),
        Some(content) => Err(refused(format!(
            "this host's store has {content} of its own. To join without them, run `cfgctl join` with --set-aside. To copy \
             keys into the cluster, also run `cfgctl snapshot save own.db` before and `cfgctl migrate --from own.db --force` after"
        ))),
    };
    let cluster = enroll::discover(&token).await?;
    match host.node()? {
        Some(node) if cluster.has_issued(&host.folder()).await => {
            match enroll::check(&host.folder(), &token.endpoints).await {
                Ok(_) if node.kind == token.kind => return Ok(None),
                Ok(_) => {
                    return Err(refused(format!(
                        "this host has already joined as the {} {1}; to change that, first run `cfgctl cluster remove {1}` on a member",
                        node.kind.name(),
                        node.name
                    )));
                }
                Err(error) if enroll::is_unregistered(&error) => {}
                Err(error) => return Err(error),
            }
        }
        _ if set_aside => {}
        Some(_) => {
            return Err(refused(
                "the token is for another cluster than this host's; to switch to it, run `cfgctl cluster remove` in \
                 the present one, and add --set-aside",
            ));
        }
        None => check_store()?,
    }
    let mut address = request.address.unwrap_or_default();
    if address.host.is_empty() {
        address.host = cluster.own_ip.to_string();
    }
    address.check()?;
    let wish = Node {
        kind: token.kind,
        name: request.name.unwrap_or_else(host_name),
        members: vec![address.clone()],
        address: (token.kind == Kind::Member).then_some(address),
        is_ephemeral: running.is_none() && token.kind == Kind::Host,
        ..Node::default()
    };
    check_name(&wish.name)?;
    host.settings(Some(&wish)).map_err(refused)?;
    // A member that the cluster no longer knows still has its ports, which therefore cannot be checked.
    let holds_ports = host.node()?.and_then(|node| node.address) == wish.address;
    let staged = data_dir::stage(&host.data_dir, Stage::Join)?;
    cluster
        .join(&Folder::of_host(&staged), wish, !holds_ports)
        .await?;
    Ok(Some(Box::new(move || {
        check_store().and_then(|()| Ok(data_dir::commit(&staged, Replace::Store)?))
    })))
}
