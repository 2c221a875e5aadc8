//! Writes or proposes the plan of `cfgctl apply`, together with the records of its files.
//!
//! Records repeat their files, and so can make a request too large that would otherwise fit. They then follow in
//! further requests. If those fail, the next run finds that the keys equal their files, and stores the records.

use cfgstore_client::{Applied, ChangeSet, Client, Error, ErrorCode, ErrorKind, MAX_COMMENT_BYTES};
use cfgstore_proto::cfgstore::v1::AppliedFile;

use super::merge::Merged;
use super::plan::ApplyPlan;
use super::record::{THIS_REVISION, whole_value_at};
use super::wording::{ApplyError, request_too_large};
use crate::arguments::Apply;
use crate::failure::Failure;

/// A plan with all that its write needs.
pub struct Commit<'a> {
    pub client: &'a Client,
    pub arguments: &'a Apply,
    pub plan: &'a ApplyPlan<'a>,
    pub merged: &'a Merged,
    /// The revision at which the keys were read.
    pub read_revision: i64,
}

impl Commit<'_> {
    /// Writes the plan unless an affected key has changed since it was read, and returns the revision. In a dry run,
    /// the server only validates it.
    pub async fn write(&self) -> Result<i64, Failure> {
        let Commit {
            client,
            arguments,
            plan,
            ..
        } = *self;
        let request = plan.request(arguments, self.comment(), self.read_revision);
        let records = if arguments.dry_run { &[] } else { self.records() };
        let mut applied = client.apply_files(&request, records.to_vec()).await;
        if !records.is_empty() && applied.as_ref().is_err_and(is_too_large) {
            applied = client.apply(&request).await;
            if let Ok(Applied { revision, .. }) = applied {
                self.store_records(records.to_vec(), revision).await?;
            }
        }

        match applied {
            Ok(applied) => Ok(applied.revision),
            // etcd does not support the call, and has no dry run.
            Err(error) if error.kind == ErrorKind::Unsupported && arguments.dry_run => Ok(self.read_revision),
            Err(error) if error.kind == ErrorKind::Unsupported => self.write_to_etcd().await,
            Err(error) if is_too_large(&error) => {
                Err(request_too_large(&request, plan.largest_file(), error))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Proposes the plan. The records of its keys count only once it is published.
    pub async fn propose(&self) -> Result<ChangeSet, Error> {
        let (txn, description) = (self.plan.txn(), self.comment());
        let changed = self
            .records()
            .iter()
            .filter(|record| self.plan.changes_key(&record.key));
        let mut records = Vec::from_iter(changed.cloned());
        let mut proposed = self
            .client
            .propose_files(&txn, records.clone(), &description)
            .await;
        // No request can follow the publication, so the records become references to it instead.
        if proposed.as_ref().is_err_and(is_too_large) {
            for record in &mut records {
                if !record.is_deleted && self.merged.exact_keys.contains(&record.key) {
                    record.content = None;
                    record.secrets = vec![whole_value_at(THIS_REVISION)];
                }
            }
            proposed = self.client.propose_files(&txn, records, &description).await;
        }
        proposed
    }

    /// Stores the records of the keys that the plan leaves as they are. They hold whatever becomes of the plan.
    pub async fn record_unchanged_keys(&self) -> Result<(), Error> {
        let unchanged = self
            .records()
            .iter()
            .filter(|record| !self.plan.changes_key(&record.key));
        match self
            .store_records(unchanged.cloned().collect(), self.read_revision)
            .await
        {
            // A run that has nothing to write needs no permission to write.
            Err(error) if error.kind == ErrorKind::Denied => Ok(()),
            stored => stored,
        }
    }

    /// Stores records of the keys as they are at `revision`, in as many requests as they need.
    async fn store_records(&self, mut records: Vec<AppliedFile>, revision: i64) -> Result<(), Error> {
        for secret in records.iter_mut().flat_map(|record| &mut record.secrets) {
            if secret.revision == THIS_REVISION {
                secret.revision = revision;
            }
        }
        let request = cfgstore_client::Apply {
            if_unchanged_since: revision,
            ..Default::default()
        };

        let mut batches = vec![records];
        while let Some(mut batch) = batches.pop() {
            if batch.is_empty() {
                continue;
            }
            match self.client.apply_files(&request, batch.clone()).await {
                Err(error) if is_too_large(&error) && batch.len() > 1 => {
                    batches.push(batch.split_off(batch.len() / 2));
                    batches.push(batch);
                }
                // The value has only just fitted into a request. Its record says that the file is unknown.
                Err(error) if is_too_large(&error) && batch[0].content.is_some() => {
                    batch[0].content = None;
                    batch[0].secrets.clear();
                    batches.push(batch);
                }
                stored => drop(stored?),
            }
        }
        Ok(())
    }

    fn records(&self) -> &[AppliedFile] {
        self.merged.records.as_deref().unwrap_or_default()
    }

    /// Returns the user's comment. Without records, it gets the mark by which a later run finds the write.
    fn comment(&self) -> String {
        let comment = &self.arguments.intent.comment;
        let mut puts = self.plan.changes.iter().filter(|change| change.after.is_some());
        let is_exact = puts.all(|change| self.merged.exact_keys.contains(&change.key));
        let marked = format!("{comment} {}", self.merged.directory.mark());
        if self.merged.records.is_none() && is_exact && marked.len() <= MAX_COMMENT_BYTES {
            return marked;
        }
        comment.clone()
    }

    /// etcd has no apply, so the plan must fit in one transaction.
    async fn write_to_etcd(&self) -> Result<i64, Failure> {
        match self.client.txn(self.plan.txn()).await {
            Ok(outcome) => Ok(outcome.revision),
            Err(error) if error.kind == ErrorKind::TooLarge => Err(ApplyError::TooLargeForEtcd {
                key_count: self.plan.changes.len(),
                error,
            }
            .into()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns whether the server refused a request for its bytes or for its number of entries.
fn is_too_large(error: &Error) -> bool {
    error.kind == ErrorKind::TooLarge || error.code == Some(ErrorCode::TooManyChanges)
}
