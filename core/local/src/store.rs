//! A client that reads from the mirror and can be shared by threads.
//!
//! Following the mirror takes no lock. All progress is in an immutable `State` behind an atomic pointer. A
//! thread that finds the state outdated copies it, advances the copy, and installs it with compare-and-swap.
//! Threads may duplicate that work, but no thread waits for another. So a forked child cannot inherit a held
//! lock, and a Python signal handler may read while its own thread is waiting in a read.
//!
//! No cache has a time to live. Every read compares the mirror's generation word, and a missing key is as
//! final as a found one.

mod caller;
mod cursor;
mod flags;
mod held;
mod journal;
mod keys;
mod layered;
mod listing;
mod lock;
mod lock_ref;
mod lookup;
mod read;
mod released;
mod services;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod unit;
mod unwrap;
mod value_watch;
mod watch;
mod write;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::Layers;
use cfgstore_client::{Error, ErrorKind, Result, cause};

use crate::Writes;
use crate::releases::ReleaseMode;
pub use caller::{Caller, CallerId};
pub use cursor::Cursor;
pub use flags::{Compiled, FLAG_REFUSALS};
pub use keys::environment_keyring;
pub use lock::{HeldLock, interruptible};
pub use lock_ref::LockRef;
pub use lookup::FoundValue;
pub use services::ServiceWatch;
use state::{Shared, State};
pub use status::MirrorStatus;
pub use value_watch::{LoopWait, ValueReading, ValueWatch};
pub use watch::Watch;

/// Settings for the reads of a [`Store`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadOptions {
    /// Sends every read to the server. An address that names members implies this, because it has no mirror.
    pub linearizable: bool,
    /// Reads fail once the mirror has not been known to be current for this long. If `None`, they continue to
    /// return the last known configuration.
    pub max_staleness: Option<Duration>,
    /// The prefixes that reads try in turn. The first must be the client's. See [`ReadOptions::set_layers`].
    pub layers: Option<Layers>,
    /// Whether reads may see the candidates of releases. That needs the mirror.
    pub release: ReleaseMode,
    /// Reads return variables and sealed values as they are stored. The bindings set this for an empty keyring.
    pub keeps_wrappers: bool,
}

impl ReadOptions {
    /// Validates the client's `prefix`, or else sets the layers. With layers, `prefix` must be empty and becomes the first.
    pub fn set_layers(
        &mut self,
        layers: Option<Vec<Vec<u8>>>,
        merge: bool,
        prefix: &mut Vec<u8>,
    ) -> Result<()> {
        let Some(layers) = layers else {
            return Ok(cfgstore_client::paths::prefix::check_client_prefix(prefix)?);
        };
        if !prefix.is_empty() {
            let message =
                cause!("a prefix and layers are both given").hint("make the prefix the first layer");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let layers = Layers::new(layers, merge)?;
        *prefix = layers.prefixes()[0].to_vec();
        self.layers = Some(layers);
        Ok(())
    }
}

/// A client that reads from shared memory and sees its own writes.
///
/// Threads may share it, and a forked child may continue to use it. Clones share everything, including the pin.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
    pin: Arc<Pin>,
    /// Set only on the clone that [`Store::write_under`] makes for one write.
    fencing_locks: Option<Arc<[LockRef]>>,
}

#[derive(Default)]
struct Pin {
    is_set: AtomicBool,
    /// If its `pinned_at` is `None`, the next read chooses the revision.
    state: ArcSwap<State>,
    units: unit::Units,
    requests: released::ReleaseTracking,
}

/// The data that one read sees. It keeps its snapshot mapped, may move to another thread, and may outlive
/// the [`Store`].
pub struct ReadGuard(Guard<Arc<State>>);

impl ReadGuard {
    /// Returns a number for caches, or `None` if results must not be cached. Guards with the same number read the
    /// same values, except for released keys. It changes with every snapshot, and at each check of the keyring and the staleness.
    #[inline]
    pub fn serial(&self) -> Option<u64> {
        self.0.serial
    }

    /// Returns the revision of a guard from [`Store::view`].
    pub fn view_revision(&self) -> i64 {
        self.0.pinned_at.map_or(0, |position| position.revision)
    }

    /// Returns whether the process has lost a permission since this snapshot was published.
    #[inline(always)]
    pub fn is_withdrawn(&self) -> bool {
        (self.0.snapshot.as_ref()).is_some_and(|snapshot| snapshot.is_withdrawn())
    }

    /// Fails if [`ReadGuard::is_withdrawn`]. Call it before each read through a view.
    #[inline(always)]
    pub fn check(&self) -> Result<()> {
        if self.is_withdrawn() {
            Err(withdrawn())
        } else {
            Ok(())
        }
    }
}

#[cold]
fn withdrawn() -> Error {
    let message =
        cause!("a permission of this process was withdrawn after the view was taken").hint("take a new view");
    Error::new(ErrorKind::Denied, message)
}

impl Clone for ReadGuard {
    fn clone(&self) -> ReadGuard {
        ReadGuard(Guard::from_inner(Arc::clone(&self.0)))
    }
}

impl Store {
    /// Wraps `client` without opening or connecting anything.
    ///
    /// `keep_alive` is dropped after the last user of the client. The bindings pass their in-process member.
    pub fn new(
        client: Client,
        options: ReadOptions,
        keep_alive: impl Send + Sync + 'static,
    ) -> Result<Store> {
        Ok(Store {
            shared: Arc::new(Shared::new(client, options, Box::new(keep_alive))?),
            pin: Arc::default(),
            fencing_locks: None,
        })
    }

    /// Returns the underlying client. Reads do not wait for writes that are made directly through it.
    pub fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Returns whether reads use the host's mirror, as opposed to sending requests.
    pub fn reads_mirror(&self) -> bool {
        let state = self.shared.state.load();
        state.source.is_some() && state.fallback_reason.is_none()
    }

    /// Returns whether the newest snapshot is mapped, so that moving to it need not wait.
    pub fn is_current(&self) -> bool {
        let state = self.shared.state.load();
        state.snapshot.is_some() && state.is_newest()
    }

    /// Begins a read if that needs no system call. Otherwise the caller must use [`Store::read`].
    #[inline(always)]
    pub fn try_read(&self) -> Option<ReadGuard> {
        if self.is_pinned() {
            let state = self.pin.state.load();
            state.is_valid_pin().then_some(ReadGuard(state))
        } else {
            let state = self.shared.state.load();
            state.is_newest().then_some(ReadGuard(state))
        }
    }

    /// Begins a read at the pinned or the newest revision. This may start the agent or wait for the mirror.
    #[inline(always)]
    pub fn read(&self) -> Result<ReadGuard> {
        match self.try_read() {
            Some(guard) => Ok(guard),
            None => Ok(ReadGuard(Guard::from_inner(self.advance()?))),
        }
    }

    #[cold]
    fn advance(&self) -> Result<Arc<State>> {
        // Load before checking the flag, so that a concurrent `unpin` always discards the state installed here.
        while let (old, true) = (self.pin.state.load_full(), self.is_pinned()) {
            if old.is_valid_pin() {
                return Ok(old);
            }
            let newest = self.shared.newest()?;
            let mut pinned = State::clone(&newest);
            pinned.pinned_at = Some(self.shared.position(&newest)?);
            self.carry_releases(&mut pinned);
            // This fails if a write has moved the pin meanwhile. `newest` may lack that write.
            self.pin.state.compare_and_swap(&old, Arc::new(pinned));
        }
        self.shared.newest()
    }

    /// Returns a guard for many reads, at the revision that reads see now. Nothing moves it.
    pub fn view(&self) -> Result<ReadGuard> {
        let mut state = Guard::into_inner(self.read()?.0);
        if state.pinned_at.is_none() {
            let position = self.shared.position(&state)?;
            Arc::make_mut(&mut state).pinned_at = Some(position);
        }
        if state.steps.is_some() {
            Arc::make_mut(&mut state).request = Some(self.running_request());
        }
        Ok(ReadGuard(Guard::from_inner(state)))
    }

    /// Returns the revision that reads see.
    pub fn revision(&self) -> Result<i64> {
        Ok(self.shared.position(&self.read()?.0)?.revision)
    }

    /// Moves reads, even pinned ones, to the newest revision on this host, and returns it.
    pub fn refresh(&self) -> Result<i64> {
        self.want_newest_releases();
        self.move_pin();
        self.revision()
    }

    /// Like [`Store::refresh`], but later reads include every write that completed on any host before this
    /// call. It costs one linearizable request.
    pub fn sync(&self) -> Result<i64> {
        self.catch_up()?;
        self.revision()
    }

    /// Keeps reads at the revision that they see now, and returns it.
    ///
    /// A write, a conflict, a lock, [`Store::refresh`] and [`Store::sync`] move the pin forward. So does the
    /// withdrawal of a permission.
    pub fn pin(&self) -> Result<i64> {
        let old = self.pin.state.load_full();
        if self.is_pinned() {
            return self.revision();
        }
        // If another thread has set the pin meanwhile, it must not move.
        self.pin.state.compare_and_swap(&old, Arc::default());
        self.pin.is_set.store(true, Ordering::SeqCst);
        self.revision().inspect_err(|_| self.unpin())
    }

    /// Lets reads see the newest revision again.
    pub fn unpin(&self) {
        self.pin.is_set.store(false, Ordering::SeqCst);
        self.move_pin();
    }

    /// Returns a store that shares this store's connection and has its own pin, at the newest revision. Its
    /// units of work are its own too.
    pub fn pinned(&self) -> Result<Store> {
        let store = Store {
            shared: self.shared.clone(),
            pin: Arc::new(Pin {
                units: unit::Units::private(),
                ..Pin::default()
            }),
            fencing_locks: None,
        };
        store.pin()?;
        Ok(store)
    }

    #[inline]
    fn is_pinned(&self) -> bool {
        self.pin.is_set.load(Ordering::SeqCst)
    }

    fn pin_at_next_read(&self) {
        self.move_pin();
        self.pin.is_set.store(true, Ordering::SeqCst);
    }

    fn move_pin(&self) {
        self.pin.state.store(Arc::default());
    }
}
