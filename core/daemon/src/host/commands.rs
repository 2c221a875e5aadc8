//! Serves the calls of [`cfgstore_join::local`], one at a time. A call goes on if `cfgctl` is interrupted.

use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result};
use cfgstore_common::namespace::is_reserved;
use cfgstore_join::{Folder, Keychain, Kind, Node, Token, check_name, enroll, local};
use cfgstore_replica::Member;
use cfgstore_server::{LocalCall, host_name, status_of};
use cfgstore_store::{Range, Record};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::settings::is_autostarted;
use super::{Host, Running, switch};
use crate::backups::{Backups, overview};

const CERTIFICATE_SECS: std::ops::RangeInclusive<u64> = 10..=3_650 * 24 * 3_600;
const READY_WAIT: Duration = Duration::from_millis(500);

pub(super) fn refused(message: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidArgument, message.to_string())
}

fn parse<T: DeserializeOwned>(call: &LocalCall) -> Result<T> {
    // The parser's message could quote a token.
    serde_json::from_slice(&call.body)
        .map_err(|_| refused("the request is malformed; use a cfgctl of the server's version"))
}

/// Returns once a call has committed a switch.
pub(super) async fn serve(
    host: &Host,
    running: &Running,
    backups: Option<&Backups>,
    calls: &mut mpsc::Receiver<LocalCall>,
) {
    while let Some(call) = calls.recv().await {
        let answer = answer(host, running, backups, &call).await.map_err(status_of);
        // The caller may have left.
        let _ = call.reply.send(answer);
        if switch::is_pending(running.data_dir()) {
            return;
        }
    }
}

async fn answer(
    host: &Host,
    running: &Running,
    backups: Option<&Backups>,
    call: &LocalCall,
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
        "restore" => restore(host, running).await?,
        "create" => create(host, running, parse(call)?).await?,
        "join" => {
            check_clients(running)?;
            let member = running.context().map(|ctx| &ctx.member);
            let is_needed = member.is_some_and(|it| it.is_current() && it.members().len() > 1);
            let request: local::Join = parse(call)?;
            let set_aside = request.set_aside && !is_needed;
            join(
                host,
                local::Join { set_aside, ..request },
                member.map_or(0, own_keys),
                false,
            )
            .await?;
        }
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

async fn create(host: &Host, running: &Running, request: local::Create) -> Result<()> {
    if let Some(node) = host.node()? {
        return match node.address == Some(request.address) {
            true => Ok(()),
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
    let staged = switch::stage_empty(&host.data_dir)?;
    let (folder, name) = (Folder::of_host(&staged), request.name.unwrap_or_else(host_name));
    folder.found(
        &name,
        request.address.clone(),
        &Keychain::new(request.certificate_secs)?,
    )?;
    host.settings(Some(&folder.node()?)).map_err(refused)?;
    enroll::bind(&request.address).await?;
    switch::commit_addition(&staged)
}

/// Commits the switch to the store that `cfgctl` has prepared, if the server could start with it.
async fn restore(host: &Host, running: &Running) -> Result<()> {
    let (staged, present) = (host.data_dir.join(cfgstore_backup::STAGED), host.node()?);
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
    switch::commit(&staged)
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

/// Counts the keys that joining would set aside. The host registers its services again.
pub(super) fn own_keys(member: &Member) -> usize {
    let all = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Range::default()
    };
    let services = cfgstore_client::services::PREFIX.as_bytes();
    let is_own = |it: &&Record| !(is_reserved(it.key()) || it.lease() != 0 && it.key().starts_with(services));
    let found = member.state().range(&all);
    found.map_or(0, |found| found.records.iter().filter(is_own).count())
}

/// Commits the switch to the token's cluster, unless this host belongs to it already.
pub(super) async fn join(host: &Host, request: local::Join, keys: usize, is_ephemeral: bool) -> Result<()> {
    let token = Token::parse(request.token.as_bytes())?;
    if token.kind == Kind::User {
        return Err(refused(
            "this token is for a person or a CI job; use it with `cfgctl login`",
        ));
    }
    if token.kind == Kind::Host && request.address.is_some() {
        return Err(refused(
            "this token is for an application host, which takes no address or port; get one for a member with \
             `cfgctl token create member`",
        ));
    }
    host.flags.check_for_joining().map_err(refused)?;
    let cluster = enroll::discover(&token).await?;
    match host.node()? {
        Some(node) if cluster.has_issued(&host.folder()).await => {
            match enroll::check(&host.folder(), &token.endpoints).await {
                Ok(_) if node.kind == token.kind => return Ok(()),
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
        _ if request.set_aside => {}
        Some(_) => {
            return Err(refused(
                "the token is for another cluster than this host's; to switch to it, run `cfgctl cluster remove` in \
                 the present one, and add --set-aside",
            ));
        }
        None if keys > 0 => {
            return Err(refused(format!(
                "this host's store has keys of its own ({keys}). To join without them, run `cfgctl join` with --set-aside. To copy \
                 them into the cluster, also run `cfgctl snapshot save own.db` before and `cfgctl migrate --from own.db --force` after"
            )));
        }
        None => {}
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
        is_ephemeral: is_ephemeral && token.kind == Kind::Host,
        ..Node::default()
    };
    check_name(&wish.name)?;
    host.settings(Some(&wish)).map_err(refused)?;
    // A member that the cluster no longer knows still has its ports, which therefore cannot be checked.
    let holds_ports = host.node()?.and_then(|node| node.address) == wish.address;
    let staged = switch::stage_join(&host.data_dir);
    cluster
        .join(&Folder::of_host(&staged), wish, !holds_ports)
        .await?;
    switch::commit(&staged)
}
