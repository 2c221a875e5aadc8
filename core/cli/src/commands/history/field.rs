//! The history's commands for a field, such as `/shop/db.host`.
//!
//! The keyring decrypts the field's document in order to find its changes. As for a key, no secret is printed.

use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::paths::sealed;
use cfgstore_client::{
    Blame, BlamedLeaf, Client, Diff, Error, ErrorKind, FieldHistory, HistoryChange, HistoryQuery,
    KeyDifference, Range, cause,
};
use cfgstore_documents::Value;

use super::compare::report_rollback;
use crate::arguments::Rollback;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::secrets::SEALED_PLACEHOLDER;
use crate::steps::check::{WriteCheck, find_temporary_sets};
use crate::steps::proposal;

/// A field, and a client with the keyring.
pub struct NamedField<'a> {
    client: &'a Client,
    history: FieldHistory,
    is_secret: bool,
}

impl<'a> NamedField<'a> {
    /// Returns `None` if the range names keys. `revisions` are those that the command is about.
    pub async fn find(
        client: &'a Client,
        range: &Range,
        revisions: &[i64],
    ) -> Result<Option<NamedField<'a>>, Failure> {
        let prefix_len = 0;
        let history = client.field_history(prefix_len, range, revisions).await?;
        Ok(history.map(|history| NamedField {
            client,
            is_secret: history.is_secret() || encrypts_key(client, history.document()),
            history,
        }))
    }

    fn masked(&self, value: Bytes) -> Bytes {
        if self.is_secret { SEALED_PLACEHOLDER } else { value }
    }

    fn masked_difference(&self, difference: KeyDifference) -> KeyDifference {
        KeyDifference {
            before: difference.before.map(|value| self.masked(value)),
            after: difference.after.map(|value| self.masked(value)),
            ..difference
        }
    }

    /// Fails if the field has no value now, and had none in the history.
    pub fn require_known(&self, name: &str) -> Result<(), Failure> {
        let any_change = HistoryQuery::of(Range::key(name));
        // Only a field that exists can be blamed.
        let is_absent = self
            .history
            .blame()
            .is_err_and(|error| error.kind == ErrorKind::NotFound);
        if is_absent && self.history.changes(&any_change)?.is_empty() {
            return Err(Failure::missing(cause!(
                "no field {name:?} is known, now or in the history"
            )));
        }
        Ok(())
    }

    pub fn changes(&self, query: &HistoryQuery) -> Result<Vec<HistoryChange>, Failure> {
        let mask = |change: HistoryChange| HistoryChange {
            value: self.masked(change.value),
            previous_value: change.previous_value.map(|value| self.masked(value)),
            ..change
        };
        Ok(self.history.changes(query)?.into_iter().map(mask).collect())
    }

    pub async fn diff(&self, from: i64, to: Option<i64>) -> Result<Diff, Failure> {
        let mut diff = self.history.diff(from, to).await?;
        diff.keys = diff
            .keys
            .into_iter()
            .map(|key| self.masked_difference(key))
            .collect();
        Ok(diff)
    }

    /// A secret counts as one value, because the names inside it are secret too.
    pub fn blame(&self) -> Result<Blame, Error> {
        let mut blame = self.history.blame()?;
        if self.is_secret {
            let newest_change = blame.leaves.iter().filter_map(|leaf| leaf.change).min();
            blame.leaves = vec![BlamedLeaf {
                path: String::new(),
                value: Value::Object(vec![(sealed::MEMBER.to_owned(), Value::Bool(true))]),
                change: newest_change,
            }];
        }
        Ok(blame)
    }

    pub async fn rollback(&self, arguments: &Rollback, output: &mut Output) -> Result<ExitCode, Failure> {
        let Rollback {
            keys,
            to,
            dry_run,
            intent,
        } = arguments;
        let plan = self.history.plan_rollback(*to).await?;
        if plan.txn.is_empty() {
            self.require_known(&keys.key)?;
        }
        let mut check = WriteCheck::of_txn(self.client, &plan.txn, intent.caution)?
            .with_argument(&keys.key)
            .undoing();
        check.is_dry_run = *dry_run;
        if !plan.txn.is_empty() {
            let document = Range::key(self.history.document());
            let is_copied = |change: &KeyDifference| change.key == self.history.document();
            check.temporary = find_temporary_sets(self.client, &document, *to, is_copied).await;
        }
        if intent.proposes {
            if plan.txn.is_empty() {
                return Err(Failure::invalid(format!(
                    "nothing differs from revision {to}, so nothing is proposed"
                )));
            }
            return proposal::propose(check, &plan.txn, &intent.comment, output).await;
        }

        let mut done = plan.preview.clone();
        if *dry_run {
            check.write(self.history.check_rollback(&plan)).await?;
        } else if !intent.caution.strict {
            done = check
                .write(self.history.rollback(*to, false, &intent.comment))
                .await?;
        } else if !plan.txn.is_empty() {
            // --strict writes only what it has checked.
            let txn = plan.txn.comment(&intent.comment);
            done.revision = check.write(self.client.txn(txn)).await?.revision;
        }

        done.changes = done
            .changes
            .into_iter()
            .map(|change| self.masked_difference(change))
            .collect();
        report_rollback(self.client, arguments, &done, output)
    }
}
