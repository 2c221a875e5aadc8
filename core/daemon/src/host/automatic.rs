//! What a host does without a command: it joins with the token in its environment, and renews its certificate.

use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_client::join_token::{self, VARIABLE as TOKEN_VARIABLE};
use cfgstore_client::{ErrorKind, Result};
use cfgstore_join::{Kind, Token, enroll, is_half_over, local};
use cfgstore_replica::{Member, MemberConfig};
use cfgstore_server::{Agent, remove_mirrors};
use tokio::time::{Instant, sleep};

use super::commands::{Present, join, refused};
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

async fn join_by_itself(host: &Host, token: &Token, present: Present) -> Result<()> {
    join(
        host,
        local::Join {
            token: token.expose(),
            ..Default::default()
        },
        present,
        true,
    )
    .await
}

/// Nothing is served before the host has joined, because a private store would give wrong answers.
pub(super) async fn join_at_start(host: &Host) -> Outcome<()> {
    let Some(token) = token_of_environment()? else {
        return Ok(());
    };
    host.flags.check_for_joining()?;
    host.lock()?;
    let mut present = Present::default();
    if host.data_dir.join("identity").exists() {
        let mut config = MemberConfig::new(&host.data_dir);
        config.refuse_cluster = true;
        let member = Member::open(config).await?;
        present = Present::of(&member);
        member.shutdown().await?;
        if present.keys == 0 {
            // Programs would read the empty store until the cluster's first copy arrives.
            remove_mirrors(&HostPaths::new(&host.data_dir), host.flags.mirror_dir.as_deref())?;
        }
    }
    let mut delay = TICK;
    while let Err(error) = join_by_itself(host, &token, present).await {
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

/// Keeps an agent's certificate current. Returns when the agent must restart with other members or another identity.
pub(super) async fn renew(host: &Host, agent: &Agent) {
    let (folder, mut logged, mut delay) = (host.folder(), String::new(), TICK);
    loop {
        let mut result = match enroll::renew(&folder).await {
            // After a restore, the cluster may be at an address that the agent never used.
            Ok(node)
                if !agent.is_following()
                    && !agent
                        .endpoints()
                        .iter()
                        .any(|url| node.urls().split(',').any(|it| it == url)) =>
            {
                return;
            }
            result => result.map(drop),
        };
        if result
            .as_ref()
            .is_err_and(|error| error.kind == ErrorKind::NotFound)
            && let Ok(Some(token @ Token { kind: Kind::Host, .. })) = token_of_environment()
            && folder.node().is_ok_and(|node| node.is_ephemeral)
        {
            result = join_by_itself(
                host,
                &token,
                Present {
                    cluster_id: agent.cluster_id(),
                    keys: 0,
                },
            )
            .await;
            if switch::is_pending(&host.data_dir) {
                return;
            }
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
