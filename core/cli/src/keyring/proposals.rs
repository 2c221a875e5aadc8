//! The change sets that the rotation of a key has to respect, and those that it creates.

use bytes::Bytes;
use cfgstore_client::seal::key_id_of;
use cfgstore_client::{ChangeSetState, Client, ErrorKind, KeyValue, Result, Txn};

/// A change set stays well below the servers' default limit of 1.5 MiB, although it also keeps the old values.
const BATCH_BYTES: usize = 256 << 10;

/// A key that an open change set would change.
pub struct Pending {
    pub change_set: i64,
    pub key: Bytes,
    /// The id of the keyring's key that seals the proposed value.
    pub sealed_with: Option<String>,
}

/// Returns the pending changes below a prefix. The client must have no keyring.
pub async fn pending(client: &Client, prefix: &str) -> Result<Vec<Pending>> {
    let open = match client.change_sets(&[ChangeSetState::Open], 0).await {
        Err(error) if error.kind == ErrorKind::Unsupported => Vec::new(),
        listed => listed?,
    };
    let mut found = Vec::new();
    for set in open {
        let differences = client.change_set(set.id).await?.differences;
        let changes = differences.into_iter().map(|difference| difference.change);
        for change in changes.filter(|change| change.key.starts_with(prefix.as_bytes())) {
            found.push(Pending {
                change_set: set.id,
                // A slice would keep the whole response in memory.
                key: Bytes::copy_from_slice(&change.key),
                sealed_with: change.after.as_deref().and_then(key_id_of).map(str::to_owned),
            });
        }
    }
    Ok(found)
}

/// Collects the resealed values of protected keys in change sets.
#[derive(Default)]
pub struct Proposer {
    description: String,
    batch: Txn,
    size_bytes: usize,
    change_sets: Vec<i64>,
}

impl Proposer {
    pub fn new(description: String) -> Proposer {
        Proposer {
            description,
            ..Proposer::default()
        }
    }

    pub async fn add(&mut self, client: &Client, stored: &KeyValue, sealed: Bytes) -> Result<()> {
        let size_bytes = stored.key.len() + sealed.len();
        if self.size_bytes + size_bytes > BATCH_BYTES {
            self.flush(client).await?;
        }
        self.size_bytes += size_bytes;
        let batch = std::mem::take(&mut self.batch);
        self.batch = batch
            .if_revision(&stored.key, stored.mod_revision)
            .put(&stored.key, sealed);
        Ok(())
    }

    /// Returns the ids of all its change sets.
    pub async fn finish(mut self, client: &Client) -> Result<Vec<i64>> {
        self.flush(client).await?;
        Ok(self.change_sets)
    }

    async fn flush(&mut self, client: &Client) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.size_bytes = 0;
        if !batch.is_empty() {
            self.change_sets
                .push(client.propose(&batch, &self.description).await?.id);
        }
        Ok(())
    }
}
