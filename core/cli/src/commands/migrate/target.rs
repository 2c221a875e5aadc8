//! Writes to the target in batches.

use std::collections::HashSet;

use bytes::Bytes;
use cfgstore_client::{Client, Txn};

use crate::failure::Failure;
use crate::retry;

/// Batches stay below the servers' default limits of 128 operations and 1.5 MiB.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 512 << 10;

/// Collects changes and writes them in batches.
pub struct Writer {
    client: Client,
    dry_run: bool,
    batch: Txn,
    keys: HashSet<Bytes>,
    bytes: usize,
}

impl Writer {
    pub fn new(client: Client, dry_run: bool) -> Writer {
        Writer {
            client,
            dry_run,
            batch: Txn::new(),
            keys: HashSet::new(),
            bytes: 0,
        }
    }

    pub async fn put(&mut self, key: Bytes, value: Bytes, lease: i64) -> Result<(), Failure> {
        self.reserve(&key, key.len() + value.len()).await?;
        self.batch = std::mem::take(&mut self.batch).put_with_lease(key, value, lease);
        Ok(())
    }

    pub async fn delete(&mut self, key: Bytes) -> Result<(), Failure> {
        self.reserve(&key, key.len()).await?;
        self.batch = std::mem::take(&mut self.batch).delete(key);
        Ok(())
    }

    /// Flushes the batch if it is full or already has `key`, because a transaction can change a key only
    /// once.
    async fn reserve(&mut self, key: &Bytes, bytes: usize) -> Result<(), Failure> {
        let is_full = self.keys.len() >= BATCH_KEYS || self.bytes + bytes > BATCH_BYTES;
        if is_full || self.keys.contains(key) {
            self.flush().await?;
        }
        self.keys.insert(key.clone());
        self.bytes += bytes;
        Ok(())
    }

    /// Writes the current batch.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        self.keys.clear();
        self.bytes = 0;
        if batch.is_empty() || self.dry_run {
            return Ok(());
        }
        retry::idempotent(async || self.client.txn(batch.clone()).await).await?;
        Ok(())
    }
}
