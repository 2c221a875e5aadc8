//! The change sets (stored proposals) that matter when `cfgctl keys` replaces an encryption key of the keyring.
//!
//! An undecided change set may hold values that the old encryption key has sealed (encrypted), so that key is still
//! needed: [`list_pending_writes`] finds them. And a value below a protected prefix, where every write needs a review,
//! can be sealed again only through a new change set: [`ResealProposer`] creates those.

use bytes::Bytes;
use cfgstore_client::seal::{is_envelope, is_managed, key_id_of};
use cfgstore_client::{ChangeSetState, Client, ErrorKind, KeyValue, ProtectionRule, Result, Txn};

use crate::output::Output;
use crate::prefixes::protects;
use crate::steps::proposal::UNDECIDED_STATES;

/// The most bytes of keys and new values in one change set. A change set also keeps the old values, and must stay well
/// below the servers' default limit of 1.5 MiB.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// A key of the store that a change set will still write, because it is open, is being released gradually, or is
/// temporary and will restore the old value.
pub struct PendingWrite {
    pub change_set: i64,
    /// The advice on how to close the change set.
    pub remedy: &'static str,
    pub key: Bytes,
    /// The id of the encryption key of the value that will be written. It is `None` for a deletion, for plaintext, and
    /// for a secret that the server manages with its own keys.
    pub sealed_with: Option<String>,
}

/// Returns the pending changes below a prefix. The client must have no keyring.
pub async fn list_pending_writes(client: &Client, prefix: &str) -> Result<Vec<PendingWrite>> {
    let no_limit = 0;
    let mut open = match client.change_sets(UNDECIDED_STATES, no_limit).await {
        // etcd has no change sets.
        Err(error) if error.kind == ErrorKind::Unsupported => return Ok(Vec::new()),
        listed => listed?,
    };
    let scheduled = client.scheduled_change_sets().await?;
    open.extend(scheduled.into_iter().filter(|set| set.awaits_end));

    let mut found = Vec::new();
    for set in open {
        let differences = client.change_set(set.id).await?.differences;
        let changes = differences.into_iter().map(|difference| difference.change);
        for change in changes.filter(|change| change.key.starts_with(prefix.as_bytes())) {
            // At its end, a temporary change set writes the old value back.
            let next = if set.awaits_end {
                &change.before
            } else {
                &change.after
            };
            found.push(PendingWrite {
                change_set: set.id,
                remedy: match set.state {
                    ChangeSetState::Releasing => "wait until its release ends, or withdraw it",
                    ChangeSetState::Published => "wait for its end or revert it",
                    _ => "publish or discard it",
                },
                // A slice would keep the whole response in memory.
                key: Bytes::copy_from_slice(&change.key),
                sealed_with: next
                    .as_deref()
                    .filter(|value| !is_managed(value))
                    .and_then(key_id_of)
                    .map(str::to_owned),
            });
        }
    }
    Ok(found)
}

/// Collects the resealed values of protected keys in change sets.
#[derive(Default)]
pub struct ResealProposer {
    description: String,
    /// The rules of protection in the order of their prefixes, once the first value has arrived.
    rules: Vec<ProtectionRule>,
    batch: Batch,
    /// The ids of the change sets that have been proposed so far.
    change_sets: Vec<i64>,
}

/// The writes for the next change set.
#[derive(Default)]
struct Batch {
    txn: Txn,
    size_bytes: usize,
    /// The longest protected prefix of its keys. The reviewers of one rule may not see the keys of another.
    prefix: Option<Bytes>,
    /// Whether one of the old values is unencrypted, so that the change set would keep a copy of that plaintext.
    has_plaintext: bool,
}

impl ResealProposer {
    pub fn new(description: String) -> ResealProposer {
        ResealProposer {
            description,
            ..ResealProposer::default()
        }
    }

    /// Adds the write of a resealed value. The batch so far is proposed first if it is full, or belongs to another
    /// rule.
    pub async fn add(
        &mut self,
        client: &Client,
        stored: &KeyValue,
        sealed: Bytes,
        output: &mut Output,
    ) -> Result<()> {
        if self.rules.is_empty() {
            self.rules = client.protection().await?;
        }

        // The prefixes are sorted, so the last match is the longest.
        let prefix = self
            .rules
            .iter()
            .rfind(|rule| protects(rule, &stored.key))
            .map(|rule| rule.prefix.clone());
        let size_bytes = stored.key.len() + sealed.len();
        if prefix != self.batch.prefix || self.batch.size_bytes + size_bytes > MAX_BATCH_BYTES {
            self.flush(client, output).await?;
        }

        let batch = std::mem::take(&mut self.batch);
        self.batch = Batch {
            txn: batch
                .txn
                .if_revision(&stored.key, stored.mod_revision)
                .put(&stored.key, sealed),
            size_bytes: batch.size_bytes + size_bytes,
            prefix,
            has_plaintext: batch.has_plaintext || !is_envelope(&stored.value),
        };
        Ok(())
    }

    /// Proposes the last batch, and returns the ids of all change sets.
    pub async fn finish(mut self, client: &Client, output: &mut Output) -> Result<Vec<i64>> {
        self.flush(client, output).await?;
        Ok(self.change_sets)
    }

    async fn flush(&mut self, client: &Client, output: &mut Output) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        if batch.txn.is_empty() {
            return Ok(());
        }
        let id = client.propose(&batch.txn, &self.description).await?.id;
        self.change_sets.push(id);
        if batch.has_plaintext {
            output.warn(&format!(
                "change set {id} keeps the old plaintext; run `cfgctl change erase {id}` after its publication"
            ));
        }
        Ok(())
    }
}
