//! The store through which value watches read. It is separate from the script's, so they never move the revision at
//! which a request reads.

use std::rc::{Rc, Weak};
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::blocking::{Client, Mode};
use cfgstore_local::{ReadOptions, Store};

use super::Scope;
use crate::failure::Result;
use crate::module::globals;

/// All open value watches with the same settings share one of these, and with it their connection.
pub struct ValueWatchStore {
    pub store: Store,
    reads: ReadOptions,
}

impl ValueWatchStore {
    pub fn of(scope: &Scope, call_timeout: Duration) -> Result<Rc<ValueWatchStore>> {
        let settings = &globals().settings;
        let stale_after = settings.stale_after.get();
        let reads = ReadOptions {
            linearizable: false,
            max_staleness: (settings.throw_on_stale.get() && !stale_after.is_zero()).then_some(stale_after),
            layers: Some(scope.layers.clone()),
            release: globals().unit.release_mode(),
            keeps_wrappers: scope.store.keeps_wrappers,
        };

        let mut open = scope.store.value_watch_stores.borrow_mut();
        open.retain(|store| store.strong_count() > 0);
        let has_same_settings = |other: &Rc<ValueWatchStore>| {
            other.reads == reads && other.store.client().options().call_timeout == call_timeout
        };
        if let Some(shared) = open.iter().filter_map(Weak::upgrade).find(has_same_settings) {
            return Ok(shared);
        }

        let options = Options {
            prefix: scope.prefix().to_vec(),
            call_timeout,
            ..scope.store.source().options().clone()
        };
        let store = Store::new(Client::new(options, Mode::NoThread)?, reads.clone(), ())?;
        let created = Rc::new(ValueWatchStore { store, reads });
        open.push(Rc::downgrade(&created));
        Ok(created)
    }
}
