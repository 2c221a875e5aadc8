//! What a host does without a command: it joins with the token in its environment, and renews its certificate.

use std::sync::LazyLock;
use std::time::Duration;

use cfgstore_client::container::EXPORTED_FROM_VARIABLE;
use cfgstore_client::host::HostPaths;
use cfgstore_client::join_token::{self, VARIABLE as TOKEN_VARIABLE};
use cfgstore_client::{Error, ErrorKind, Result, Secret};
use cfgstore_join::{Folder, Kind, Node, Token, enroll, is_half_over, local};
use cfgstore_mirror::Snapshot;
use cfgstore_os::data_dir;
use cfgstore_replica::{Member, MemberConfig};
use cfgstore_server::{Agent, remove_mirrors};
use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::commands::refused;
use super::join::{self, own_content};
use super::settings::{has_entrypoint, is_autostarted};
use super::{Host, LOG, Outcome};
use crate::readiness;
use crate::rejection::Rejected;

pub(super) const TICK: Duration = Duration::from_secs(1);
/// How often a healthy host asks for new members and CAs, and thereby shows that it still exists.
const REPORT_PERIOD: Duration = Duration::from_secs(20);
pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);

/// The token from the client that has started this server. It is read at once, so that it does not stay in the pipe.
pub(super) static PIPED_TOKEN: LazyLock<Option<Secret>> = LazyLock::new(|| {
    let has_starter = is_autostarted() || has_entrypoint();
    let is_piped = has_starter && std::env::var_os(join_token::FILE_VARIABLE)? == join_token::PIPED;
    is_piped.then(|| Secret::new(std::io::read_to_string(std::io::stdin()).unwrap_or_default()))
});

fn text_of_environment() -> Option<Result<Secret>> {
    PIPED_TOKEN.clone().map(Ok).or_else(join_token::read)
}

pub(super) fn token_of_environment() -> Result<Option<Token>> {
    let text = text_of_environment().transpose()?;
    text.map(|text| Token::parse(text.expose().as_bytes()))
        .transpose()
        .map_err(|error| refused(format!("{TOKEN_VARIABLE}: {}", error.message)))
}

async fn join_by_itself(host: &Host, token: &Token) -> Result<()> {
    let request = local::Join {
        token: token.expose(),
        // An administrator has chosen the rights of a host that joined by a command.
        keep_rights: host.node()?.is_some_and(|it| !it.is_ephemeral),
        ..Default::default()
    };
    let (keeps_rights, mut changed) = (request.keep_rights, local::Changed::default());
    join::prepare(host, request, None, &mut changed)
        .await?
        .map_or(Ok(()), |commit| commit())?;
    if keeps_rights {
        changed
            .warnings
            .push("a host that joined by a command keeps its rights; `cfgctl join` changes them".to_owned());
    }
    changed
        .warnings
        .iter()
        .for_each(|it| tracing::warn!(target: LOG, "{TOKEN_VARIABLE}: {it}"));
    Ok(())
}

/// Returns the token of the environment, if the host has not acted on it yet.
fn new_token(node: &Node) -> Option<Token> {
    token_of_environment()
        .ok()?
        .filter(|it| it.id() != node.environment_token)
}

/// Judges by the CA and the addresses if no member answers, because a host must start during an outage.
async fn is_foreign(host: &Host, node: &Node, token: &Token) -> bool {
    let (folder, own) = (host.folder(), node.endpoints());
    let (shares_ca, shares_address) = (
        folder.trusts(token),
        token.endpoints.iter().any(|it| own.contains(it)),
    );
    if shares_ca && shares_address {
        return false;
    }
    if let Ok(cluster) = enroll::discover(token).await
        && let Ok(relation) = join::relation(&folder, node, &cluster).await
    {
        return relation.is_foreign;
    }
    !shares_ca
        && match enroll::authorities(&folder, &own).await {
            Ok(all) => !all.iter().any(|pem| token.names_authority(pem)),
            Err(_) => !shares_address,
        }
}

/// Keeps a copied disk from serving its old cluster to the programs of another.
pub(super) async fn check_at_start(host: &Host) -> Outcome<()> {
    let Some(node) = host.node()? else { return Ok(()) };
    if let Err(error) = token_of_environment() {
        // A joined host may lose its token, but a damaged one may have been meant for another cluster.
        if text_of_environment().is_some_and(|it| it.is_ok_and(|text| text.expose().contains(Token::PREFIX)))
        {
            withdraw_mirrors(host)?;
            return Err(error.message.into());
        }
        tracing::warn!(target: LOG, reason = error.message, "the join token is unusable, so this host stays in its cluster");
    }
    let Some(token) = new_token(&node) else {
        return Ok(());
    };
    if !is_foreign(host, &node, &token).await {
        return Ok(());
    }
    // Release 0.3.0 did not record that `cfgctl join` had overruled the token, but it set that cluster's identity aside.
    let folder = host.folder();
    if folder.lacks_environment_token() && Folder::former(&host.data_dir).any(|it| it.trusts(&token)) {
        tracing::warn!(target: LOG, "{TOKEN_VARIABLE} is for a cluster that this host has left, and is ignored");
        host.lock()?;
        return Ok(folder.save_node(&Node {
            environment_token: token.id(),
            ..node
        })?);
    }
    withdraw_mirrors(host)?;
    for folder in cfgstore_link_fallback::Folder::all(&HostPaths::new(&host.data_dir)) {
        folder.remove_all()?;
    }
    Err(format!(
        "{TOKEN_VARIABLE} is for the cluster at {}, but this host belongs to another cluster, at {}, as {}; correct or remove the \
         token, or run `cfgctl leave --force` and start cfgstored again to join the token's cluster",
        token.endpoints.join(", "),
        node.endpoints().join(", "),
        node.name
    ).into())
}

fn withdraw_mirrors(host: &Host) -> Outcome<()> {
    host.lock()?;
    Ok(remove_mirrors(
        &HostPaths::new(&host.data_dir),
        host.flags.mirror_dir.as_deref(),
    )?)
}

/// Only a seed is served before the host has joined, because a private store would give wrong answers. Returns whether
/// the host is to serve that for now.
pub(super) async fn join_at_start(host: &Host) -> Outcome<bool> {
    let Some(token) = token_of_environment()? else {
        return Ok(false);
    };
    host.check_flags_before_join(token.kind)?;
    host.lock()?;
    if data_dir::role(&host.data_dir).has_store {
        let mut config = MemberConfig::new(&host.data_dir);
        config.refuse_cluster = true;
        let member = Member::open(config).await?;
        let content = own_content(&member.state());
        member.shutdown().await?;
        if let Some(content) = content {
            let advice = "start cfgstored without it, and run `cfgctl join`";
            return Err(
                format!("{TOKEN_VARIABLE} is set, but this host has {content} of its own; {advice}").into(),
            );
        }
        // Programs would read the empty store until the cluster's first copy arrives.
        withdraw_mirrors(host)?;
    } else if host.data_dir.join(data_dir::LEFT).exists() {
        withdraw_mirrors(host)?;
    }
    // An entrypoint lends the copy of another container with this token.
    let lent = has_entrypoint().then(|| host.data_dir.join(data_dir::LAST_COPY));
    let has_seed = host.flags.seed().into_iter().chain(lent).any(|it| it.exists());
    if has_seed && token.kind == Kind::Host && !data_dir::role(&host.data_dir).has_store {
        let joined = tokio::time::timeout(TICK, keep_joining(host, true)).await;
        return joined.map_or(Ok(true), |it| it.map(|()| false));
    }
    // A client shows the reason only if its server exits, and then tries again.
    keep_joining(host, !is_autostarted()).await.map(|()| false)
}

/// Returns the stores of the copies on which a container can run.
fn stores_of_copies(host: &Host) -> Vec<u64> {
    let in_volume = Snapshot::open_file(&host.data_dir.join(data_dir::LAST_COPY)).map(|it| it.cluster_id());
    let exported = std::env::var(EXPORTED_FROM_VARIABLE)
        .ok()
        .and_then(|it| it.parse().ok());
    in_volume
        .into_iter()
        .chain(exported)
        .filter(|_| has_entrypoint())
        .collect()
}

/// Decides whether a failed join ends the server, and with it a container.
///
/// Only the store of a container's copy can take that away. A stranger at the members' addresses fails in TLS, and a
/// restored store does not know the tokens that are younger than its backup.
async fn is_refusal(host: &Host, error: &Error) -> bool {
    if enroll::is_transient(error) {
        return false;
    }
    let stores = stores_of_copies(host);
    match (error.kind, token_of_environment()) {
        _ if stores.is_empty() => true,
        (ErrorKind::Tls, _) => false,
        (ErrorKind::Denied, Ok(Some(token))) if error.message.contains(enroll::UNKNOWN_TOKEN) => {
            enroll::discover(&token)
                .await
                .is_ok_and(|it| it.id == 0 || stores.contains(&it.id))
        }
        _ => true,
    }
}

/// A canceled attempt can be repeated.
pub(super) async fn keep_joining(host: &Host, may_retry: bool) -> Outcome<()> {
    let mut delay = TICK;
    while let Some(token) = token_of_environment()?
        && let Err(error) = host
            .turn
            .lock()
            .then(async |_turn| join_by_itself(host, &token).await)
            .await
    {
        if !may_retry || is_refusal(host, &error).await {
            return Err(Rejected(format!("cannot join with {TOKEN_VARIABLE}: {}", error.message)).into());
        }
        tracing::warn!(target: LOG, reason = error.message, "cannot join the cluster yet; retrying");
        readiness::report();
        sleep(delay).await;
        delay = MAX_RETRY_DELAY.min(2 * delay);
    }
    Ok(())
}

pub(super) fn is_denied<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|it| it.kind == ErrorKind::Denied)
}

/// Keeps an agent's certificate current. Returns when the agent must restart with other members or another identity.
pub(super) async fn renew(host: &Host, agent: &Agent) -> Outcome<()> {
    let (folder, mut logged, mut delay) = (host.folder(), String::new(), TICK);
    let mut refused_token = String::new();
    loop {
        if let Ok(node) = folder.node()
            && let Some(token) = new_token(&node).filter(|it| it.id() != refused_token)
        {
            let _turn = host.turn.lock().await;
            match join_by_itself(host, &token).await {
                Ok(()) => return Ok(()),
                Err(error) if enroll::is_transient(&error) => {}
                Err(_) if is_foreign(host, &node, &token).await => return Ok(()),
                Err(error) => {
                    tracing::warn!(target: LOG, reason = error.message, "cannot use {TOKEN_VARIABLE}, so this host stays as it is");
                    refused_token = token.id();
                }
            }
        }
        let is_known = |url: &str| agent.endpoints().iter().any(|known| known == url);
        let renewed = enroll::renew(&folder).await;
        if let Ok(node) = &renewed {
            host.is_new_container.set(false);
            agent.follow_restore(node.cluster_id);
        }
        let is_unregistered = renewed.as_ref().is_err_and(enroll::is_unregistered);
        let result = match (renewed, token_of_environment()) {
            // After a restore, the cluster may be at an address that the agent never used.
            (Ok(node), _) if !agent.is_following() && !node.urls().split(',').any(is_known) => return Ok(()),
            (Err(error), Ok(Some(token @ Token { kind: Kind::Host, .. })))
                if folder.node().is_ok_and(|it| host.may_return(&it, error.kind)) =>
            {
                let _turn = host.turn.lock().await;
                join_by_itself(host, &token).await
            }
            (result, _) => result.map(drop),
        };
        // A restored cluster has not removed a host that it never knew, so that one keeps its values.
        if is_unregistered
            && let (Err(error), Ok(node)) = (&result, folder.node())
            && is_denied(&enroll::check_as_of(&folder, &node.endpoints(), node.cluster_id, 0).await)
        {
            agent.withdraw(error.message.clone());
        }
        if data_dir::is_pending(&host.data_dir) {
            return Ok(());
        }
        // A copy in a volume is for an outage, and must not start a container that the cluster refuses.
        if is_unregistered
            && logged.is_empty()
            && host.is_new_container.get()
            && let Err(error) = &result
            && is_refusal(host, error).await
        {
            return Err(Rejected(format!("cannot join with {TOKEN_VARIABLE}: {}", error.message)).into());
        }
        delay = if result.is_ok() && agent.is_following() {
            TICK
        } else {
            MAX_RETRY_DELAY.min(2 * delay)
        };
        let reason = result.err().map(|error| error.message).unwrap_or_default();
        if !reason.is_empty() && reason != logged {
            tracing::warn!(target: LOG, reason, "cannot renew this host's registration; retrying");
        }
        logged = reason;
        let next = Instant::now() + REPORT_PERIOD;
        sleep(delay).await;
        // The timer stands still while a machine is suspended, so the certificate is compared with the clock.
        while Instant::now() < next && agent.is_following() && !is_half_over(&folder.certificate()) {
            sleep(TICK).await;
        }
    }
}
