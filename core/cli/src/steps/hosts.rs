//! Finds the hosts that keep a copy of the store's keys, and describes how current each one is.

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::{Fleet, Host, environment_status};
use cfgstore_client::{Client, Error, ErrorKind, Range};
use cfgstore_join::pb::EnvironmentStatusRequest;
use cfgstore_link_values::wording::DISPLACED;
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

/// Returns whether any host holds on to variables of an environment. It is `false` for a caller who may not ask.
pub async fn is_held_anywhere(client: &Client, environment: &Name) -> bool {
    ask_whether_held(client, environment).await.unwrap_or(false)
}

/// Like [`is_held_anywhere`], but fails if the cluster gives no answer.
pub async fn ask_whether_held(client: &Client, environment: &Name) -> Result<bool, Error> {
    let request = EnvironmentStatusRequest {
        environment: environment.to_string(),
        ..Default::default()
    };
    let status = environment_status(client, &request).await?;
    let mut findings = status.hosts.iter().flat_map(|host| &host.findings);
    Ok(findings.any(|finding| finding.cause == DISPLACED))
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
