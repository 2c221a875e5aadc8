//! Keeps the newest [`Table`] of the service instances in one data centre.
//!
//! The table of this data centre comes from the host's mirror. That of another one comes from the members of its
//! cluster. A catalogue follows its source only after the first request for a table, so a host that is never asked pays
//! nothing. It keeps the last table while the source is unreachable.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::services::PREFIX;
use cfgstore_client::{ChangeKind, Client, Range, WatchOptions};
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::{Entry, ReadError, Reader};
use futures_util::FutureExt;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::settings::Mirror;
use crate::table::Table;

/// How long a request waits for the first attempt to load a table.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const KEYS_PER_PAGE: u32 = 1_000;

/// The value and revisions of one key that was read from another data centre.
struct RemoteKey {
    value: Bytes,
    create_revision: i64,
    mod_revision: i64,
}

/// The instances of one data centre.
pub struct Catalogue {
    name: String,
    /// The newest table, or why none has ever been loaded. `None` until the first attempt to load one has ended.
    state: watch::Sender<Option<Result<Arc<Table>, String>>>,
    /// Starts the task that follows the source.
    first_request: Notify,
    /// The open mirror, and the value of its word when the table was read. That value is
    /// `u64::MAX` before the first read.
    reader: Mutex<Option<(Reader, u64)>>,
}

impl Catalogue {
    pub(crate) fn new(name: &str) -> Catalogue {
        Catalogue {
            name: name.to_owned(),
            state: watch::Sender::new(None),
            first_request: Notify::new(),
            reader: Mutex::default(),
        }
    }

    /// Returns the name of the data centre.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the newest table, which shows every write of this host. Fails only if there has never been one.
    pub async fn table(&self) -> Result<Arc<Table>, Status> {
        self.refresh_from_mirror();
        if self.state.borrow().is_none() {
            self.first_request.notify_one();
            let mut states = self.state.subscribe();
            let _ = timeout(FIRST_LOAD_TIMEOUT, states.wait_for(Option::is_some).map(drop)).await;
        }

        let state = self.state.borrow().clone();
        let table = state.unwrap_or_else(|| Err("it does not respond".to_owned()));
        table.map_err(|reason| {
            Status::unavailable(format!(
                "the services of data centre {} are not known: {reason}",
                self.name
            ))
        })
    }

    /// Waits until there is a newer table than `seen`.
    pub async fn changed(&self, seen: &Table) {
        let mut states = self.state.subscribe();
        let _ = states
            .wait_for(|state| matches!(state, Some(Ok(table)) if !std::ptr::eq(&**table, seen)))
            .await;
    }

    fn update_table(&self, cluster_id: u64, revision: i64, entries: &[Entry<'_>]) {
        let old = self.state.borrow().clone().and_then(Result::ok);
        if let Some(table) = Table::updated(old.as_deref(), cluster_id, revision, entries) {
            self.state.send_replace(Some(Ok(Arc::new(table))));
        }
    }

    /// Records why no table can be loaded. A table from before stays in use.
    fn record_failure(&self, reason: String) {
        if !matches!(*self.state.borrow(), Some(Ok(_))) {
            self.state.send_replace(Some(Err(reason)));
        }
    }

    /// Updates the table if the mirror has changed.
    fn refresh_from_mirror(&self) {
        let mut reader = self.reader.lock().ignore_poison();
        let Some((reader, seen)) = reader.as_mut() else {
            return;
        };
        let word = reader.watch();
        if word == *seen {
            return;
        }

        let mut read = || {
            let snapshot = reader.snapshot()?;
            let entries = snapshot
                .iter_prefix(PREFIX.as_bytes())
                .collect::<Result<Vec<_>, _>>()?;
            self.update_table(snapshot.cluster_id(), snapshot.revision(), &entries);
            Ok::<_, ReadError>(())
        };
        match read() {
            Ok(()) => *seen = word,
            Err(ReadError::NotPublished { .. }) => {
                self.record_failure("this host has no copy of the store yet".to_owned())
            }
            Err(error) => self.record_failure(error.to_string()),
        }
    }

    /// Keeps the table current from the host's mirror, once somebody has asked for it. It never returns.
    pub(crate) async fn follow_mirror(&self, mirror: &dyn Mirror) {
        self.first_request.notified().await;
        loop {
            // Subscribe before the read, so that no publication is missed in between.
            let published = mirror.published();
            let is_usable = |(reader, _): &(Reader, u64)| reader.is_current(reader.dir());
            let has_usable_reader = self.reader.lock().ignore_poison().as_ref().is_some_and(is_usable);
            if !has_usable_reader {
                match mirror.open().await {
                    Ok(reader) => *self.reader.lock().ignore_poison() = Some((reader, u64::MAX)),
                    Err(status) => self.record_failure(status.message().to_owned()),
                }
            }
            self.refresh_from_mirror();
            // Wait for the mirror's next publication, but not so long that a broken mirror is never opened again.
            let _ = timeout(RETRY_DELAY, published).await;
            // Every write of any key is a publication, and each costs a pass over the instances. The pause bounds that.
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Keeps the table current from the members of another data centre, once somebody has asked for it. It never
    /// returns.
    pub(crate) async fn follow_members(&self, client: &Client) {
        self.first_request.notified().await;
        let mut last_logged_kind = None;
        loop {
            let Err(error) = self.load_and_watch(client).await;
            let previous_kind = last_logged_kind.replace(error.kind);
            if previous_kind != Some(error.kind) {
                tracing::warn!(datacenter = self.name, %error, "the services of another data centre cannot be read");
            }
            self.record_failure(error.message);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Loads all instances from the members, and follows their changes until that fails.
    async fn load_and_watch(&self, client: &Client) -> cfgstore_client::Result<std::convert::Infallible> {
        // Read all pages at the revision of the first.
        let first = Range::prefix(PREFIX).limit(KEYS_PER_PAGE);
        let mut page = client.range(&first).await?;
        let cluster_id = page.cluster_id;
        let mut revision = page.revision;
        let mut keys = BTreeMap::new();
        loop {
            let rest = match page.kvs.last() {
                Some(last) if page.more => Some(first.clone().after(&last.key)),
                _ => None,
            };
            for kv in page.kvs {
                let remote = RemoteKey {
                    value: kv.value,
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                };
                keys.insert(kv.key, remote);
            }
            let Some(rest) = rest else { break };
            page = client.range(&rest.revision(revision)).await?;
        }

        let options = WatchOptions::prefix(PREFIX)
            .from_revision(revision + 1)
            .of_cluster(cluster_id);
        let mut watch = client.watch(options)?;
        loop {
            let entries = keys.iter().map(|(key, remote)| Entry {
                key,
                value: &remote.value,
                create_revision: remote.create_revision,
                mod_revision: remote.mod_revision,
                version: 0,
            });
            self.update_table(cluster_id, revision, &Vec::from_iter(entries));

            // Wait for a change, and apply all others that have arrived, before the next table is built.
            let mut next = Some(watch.next().await);
            while let Some(batch) = next.transpose()? {
                revision = batch.revision;
                for change in batch.changes {
                    match change.kind {
                        ChangeKind::Put => {
                            let remote = RemoteKey {
                                value: change.value,
                                create_revision: change.create_revision,
                                mod_revision: revision,
                            };
                            keys.insert(change.key, remote)
                        }
                        ChangeKind::Delete => keys.remove(&change.key),
                    };
                }
                next = watch.next().now_or_never();
            }
        }
    }
}
