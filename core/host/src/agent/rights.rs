//! Follows what the agent and the roles of its rules may read.
//!
//! With etcd, the ranges are derived from the roles of the agent's user. Withdrawn permissions are checked twice a
//! second, and new ones every 30 seconds.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::upstream::TLS_FAILED;
use cfgstore_client::{Client, Error, ErrorCode, ErrorKind, Message};
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::cfgstore::v1::{HostKeys, ReadableRange, RoleAccess, WatchAccessResponse};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::host::mirrors::{Rights, key_ranges};
use crate::host::role_keys::ANONYMOUS_ROLE;
use crate::host::rules::Rules;
use crate::host::sync::Watched;

/// Bounds of the interval between attempts to reach the members.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// A longer interval after a refusal, because each login costs a member a password hash.
const REFUSED_BACKOFF: Duration = Duration::from_secs(2);

/// What the members currently say about the agent.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Standing {
    /// The first request is in progress.
    Unknown,
    Admitted(Arc<Rights>),
    /// The members reject the agent's credentials, for the given reason. It may read nothing.
    Refused(String),
    /// No member responds. The last known rights continue to apply to the data that the host has.
    Unreachable(Message, Option<ErrorCode>),
}

/// Keeps `standing` and `keys` current. Never returns.
pub(super) async fn follow(
    client: Client,
    rules: Rules,
    service_role: Option<String>,
    standing: Watched<Standing>,
    keys: Watched<HostKeys>,
    mut moves: watch::Receiver<()>,
) {
    let mut backoff = MIN_BACKOFF;
    loop {
        let mut site_changes = rules.sites.changes.subscribe();
        let mut roles = rules.roles_with_sites();
        roles.extend(service_role.clone());
        roles.push(ANONYMOUS_ROLE.to_owned());
        let began = Instant::now();
        let report = |mut response: WatchAccessResponse| {
            keys.set(response.keys.take().unwrap_or_default());
            standing.set_if_changed(Standing::Admitted(Arc::new(from_wire(response))));
        };
        let followed = tokio::select! {
            followed = client.follow_readable(&roles, true, report) => followed,
            _ = site_changes.changed() => continue,
            // At a follower, a withdrawal would arrive later than the values from the leader.
            Ok(()) = moves.changed() => continue,
        };
        backoff = match followed {
            Ok(()) => MIN_BACKOFF,
            Err(Error {
                kind: ErrorKind::Unauthenticated | ErrorKind::Denied,
                message,
                ..
            }) => {
                standing.set_if_changed(Standing::Refused(message));
                REFUSED_BACKOFF
            }
            Err(error) => {
                let (prefix, code) = match error.kind {
                    ErrorKind::Tls => (TLS_FAILED, error.code.or(Some(ErrorCode::TlsFailed))),
                    _ => ("", error.code),
                };
                let reason = Message::ending_in(&format!("{prefix}{error}"), &error.exact().hint);
                standing.set_if_changed(Standing::Unreachable(reason, code));
                (backoff * 2).min(MAX_BACKOFF)
            }
        };
        sleep_until(began + backoff).await;
    }
}

fn from_wire(response: WatchAccessResponse) -> Rights {
    Rights {
        is_assumed: false,
        // The users of cfgstore begin at revision 1.
        is_etcd: response.auth_revision == 0,
        readable: key_ranges(response.readable),
        roles: response
            .roles
            .into_iter()
            .map(|role| (role.role, key_ranges(role.readable)))
            .collect(),
        auth_enabled: response.auth_enabled,
        has_releases: response.has_releases,
        redacted_before: response.redacted_before,
        restore: response.restore,
    }
}

fn to_wire(rights: &Rights) -> WatchAccessResponse {
    let range = |(key, range_end): (&[u8], &[u8])| ReadableRange {
        key: Bytes::copy_from_slice(key),
        range_end: Bytes::copy_from_slice(range_end),
    };
    let roles = rights.roles.iter().map(|(role, readable)| RoleAccess {
        role: role.clone(),
        readable: readable.pairs().map(range).collect(),
    });
    WatchAccessResponse {
        auth_revision: (!rights.is_etcd).into(),
        readable: rights.readable.pairs().map(range).collect(),
        roles: roles.collect(),
        auth_enabled: rights.auth_enabled,
        has_releases: rights.has_releases,
        keys: None,
        redacted_before: rights.redacted_before,
        restore: rights.restore.clone(),
    }
}

/// Returns the saved rights.
pub(super) fn load(path: &Path) -> Option<Arc<Rights>> {
    let bytes = std::fs::read(path).ok()?;
    let (crc, message) = bytes.split_first_chunk()?;
    let saved = WatchAccessResponse::decode(message).ok()?;
    (*crc == crc32c::crc32c(message).to_le_bytes()).then(|| Arc::new(from_wire(saved)))
}

/// Without saved rights, a stored copy is served whole in the main mirror. Of the others, only that of a web
/// server's user gets a part of it.
pub(super) fn before_first_contact() -> Arc<Rights> {
    Arc::new(Rights {
        is_assumed: true,
        readable: KeyRanges::all(),
        ..Rights::default()
    })
}

/// Replaces the saved rights. After a failure, the old ones do not remain.
pub(super) fn save(path: &Path, rights: &Rights) -> io::Result<()> {
    let message = to_wire(rights).encode_to_vec();
    super::small_file::replace(
        path,
        &[&crc32c::crc32c(&message).to_le_bytes(), &message[..]].concat(),
    )
}
