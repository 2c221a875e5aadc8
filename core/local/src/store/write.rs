//! Writes and locks. Each of them reveals a revision that later reads must include.

use std::time::Duration;

use cfgstore_client::blocking;
use cfgstore_client::paths::Layers;
use cfgstore_client::{Assignment, Error, Fence, HistoryChange, HistoryQuery, Range, Result, StoreRevision};

use super::{CallerId, HeldLock, Store};
use crate::Writes;
use crate::variable::mark_past_wrappers;

impl Writes for Store {
    type Error = Error;

    fn layers(&self) -> &Layers {
        &self.shared.all_layers
    }

    fn call<T>(&self, request: impl FnOnce(&blocking::Client) -> Result<T>) -> Result<T> {
        request(self.client())
    }

    fn fence(&self) -> Result<Fence> {
        self.fence_of_write()
    }

    fn require(&self, revision: StoreRevision) {
        self.shared.require(revision);
        self.move_pin();
    }

    fn is_released(&self, key: &[u8]) -> bool {
        self.has_candidate(key)
    }

    fn drop_ended_releases(&self) {
        self.want_newest_releases();
    }

    fn catch_up(&self) -> Result<()> {
        if self.shared.state.load().source.is_some() {
            self.shared.require_server_position()?;
        }
        self.want_newest_releases();
        self.move_pin();
        Ok(())
    }
}

impl Store {
    /// Asks the server for the past changes of a name, or of a prefix.
    pub fn history(&self, query: &HistoryQuery) -> Result<Vec<HistoryChange>> {
        let mut changes = self
            .client()
            .run(async |client| client.history_by_name(0, query).await)?;
        if !self.shared.keeps_wrappers {
            for change in &mut changes {
                mark_past_wrappers(self.shared.first_layer.bytes(), change);
            }
        }
        Ok(changes)
    }

    /// Restores a range or a field to its state at `revision`. Returns the new revision, or the current one.
    pub fn rollback(&self, range: &Range, revision: i64, comment: &str) -> Result<i64> {
        let layers = Writes::layers(self);
        let request = async |client: cfgstore_client::Client| {
            client
                .rollback_by_name(layers, range, revision, false, comment)
                .await
        };
        Ok(self.write(true, request, |restored| restored.revision)?.revision)
    }

    /// See [`blocking::Share::rebalance`]. Later reads include everything that earlier owners of the parts wrote. The
    /// locks end with their worker, and not with the unit of work of this call.
    pub fn rebalance(&self, share: &blocking::Share, wait: Duration) -> Result<Vec<(i64, HeldLock)>> {
        let Assignment { parts, revision } = share.rebalance(wait)?;
        self.follow_others(revision);
        Ok(parts
            .into_iter()
            .map(|(part, lock)| (part, self.wrap(lock, CallerId::NOBODY, Vec::new())))
            .collect())
    }

    /// Makes a call that waits for other clients. Later reads include everything that was written before it
    /// returned.
    pub fn synced<T>(&self, call: impl FnOnce(&blocking::Client) -> Result<T>) -> Result<T> {
        let outcome = call(self.client())?;
        self.catch_up()?;
        Ok(outcome)
    }
}
