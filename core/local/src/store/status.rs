//! The freshness of the mirror.

use std::time::Duration;

use super::Store;
use crate::{SILENT_MS, Source};

/// The state of the host's mirror. All fields have their default for a store that never uses a mirror.
#[derive(Clone, Debug, Default)]
pub struct MirrorStatus {
    /// Whether there is a snapshot that reads use. If not, they go to the server.
    pub synced: bool,
    /// Revision of the snapshot that reads saw last.
    pub revision: i64,
    /// Generation of that snapshot.
    pub generation: u64,
    /// Number of keys in it, under all prefixes.
    pub keys: u64,
    /// Whether it is a seed or the last copy from disk that no member has confirmed yet.
    pub restored: bool,
    /// Whether the agent's last heartbeat is younger than [`SILENT_MS`].
    pub agent_alive: bool,
    /// The process id that the agent reports, or 0.
    pub agent_pid: u32,
    /// Time since the agent's last heartbeat, if there was one.
    pub silence: Option<Duration>,
    /// Time since the mirror was last known to be current, if it ever was.
    pub staleness: Option<Duration>,
    /// Why the mirror is not current or not used.
    pub last_error: Option<String>,
}

impl Store {
    /// Reports the state of the mirror. This contacts only the host's agent, for at most half a second.
    pub fn mirror_status(&self) -> MirrorStatus {
        let state = self.shared.state.load_full();
        let Some(mut source) = state.source.as_deref().map(Source::without_autostart) else {
            return MirrorStatus::default();
        };
        source.peek();
        let heartbeat = source.heartbeat();
        let agent_alive = heartbeat.silent_ms < SILENT_MS;
        if agent_alive {
            source.refresh_last_error();
        }
        let pin = self.pin.state.load();
        let snapshot = pin
            .snapshot
            .as_ref()
            .filter(|_| self.is_pinned())
            .or(source.snapshot());
        MirrorStatus {
            synced: snapshot.is_some() && state.fallback_reason.is_none(),
            revision: snapshot.map_or(0, |snapshot| snapshot.revision()),
            generation: snapshot.map_or(0, |snapshot| snapshot.generation()),
            keys: snapshot.map_or(0, |snapshot| snapshot.len() as u64),
            restored: snapshot.is_some_and(|snapshot| snapshot.is_restored()),
            agent_alive,
            agent_pid: heartbeat.publisher_pid,
            silence: (heartbeat.silent_ms != u64::MAX).then(|| Duration::from_millis(heartbeat.silent_ms)),
            staleness: source.staleness(),
            last_error: state
                .fallback_reason
                .as_deref()
                .or(source.last_error())
                .map(str::to_owned),
        }
    }
}
