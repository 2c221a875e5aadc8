//! A keyring that follows its source.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;

use crate::envelope;
use crate::error::{KeyringError, SealError};
use crate::keyring::Keyring;
use crate::printable;
use crate::source::{Source, Stamp};

/// A command is not run again before this, however often an unknown key is met.
const COMMAND_PAUSE: Duration = Duration::from_secs(10);

/// For values that are not sealed, the pause after a failed run doubles up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// A keyring and where it comes from.
///
/// Nothing is read before the first value is stored or opened. From then on a file is looked at before each value is stored, and when
/// a value is met that is sealed with an unknown key; if the file has changed, it is read again. A command is run again for an
/// unknown key, and one that has failed before a value is stored too, at most every 10 s. So keys can be rotated under running programs.
///
/// While a keyring can't be read, nothing is stored, since nobody knows what has to be sealed. Sealed values whose keys were known before
/// are read as ever, and so are values that are not sealed, though a keyring may refuse them: for these, a command that has failed is run
/// again after 10 s, 20 s and so on, up to 5 min.
///
/// May be shared between threads. Calls block for as long as reading the source takes.
pub struct LiveKeyring {
    fixed: Option<Arc<Keyring>>,
    source: Option<Source>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    ring: Option<Arc<Keyring>>,
    /// Of the file when it was read, whatever came of that.
    stamp: Option<Stamp>,
    last_read: Option<Instant>,
    failure: Option<KeyringError>,
    /// How many times in a row reading has failed.
    failures: u32,
}

/// What a keyring is needed for.
#[derive(Clone, Copy)]
enum Need<'a> {
    /// To store a value, by the patterns and the primary key of now.
    Store,
    /// To open a value that is sealed with the key of this id.
    Open(&'a str),
    /// To say whether a value may be in clear.
    Check,
}

impl LiveKeyring {
    /// Reads nothing yet.
    pub fn new(source: Source) -> LiveKeyring {
        LiveKeyring {
            fixed: None,
            source: Some(source),
            state: Mutex::default(),
        }
    }

    /// One that never changes.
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

    /// The same, as it was when it was made. For a forked child: what another thread was doing with this one when the process was
    /// forked will never be done there.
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

    /// The keyring as it is now.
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

    /// The last keyring that could be read, which may be older than what the source has now.
    fn last_known(&self, need: Need<'_>) -> Result<Arc<Keyring>, KeyringError> {
        let state = self.up_to_date(need);
        match (&state.ring, &state.failure) {
            (Some(ring), _) => Ok(ring.clone()),
            (None, failure) => Err(failure.clone().unwrap_or_else(nothing_read)),
        }
    }

    /// The state, after the source was read if that is due.
    fn up_to_date(&self, need: Need<'_>) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().ignore_poison();
        if let Some(source) = &self.source
            && is_read_due(source, &state, need)
        {
            state.read(source);
        }
        state
    }

    /// The value as it is to be stored under a key, its prefix included: sealed if the keyring's patterns say so. `None`: as it is.
    ///
    /// A value that is sealed already, for this key, is stored as it is, so that what was exported can be put back.
    ///
    /// # Errors
    /// [`SealError`]: then the value must not be stored.
    pub fn seal(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        let ring = self.current().map_err(|problem| no_keyring(key, problem))?;
        if !ring.covers(key) {
            return Ok(None);
        }
        if envelope::is_envelope(value) {
            return ring.open(key, value).map(|_| None);
        }
        ring.seal(key, value).map(Some)
    }

    /// The value as it was put under a key, its prefix included. `None`: it is not sealed.
    ///
    /// # Errors
    /// [`SealError`].
    pub fn open(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        if !envelope::is_envelope(value) {
            return self.check_plain(key).map(|()| None);
        }
        let need = envelope::key_id_of(value).map_or(Need::Check, Need::Open);
        let ring = self
            .last_known(need)
            .map_err(|problem| no_keyring(key, problem))?;
        ring.open(key, value).map(Some)
    }

    fn check_plain(&self, key: &[u8]) -> Result<(), SealError> {
        match self.last_known(Need::Check) {
            Ok(ring) if ring.requires_sealed() && ring.covers(key) => {
                Err(SealError::NotSealed { key: printable(key) })
            }
            // Without a keyring, what is not sealed can still be read: all that is sealed says what is wrong.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl State {
    fn read(&mut self, source: &Source) {
        // Before it is read: a change in between is then noticed at the next look.
        self.stamp = stamp_of(source);
        // Should reading panic, this stands: the ring that is held may be outdated, and decides nothing before another is read.
        self.failure = Some(nothing_read());
        match source.load() {
            Ok(ring) => {
                self.ring = Some(Arc::new(ring));
                self.failure = None;
                self.failures = 0;
            }
            Err(failure) => {
                self.failure = Some(failure);
                self.failures += 1;
            }
        }
        self.last_read = Some(Instant::now());
    }
}

/// Whether the source is to be read before the keyring serves `need`.
fn is_read_due(source: &Source, state: &State, need: Need<'_>) -> bool {
    let Some(last_read) = state.last_read else {
        return true;
    };
    let has_failed = state.failure.is_some();
    let is_wanted = match (need, &state.ring) {
        // It costs little to look whether a file has changed.
        (Need::Store, _) => has_failed || matches!(source, Source::File(_)),
        (Need::Open(id), Some(ring)) => !ring.has(id),
        (Need::Check, Some(_)) => false,
        (_, None) => true,
    };
    is_wanted
        && match source {
            Source::File(_) => has_failed || stamp_of(source) != state.stamp,
            // One that hangs or fails must not be waited for at each value.
            Source::Command(_) => last_read.elapsed() >= pause(state.failures, need),
            Source::Env(_) | Source::Captured(..) => has_failed,
        }
}

/// How long a command is not run again after so many failures in a row.
fn pause(failures: u32, need: Need<'_>) -> Duration {
    match need {
        // Without the keyring, there is nothing that could be done with the value.
        Need::Store | Need::Open(_) => COMMAND_PAUSE,
        Need::Check => {
            let doubled = COMMAND_PAUSE.saturating_mul(1 << failures.saturating_sub(1).min(16));
            doubled.min(LONGEST_PAUSE)
        }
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
        place: "of this client".to_owned(),
        problem: "it was not read; please report it".to_owned(),
    }
}

impl From<Keyring> for LiveKeyring {
    fn from(keyring: Keyring) -> LiveKeyring {
        LiveKeyring::fixed(keyring)
    }
}

/// Without the secrets.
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
    use crate::pattern::Pattern;

    #[test]
    fn a_command_that_has_failed_is_run_again_for_values_in_clear() {
        let folder = tempfile::tempdir().unwrap();
        let (runs, keys) = (folder.path().join("runs"), folder.path().join("keys"));
        let script = folder.path().join("script");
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
        assert_eq!(live.open(b"a", b"1").unwrap(), None);
        let mut pause = COMMAND_PAUSE;
        for failed_runs in 1..8 {
            pass(pause / 2);
            assert_eq!(live.open(b"a", b"1").unwrap(), None);
            assert_eq!(count(), failed_runs, "it is not waited for at each value");
            pass(pause / 2);
            assert_eq!(live.open(b"a", b"1").unwrap(), None);
            assert_eq!(count(), failed_runs + 1);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        // What can't be stored without the keyring does not wait for so long.
        pass(COMMAND_PAUSE);
        assert!(live.seal(b"a", b"1").is_err());
        assert_eq!(count(), 9);

        let ring = Keyring::generate("one", vec![Pattern::parse("a").unwrap()]).unwrap();
        let strict = ring.to_json().replacen('{', "{\"require_sealed\":true,", 1);
        fs::write(&keys, strict).unwrap();
        pass(LONGEST_PAUSE);
        assert!(matches!(live.open(b"a", b"1"), Err(SealError::NotSealed { .. })));
    }
}
