//! Reads the host's saved copies, and collects the facts from which [`choose_source`] decides whether one takes the
//! mirror's place.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Error, ErrorKind, Result, trust};
use cfgstore_link_values::disk::source::{
    Candidate, Freshness, MirrorFacts, MirrorState, ValueSource, choose_source,
};
use cfgstore_link_values::disk::{DiskCopy, SavedFolder, SealedOverrides};
use cfgstore_mirror::{ReadError, Reader, Snapshot};

use super::outage::is_outage;
use super::{SILENT_MS, Source, millis, open};
use crate::MinRevision;
use crate::sys::{coarse_now_ms, is_bound};

/// The time limit of the first attempt to reach the server. One that is starting may have newer values, so a process
/// waits for it once.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Later attempts wait only long enough to start a server.
const LATER_CONNECT_TIMEOUT: Duration = Duration::from_millis(100);
/// The silence after which a server counts as late. A running one sends a heartbeat every second.
const LATE_HEARTBEAT_MS: u64 = 1_500;
/// The pause between two attempts to reach the server.
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_secs(10);

impl Source {
    /// Returns the data directory of the host's server, as far as the settings show it.
    pub fn host_paths(&self) -> HostPaths {
        // If the configured mirror is the link inside a server's data directory, that is the directory. Otherwise
        // assume the folder of the socket.
        if let Some(link) = &self.options.mirror_dir
            && let Some(data_dir) = link.parent()
        {
            let paths = HostPaths::new(data_dir);
            if paths.mirror_link() == *link && paths.lock().exists() {
                return paths;
            }
        }
        HostPaths::new(self.socket_dir())
    }

    /// Returns the folder of the server's socket.
    pub fn socket_dir(&self) -> PathBuf {
        self.socket.with_file_name("")
    }

    /// Reads the host's overrides.
    pub fn overrides(&self, environment: &Name) -> Result<SealedOverrides> {
        SealedOverrides::read(&self.host_paths(), environment)
    }

    /// Returns the saved copy of this process's unix user, whether or not it is needed.
    pub fn saved_copy(&self, environment: &Name) -> Result<Option<DiskCopy>> {
        // A copy belongs to a unix user, so a process that logs in has none. It also belongs to the store that the host
        // has had so far, so a host that is about to join a cluster has none either.
        if self.options.credentials.is_some() || self.awaits_join() {
            return Ok(None);
        }
        SavedFolder::for_current_process(&self.host_paths()).read(environment)
    }

    /// Returns the saved copy if this source has never had a mirror, and a short attempt to start or reach the server
    /// brings none. `None` means that the caller should use the mirror. Call this before [`Source::advance`], which
    /// would wait for the whole timeout.
    pub fn saved_copy_if_no_mirror(&mut self, environment: &Name) -> Result<Option<DiskCopy>> {
        let has_had_mirror = self.view != 0;
        if has_had_mirror || self.options.credentials.is_some() || self.awaits_join() {
            return Ok(None);
        }

        self.locate();
        match open(&self.mirror_path) {
            // A mirror with content exists, so no copy is needed.
            Ok(reader) if reader.generation() > 0 => {
                self.reader = Some(reader);
                return Ok(None);
            }
            // The mirror has given its answer, so the server need not be asked.
            Err(error) if self.is_refusal(&error) => return Ok(None),
            _ => {}
        }

        let copy = self.saved_copy(environment);
        // Without a copy, or once the server has answered, the caller goes on with the mirror.
        if matches!(copy, Ok(None)) || self.try_reach_server() {
            return Ok(None);
        }
        copy_if_chosen(MirrorState::Absent, copy)
    }

    /// Makes a short attempt to reach the server, at most once in [`CONNECT_RETRY_INTERVAL`]. Returns true if the
    /// server gives a definite answer: a mirror for this process, or a refusal.
    fn try_reach_server(&mut self) -> bool {
        let may_start = self.starts_the_store() && !HostPaths::new(&self.data_dir).belongs_to_service();
        if !may_start && !is_bound(&self.socket) {
            return false;
        }
        let wait = match self.next_attempt {
            Some(time) if Instant::now() < time => return false,
            Some(_) => LATER_CONNECT_TIMEOUT,
            None => FIRST_CONNECT_TIMEOUT,
        };

        self.next_attempt = Some(Instant::now() + CONNECT_RETRY_INTERVAL);
        match self
            .clone()
            .advance(coarse_now_ms(), MinRevision::default(), wait)
        {
            Ok(_) => true,
            Err(error) => self.is_refusal(&error) && is_bound(&self.socket),
        }
    }

    /// Returns whether an error is the refusal of a trusted mirror.
    fn is_refusal(&self, error: &Error) -> bool {
        error.kind == ErrorKind::Denied && self.mirror_trust_error().is_none()
    }

    /// Returns the copy if [`Source::advance`] has failed because the mirror is gone, and otherwise that error.
    pub fn saved_copy_after_error(&self, error: Error, environment: &Name) -> Result<DiskCopy> {
        let is_untrusted = error.kind == ErrorKind::Denied && self.mirror_trust_error().is_some();
        // No copy gets around a refusal, so none is read.
        if !is_outage(&error) && !is_untrusted {
            return Err(error);
        }
        copy_if_chosen(MirrorState::Absent, self.saved_copy(environment))?.ok_or(error)
    }

    /// Returns the reason if the mirror is not trusted. Such a mirror counts as absent, because any user can create its
    /// folder while the server is down.
    pub fn mirror_trust_error(&self) -> Option<Error> {
        let is_untrusted = trust::check(&self.mirror_path).is_err()
            || matches!(Reader::open(&self.mirror_path), Err(ReadError::Untrusted { .. }));
        if is_untrusted {
            open(&self.mirror_path).err()
        } else {
            None
        }
    }

    /// Returns whether the open mirror is known to be current, so that no copy can be newer.
    pub fn is_confirmed(&self) -> bool {
        self.stale_ms < SILENT_MS && self.last_error.is_none()
    }

    /// Returns whether the server of the open mirror has stopped, or has missed a heartbeat. This makes no system call.
    #[inline]
    pub fn is_publisher_late(&self) -> bool {
        self.reader.as_ref().is_some_and(is_late)
    }

    /// Returns whether this process can open a mirror that has content and a running server.
    pub fn has_live_mirror(&mut self) -> bool {
        if self.reader.is_none() {
            self.locate();
        }
        Reader::open(&self.mirror_path).is_ok_and(|reader| reader.generation() > 0 && !is_late(&reader))
    }

    /// Returns the copy if it is newer than the mirror, or stands in for it.
    ///
    /// The server marks a copy as a stand-in until the mirror has the environment. The mark may have been removed just
    /// after `snapshot` was taken. So if this returns `None` and `snapshot` lacks the environment, the caller must call
    /// [`Source::expect_successor`], and try the newest snapshot before it fails.
    pub fn saved_copy_if_preferred(&self, snapshot: &Snapshot, environment: &Name) -> Option<DiskCopy> {
        let copy = self.saved_copy(environment);
        // The staleness is the age of the mirror's last heartbeat.
        let freshness = match self.staleness() {
            None => Freshness::Unconfirmed,
            Some(_) if self.is_confirmed() => Freshness::Current,
            Some(_) => Freshness::Stale,
        };
        let mirror = MirrorFacts {
            cluster_id: snapshot.cluster_id(),
            revision: snapshot.revision(),
            freshness,
            covers_environment: snapshot.covers_prefix(environment.folder().as_bytes()),
            is_withdrawn: snapshot.is_withdrawn(),
            has_keys: &|| matches!(self.environment_keyring(environment), Ok(Some(_))),
            is_server_running: &|| is_bound(&self.socket),
        };
        copy_if_chosen(MirrorState::Readable(mirror), copy).ok()?
    }
}

/// Returns `copy`, the result of reading the saved copy, if that takes the mirror's place.
fn copy_if_chosen(mirror: MirrorState<'_>, copy: Result<Option<DiskCopy>>) -> Result<Option<DiskCopy>> {
    let candidate = match &copy {
        Ok(None) => return Ok(None),
        Ok(Some(saved)) => Candidate::Saved(saved),
        Err(_) => Candidate::Unreadable,
    };
    match choose_source(mirror, candidate) {
        ValueSource::Mirror => Ok(None),
        ValueSource::Copy => copy,
    }
}

#[inline]
fn is_late(reader: &Reader) -> bool {
    reader.is_closed() || millis(reader.silence()) >= LATE_HEARTBEAT_MS
}
