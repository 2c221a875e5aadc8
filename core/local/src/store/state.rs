//! The state that all users of a store share, and how it advances.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::Layers;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{
    Address, Error, ErrorKind, ForkLocal, Options, RESERVED_PREFIX, Range, RangeResult, Result,
    StoreRevision, cause,
};
use cfgstore_mirror::{KeyPrefix, Snapshot};
use cfgstore_os::effective_user_id;

use super::ReadOptions;
use super::flags::FlagCache;
use super::journal::RecentReads;
use super::layered::LayeredReads;
use super::released::Request;
use super::services::LookupCache;
use super::value_watch::Hub;
use crate::journal::SharedJournal;
use crate::releases::{ReleaseMode, RunningSteps};
use crate::source::CHECK_EVERY_MS;
use crate::sys::coarse_now_ms;
use crate::{MinRevision, Source, View};

/// How long a read waits for the mirror to show a required revision before it uses the server.
const LAG_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a read that could use the server waits to find out whether the mirror is usable again.
const RETRY_TIMEOUT: Duration = Duration::from_millis(50);

static NEXT_SERIAL: AtomicU64 = AtomicU64::new(1);

fn position_of(snapshot: &Snapshot) -> StoreRevision {
    StoreRevision {
        cluster_id: snapshot.cluster_id(),
        revision: snapshot.revision(),
    }
}

/// The lower bound for the next snapshot.
#[derive(Clone, Copy)]
enum Required {
    Position(StoreRevision),
    /// Responses came from two stores, possibly out of order. Only the server knows which store is current.
    ServerPosition,
}

#[derive(Clone, Default)]
pub(super) struct State {
    /// `None` if the store never uses a mirror. It holds no connection, because a guard may outlive the store.
    pub source: Option<Arc<Source>>,
    /// `None` while reads go to the server.
    pub snapshot: Option<Arc<Snapshot>>,
    /// Identifies the pair of `snapshot` and `keyring`.
    pub serial: Option<u64>,
    /// Why reads go to the server although the address has a mirror.
    pub fallback_reason: Option<String>,
    /// The keyring as last read. With it, reads of plaintext values avoid the lock of the live keyring.
    pub keyring: Option<Arc<Keyring>>,
    /// Set only in the copy that a pin holds.
    pub pinned_at: Option<StoreRevision>,
    /// The releases of `snapshot`, if there are any and the store takes part in them.
    pub steps: Option<Arc<RunningSteps>>,
    /// Set only in the copy that a view holds, which keeps the release groups of the unit of work that took it.
    pub request: Option<Arc<Request>>,
    /// Set only in the copy that a value watch reads, which must not move the start of other watches.
    pub skips_journal: bool,
    /// Whether the host may override a variable, and when to check that again.
    pub may_have_overrides: bool,
    check_overrides_at_ms: u64,
    /// Whether a keyring, a release or an override may replace a stored value, or a key may be reserved. The usual read
    /// tests only this.
    pub needs_checks: bool,
    /// The user id for which `source` has chosen its mirror.
    source_user: u32,
    watched_word: u64,
    check_at_ms: u64,
    required: Option<Required>,
}

impl State {
    fn with_required(&self, required: Option<Required>) -> Arc<State> {
        let mut state = State {
            required,
            ..self.clone()
        };
        // Reads from the server meet every bound, so they keep their time for retrying the mirror.
        if state.snapshot.is_some() {
            state.check_at_ms = 0;
        }
        Arc::new(state)
    }

    pub fn snapshot_position(&self) -> Option<StoreRevision> {
        self.snapshot.as_deref().map(position_of)
    }

    #[inline]
    pub fn is_valid_pin(&self) -> bool {
        self.pinned_at.is_some()
            && self
                .snapshot
                .as_ref()
                .is_none_or(|snapshot| !snapshot.is_withdrawn())
    }

    #[inline]
    pub fn is_newest(&self) -> bool {
        self.source.as_ref().is_none_or(|source| {
            coarse_now_ms() < self.check_at_ms
                && (self.snapshot.is_none() || source.watched_word() == Some(self.watched_word))
        })
    }
}

pub(super) struct Shared {
    pub client: Client,
    /// This and `has_keyring` are copied from the client's options, because every read needs them.
    pub first_layer: KeyPrefix,
    pub has_keyring: bool,
    /// See [`ReadOptions::keeps_wrappers`].
    pub keeps_wrappers: bool,
    pub release: ReleaseMode,
    /// `None` unless there are several layers.
    pub layered: Option<LayeredReads>,
    /// Without layers, the client for keys outside the prefix, once one was needed.
    unprefixed: ArcSwapOption<Client>,
    pub state: ArcSwap<State>,
    /// The newest revision that the program can have learned from this store.
    pub last_seen: ArcSwap<StoreRevision>,
    /// Boxed, to keep what every read needs close together.
    pub lookups: Box<LookupCache>,
    pub flags: Box<FlagCache>,
    /// All layers, or else the prefix. Writes use these.
    pub all_layers: Box<Layers>,
    pub journal: Arc<SharedJournal>,
    pub recent_reads: RecentReads,
    pub value_watches: ForkLocal<Arc<Hub>>,
    max_staleness: Option<Duration>,
    /// Declared last, so that the connection closes before an in-process member stops.
    _keep_alive: Box<dyn Send + Sync>,
}

impl Shared {
    pub fn new(client: Client, reads: ReadOptions, keep_alive: Box<dyn Send + Sync>) -> Result<Shared> {
        let mut state = State::default();
        if !reads.linearizable && !matches!(client.options().address, Address::Members(_)) {
            state.source = Some(Arc::new(new_source(&client)?));
            state.source_user = effective_user_id();
        }
        if state.source.is_none() && reads.release != ReleaseMode::Off {
            let message = cause!("only reads from the mirror take part in releases").hint(
                "use an agent (\"agent:\" before the members' address) without linearizable reads, or leave \
                 the option release off",
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let layers = reads.layers.filter(|layers| layers.prefixes().len() > 1);
        let only_prefix = || Layers::single(client.options().prefix.clone());
        Ok(Shared {
            all_layers: Box::new(layers.clone().unwrap_or_else(only_prefix)),
            first_layer: KeyPrefix::new(&client.options().prefix),
            layered: layers
                .map(|layers| LayeredReads::new(layers, &client))
                .transpose()?,
            has_keyring: client.options().keyring.is_some(),
            keeps_wrappers: reads.keeps_wrappers,
            unprefixed: ArcSwapOption::empty(),
            release: reads.release,
            client,
            state: ArcSwap::from_pointee(state),
            last_seen: ArcSwap::default(),
            lookups: Box::default(),
            flags: Box::default(),
            journal: Arc::default(),
            recent_reads: RecentReads::new(),
            value_watches: ForkLocal::new(),
            max_staleness: reads.max_staleness,
            _keep_alive: keep_alive,
        })
    }

    pub fn layers(&self) -> impl Iterator<Item = &KeyPrefix> {
        let later = self.layered.as_ref().map_or(&[][..], |layered| &layered.later);
        std::iter::once(&self.first_layer).chain(later)
    }

    /// Returns a key with the prefix of the layer that has this index.
    pub fn full_key(&self, layer: usize, key: &[u8]) -> Vec<u8> {
        let prefix = self.layers().nth(layer).expect("the index is that of a layer");
        [prefix.bytes(), key].concat()
    }

    #[inline]
    pub fn merges(&self) -> bool {
        (self.layered.as_ref()).is_some_and(|layered| layered.layers.merges())
    }

    /// Returns a state that was the newest at some moment during this call.
    pub fn newest(&self) -> Result<Arc<State>> {
        loop {
            let old = self.state.load_full();
            let source = match &old.source {
                Some(source) if !old.is_newest() => Source::clone(source),
                _ => return Ok(old),
            };
            let (new, freshness) = self.next_state(&old, source)?;
            if self.install(&old, &new) {
                if let Some(position) = new.snapshot_position() {
                    self.record_seen(position);
                }
                return freshness.map(|()| new);
            }
        }
    }

    /// Replaces `old` with `new`, unless another thread has advanced it first. Returns whether a read may use
    /// `new`, which is the case if later reads cannot see anything older.
    fn install(&self, old: &Arc<State>, new: &Arc<State>) -> bool {
        let has_old_source =
            |state: &State| state.source.as_ref().map(Arc::as_ptr) == old.source.as_ref().map(Arc::as_ptr);
        let found = self.state.rcu(|current| {
            if Arc::ptr_eq(current, old) {
                new.clone()
            } else if has_old_source(current) {
                // Only the bound has changed. If this discarded `new`, a thread that writes often would make
                // every read repeat the work, including the wait for a mirror that has stopped.
                new.with_required(current.required)
            } else {
                current.clone()
            }
        });
        has_old_source(&found)
            || new.snapshot_position().is_none_or(|ours| {
                found
                    .snapshot_position()
                    .is_some_and(|theirs| theirs.includes(ours))
            })
    }

    /// Returns the successor of `old`, and the result of checking it against the maximum staleness.
    fn next_state(&self, old: &State, mut source: Source) -> Result<(Arc<State>, Result<()>)> {
        let call_timeout = self.client.options().call_timeout;
        let timeout = match (&old.fallback_reason, source.snapshot()) {
            (Some(_), _) => call_timeout.min(RETRY_TIMEOUT),
            (None, Some(_)) => call_timeout.min(LAG_TIMEOUT),
            (None, None) => call_timeout,
        };
        let required = match old.required {
            Some(Required::Position(position)) => Some(position),
            Some(Required::ServerPosition) => Some(self.server_position()?),
            None => None,
        };

        let began = Instant::now();
        let mut new = State {
            source_user: old.source_user,
            ..State::default()
        };
        let mut freshness = Ok(());
        match follow(&mut source, required, timeout) {
            Ok(view) => {
                freshness = self.check_staleness(view.stale_ms);
                new.check_at_ms = if freshness.is_ok() { view.check_at_ms } else { 0 };
                new.watched_word = view.seen;
                new.snapshot = source.snapshot().cloned();
                if self.release != ReleaseMode::Off {
                    new.steps = RunningSteps::of(&source, &view).map(Arc::new);
                }
                new.serial = (new.snapshot.is_some()).then(|| NEXT_SERIAL.fetch_add(1, Ordering::Relaxed));
                new.keyring = self.client.keyring()?.and_then(|keyring| keyring.for_reading());
            }
            Err(error) if matches!(error.kind, ErrorKind::Canceled | ErrorKind::Unauthenticated) => {
                return Err(error);
            }
            Err(error) if source.snapshot().is_none() && began.elapsed() >= call_timeout => {
                return Err(error);
            }
            Err(error) => {
                // If the store was restored from a backup, the required revision may never come. The server's
                // revision includes every write that still exists.
                if required.is_some() {
                    new.required = Some(Required::Position(self.server_position()?));
                }
                new.fallback_reason = Some(error.message);
                new.check_at_ms = coarse_now_ms() + CHECK_EVERY_MS;
                // A process that has changed its user has another mirror, if it has a rule or a private agent.
                if effective_user_id() != old.source_user {
                    source = new_source(&self.client)?;
                    new.source_user = effective_user_id();
                }
            }
        }
        self.plan_checks(old, &mut new, &source);
        source.disconnect();
        new.source = Some(Arc::new(source));
        Ok((Arc::new(new), freshness))
    }

    /// Decides what the reads of a new state must check before they return a stored value.
    fn plan_checks(&self, old: &State, new: &mut State, source: &Source) {
        let now_ms = coarse_now_ms();
        (new.may_have_overrides, new.check_overrides_at_ms) = if now_ms < old.check_overrides_at_ms {
            (old.may_have_overrides, old.check_overrides_at_ms)
        } else {
            (source.may_have_overrides(), now_ms + CHECK_EVERY_MS / 2)
        };
        let prefix = self.first_layer.bytes();
        let reaches_reserved = RESERVED_PREFIX.starts_with(prefix) || prefix.starts_with(RESERVED_PREFIX);
        new.needs_checks = self.has_keyring
            || self.release != ReleaseMode::Off
            || new.may_have_overrides
            || reaches_reserved;
    }

    fn check_staleness(&self, stale_ms: u64) -> Result<()> {
        let age = Duration::from_millis(stale_ms);
        let Some(limit) = self.max_staleness.filter(|&limit| age > limit) else {
            return Ok(());
        };
        let age = match stale_ms {
            u64::MAX => "was never known to be current".to_owned(),
            _ => format!("was last known to be current {age:.1?} ago"),
        };
        let message =
            cause!("this host's copy of the configuration {age}, and the maximum staleness is {limit:.1?}")
                .hint("check the agent, or remove the limit to read the last known configuration");
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    /// Ensures that later reads include `position`. This does not block; the next read waits if necessary.
    pub fn require(&self, position: StoreRevision) {
        self.record_seen(position);
        if self.state.load().source.is_none() {
            return;
        }
        // The last snapshot cannot prove that the bound is met. Since it was taken, the store's data directory may
        // have been replaced by an older copy, which has the same cluster id.
        self.state.rcu(|old| {
            old.with_required(Some(match old.required {
                None => Required::Position(position),
                Some(Required::Position(pending)) if pending.includes(position) => return old.clone(),
                Some(Required::Position(pending)) if position.includes(pending) => {
                    Required::Position(position)
                }
                Some(_) => Required::ServerPosition,
            }))
        });
    }

    fn record_seen(&self, position: StoreRevision) {
        // Check first, because the cost of an update grows with the number of threads.
        if !self.last_seen.load().includes(position) {
            self.last_seen
                .rcu(|old| if old.includes(position) { **old } else { position });
        }
    }

    /// Returns the revision that reads of `state` see.
    pub fn position(&self, state: &State) -> Result<StoreRevision> {
        let known = state.pinned_at.or(state.snapshot_position());
        known.map_or_else(|| self.require_server_position(), Ok)
    }

    /// Returns the server's current revision, and ensures that later reads include it.
    pub fn require_server_position(&self) -> Result<StoreRevision> {
        self.server_position().inspect(|&position| self.require(position))
    }

    fn server_position(&self) -> Result<StoreRevision> {
        let position = self.client.store_revision()?;
        self.record_seen(position);
        Ok(position)
    }

    /// Requests the `range` of a key in a layer. The keys of the result are relative to that layer.
    pub fn server_range(
        &self,
        layer: &KeyPrefix,
        key: &[u8],
        range: impl FnOnce(&[u8]) -> Range,
    ) -> Result<RangeResult> {
        let found = if layer.bytes() == self.first_layer.bytes() {
            self.client.range(&range(key))?
        } else {
            let mut found = self
                .unprefixed_client()?
                .range(&range(&[layer.bytes(), key].concat()))?;
            for kv in &mut found.kvs {
                kv.key = kv.key.slice(layer.bytes().len()..);
            }
            found
        };
        // Reads must not move backwards when they return from the server to the mirror.
        self.require(StoreRevision {
            cluster_id: found.cluster_id,
            revision: found.revision,
        });
        Ok(found)
    }

    fn unprefixed_client(&self) -> Result<Client> {
        if let Some(layered) = &self.layered {
            return Ok(layered.client.clone());
        }
        if let Some(client) = self.unprefixed.load().as_deref() {
            return Ok(client.clone());
        }
        let client = unprefixed(&self.client)?;
        self.unprefixed.store(Some(Arc::new(client.clone())));
        Ok(client)
    }
}

/// Returns a client with the same options, but without a prefix. It connects at its first call.
pub(super) fn unprefixed(client: &Client) -> Result<Client> {
    let options = Options {
        prefix: Vec::new(),
        ..client.options().clone()
    };
    Client::new(options, client.mode())
}

pub(super) fn new_source(client: &Client) -> Result<Source> {
    let options = Options {
        keyring: None,
        ..client.options().clone()
    };
    Source::with_options(options, client.mode())
}

/// Moves `source` to the newest snapshot. Fails if that is unreadable or does not include `required` in time.
fn follow(source: &mut Source, required: Option<StoreRevision>, timeout: Duration) -> Result<View> {
    if required.is_some() {
        source.reopen_if_replaced()?;
    }
    let mut view = source.advance(coarse_now_ms(), MinRevision::default(), timeout)?;
    if let Some(StoreRevision { cluster_id, revision }) = required {
        // Cluster ids have no order, so no snapshot of another store meets the bound.
        while view.revision < revision || (cluster_id != 0 && view.cluster_id != cluster_id) {
            let at_least = MinRevision {
                revision,
                cluster_id,
                replaced_cluster_id: if view.cluster_id == cluster_id {
                    0
                } else {
                    view.cluster_id
                },
            };
            view = source.advance(coarse_now_ms(), at_least, timeout)?;
        }
    }
    source.check_readable()?;
    Ok(view)
}
