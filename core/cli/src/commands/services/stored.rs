//! Reads the instances of services from their keys in the store. Unlike a registration, this needs no agent on this
//! host.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::browse::ListKeysRequest;
use cfgstore_client::services::{Health, Instance, PREFIX, Query, check_name, prefix_of};
use cfgstore_client::{Client, ErrorKind, KeyValue, Range, Result, Watch, WatchOptions};
use serde::Serialize;

/// A service, with the number of its instances in each state.
#[derive(Default, Serialize)]
pub struct ServiceSummary {
    pub name: String,
    pub passing: usize,
    pub warning: usize,
    pub critical: usize,
    pub tags: BTreeSet<String>,
}

/// Returns the services that the caller may read, by name.
pub async fn summarize_services(client: &Client) -> Result<Vec<ServiceSummary>> {
    let mut services = BTreeMap::<String, ServiceSummary>::new();
    for kv in read_permitted_keys(client).await? {
        let Some(instance) = Instance::read(&kv.key, &kv.value) else {
            continue;
        };
        let summary = services
            .entry(instance.service.to_ascii_lowercase())
            .or_insert_with(|| ServiceSummary {
                name: instance.service,
                ..ServiceSummary::default()
            });
        match instance.status {
            Health::Passing => summary.passing += 1,
            Health::Warning => summary.warning += 1,
            Health::Critical => summary.critical += 1,
        }
        summary.tags.extend(instance.tags);
    }
    Ok(services.into_values().collect())
}

/// Returns the keys of all instances that the caller may read. Reading a range fails unless all of it is readable,
/// whereas a listing just omits the forbidden keys. So where a range is refused, this lists that folder and descends
/// into it.
async fn read_permitted_keys(client: &Client) -> Result<Vec<KeyValue>> {
    let mut kvs = Vec::new();
    let mut prefixes = vec![Bytes::from(PREFIX)];
    while let Some(prefix) = prefixes.pop() {
        match client.range(&Range::prefix(&prefix)).await {
            Err(error) if error.kind == ErrorKind::Denied => {}
            found => {
                kvs.extend(found?.kvs);
                continue;
            }
        }

        // The range was denied, so list the readable keys and subfolders of this folder.
        let mut request = ListKeysRequest {
            prefix,
            ..ListKeysRequest::default()
        };
        loop {
            let with_sizes = false;
            let page = client.list_keys(&request, with_sizes).await?;
            for entry in page.entries {
                // An entry without a count of keys is a key itself, and any other is a folder.
                match entry.key_count {
                    0 => kvs.extend(client.range(&Range::key(&entry.name)).await?.kvs),
                    _ => prefixes.push(entry.name),
                }
            }
            request.cursor = page.cursor;
            if request.cursor.is_empty() {
                break;
            }
        }
    }
    Ok(kvs)
}

/// The instances of one service at one revision.
pub struct ServiceInstances {
    name: String,
    instances: BTreeMap<Bytes, Instance>,
    /// A watch of the changes after that revision. It connects only when it is first used.
    changes: Watch,
}

impl ServiceInstances {
    pub async fn read(client: &Client, name: &str) -> Result<ServiceInstances> {
        check_name("the name of a service", name)?;
        let prefix = prefix_of(name);
        let found = client.range(&Range::prefix(&prefix)).await?;
        let later = WatchOptions::prefix(&prefix).from_revision(found.revision + 1);
        let read = |kv: KeyValue| Instance::read(&kv.key, &kv.value).map(|instance| (kv.key, instance));
        Ok(ServiceInstances {
            name: name.to_owned(),
            changes: client.watch(later.of_cluster(found.cluster_id))?,
            instances: found.kvs.into_iter().filter_map(read).collect(),
        })
    }

    pub fn matching(&self, query: &Query) -> Vec<Instance> {
        let wanted = self.instances.values().filter(|instance| query.matches(instance));
        wanted.cloned().collect()
    }

    /// Waits for the next revision that changes a key of the service, and applies it. If the history has been compacted
    /// past that revision, it reads everything again.
    pub async fn apply_next_change(&mut self, client: &Client) -> Result<()> {
        match self.changes.next().await {
            Err(error) if error.kind == ErrorKind::Compacted => {
                *self = ServiceInstances::read(client, &self.name).await?
            }
            batch => {
                for change in batch?.changes {
                    // A deleted or unreadable value removes the instance.
                    match Instance::read(&change.key, &change.value) {
                        Some(instance) => self.instances.insert(change.key, instance),
                        None => self.instances.remove(&change.key),
                    };
                }
            }
        }
        Ok(())
    }
}
