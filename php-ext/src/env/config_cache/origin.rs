//! Remembers where a request's variables come from: the host's live copy of the store (its *mirror*), or the copy that
//! the host has saved for an outage.
//!
//! If an application has the option `cache-config`, Laravel's configuration is cached in shared memory. The origin says
//! to which values such a cache belongs, and has the keys that encrypt it. An *environment* is the application's set of
//! variables in the store.

use std::cell::Cell;
use std::rc::{Rc, Weak};

use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;
use cfgstore_config_cache::remove_canary_records;
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_links::Link;
use cfgstore_local::environment::digest;

use crate::env::facts;
use crate::failure::Result;
use crate::read::Store;

/// The source of one set of variables.
pub struct Origin {
    key_source: KeySource,
    /// The environment.
    pub name: Name,
    pub cluster_id: u64,
    pub revision: i64,
    /// A number that changes with the published variables.
    pub published: u64,
    /// Whether caches may exist for a canary, which is a release that gives new values to only some requests.
    may_have_canaries: Cell<bool>,
}

/// The source of the environment's encryption keys.
enum KeySource {
    Mirror(Weak<Store>),
    Saved(Rc<DiskCopy>),
}

impl Origin {
    /// Returns whether this PHP caches the configuration under a link. A command does not: its shell's variables
    /// outrank the stored ones, so each command could need another cache.
    pub fn is_needed(link: &Link) -> bool {
        link.caches_config() && !facts::is_cli_or_cli_server()
    }

    #[cold]
    pub fn from_mirror(store: &Rc<Store>, name: &Name) -> Result<Origin> {
        let snapshot = store.snapshot()?;
        // Only the published values count, and not those that a running release proposes.
        let with_candidates = false;
        Ok(Origin {
            key_source: KeySource::Mirror(Rc::downgrade(store)),
            name: name.clone(),
            cluster_id: snapshot.cluster_id(),
            revision: snapshot.revision(),
            published: digest(&snapshot, &name.folder(), with_candidates)?,
            // Caches may be left from an earlier release, so the first request outside of a release cleans up.
            may_have_canaries: Cell::new(true),
        })
    }

    pub fn from_saved_copy(saved: &Rc<DiskCopy>, name: &Name) -> Origin {
        Origin {
            key_source: KeySource::Saved(saved.clone()),
            name: name.clone(),
            cluster_id: saved.cluster_id,
            revision: saved.revision,
            published: saved.digest,
            may_have_canaries: Cell::new(false),
        }
    }

    /// Returns the environment's encryption keys, or `None` if this process cannot get them.
    pub fn keys(&self) -> Option<Keyring> {
        match &self.key_source {
            KeySource::Mirror(store) => store.upgrade()?.source().environment_keyring(&self.name).ok()?,
            KeySource::Saved(saved) => saved.keyring(),
        }
    }

    /// Deletes the caches of canaries when their release has ended. `has_release` says whether one is running now. A
    /// new build would delete them too, but a withdrawn release changes no published value, and so causes no build.
    pub fn remove_finished_canaries(&self, has_release: bool) {
        let had_release = self.may_have_canaries.replace(has_release);
        if had_release && !has_release {
            remove_canary_records(self.cluster_id, self.name.as_str());
        }
    }
}
