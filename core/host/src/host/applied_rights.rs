//! Notices when a member's users, roles or encryption keys differ from those that its mirrors have.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_store::{Auth, Record, State};

/// Every change of encryption keys or grants also writes this key, so that one lookup notices the change.
pub const VERSION_KEY: &str = "/_cfgstore/env/version";
/// How long a mirror holds back a secret whose data key it lacks. The limit keeps a member without the master key from
/// blocking the mirror forever.
pub const MAX_KEY_WAIT: Duration = Duration::from_secs(30);

/// The users, roles and keys that the mirror thread has given to the mirrors. The serving thread publishes only under
/// these same rights.
pub struct AppliedRights {
    auth: Arc<Auth>,
    keys: KeyChangeDetector,
}

impl AppliedRights {
    /// Notes the rights and keys of `state`.
    pub fn of(state: &State) -> AppliedRights {
        AppliedRights {
            auth: state.auth().clone(),
            keys: KeyChangeDetector::of(state),
        }
    }

    /// Returns whether these are the rights and keys of `state`. Any change of users or roles creates a new `Auth`, so
    /// comparing the pointers is enough.
    #[inline]
    pub fn matches(&self, state: &State) -> bool {
        Arc::ptr_eq(&self.auth, state.auth()) && self.keys.matches(state)
    }
}

/// The encryption keys and environments that were last seen in a store. Comparing them is cheap enough for every
/// revision.
#[derive(Default)]
pub struct KeyChangeDetector {
    /// The revision that last wrote [`VERSION_KEY`].
    version: Option<i64>,
    environments: Vec<Name>,
}

impl KeyChangeDetector {
    pub(crate) fn of(state: &State) -> KeyChangeDetector {
        let version = state.get(VERSION_KEY.as_bytes()).map(Record::mod_revision);
        KeyChangeDetector {
            version,
            environments: state.environments().cloned().collect(),
        }
    }

    /// Returns whether `state` has the keys and environments that were last seen.
    #[inline]
    pub fn matches(&self, state: &State) -> bool {
        let version = state.get(VERSION_KEY.as_bytes()).map(Record::mod_revision);
        version == self.version && state.environments().eq(&self.environments)
    }

    /// Returns whether `state` differs from what was last seen, and remembers it.
    pub fn has_changed(&mut self, state: &State) -> bool {
        let has_changed = !self.matches(state);
        if has_changed {
            *self = KeyChangeDetector::of(state);
        }
        has_changed
    }
}
