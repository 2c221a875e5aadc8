//! Decides what `cfgctl backup restore --prefix` writes, by comparing the backup's keys with those of the running
//! store.
//!
//! It deletes nothing. It also leaves out what would undo a protection: a value that has been redacted, and the
//! plaintext of a key that has been encrypted since.
//!
//! An environment is stored as one key that declares it, and one key for each variable. An envelope is the stored form
//! of an encrypted value.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use cfgstore_backup::Restore;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_client::environments::DeclareEnvironmentRequest;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, HistoryQuery, KeyDifference, KeyValue, Range};
use cfgstore_common::namespace::{REDACTION_KEY, is_reserved};
use cfgstore_common::{join_abbreviated, prefix_range_end, redacted::is_placeholder};
use cfgstore_store::{KeyRange, Record, State};

use super::variables;
use crate::failure::Failure;
use crate::prefixes::{selects, with_trailing_slash};
use crate::print::secrets::SEALED_PLACEHOLDER;
use crate::steps::check::{find_temporary_sets, ok_unless_outage};
use crate::value::to_line;

/// Returns the keys in a prefix, without leased keys and cfgstore's internal keys. For example, the prefix `/shop`
/// selects the key `/shop` and all keys in `/shop/`, but not `/shopping`.
pub fn permanent_keys_in<'a>(state: &'a State, prefix: &str) -> Vec<&'a Record> {
    let start = prefix.as_bytes();
    let mut selected = Vec::new();
    state.each_key(KeyRange::new(start, &prefix_range_end(start)), |record| {
        if selects(start, record.key()) && record.lease() == 0 && !is_reserved(record.key()) {
            selected.push(record);
        }
        ControlFlow::Continue(())
    });
    selected
}

/// Returns whether two keys are variables of one environment. These refer to each other, and so are written together.
pub fn in_same_environment(first: &KeyDifference, second: &KeyDifference) -> bool {
    Name::of_key(&first.key)
        .is_some_and(|(environment, _)| second.key.starts_with(environment.folder().as_bytes()))
}

/// The plan for restoring one prefix.
#[derive(Default)]
pub struct PrefixRestore {
    /// The keys to write, each with its present and its restored value.
    pub changes: Vec<KeyDifference>,
    /// The environments that the store lacks.
    pub missing_environments: BTreeMap<Name, DeclareEnvironmentRequest>,
    /// The store's keys at `revision`.
    pub present: BTreeMap<Bytes, KeyValue>,
    /// The revision at which the store was read, or 0 before that.
    pub revision: i64,
    /// The temporary change sets that were active when the backup was taken: the id of each, and one of its keys that
    /// is restored. A temporary change set is a group of writes that the store reverts after a while. The restore would
    /// make its values permanent.
    pub temporary: Vec<(i64, Bytes)>,
    pub warnings: Vec<String>,
    /// The environments of the backup that the store has too, and whose variables would change.
    live_environments: HashSet<Name>,
    /// The keys whose last value in the history is encrypted. They may have been deleted since.
    secrets: HashSet<Bytes>,
    /// The key and the revision of each value that has been redacted from the history.
    redacted: HashSet<(Bytes, i64)>,
}

/// Returns the variables whose plaintext was redacted only because they became secrets. A restore encrypts their values,
/// so it undoes no protection.
async fn read_keys_redacted_by_encryption(client: &Client) -> Result<HashSet<Bytes>, Failure> {
    let query = HistoryQuery::of(Range::key(REDACTION_KEY));
    let notes = ok_unless_outage(client.history(&query).await)?.unwrap_or_default();
    let mut keys = HashSet::new();
    let mut requested = Vec::new();
    for note in notes {
        match RedactionNote::decode(&note.value) {
            RedactionNote::Automatic { encrypted, .. } => keys.extend(encrypted.into_iter().map(Bytes::from)),
            RedactionNote::Requested(key) => requested.push(key),
        }
    }
    // An environment's folder stands for all its variables.
    keys.retain(|key| !requested.iter().any(|selector| selects(selector.as_bytes(), key)));
    Ok(keys)
}

/// The keys that the user is warned of, by the sentence that says what happens to them.
#[derive(Default)]
struct KeyWarnings(BTreeMap<&'static str, Vec<String>>);

impl KeyWarnings {
    fn add(&mut self, warning: &'static str, key: &[u8]) {
        self.0.entry(warning).or_default().push(to_line(key));
    }
}

impl PrefixRestore {
    /// Compares the backup's keys in `prefix` with the running store. It writes nothing.
    pub async fn plan(client: &Client, backup: &Restore, prefix: &str) -> Result<PrefixRestore, Failure> {
        let state = backup.loaded.store.state();
        let mut plan = PrefixRestore::default();
        let cluster_id = plan.read_store(client, &state, prefix).await?;
        if cluster_id != backup.loaded.source.cluster_id {
            plan.warnings
                .push("the backup is of another store, or from before this one was restored".into());
        }

        let mut key_warnings = KeyWarnings::default();
        for record in permanent_keys_in(&state, prefix) {
            plan.add_record(&state, record, &mut key_warnings);
        }
        plan.reencrypt_variables(client, backup).await?;

        let is_restored =
            |change: &KeyDifference| plan.changes.iter().any(|planned| planned.key == change.key);
        plan.temporary =
            find_temporary_sets(client, &Range::prefix(prefix), state.revision(), is_restored).await;

        // Collect the remaining warnings. `SEALED_PLACEHOLDER` is the placeholder for a value that the store has yet to
        // encrypt.
        for KeyDifference { key, after, .. } in &plan.changes {
            let returns_encrypted = after
                .as_ref()
                .is_some_and(|value| is_envelope(value) || *value == SEALED_PLACEHOLDER);
            let was_plain = state.get(key).is_some_and(|record| !is_envelope(record.value()));
            if returns_encrypted && was_plain {
                key_warnings.add(
                    "these plain variables return as secrets, which hosts need a grant for",
                    key,
                );
            }
        }
        for present in plan.present.values() {
            if present.lease == 0 && state.get(&present.key).is_none() {
                key_warnings.add("keys that the backup lacks are kept", &present.key);
            }
        }
        for (warning, keys) in key_warnings.0 {
            plan.warnings
                .push(format!("{warning}: {}", join_abbreviated(keys)));
        }
        Ok(plan)
    }

    /// Reads the prefix's present keys and their history, and returns the id of the store.
    async fn read_store(&mut self, client: &Client, backup: &State, prefix: &str) -> Result<u64, Failure> {
        let only_encrypted = read_keys_redacted_by_encryption(client).await?;
        let mut cluster_id = 0;
        // There are two ranges: the prefix as a key, if the backup has that, and the folder below it.
        let exact_key = backup.get(prefix.as_bytes()).map(|_| Range::key(prefix));
        for range in exact_key
            .into_iter()
            .chain([Range::prefix(with_trailing_slash(prefix))])
        {
            let response = client.range(&range).await?;
            if self.revision == 0 {
                self.revision = response.revision;
                cluster_id = response.cluster_id;
            }
            self.present
                .extend(response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)));

            // If the store refuses to show the history, the history counts as empty.
            let history = ok_unless_outage(client.history(&HistoryQuery::of(range)).await)?;
            let mut history = Vec::from_iter(history.into_iter().flatten());
            history.sort_by_key(|version| version.revision);
            // Replay the history, oldest first. An empty value, as after a deletion, does not change whether a key is
            // secret.
            for version in history {
                if is_placeholder(&version.value) {
                    if only_encrypted.contains(&version.key) {
                        continue;
                    }
                    self.redacted.insert((version.key, version.revision));
                } else if is_envelope(&version.value) {
                    self.secrets.insert(version.key);
                } else if !version.value.is_empty() {
                    self.secrets.remove(&version.key);
                }
            }
        }
        Ok(cluster_id)
    }

    /// Adds one `record` of the backup to the changes or to the missing environments, or warns that it is left out.
    fn add_record(&mut self, backup: &State, record: &Record, warnings: &mut KeyWarnings) {
        let key = record.key_bytes();
        let present = self.present.get(record.key());
        let environment = backup.environment_of(KeyRange::Single(&key));

        // The key that declares an environment cannot be written like the others.
        if let Some((name, declared)) = environment.zip(Declaration::parse(record.value())) {
            if present.is_none() {
                let request = self.missing_environments.entry(name.clone()).or_default();
                request.environment = name.to_string();
                request.allow = declared.allowed;
            }
            return;
        }

        let before = present.map(|kv| kv.value.clone());
        let after = Some(record.value_bytes());
        let is_secret_now = self.secrets.contains(&key) || before.as_deref().is_some_and(is_envelope);
        // Restoring plaintext over a secret would expose it. Variables are exempt, because the store encrypts them
        // again.
        let would_expose = is_secret_now && !is_envelope(record.value()) && environment.is_none();

        if present.is_some_and(|kv| kv.lease != 0) {
            warnings.add("keys that now have a lease are left alone", &key);
        } else if self.redacted.contains(&(key.clone(), record.mod_revision())) {
            warnings.add("values that were redacted are not restored", &key);
        } else if would_expose {
            warnings.add("keys that were sealed since do not return as plaintext", &key);
        } else if before != after {
            self.changes.push(KeyDifference {
                key,
                before,
                after,
                unopened: None,
            });
        }
    }

    /// Returns whether the key is a variable of an environment that is still to be created.
    pub fn is_in_missing_environment(&self, key: &[u8]) -> bool {
        Name::of_key(key).is_some_and(|(environment, _)| self.missing_environments.contains_key(&environment))
    }

    /// Returns the environment and the name of a variable, if the store has that environment, so that sites may use it.
    fn live_variable<'a>(&self, key: &'a [u8]) -> Option<(Name, &'a [u8])> {
        Name::of_key(key).filter(|(environment, _)| self.live_environments.contains(environment))
    }

    /// Names the variables of existing environments that the restore would change or add.
    pub fn differing_variables(&self) -> Vec<String> {
        let variables = self
            .changes
            .iter()
            .filter_map(|change| self.live_variable(&change.key));
        Vec::from_iter(
            variables.map(|(environment, name)| format!("{} of {environment}", name.escape_ascii())),
        )
    }

    /// Leaves those variables as they are.
    pub fn keep_current_variables(&mut self) {
        let mut changes = std::mem::take(&mut self.changes);
        changes.retain(|change| self.live_variable(&change.key).is_none());
        self.temporary
            .retain(|(_, key)| changes.iter().any(|change| change.key == *key));
        self.changes = changes;
    }

    /// Creates the missing environments, and then has their secrets encrypted. A declaration cannot be written like an
    /// ordinary key, so each environment takes a request and a revision of its own.
    pub async fn create_environments(&mut self, client: &Client, backup: &Restore) -> Result<(), Failure> {
        while let Some((_, request)) = self.missing_environments.pop_first() {
            client.declare_environment(request).await?;
        }
        self.reencrypt_variables(client, backup).await
    }

    /// Gives the changed variables the form in which the store accepts them, and drops those that then do not differ.
    async fn reencrypt_variables(&mut self, client: &Client, backup: &Restore) -> Result<(), Failure> {
        let state = backup.loaded.store.state();
        for changes in self.changes.chunk_by_mut(in_same_environment) {
            if let Some(name) = state.environment_of(KeyRange::Single(&changes[0].key)) {
                let exists = !self.missing_environments.contains_key(name);
                if exists {
                    self.live_environments.insert(name.clone());
                }
                let was_secret = |key: &[u8]| self.secrets.contains(key);
                variables::reencrypt(client, backup, name, exists, was_secret, changes).await?;
            }
        }
        self.changes.retain(|change| change.before != change.after);
        Ok(())
    }
}
