//! Decides what the restore of a prefix writes.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use cfgstore_backup::Restore;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_client::environments::DeclareEnvironmentRequest;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, HistoryQuery, KeyDifference, KeyValue, Range};
use cfgstore_common::{listed, namespace::is_reserved, prefix_range_end, redacted::is_placeholder};
use cfgstore_store::{KeyRange, Record, State};

use super::variables;
use crate::failure::Failure;
use crate::prefixes::closed;
use crate::print::secrets::HIDDEN;
use crate::steps::check::{temporary, unless_refused};
use crate::value::to_line;

/// Returns the users' permanent keys of a prefix. `/shop` is that key and the folder `/shop/`, but not `/shopping`.
pub fn select<'a>(state: &'a State, prefix: &str) -> Vec<&'a Record> {
    let (start, folder, mut all) = (prefix.as_bytes(), closed(prefix), Vec::new());
    state.each_key(KeyRange::new(start, &prefix_range_end(start)), |it| {
        let is_inside = it.key() == start || it.key().starts_with(folder.as_bytes());
        all.extend((is_inside && it.lease() == 0 && !is_reserved(it.key())).then_some(it));
        ControlFlow::Continue(())
    });
    all
}

/// Variables refer to each other, so those of an environment are written together.
pub fn belong_together(a: &KeyDifference, b: &KeyDifference) -> bool {
    Name::of_key(&a.key).is_some_and(|it| b.key.starts_with(it.0.folder().as_bytes()))
}

#[derive(Default)]
pub struct Plan {
    pub changes: Vec<KeyDifference>,
    /// The environments that the store lacks.
    pub missing: BTreeMap<Name, DeclareEnvironmentRequest>,
    /// The store's keys at `revision`.
    pub present: BTreeMap<Bytes, KeyValue>,
    pub revision: i64,
    /// The temporary change sets that ran when the backup was taken, each with a restored key.
    pub temporary: Vec<(i64, Bytes)>,
    pub warnings: Vec<String>,
    /// The keys whose last value in the history is encrypted. They may have been deleted since.
    secrets: HashSet<Bytes>,
}

impl Plan {
    pub async fn new(client: &Client, backup: &Restore, prefix: &str) -> Result<Plan, Failure> {
        let (state, mut plan) = (backup.loaded.store.state(), Plan::default());
        let (mut redacted, mut cluster_id) = (HashSet::new(), 0);
        let own_key = state.get(prefix.as_bytes()).map(|_| Range::key(prefix));
        for range in own_key.into_iter().chain([Range::prefix(closed(prefix))]) {
            let found = client.range(&range).await?;
            if plan.revision == 0 {
                (plan.revision, cluster_id) = (found.revision, found.cluster_id);
            }
            plan.present
                .extend(found.kvs.into_iter().map(|it| (it.key.clone(), it)));
            let history = unless_refused(client.history(&HistoryQuery::of(range)).await)?;
            let mut history = Vec::from_iter(history.into_iter().flatten());
            history.sort_by_key(|it| it.revision);
            for it in history {
                if is_placeholder(&it.value) {
                    redacted.insert((it.key, it.revision));
                } else if is_envelope(&it.value) {
                    plan.secrets.insert(it.key);
                } else if !it.value.is_empty() {
                    plan.secrets.remove(&it.key);
                }
            }
        }
        if cluster_id != backup.loaded.source.cluster_id {
            plan.warnings
                .push("the backup is of another store, or from before this one was restored".into());
        }
        let mut notes = BTreeMap::<_, Vec<_>>::new();
        let mut note = |what, key: &[u8]| notes.entry(what).or_default().push(to_line(key));
        for record in select(&state, prefix) {
            let (key, present) = (record.key_bytes(), plan.present.get(record.key()));
            let (before, after) = (present.map(|it| it.value.clone()), Some(record.value_bytes()));
            let environment = state.environment_of(KeyRange::Single(&key));
            if let Some((name, declared)) = environment.zip(Declaration::parse(record.value())) {
                if present.is_none() {
                    let request = plan.missing.entry(name.clone()).or_default();
                    (request.environment, request.allow) = (name.to_string(), declared.allowed);
                }
            } else if present.is_some_and(|it| it.lease != 0) {
                note("keys that now have a lease are left alone", &key);
            } else if redacted.contains(&(key.clone(), record.mod_revision())) {
                note("values that were redacted are not restored", &key);
            } else if environment.is_none()
                && !is_envelope(record.value())
                && (plan.secrets.contains(&key) || before.as_deref().is_some_and(is_envelope))
            {
                note("keys that were sealed since do not return as plaintext", &key);
            } else if before != after {
                plan.changes.push(KeyDifference {
                    key,
                    before,
                    after,
                    unopened: None,
                });
            }
        }
        plan.adapt_variables(client, backup).await?;
        let is_restored = |it: &KeyDifference| plan.changes.iter().any(|own| own.key == it.key);
        plan.temporary = temporary(client, &Range::prefix(prefix), state.revision(), is_restored).await;
        for KeyDifference { key, after, .. } in &plan.changes {
            if after.as_ref().is_some_and(|it| is_envelope(it) || *it == HIDDEN)
                && state.get(key).is_some_and(|it| !is_envelope(it.value()))
            {
                note(
                    "these plain variables return as secrets, which hosts need a grant for",
                    key,
                );
            }
        }
        let added = plan
            .present
            .values()
            .filter(|it| it.lease == 0 && state.get(&it.key).is_none());
        added.for_each(|it| note("keys that the backup lacks are kept", &it.key));
        let notes = notes.into_iter().map(|it| format!("{}: {}", it.0, listed(it.1)));
        plan.warnings.extend(notes);
        Ok(plan)
    }

    pub fn lacks_environment_of(&self, key: &[u8]) -> bool {
        Name::of_key(key).is_some_and(|it| self.missing.contains_key(&it.0))
    }

    /// No client may write a declaration, so this takes revisions of its own.
    pub async fn create_environments(&mut self, client: &Client, backup: &Restore) -> Result<(), Failure> {
        while let Some((_, request)) = self.missing.pop_first() {
            client.declare_environment(request).await?;
        }
        self.adapt_variables(client, backup).await
    }

    async fn adapt_variables(&mut self, client: &Client, backup: &Restore) -> Result<(), Failure> {
        let state = backup.loaded.store.state();
        for changes in self.changes.chunk_by_mut(belong_together) {
            if let Some(name) = state.environment_of(KeyRange::Single(&changes[0].key)) {
                let (exists, was_secret) = (!self.missing.contains_key(name), |key: &[u8]| {
                    self.secrets.contains(key)
                });
                variables::adapt(client, backup, name, exists, was_secret, changes).await?;
            }
        }
        self.changes.retain(|it| it.before != it.after);
        Ok(())
    }
}
