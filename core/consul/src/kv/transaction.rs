//! Carries out operations: it reads, runs them on an overlay, and commits if nothing that they saw has changed.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use cfgstore_discovery::Caller;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::TxnRequest;
use cfgstore_proto::etcdserverpb::compare::TargetUnion::ModRevision;
use tokio::time::{Instant, sleep};

use super::Kv;
use super::calls::{self, MAX_OPERATIONS, PATIENCE, Reading, equals, not_put_after};
use super::entry::{Entry, Holder};
use super::layout::{Pair, pairs, single};
use super::operation::{Operation, Verb};
use super::overlay::{Failure, Overlay, PENDING};
use super::snapshot::{Position, Snapshot};
use crate::request::Request;
use crate::response::{Refusal, quoted};
use crate::session::is_delayed;

/// The results, or the operations that failed with their positions.
pub(super) type Outcome = Result<Vec<Entry>, Vec<(usize, Failure)>>;

/// One call with operations.
struct Transaction<'a> {
    kv: &'a Kv,
    caller: &'a dyn Caller,
    operations: &'a [Operation],
    reading: Reading,
    /// The names outside trees, and whether the caller sees their records.
    names: Vec<(&'a [u8], bool)>,
    trees: Vec<Pair>,
}

impl Kv {
    pub(super) async fn transact(
        &self,
        request: &Request,
        operations: &[Operation],
    ) -> Result<Outcome, Refusal> {
        let is_nameless = |own: &Operation| own.name.is_empty() && !own.verb.is_of_tree();
        let nameless = failing(operations, |own| {
            is_nameless(own).then(|| Failure::Invalid("Must provide key".to_owned()))
        });
        if !nameless.is_empty() {
            return Ok(Err(nameless));
        }
        let readable = request
            .caller
            .readable()
            .await?
            .or_else(|| self.follower.readable());
        let (layout, readable) = (&self.layout, readable.as_deref());
        let (mut names, mut trees) = (BTreeSet::new(), Vec::new());
        for operation in operations {
            let name = operation.name.as_bytes();
            match operation.verb {
                Verb::GetTree => trees.extend(pairs(&layout.listed(name, readable))),
                Verb::DeleteTree => {}
                verb if verb.writes() || layout.shows(name) => {
                    if verb.writes() {
                        layout.check_writable(&operation.name)?;
                    }
                    names.insert((name, layout.has_records(name, readable)));
                }
                _ => {}
            }
        }
        let writes = operations.iter().any(|operation| operation.verb.writes());
        let transaction = Transaction {
            kv: self,
            caller: &*request.caller,
            operations,
            reading: Reading {
                is_serializable: request.applied_revision.is_some() || !writes && request.query.has("stale"),
                keys_only: false,
            },
            names: Vec::from_iter(names),
            trees: pairs(&KeyRanges::from_pairs(trees)),
        };
        let is_large = !transaction.trees.is_empty() || operations.len() > 8;
        let _turn = self
            .follower
            .turn(if is_large { &self.lists } else { &self.lookups })
            .await?;
        transaction.run().await
    }
}

impl Transaction<'_> {
    async fn run(&self) -> Result<Outcome, Refusal> {
        let (start, mut pause) = (Instant::now(), Duration::from_micros(500));
        while start.elapsed() < PATIENCE {
            if let Some(outcome) = self.attempt().await? {
                return Ok(outcome);
            }
            sleep(pause.mul_f64(rand::random())).await;
            pause = (2 * pause).min(Duration::from_millis(50));
        }
        Err(Refusal::busy(
            "nothing was written, because other clients keep changing the same keys; try again later",
        ))
    }

    fn with_verb(&self, verb: Verb) -> impl Iterator<Item = &Operation> {
        self.operations
            .iter()
            .filter(move |operation| operation.verb == verb)
    }

    /// Returns `None` if a key changed in the meantime.
    async fn attempt(&self) -> Result<Option<Outcome>, Refusal> {
        let (layout, sessions) = (&self.kv.layout, self.live_sessions().await?);
        let named = self.names.iter().flat_map(|&(name, has_records)| {
            let records = has_records.then(|| layout.records_of(name));
            records.into_iter().chain([single(layout.key(name))])
        });
        let ranges = KeyRanges::from_pairs(named.chain(self.trees.iter().cloned()));
        let (at, stored) = calls::read(self.caller, &pairs(&ranges), self.reading).await?;
        let snapshot = Snapshot::new(layout, at, stored);
        if self.releases_abandoned(&snapshot).await? {
            return Ok(None);
        }
        let delayed = failing(self.operations, |own| {
            let delay = snapshot.delays.get(own.name.as_bytes());
            (own.verb == Verb::Lock && delay.is_some_and(|delay| is_delayed(&delay.value))).then(|| {
                Failure::Lost(format!(
                    "failed to lock key {} due to lock delay",
                    quoted(&own.name)
                ))
            })
        });
        let overlay = Overlay::run(self.operations, [&snapshot; 2], &sessions)?;
        let writes = overlay.writes(layout);
        let mut results = overlay.results;
        let failures = if delayed.is_empty() {
            overlay.failures
        } else {
            delayed
        };
        if writes.is_empty() || !failures.is_empty() {
            self.check_rights().await?;
            return Ok(Some(if failures.is_empty() {
                Ok(results)
            } else {
                Err(failures)
            }));
        }
        // No comparison notices a deletion in a tree. No write depends on a tree either, so the commit reads it anew.
        let trees = self.trees.iter();
        let trees = trees.map(|pair| calls::range(pair.clone(), Reading::default(), 0));
        let mut commit = calls::unconditional(trees.chain(writes));
        for &(name, has_records) in &self.names {
            let guards = &mut commit.compare;
            guards.push(equals(layout.key(name), ModRevision(snapshot.mod_revision(name))));
            guards.extend(has_records.then(|| not_put_after(layout.records_of(name), at.revision)));
        }
        let response = calls::write(self.caller, &commit).await?;
        if !response.succeeded {
            return Ok(None);
        }
        let committed = Position::from(response.header);
        self.kv.follower.wrote(committed.revision);
        for tree in self.with_verb(Verb::DeleteTree) {
            // A record that remains has no effect.
            let _ = self.sweep(tree.name.as_bytes(), committed.revision).await;
        }
        if !self.trees.is_empty() {
            let mut stored = Vec::new();
            let anew = calls::collect(response.responses, &mut stored).and_then(|()| {
                let trees = Snapshot::new(layout, committed, stored);
                Ok(Overlay::run(self.operations, [&snapshot, &trees], &sessions)?.results)
            });
            // A refusal would deny the commit, so a tree that has just outgrown the limit is shown as it was.
            results = anew.unwrap_or(results);
        }
        let indexes = results.iter_mut();
        let indexes = indexes.flat_map(|entry| [&mut entry.create_index, &mut entry.modify_index]);
        for index in indexes.filter(|index| **index == PENDING) {
            *index = committed.revision;
        }
        Ok(Some(Ok(results)))
    }

    /// A session that ends between this and the commit loses the key right afterwards, like any other.
    async fn live_sessions(&self) -> Result<HashMap<String, Holder>, Refusal> {
        let mut live = HashMap::new();
        for Operation { session: id, .. } in self.with_verb(Verb::Lock) {
            if !live.contains_key(id)
                && let Some(session) = self.kv.sessions.usable(self.caller, id).await?
            {
                live.insert(id.clone(), session.holder(self.kv.layout.prefix()));
            }
        }
        Ok(live)
    }

    /// Frees the wanted keys whose holder has ended, in case no host has done that yet.
    async fn releases_abandoned(&self, snapshot: &Snapshot) -> Result<bool, Refusal> {
        let mut has_released = false;
        for wanted in self.with_verb(Verb::Lock) {
            if let Some(entry) = snapshot.entry(wanted.name.as_bytes())
                && let Some(holder) = &entry.side.holder
                && holder.session != wanted.session
            {
                has_released |= self.kv.sessions.release_if_ended(&entry.name, holder).await?;
            }
        }
        Ok(has_released)
    }

    /// A caller without the right to write must hear that, and not `false`.
    async fn check_rights(&self) -> Result<(), Refusal> {
        let writing = self.operations.iter().filter(|operation| operation.verb.writes());
        let ranges = writing.flat_map(|operation| match operation.verb {
            Verb::DeleteTree => pairs(&self.kv.layout.values_below(operation.name.as_bytes())),
            _ => vec![single(self.kv.layout.key(operation.name.as_bytes()))],
        });
        calls::check_writable(self.caller, Vec::from_iter(ranges), "its keys").await
    }

    /// Removes the side records of a deleted tree. Their range also has cfgstore's own locks, which must stay.
    async fn sweep(&self, start: &[u8], deleted_at: i64) -> Result<(), Refusal> {
        let layout = &self.kv.layout;
        let reading = Reading {
            keys_only: true,
            ..self.reading
        };
        let (at, stored) = calls::read(self.caller, &[layout.records_below(start)], reading).await?;
        let sides = Snapshot::new(layout, at, stored).sides.into_iter();
        let stale = sides.filter(|(name, side)| name.starts_with(start) && side.mod_revision < deleted_at);
        for chunk in Vec::from_iter(stale.map(|(_, side)| side)).chunks(MAX_OPERATIONS) {
            let guards = chunk
                .iter()
                .map(|side| not_put_after(single(side.key.clone()), at.revision));
            let request = TxnRequest {
                compare: guards.collect(),
                ..calls::unconditional(chunk.iter().map(|side| calls::delete(single(side.key.clone()))))
            };
            calls::write(self.caller, &request).await?;
        }
        Ok(())
    }
}

fn failing(operations: &[Operation], judge: impl Fn(&Operation) -> Option<Failure>) -> Vec<(usize, Failure)> {
    let judged = operations.iter().map(judge).enumerate();
    Vec::from_iter(judged.filter_map(|(position, failure)| Some((position, failure?))))
}
