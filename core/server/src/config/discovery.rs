//! etcd's v3 discovery: the initial members of a new cluster find each other through another cfgstore or
//! etcd.
//!
//! The registry is stored under `/_etcd/registry/<token>/`. The key `_config/size` holds the number of
//! members, and each member writes its name and peer URLs to `members/<id>`. The members that register first
//! form the cluster.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Client, KeyValue, Options, PutOptions, Range, WatchOptions};
use cfgstore_replica::{Discovery, InitialMember, initial_cluster};
use futures_util::FutureExt;
use thiserror::Error;

const REGISTRY: &str = "/_etcd/registry";
const SIZE: &str = "/_config/size";
const MEMBERS: &str = "/members/";
/// Delay before retrying after the discovery store failed.
const PAUSE: Duration = Duration::from_secs(1);

/// One member's connection to the registry of its cluster.
struct Registry {
    client: Client,
    /// This member's registration: `name=url` for each of its URLs, separated by commas.
    own: String,
}

#[derive(Debug, Error)]
enum Failure {
    /// The discovery store returned an error, which may be temporary.
    #[error(transparent)]
    Store(#[from] cfgstore_client::Error),
    #[error("{0}")]
    Refused(String),
}

/// Returns the procedure by which member `name` finds the others at its first start.
///
/// # Errors
/// Fails if the options are invalid.
pub fn cluster_discovery(
    options: Options,
    token: String,
    name: &str,
    peer_urls: &[String],
) -> cfgstore_client::Result<Discovery> {
    let client = Client::new(Options {
        prefix: format!("{REGISTRY}/{token}").into_bytes(),
        ..options
    })?;
    let own: Vec<String> = peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    let registry = Arc::new(Registry {
        client,
        own: own.join(","),
    });
    Ok(Discovery::new(token, move |member_id| {
        let registry = registry.clone();
        async move { registry.find(member_id).await }.boxed()
    }))
}

impl Registry {
    /// Registers this member, and waits for the others, however long they take.
    async fn find(&self, member_id: u64) -> Result<Vec<InitialMember>, String> {
        let key = format!("{MEMBERS}{member_id:x}");
        loop {
            match self.register(&key).await {
                Ok(members) => return Ok(members),
                Err(Failure::Store(error)) if error.kind.retryable() => {
                    tracing::warn!(%error, "the store of --discovery-endpoints does not answer; it will be retried");
                    tokio::time::sleep(PAUSE).await;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    async fn register(&self, key: &str) -> Result<Vec<InitialMember>, Failure> {
        let size = self.size().await?;
        // Do not register with a cluster that is already complete.
        let registered = self.client.range(&Range::prefix(MEMBERS)).await?;
        first_members(registered.kvs, size, key)?;
        self.client
            .put(key, self.own.clone(), &PutOptions::default())
            .await?;
        loop {
            let registered = self.client.range(&Range::prefix(MEMBERS)).await?;
            let found = registered.kvs.len();
            if let Some(members) = first_members(registered.kvs, size, key)? {
                return Ok(members);
            }
            tracing::info!(found, size, "waiting for the other members of the new cluster");
            let next = WatchOptions::prefix(MEMBERS).from_revision(registered.revision + 1);
            if let Err(error) = self.client.watch(next)?.next().await {
                tracing::debug!(%error, "the watch for other members ended; they are listed again");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn size(&self) -> Result<usize, Failure> {
        let refuse = |what: &str| {
            let key = String::from_utf8_lossy(&self.client.options().prefix) + SIZE;
            Failure::Refused(format!(
                "the key {key} of the discovery store {what}: put the number of members there before they start"
            ))
        };
        let size = self
            .client
            .get(SIZE)
            .await?
            .ok_or_else(|| refuse("does not exist"))?;
        let size = std::str::from_utf8(&size.value)
            .ok()
            .and_then(|size| size.trim().parse().ok());
        size.filter(|size| *size > 0)
            .ok_or_else(|| refuse("is not a positive number"))
    }
}

/// Returns the initial members once enough have registered. Fails if the cluster is complete without the
/// member that `key` identifies.
fn first_members(
    mut registered: Vec<KeyValue>,
    size: usize,
    key: &str,
) -> Result<Option<Vec<InitialMember>>, Failure> {
    registered.sort_by_key(|member| member.create_revision);
    let position = registered.iter().position(|member| member.key == key.as_bytes());
    if position.unwrap_or(registered.len()) >= size {
        return Err(Failure::Refused(format!(
            "the new cluster has its {size} members already: use another --discovery-token for another cluster, or add this member with \
             `cfgctl member add` and start it with --initial-cluster-state=existing"
        )));
    }
    if registered.len() < size {
        return Ok(None);
    }
    let values = registered[..size]
        .iter()
        .map(|member| String::from_utf8_lossy(&member.value));
    let list = values.collect::<Vec<_>>().join(",");
    let members = initial_cluster::parse(&list)
        .map_err(|reason| Failure::Refused(format!("the list of members in the discovery store {reason}")))?;
    Ok(Some(members))
}
