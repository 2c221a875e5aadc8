//! Where the variables of a cached request come from.

use std::cell::Cell;
use std::rc::{Rc, Weak};

use cfgstore_client::environment::Name;
use cfgstore_config_cache::remove_canaries;
use cfgstore_links::Link;
use cfgstore_local::environment::digest;

use crate::env::facts;
use crate::failure::Result;
use crate::read::Store;

pub struct Origin {
    pub store: Weak<Store>,
    pub name: Name,
    pub cluster_id: u64,
    pub revision: i64,
    /// A number that changes with the published variables.
    pub published: u64,
    may_have_canaries: Cell<bool>,
}

impl Origin {
    #[cold]
    pub fn new(store: &Rc<Store>, name: &Name, link: &Link) -> Result<Option<Origin>> {
        // A shell's variables outrank the stored ones, so each command could need another cache.
        if !link.caches_config() || facts::has_shell() {
            return Ok(None);
        }
        let snapshot = store.snapshot()?;
        Ok(Some(Origin {
            store: Rc::downgrade(store),
            name: name.clone(),
            cluster_id: snapshot.cluster_id(),
            revision: snapshot.revision(),
            published: digest(&snapshot, &name.folder(), false)?,
            may_have_canaries: Cell::new(true),
        }))
    }

    /// A withdrawal changes no published value, so no new build would delete the canary's record.
    pub fn follow_releases(&self, has_release: bool) {
        if self.may_have_canaries.replace(has_release) && !has_release {
            remove_canaries(self.cluster_id, self.name.as_str());
        }
    }
}
