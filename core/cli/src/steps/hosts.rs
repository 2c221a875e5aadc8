//! Finds the hosts that keep a copy of the store's keys, and describes how current each one is.

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::{Fleet, Host, environment_status};
use cfgstore_client::{Client, Error, ErrorKind, Range};
use cfgstore_join::pb::EnvironmentStatusRequest;
use cfgstore_vocabulary::HostState;
use serde_json::json;

use crate::failure::Failure;

/// Returns the hosts that keep a copy of these keys.
pub async fn discover_hosts(client: &Client, keys: &Range) -> Result<Fleet, Failure> {
    Fleet::discover(client, keys)
        .await
        .map_err(|error| match error.kind {
            ErrorKind::Unsupported => Failure::from(error).explained("etcd does not track hosts"),
            _ => error.into(),
        })
}

/// Returns whether any host holds on to variables of an environment, which the caller must be allowed to read. Fails if the
/// cluster gives no answer.
pub async fn is_held_anywhere(client: &Client, environment: &Name) -> Result<bool, Error> {
    let request = EnvironmentStatusRequest {
        environment: environment.to_string(),
        only_is_held: true,
        ..Default::default()
    };
    match environment_status(client, &request).await {
        Ok(status) => Ok(status.is_held),
        Err(error) => match error.kind {
            // Only a member of version 0.6.0 denies this to a reader. Neither that nor etcd makes a host hold anything.
            // The caller's own read reports a missing environment.
            ErrorKind::Denied | ErrorKind::Unsupported | ErrorKind::NotFound => Ok(false),
            _ => Err(error.explained(&format!(
                "cannot tell whether a host has newer values of {environment} than the store"
            ))),
        },
    }
}

/// Returns a host's state with respect to `revision`. `host.state` is the cluster's verdict, or `None` if it gave none,
/// in which case the state is derived from the host's own report. A host that is otherwise well counts as behind until
/// it has reported that revision.
pub fn host_state_at(host: &Host, revision: i64) -> HostState {
    match host.state {
        None if host.is_stopped => HostState::Stopped,
        None if host.is_silent() => HostState::Silent,
        None | Some(HostState::Current | HostState::Updating) if host.revision < revision => {
            HostState::Behind
        }
        None | Some(HostState::Updating) => HostState::Current,
        Some(state) => state,
    }
}

pub fn to_json(host: &Host, revision: i64) -> serde_json::Value {
    let pools = host
        .pools
        .iter()
        .map(|(name, revision)| json!({ "name": name, "revision": revision }));
    json!({
        "name": host.name,
        "data_dir": host.data_dir,
        "user": host.user,
        "version": host.version,
        "state": host_state_at(host, revision).name(),
        "revision": host.revision,
        "confirmed_ms_ago": host.confirmed_ago.as_millis() as u64,
        "reported_ms_ago": host.reported_ago.as_millis() as u64,
        "labels": host.labels,
        "pools": Vec::from_iter(pools),
    })
}

/// Formats text for a table. Hosts choose their own names, so these are shortened and must not control the terminal.
pub fn escape_cell(text: &str) -> String {
    const MAX_CHARS: usize = 200;
    if text.is_empty() {
        return "-".to_owned();
    }
    text.escape_debug().take(MAX_CHARS).collect()
}
