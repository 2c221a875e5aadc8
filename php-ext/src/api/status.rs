//! `Cfgstore\Status`.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::Bytes;
use cfgstore_local::SILENT_MS;

use crate::engine::class::data_class;
use crate::failure::Result;
use crate::interrupts;
use crate::module::globals;
use crate::read::Store;

data_class! {
    /// The state of the mirror and its agent.
    pub struct Status {
        synced: bool,
        revision: i64,
        generation: u64,
        keys: u64,
        restored: bool,
        agent_alive: bool,
        agent_pid: u64,
        silent_seconds: Option<f64>,
        data_dir: Bytes,
        mirror_dir: Option<Bytes>,
        value_mode: &'static str,
        consistency: &'static str,
        last_error: Option<String>,
    }
}

impl Status {
    /// Opens the mirror if it exists, and waits at most half a second for the agent. It starts nothing.
    pub fn of(store: &Store) -> Result<Status> {
        interrupts::deferring(|| {
            let mut source = store.source_for_wait();
            source.peek();
            source.refresh_last_error();
            Ok(())
        })?;
        let source = store.source();
        let (snapshot, heartbeat) = (source.snapshot(), source.heartbeat());
        let bytes = |path: &Path| Bytes::copy_from_slice(path.as_os_str().as_bytes());
        Ok(Status {
            synced: snapshot.is_some(),
            revision: snapshot.map_or(0, |snapshot| snapshot.revision()),
            generation: snapshot.map_or(0, |snapshot| snapshot.generation()),
            keys: snapshot.map_or(0, |snapshot| snapshot.len() as u64),
            restored: snapshot.is_some_and(|snapshot| snapshot.is_restored()),
            agent_alive: heartbeat.silent_ms < SILENT_MS,
            agent_pid: heartbeat.publisher_pid.into(),
            silent_seconds: (heartbeat.silent_ms != u64::MAX).then(|| heartbeat.silent_ms as f64 / 1000.0),
            data_dir: bytes(source.paths().0),
            mirror_dir: source.mirror_dir().map(bytes),
            value_mode: globals().settings.value_mode(),
            consistency: globals().settings.consistency(),
            last_error: source.last_error().map(str::to_owned),
        })
    }
}
