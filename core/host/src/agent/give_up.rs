//! Decides when an agent exits by itself, so that wrong settings leave no process behind, and so that a client
//! with the right password can start another agent.

use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_client::Password;
use cfgstore_vocabulary::release_0_6::LOGIN_REFUSED;

use super::remote_source::SyncState;
use super::{AgentConfig, Monitor};
use crate::role::AgentRole;

/// The conditions under which an agent exits.
pub(super) struct GiveUp {
    /// `None` if the agent has no password, or waits for its file to be corrected.
    password: Option<Password>,
    unused_for: Option<Duration>,
}

impl GiveUp {
    pub fn new(config: &AgentConfig) -> GiveUp {
        let unused_for = config.give_up_after;
        let password = config.credentials.clone().map(|credentials| credentials.password);
        GiveUp {
            password: password
                .filter(|password| unused_for.is_some() || matches!(password, Password::Text(_))),
            unused_for,
        }
    }

    /// Waits until a condition holds, and describes it.
    pub async fn reason(&self, monitor: &Monitor) -> String {
        tokio::select! {
            Some(reason) = self.failed_login(monitor) => reason,
            Some(reason) = self.unused(monitor) => reason,
            else => pending().await,
        }
    }

    async fn failed_login(&self, monitor: &Monitor) -> Option<String> {
        let password = self.password.as_ref()?;
        let mut states = monitor.shared.sync_state.watch();
        loop {
            match states.see() {
                SyncState::Refused(reason) => return Some(format!("{LOGIN_REFUSED}: {reason}")),
                // The file may have been temporary, and the next client may have another one.
                SyncState::Failed(_) => {
                    if let Err(error) = password.read() {
                        return Some(error.message);
                    }
                }
                SyncState::Starting | SyncState::Following => {}
            }
            states.changed().await?;
        }
    }

    async fn unused(&self, monitor: &Monitor) -> Option<String> {
        let period = self.unused_for?;
        loop {
            tokio::time::sleep(period).await;
            if monitor.shared.cluster.id() != 0 || monitor.has_copy() {
                return None;
            }
            if !monitor.shared.was_called.swap(false, Relaxed) {
                return Some(format!(
                    "no member was ever reached, and no client has called for {period:?}"
                ));
            }
        }
    }
}
