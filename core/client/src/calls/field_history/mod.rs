//! The history's calls for a name, which may be a key or a field such as `database.host`.
//!
//! The server keeps the history of keys. The client derives that of a field from the versions of its document, because
//! only the client can decrypt them.
//!
//! The prefix at the start of a name is never split. A range that selects a
//! prefix is never a field.

mod field;
mod resolve;
mod rollback;
mod wording;

pub use field::FieldHistory;
pub use rollback::FieldRollback;

use cfgstore_paths::Layers;

use crate::calls::apply::Applied;
use crate::calls::blame::Blame;
use crate::calls::difference::Diff;
use crate::calls::history::{HistoryChange, HistoryQuery};
use crate::client::Client;
use crate::data::kv::Range;
use crate::error::Result;

impl Client {
    /// Like [`Client::history`], for a name. Can also fail like [`Client::field_history`].
    pub async fn history_by_name(
        &self,
        prefix_len: usize,
        query: &HistoryQuery,
    ) -> Result<Vec<HistoryChange>> {
        match self.field_history(prefix_len, &query.range, &[]).await? {
            Some(field) => field.changes(query),
            None => self.history(query).await,
        }
    }

    /// Like [`Client::diff`], for a name. Can also fail like [`Client::field_history`].
    pub async fn diff_by_name(
        &self,
        prefix_len: usize,
        range: &Range,
        from: i64,
        to: Option<i64>,
    ) -> Result<Diff> {
        let revisions = Vec::from_iter([from].into_iter().chain(to));
        match self.field_history(prefix_len, range, &revisions).await? {
            Some(field) => field.diff(from, to).await,
            None => self.diff(range, from, to).await,
        }
    }

    /// Like [`Client::blame`], for a name. Can also fail like [`Client::field_history`].
    pub async fn blame_by_name(&self, prefix_len: usize, name: &[u8]) -> Result<Blame> {
        match self.field_history(prefix_len, &Range::key(name), &[]).await? {
            Some(field) => field.blame(),
            None => self.blame(name).await,
        }
    }

    /// Like [`Client::rollback`], for a name in the first of `layers`, which are as for [`Client::write_names`]. Can also
    /// fail like [`Client::field_history`].
    pub async fn rollback_by_name(
        &self,
        layers: &Layers,
        range: &Range,
        revision: i64,
        dry_run: bool,
        comment: &str,
    ) -> Result<Applied> {
        let prefix_len = layers.prefixes()[0]
            .len()
            .saturating_sub(self.options().prefix.len());
        let Some(field) = self.field_history(prefix_len, range, &[revision]).await? else {
            return self.rollback(range, revision, dry_run, comment).await;
        };
        field.check_hides_no_layer(layers, prefix_len, revision).await?;
        field.rollback(revision, dry_run, comment).await
    }
}
