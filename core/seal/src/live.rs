//! A keyring that is reloaded from its source.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;

use crate::envelope;
use crate::error::{KeyringError, SealError};
use crate::keyring::Keyring;
use crate::printable;
use crate::source::{Source, Stamp};

/// Minimum interval between runs of a keyring command.
const COMMAND_PAUSE: Duration = Duration::from_secs(10);

/// A keyring that is loaded on first use and reloaded as needed, so keys can be rotated without a restart.
///
/// A file is checked for changes before each write, and when a value is sealed with an unknown key. A command
/// is run again for an unknown key or after a failure, but at most every 10 s.
///
/// While the source is unreadable, all writes fail, because it is unknown which values must be sealed. Reads
/// use the last keyring that was loaded. Until one has been loaded, reads of plaintext values fail too,
/// because it is unknown whether `require_sealed` forbids them.
///
/// This type is thread-safe. Calls block while the source is being read.
pub struct LiveKeyring {
    fixed: Option<Arc<Keyring>>,
    source: Option<Source>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    ring: Option<Arc<Keyring>>,
    /// The file's metadata at the last attempt to read it, successful or not.
    stamp: Option<Stamp>,
    last_read: Option<Instant>,
    failure: Option<KeyringError>,
}

/// The operation that needs the keyring.
#[derive(Clone, Copy)]
enum Need<'a> {
    /// Storing a value, which requires the current patterns and primary key.
    Store,
    /// Opening a value that is sealed with this key id.
    Open(&'a str),
    /// Checking whether a plaintext value is allowed.
    Check,
}

impl LiveKeyring {
    /// Creates a keyring without reading the source yet. A relative path refers to the present working directory.
    pub fn new(source: Source) -> LiveKeyring {
        let source = match source {
            Source::File(path) => Source::File(std::path::absolute(&path).unwrap_or(path)),
            other => other,
        };
        LiveKeyring {
            fixed: None,
            source: Some(source),
            state: Mutex::default(),
        }
    }

    /// Creates a keyring that never changes.
    pub fn fixed(keyring: Keyring) -> LiveKeyring {
        LiveKeyring::never_changing(Arc::new(keyring))
    }

    fn never_changing(ring: Arc<Keyring>) -> LiveKeyring {
        LiveKeyring {
            fixed: Some(ring.clone()),
            source: None,
            state: Mutex::new(State {
                ring: Some(ring),
                ..State::default()
            }),
        }
    }

    /// Returns a fresh instance with the same source, for a forked child. The inherited instance may be
    /// locked forever by a thread that does not exist in the child.
    pub fn renewed(&self) -> LiveKeyring {
        match (&self.fixed, &self.source) {
            (Some(ring), _) => LiveKeyring::never_changing(ring.clone()),
            (None, source) => LiveKeyring {
                fixed: None,
                source: source.clone(),
                state: Mutex::default(),
            },
        }
    }

    /// Returns the current keyring, reloading it if necessary.
    ///
    /// # Errors
    /// [`KeyringError`].
    pub fn current(&self) -> Result<Arc<Keyring>, KeyringError> {
        let state = self.up_to_date(Need::Store);
        match (&state.failure, &state.ring) {
            (None, Some(ring)) => Ok(ring.clone()),
            (failure, _) => Err(failure.clone().unwrap_or_else(nothing_read)),
        }
    }

    /// Returns the last keyring that could be read, which may be older than what the source has now.
    fn last_known(&self, need: Need<'_>) -> Result<Arc<Keyring>, KeyringError> {
        let state = self.up_to_date(need);
        match (&state.ring, &state.failure) {
            (Some(ring), _) => Ok(ring.clone()),
            (None, failure) => Err(failure.clone().unwrap_or_else(nothing_read)),
        }
    }

    /// Reads the source if necessary and returns the locked state.
    fn up_to_date(&self, need: Need<'_>) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().ignore_poison();
        if let Some(source) = &self.source
            && is_read_due(source, &state, need)
        {
            state.read(source);
        }
        state
    }

    /// Seals a value if the patterns cover `key`, which includes the client's prefix. Returns `None` if the
    /// value should be stored unchanged.
    ///
    /// A value that is already sealed for this key stays unchanged, so that exports can be imported again.
    ///
    /// # Errors
    /// After any [`SealError`], the value must not be stored.
    pub fn seal(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        let ring = self.current().map_err(|problem| no_keyring(key, problem))?;
        if !ring.covers(key) || envelope::is_managed(value) {
            return Ok(None);
        }
        if envelope::is_envelope(value) {
            return ring.open(key, value).map(|_| None);
        }
        ring.seal(key, value).map(Some)
    }

    /// Opens the value of `key`, which includes the client's prefix. Returns `None` if it is not sealed, or
    /// if the cluster manages its key.
    ///
    /// # Errors
    /// [`SealError`].
    pub fn open(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        if !envelope::is_envelope(value) {
            return self.check_plain(key).map(|()| None);
        }
        if envelope::is_managed(value) {
            return Ok(None);
        }
        let need = envelope::key_id_of(value).map_or(Need::Check, Need::Open);
        let ring = self
            .last_known(need)
            .map_err(|problem| no_keyring(key, problem))?;
        ring.open(key, value).map(Some)
    }

    /// Returns the keyring that [`LiveKeyring::open`] checks plaintext values against, if one could be read.
    pub fn for_reading(&self) -> Option<Arc<Keyring>> {
        self.last_known(Need::Check).ok()
    }

    fn check_plain(&self, key: &[u8]) -> Result<(), SealError> {
        let ring = self
            .last_known(Need::Check)
            .map_err(|problem| no_keyring(key, problem))?;
        if ring.requires_sealed() && ring.covers(key) {
            return Err(SealError::NotSealed { key: printable(key) });
        }
        Ok(())
    }
}

impl State {
    fn read(&mut self, source: &Source) {
        // Get the metadata first, so that the next check notices a change made during the read.
        self.stamp = stamp_of(source);
        // If loading panics, this error remains and prevents writes with an outdated keyring.
        self.failure = Some(nothing_read());
        match source.load() {
            Ok(ring) => {
                self.ring = Some(Arc::new(ring));
                self.failure = None;
            }
            Err(failure) => self.failure = Some(failure),
        }
        self.last_read = Some(Instant::now());
    }
}

/// Returns whether the source must be read before the operation `need`.
fn is_read_due(source: &Source, state: &State, need: Need<'_>) -> bool {
    let Some(last_read) = state.last_read else {
        return true;
    };
    let has_failed = state.failure.is_some();
    let is_wanted = match (need, &state.ring) {
        // Checking a file for changes is cheap enough for every write.
        (Need::Store, _) => has_failed || matches!(source, Source::File(_)),
        (Need::Open(id), Some(ring)) => !ring.has(id),
        (Need::Check, Some(_)) => false,
        (_, None) => true,
    };
    is_wanted
        && match source {
            Source::File(_) => has_failed || stamp_of(source) != state.stamp,
            // A command that hangs or fails must not delay every operation.
            Source::Command(_) => last_read.elapsed() >= COMMAND_PAUSE,
            Source::Env(_) | Source::Captured(..) => has_failed,
        }
}

fn stamp_of(source: &Source) -> Option<Stamp> {
    match source {
        Source::File(path) => Stamp::of(path),
        _ => None,
    }
}

fn no_keyring(key: &[u8], problem: KeyringError) -> SealError {
    SealError::NoKeyring {
        key: printable(key),
        problem,
    }
}

fn nothing_read() -> KeyringError {
    KeyringError::Unreadable {
        location: "of this client".to_owned(),
        problem: "it was not read; please report it".to_owned(),
    }
}

impl From<Keyring> for LiveKeyring {
    fn from(keyring: Keyring) -> LiveKeyring {
        LiveKeyring::fixed(keyring)
    }
}

/// Omits the secrets.
impl fmt::Debug for LiveKeyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveKeyring")
            .field("source", &self.source)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::Pattern;

    #[test]
    fn plaintext_is_refused_until_a_failing_command_succeeds() {
        let directory = tempfile::tempdir().unwrap();
        let (runs, keys) = (directory.path().join("runs"), directory.path().join("keys"));
        let script = directory.path().join("script");
        fs::write(
            &script,
            format!("echo run >> {}; cat {}", runs.display(), keys.display()),
        )
        .unwrap();
        let command = format!("command:sh {}", script.display());
        let live = LiveKeyring::new(Source::parse(command.as_ref()).unwrap());
        let count = || fs::read_to_string(&runs).unwrap().lines().count();
        let pass = |time: Duration| {
            let mut state = live.state.lock().unwrap();
            state.last_read = state.last_read.and_then(|at| at.checked_sub(time));
        };
        for expected_runs in 1..3 {
            for key in [b"a", b"b"] {
                assert!(matches!(live.open(key, b"1"), Err(SealError::NoKeyring { .. })));
            }
            assert_eq!(count(), expected_runs);
            pass(COMMAND_PAUSE);
        }

        let ring = Keyring::generate("one", vec![Pattern::parse("a").unwrap()]).unwrap();
        let strict = ring.to_json().replacen('{', "{\"require_sealed\":true,", 1);
        fs::write(&keys, strict).unwrap();
        assert_eq!(live.open(b"b", b"1").unwrap(), None);
        assert!(matches!(live.open(b"a", b"1"), Err(SealError::NotSealed { .. })));
    }
}
