//! Reads keys from a server or a snapshot file.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, KeyValue, Range, WatchOptions};
use cfgstore_store::{Record, State, prefix_range_end};

use super::source_client;
use crate::arguments::{Connection, Migrate};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_written_only_by_server, selects};
use crate::print::restore::warn_if_unsealed;
use crate::progress::Progress;
use crate::steps::check::ok_unless_outage;
use crate::steps::local::{locate_own_store, read_master_keys};

/// Number of keys per request.
const PAGE_KEYS: u32 = 200;
/// Time to live of the probe lease in `is_same_cluster`, in case it cannot be revoked.
const PROBE_TTL: Duration = Duration::from_secs(30);

/// The source of a migration, fixed at one revision.
pub enum Source {
    Server {
        client: Client,
        /// Cluster id that `revision` refers to.
        cluster_id: u64,
        revision: i64,
        /// Number of keys with the prefix at that revision.
        key_count: i64,
    },
    File(Box<State>),
}

impl Source {
    pub async fn open(
        connection: &Connection,
        migrate: &Migrate,
        output: &Output,
    ) -> Result<Source, Failure> {
        let from = migrate.from.as_str();
        if from.contains("://") || from.starts_with("unix:") {
            let client = source_client(connection, migrate)?;
            let now = client
                .range(&Range::prefix(&migrate.prefix).keys_only().limit(1))
                .await?;
            return Ok(Source::Server {
                client,
                cluster_id: now.cluster_id,
                revision: now.revision,
                key_count: now.count,
            });
        }
        let keys = read_master_keys(connection, migrate.recovery_key.as_deref())?;
        let host = locate_own_store(connection).await;
        let progress = Progress::spinner(output, "Reading the snapshot");
        let skip_hash_check = false;
        let backup = cfgstore_backup::load(Path::new(from), skip_hash_check, &keys, host.as_ref())?;
        drop(progress);
        warn_if_unsealed(&backup);
        Ok(Source::File(Box::new(backup.loaded.store.state())))
    }

    /// Returns the environments whose variables may have the prefix.
    pub async fn environments(&self, prefix: &str) -> Result<Vec<Name>, Failure> {
        let mut all: Vec<Name> = match self {
            Source::File(state) => state.environments().cloned().collect(),
            Source::Server { client, .. } => {
                let listed = ok_unless_outage(client.environments().await)?.unwrap_or_default();
                listed.iter().filter_map(|it| it.name.parse().ok()).collect()
            }
        };
        all.retain(|it| {
            selects(prefix.as_bytes(), it.folder().as_bytes()) || prefix.starts_with(&it.folder())
        });
        Ok(all)
    }

    pub fn client(&self) -> Option<&Client> {
        match self {
            Source::Server { client, .. } => Some(client),
            Source::File(_) => None,
        }
    }

    /// Returns options for watching the changes after the copied revision.
    pub fn later_changes(&self, prefix: &str) -> WatchOptions {
        let cluster_id = match self {
            Source::Server { cluster_id, .. } => *cluster_id,
            Source::File(_) => 0,
        };
        WatchOptions::prefix(prefix)
            .from_revision(self.revision() + 1)
            .of_cluster(cluster_id)
    }

    /// Returns whether `target` belongs to the source cluster. Equal cluster ids do not prove this, because
    /// clusters started with the same settings have the same id. The check therefore grants a lease at the
    /// target and looks it up at the source.
    pub async fn is_same_cluster(&self, target: &Client) -> Result<bool, Failure> {
        let Source::Server {
            client, cluster_id, ..
        } = self
        else {
            return Ok(false);
        };
        if target.member_status().await?.cluster_id != *cluster_id {
            return Ok(false);
        }
        let (lease, _) = target.lease_grant_as(0, PROBE_TTL).await?;
        let found = client.lease_time(lease, false).await;
        target.lease_revoke(lease).await?;
        Ok(found?.is_some())
    }

    /// Returns the revision that is copied.
    pub fn revision(&self) -> i64 {
        match self {
            Source::Server { revision, .. } => *revision,
            Source::File(state) => state.revision(),
        }
    }

    /// Returns the number of keys to copy, if that is known without reading them.
    pub fn key_count(&self, prefix: &str) -> Option<u64> {
        match self {
            Source::Server { key_count, .. } => u64::try_from(*key_count).ok(),
            Source::File(state) => prefix.is_empty().then(|| state.key_count() as u64),
        }
    }

    pub fn pages(&self, prefix: &str) -> Pages {
        match self {
            Source::Server { client, revision, .. } => Pages::of(client.clone(), prefix, *revision),
            Source::File(state) => Pages::from_file((**state).clone(), prefix),
        }
    }
}

/// Reads the keys with a prefix in ascending order, in pages, at one revision.
pub struct Pages {
    from: Backend,
    prefix: Vec<u8>,
    page: VecDeque<KeyValue>,
    last: Option<bytes::Bytes>,
    ended: bool,
}

enum Backend {
    Server { client: Client, revision: i64 },
    File(Box<State>),
}

impl Pages {
    /// If `revision` is 0, the revision of the first page is used for all pages.
    pub fn of(client: Client, prefix: &str, revision: i64) -> Pages {
        Pages::new(Backend::Server { client, revision }, prefix)
    }

    fn from_file(state: State, prefix: &str) -> Pages {
        Pages::new(Backend::File(Box::new(state)), prefix)
    }

    fn new(from: Backend, prefix: &str) -> Pages {
        Pages {
            from,
            prefix: prefix.into(),
            page: VecDeque::new(),
            last: None,
            ended: false,
        }
    }

    pub async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        while self.page.is_empty() && !self.ended {
            let more = self.fetch().await?;
            self.ended = !more;
        }
        Ok(self.page.pop_front())
    }

    async fn fetch(&mut self) -> Result<bool, Failure> {
        let more = match &mut self.from {
            Backend::Server { client, revision } => {
                let mut range = Range::prefix(&self.prefix).revision(*revision).limit(PAGE_KEYS);
                if let Some(last) = &self.last {
                    range = range.after(last);
                }
                let found = client.range(&range).await?;
                if *revision == 0 {
                    *revision = found.revision;
                }
                self.page = found.kvs.into();
                found.more
            }
            Backend::File(state) => {
                let key = match &self.last {
                    Some(last) => [last, &b"\0"[..]].concat(),
                    None if self.prefix.is_empty() => b"\0".to_vec(),
                    None => self.prefix.clone(),
                };
                let range = cfgstore_store::Range {
                    key: key.into(),
                    range_end: if self.prefix.is_empty() {
                        "\0".into()
                    } else {
                        prefix_range_end(&self.prefix)
                    },
                    limit: PAGE_KEYS.into(),
                    ..cfgstore_store::Range::default()
                };
                let found = state
                    .range(&range)
                    .map_err(|error| Failure::new(&error.to_string()))?;
                self.page = found.records.iter().map(key_value).collect();
                found.more
            }
        };
        self.last = self.page.back().map(|last| last.key.clone());
        self.page
            .retain(|found| selects(&self.prefix, &found.key) && !is_written_only_by_server(&found.key));
        Ok(more)
    }
}

fn key_value(record: &Record) -> KeyValue {
    KeyValue {
        key: record.key_bytes(),
        value: record.value_bytes(),
        unopened: None,
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
        lease: record.lease(),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Command, Put, Store, Txn, TxnOp};

    use super::*;

    #[tokio::test]
    async fn a_backup_is_copied_without_the_servers_keys() {
        let mut store = Store::new();
        let reserved = (0..2 * PAGE_KEYS).map(|number| format!("/_cfgstore/protect/{number}"));
        let others = ["/A", "/_cfgstore/canary//a", "/_cfgstore/release/1", "/a"];
        for key in reserved.chain(others.map(String::from)) {
            let put = Put {
                key: key.into(),
                ..Put::default()
            };
            let txn = Txn {
                success: vec![TxnOp::Put(put)],
                ..Txn::default()
            };
            store
                .apply(0, &Caller::default(), &Command::ServerTxn(txn))
                .unwrap();
        }
        let (mut pages, mut keys) = (Pages::from_file(store.state(), ""), Vec::new());
        while let Some(found) = pages.next().await.ok().unwrap() {
            keys.push(found.key);
        }
        assert_eq!(keys, ["/A", "/a"]);
    }
}
