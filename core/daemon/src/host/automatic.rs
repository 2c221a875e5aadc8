//! What a host does without a command: it joins with the token in its environment, and renews its certificate.

use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_client::join_token::{self, VARIABLE as TOKEN_VARIABLE};
use cfgstore_client::{ErrorKind, Result};
use cfgstore_join::{Folder, Kind, Node, Token, enroll, is_half_over, local};
use cfgstore_replica::{Member, MemberConfig};
use cfgstore_server::{Agent, Server, remove_mirrors};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::commands::{join, own_keys, refused};
use super::settings::is_autostarted;
use super::{Host, LOG, Outcome, switch};

const TICK: Duration = Duration::from_secs(1);
/// How often a healthy host asks for new members and CAs, and thereby shows that it still exists.
const REPORT_PERIOD: Duration = Duration::from_secs(20);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);

fn token_of_environment() -> Result<Option<Token>> {
    let text = join_token::read().transpose()?;
    text.map(|text| Token::parse(text.expose().as_bytes()))
        .transpose()
        .map_err(|error| refused(format!("{TOKEN_VARIABLE}: {}", error.message)))
}

async fn join_by_itself(host: &Host, token: &Token) -> Result<()> {
    let request = local::Join {
        token: token.expose(),
        ..Default::default()
    };
    join(host, request, 0, true).await
}

/// Nothing is served before the host has joined, because a private store would give wrong answers.
pub(super) async fn join_at_start(host: &Host) -> Outcome<()> {
    let Some(token) = token_of_environment()? else {
        return Ok(());
    };
    host.flags.check_for_joining()?;
    host.lock()?;
    if host.data_dir.join("identity").exists() {
        let mut config = MemberConfig::new(&host.data_dir);
        config.refuse_cluster = true;
        let member = Member::open(config).await?;
        let keys = own_keys(&member);
        member.shutdown().await?;
        if keys > 0 {
            let advice = "start cfgstored without it, and run `cfgctl join`";
            return Err(
                format!("{TOKEN_VARIABLE} is set, but this host has keys of its own; {advice}").into(),
            );
        }
        // Programs would read the empty store until the cluster's first copy arrives.
        remove_mirrors(&HostPaths::new(&host.data_dir), host.flags.mirror_dir.as_deref())?;
    }
    let mut delay = TICK;
    while let Err(error) = join_by_itself(host, &token).await {
        // A client shows the reason only if its server exits, and then tries again.
        if !enroll::is_transient(&error) || is_autostarted() {
            return Err(format!("cannot join with {TOKEN_VARIABLE}: {}", error.message).into());
        }
        tracing::warn!(target: LOG, reason = error.message, "cannot join the cluster yet; retrying");
        sleep(delay).await;
        delay = MAX_RETRY_DELAY.min(2 * delay);
    }
    Ok(())
}

/// Returns whether another member says that this one was removed while it was down, or that a restore has replaced it.
pub(super) async fn was_removed(folder: &Folder, node: &Node) -> bool {
    let others = node
        .members
        .iter()
        .filter(|it| Some(*it) != node.address.as_ref());
    let ask = |other| async move { timeout(TICK, enroll::check(folder, &[other])).await };
    let answers = join_all(others.map(|other| ask(other.endpoint()))).await;
    answers
        .iter()
        .any(|it| matches!(it, Ok(Err(error)) if enroll::is_unregistered(error)))
}

/// Waits until a member without a leader [`was_removed`]. One with a leader may have newer data than a restore.
pub(super) async fn replaced(host: &Host, server: &Server) {
    loop {
        sleep(MAX_RETRY_DELAY).await;
        if server.context().is_some_and(|ctx| ctx.is_cut_off())
            && let Ok(Some(node)) = host.node()
            && was_removed(&host.folder(), &node).await
        {
            return;
        }
    }
}

/// Keeps an agent's certificate current. Returns when the agent must restart with other members or another identity.
pub(super) async fn renew(host: &Host, agent: &Agent) {
    let (folder, mut logged, mut delay) = (host.folder(), String::new(), TICK);
    loop {
        let is_known = |url: &str| agent.endpoints().iter().any(|known| known == url);
        let result = match (enroll::renew(&folder).await, token_of_environment()) {
            // After a restore, the cluster may be at an address that the agent never used.
            (Ok(node), _) if !agent.is_following() && !node.urls().split(',').any(is_known) => return,
            (Err(error), Ok(Some(token @ Token { kind: Kind::Host, .. })))
                if error.kind == ErrorKind::NotFound && folder.node().is_ok_and(|it| it.is_ephemeral) =>
            {
                join_by_itself(host, &token).await
            }
            (result, _) => result.map(drop),
        };
        if let Err(error) = &result
            && error.kind == ErrorKind::Denied
        {
            agent.withdraw(error.message.clone());
        }
        if switch::is_pending(&host.data_dir) {
            return;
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
