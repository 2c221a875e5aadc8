//! Computes the values that keys get when a change set starts or ends, without I/O and without a clock.
//!
//! A change set is a proposal to change several keys. It has one *difference* for each key: the old value (the *base*)
//! and the *proposed* one. A change set with a *period* is published at a set time, its *start*. If it is *temporary*,
//! it also has an *end* that restores the earlier values, and is *running* in between. Its keys can change while it
//! waits or runs, so both steps merge JSON values field by field instead of overwriting them. Neither may turn on a
//! feature flag that a *kill switch*, an emergency write, has turned off meanwhile.
//!
//! A published change set can be undone by a *revert*, and a running one replaced by an *amendment*. Both are change
//! sets too, whose fields `reverts` and `amends` have the other's id, or else 0. Everywhere, the value `None` is a
//! missing key.
//!
//! A *step* is a start or an end. A [`Forecast`] can *assume* steps: it applies them in memory, on top of the store.
//! The Raft leader computes one step from the present state, and a [timeline](super::timeline), the preview of future
//! values, assumes all that are pending. Both get their values here, so a preview cannot differ from what is published.

use std::cell::{OnceCell, RefCell};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::iter::successors;

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_promotion::{
    MergeResult, apply_change, changes_overlap, flag_state, is_disabled_flag, is_same_value,
    keep_flag_disabled, undo_change, would_lose_edit,
};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{KeyRange, Record, State};
use pb::change_set::State::{Open, Published};
use pb::timeline_step::Outcome;

use super::records;

/// The most earlier steps that a merge considers, to bound its work. A field that only an older step has set is a
/// conflict.
const MAX_EARLIER_STEPS: usize = 16;
/// The most writes of a flag that the search for a kill switch examines.
const MAX_EXAMINED_WRITES: usize = 100;

/// The two values of the last argument of [`apply_change`], which makes a change in a value field by field. They say
/// who wins if the change and a later edit have set the same field.
const CHANGE_WINS: bool = true;
const EDIT_WINS: bool = false;

/// A key's value with the revision that wrote it. A missing key has no value, and the revision 0.
#[derive(Clone, Default)]
pub struct KeyVersion {
    pub value: Option<Bytes>,
    pub revision: i64,
}

impl KeyVersion {
    fn of(record: &Record) -> KeyVersion {
        KeyVersion {
            value: Some(record.value_bytes()),
            revision: record.mod_revision(),
        }
    }
}

/// The result of undoing a change set, by its end or by a revert, for one key.
pub struct UndoneKey {
    pub value: Option<Bytes>,
    /// The paths of the fields that keep a later edit.
    pub conflicts: Vec<String>,
    pub outcome: Outcome,
}

/// A change set as it is after an assumed step.
struct AssumedSet {
    set: pb::ChangeSet,
    differences: Vec<pb::Difference>,
}

/// Identifies the end of the change set `id`, at one revision, in one environment. An *environment* is a folder of
/// variables whose values can refer to each other.
#[derive(PartialEq)]
struct KeptKeysCacheKey {
    id: i64,
    revision: i64,
    environment: Name,
}

/// The change that a step of another change set makes to one key.
#[derive(Clone)]
struct EarlierChange<'a> {
    set: &'a pb::ChangeSet,
    difference: pb::Difference,
}

/// The two sides of a difference after a successful merge.
struct MergedValues {
    /// The value that the end restores.
    base: Option<Bytes>,
    /// The value that the start writes.
    proposed: Option<Bytes>,
}

/// A state of the store, with the steps that are assumed to follow it.
pub struct Forecast<'a> {
    pub state: &'a State,
    /// The revision after the assumed steps.
    revision: i64,
    /// The stored change sets, newest first. They are decoded on first use.
    stored: OnceCell<Vec<pb::ChangeSet>>,
    /// The change sets that the assumed steps have changed, by id.
    assumed: HashMap<i64, AssumedSet>,
    /// The assumed writes of each key, oldest first.
    written: HashMap<Bytes, Vec<KeyVersion>>,
    /// The cache of `leaves_on`, by the id of a change set, so that each is decoded once for all killed flags.
    leaves_on_cache: RefCell<HashMap<i64, HashSet<Bytes>>>,
    /// The last result of `keys_kept_for_references`, so that an environment is parsed once for all variables of an
    /// end.
    kept_keys_cache: RefCell<Option<(KeptKeysCacheKey, HashSet<Bytes>)>>,
}

/// Returns whether two change sets may have a common key. It only compares the common prefixes of their keys. For
/// example, change sets below `/app/` and `/app/db/` may, but those below `/app/` and `/web/` cannot.
pub fn may_share_keys(one: &pb::ChangeSet, other: &pb::ChangeSet) -> bool {
    one.id != other.id && (one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix))
}

/// Returns whether `proposed` sets a field that another change set sets too. `common` is the result of
/// [`Forecast::shared_differences`].
pub fn shares_field(proposed: &[pb::Difference], common: &[(usize, pb::Difference)]) -> bool {
    common.iter().any(|(index, theirs)| {
        let mine = &proposed[*index];
        changes_overlap(&mine.key, [before_and_after(mine), before_and_after(theirs)])
    })
}

/// Returns a difference in the form that the functions of `cfgstore_promotion` take.
pub fn before_and_after(difference: &pb::Difference) -> [&Option<Bytes>; 2] {
    [&difference.base, &difference.proposed]
}

/// Returns whether one person has proposed both change sets. Without authentication, the local name is all that tells
/// two authors apart.
pub fn have_same_author(sets: [&pb::ChangeSet; 2]) -> bool {
    let [one, other] = sets.map(|set| {
        let proposal = &set.steps[0];
        if proposal.user.is_empty() {
            proposal.author.as_ref().map(|author| &author.user)
        } else {
            Some(&proposal.user)
        }
    });
    one == other
}

/// Returns the value that remains of `value` once a change set with a period is over. A permanent one has then made its
/// `change`, and a temporary one has undone it.
pub fn value_after(set: &pb::ChangeSet, change: &pb::Difference, value: &Option<Bytes>) -> Option<Bytes> {
    match records::end_unix_ms(set) {
        // A change set without an end is permanent.
        0 => apply_change(&change.key, before_and_after(change), value, CHANGE_WINS).value,
        _ => undo_change(&change.key, before_and_after(change), value).value,
    }
}

/// Returns the keys that a variable's value refers to.
fn referenced_keys(environment: &Name, value: &[u8]) -> Vec<Bytes> {
    Stored::parse(value)
        .iter()
        .flat_map(Stored::uses)
        .map(|name| environment.key(name).into())
        .collect()
}

/// Returns whether the schedule puts the last step of `other` between the proposal of `set`, at the revision
/// `proposed_at`, and its start. Only such a step may change the fields of `set` without a conflict.
fn precedes_start(other: &pb::ChangeSet, set: &pb::ChangeSet, period: pb::Period, proposed_at: i64) -> bool {
    let Some(other_period) = other.period else {
        return false;
    };
    if other.state() != Published {
        return false;
    }

    if other.awaits_end {
        // The other change is still running, and must end in time.
        other_period.end_unix_ms <= period.start_unix_ms
    } else if other_period.end_unix_ms != 0 {
        // The other change was temporary, and is over.
        other.revision > proposed_at
    } else {
        // The other change is permanent, so only its own author may replace it.
        other_period.start_unix_ms <= period.start_unix_ms
            && records::published_revision(other) > proposed_at
            && have_same_author([other, set])
    }
}

/// The keys and the change sets, as they are after the assumed steps.
impl<'a> Forecast<'a> {
    /// Returns a forecast that assumes no step yet.
    pub fn of(state: &'a State) -> Forecast<'a> {
        Forecast {
            state,
            revision: state.revision(),
            stored: OnceCell::new(),
            assumed: HashMap::new(),
            written: HashMap::new(),
            leaves_on_cache: RefCell::default(),
            kept_keys_cache: RefCell::default(),
        }
    }

    /// Returns the change sets, newest first.
    pub fn change_sets(&self) -> impl Iterator<Item = &pb::ChangeSet> {
        let stored = self
            .stored
            .get_or_init(|| records::newest_first(self.state).collect());
        stored
            .iter()
            .map(|set| self.assumed.get(&set.id).map_or(set, |assumed| &assumed.set))
    }

    /// Returns the change set `id` if its end has yet to restore its fields. Returns `None` once a published revert or
    /// amendment has taken that task over.
    pub fn find_running(&self, id: i64) -> Option<&pb::ChangeSet> {
        let set = self.change_sets().find(|set| set.id == id && set.awaits_end)?;

        let assumed_sets = self.assumed.values().map(|assumed| &assumed.set);
        let takes_over =
            |other: &pb::ChangeSet| other.state() == Published && [other.reverts, other.amends].contains(&id);
        if self.change_sets().chain(assumed_sets).any(takes_over) {
            return None;
        }
        Some(set)
    }

    /// Returns the differences of a change set, ordered by key. An unknown or erased change set has none.
    pub fn differences(&self, id: i64) -> Vec<pb::Difference> {
        match self.assumed.get(&id) {
            Some(assumed) => assumed.differences.clone(),
            None => records::differences(self.state, id).unwrap_or_default(),
        }
    }

    /// Returns the last assumed write of a key, or else its stored version.
    pub fn version_of(&self, key: &[u8]) -> KeyVersion {
        match self.written.get(key).and_then(|versions| versions.last()) {
            Some(version) => version.clone(),
            None => self.state.get(key).map(KeyVersion::of).unwrap_or_default(),
        }
    }

    /// Returns whether the key of a difference has been written since its base.
    pub fn has_changed(&self, difference: &pb::Difference) -> bool {
        self.version_of(&difference.key).revision != difference.base_revision
    }

    /// Returns the change from a key's value to `proposed`.
    pub fn difference_to(&self, key: &Bytes, proposed: Option<Bytes>) -> pb::Difference {
        let current = self.version_of(key);
        pb::Difference {
            key: key.clone(),
            base: current.value,
            base_revision: current.revision,
            proposed,
            ..pb::Difference::default()
        }
    }

    /// Returns the differences of the change set `id` whose keys are also in `mine`, each with its index in `mine`.
    pub fn shared_differences(&self, mine: &[pb::Difference], id: i64) -> Vec<(usize, pb::Difference)> {
        let with_index = |theirs: pb::Difference| {
            let index = mine.binary_search_by(|own| own.key.cmp(&theirs.key)).ok()?;
            Some((index, theirs))
        };
        self.differences(id).into_iter().filter_map(with_index).collect()
    }

    /// Returns another change set for which `is_wanted` holds, and that sets one of the same fields.
    pub fn find_overlapping(
        &self,
        set: &pb::ChangeSet,
        proposed: &[pb::Difference],
        is_wanted: impl Fn(&pb::ChangeSet) -> bool,
    ) -> Option<i64> {
        // An amendment's end also restores the fields of the change set that it replaces, so it is compared from the
        // values before both.
        let rebased = self.rebase_without(set.amends, proposed);
        self.change_sets()
            .filter(|other| may_share_keys(set, other) && other.id != set.amends && is_wanted(other))
            .map(|other| other.id)
            .find(|id| shares_field(&rebased, &self.shared_differences(&rebased, *id)))
    }

    /// Returns `differences` with the bases that their keys would have without the running change set `id`. For
    /// example, if that has temporarily changed 1 to 2, the difference 2 -> 3 becomes 1 -> 3. If `id` is 0 or is not
    /// running, the differences stay as they are.
    pub fn rebase_without(&self, id: i64, differences: &[pb::Difference]) -> Vec<pb::Difference> {
        let mut restated = differences.to_vec();
        if let Some(running) = self.find_running(id) {
            for (index, theirs) in self.shared_differences(differences, id) {
                restated[index].base = self.undo_fields(running, &theirs).value;
            }
        }
        restated
    }
}

/// The steps that can be assumed.
impl Forecast<'_> {
    /// Assumes a revision with these writes.
    pub fn assume_write<'w>(&mut self, writes: impl Iterator<Item = &'w pb::Difference>) {
        self.revision += 1;
        // A deleted key gets the revision 0, like one that never existed.
        for pb::Difference { key, proposed, .. } in writes {
            let version = KeyVersion {
                value: proposed.clone(),
                revision: if proposed.is_some() { self.revision } else { 0 },
            };
            self.written.entry(key.clone()).or_default().push(version);
        }
    }

    /// Returns the merged differences that a publication writes. An amendment skips the keys that have its value
    /// already, because writing a flag that is off again would count as a kill switch.
    pub fn differences_to_write(
        &self,
        set: &pb::ChangeSet,
        merged: &[pb::Difference],
    ) -> Vec<pb::Difference> {
        let is_written = |difference: &&pb::Difference| {
            set.amends == 0 || self.version_of(&difference.key).value != difference.proposed
        };
        merged.iter().filter(is_written).cloned().collect()
    }

    /// Assumes the publication of a change set with its merged differences.
    pub fn assume_publication(&mut self, set: &pb::ChangeSet, merged: &[pb::Difference]) {
        let mut set = set.clone();
        let differences = self.rebase_without(set.amends, merged);

        self.assume_write(self.differences_to_write(&set, merged).iter());
        // The amended or reverted change set needs no end any more. The id 0 matches none.
        self.assume_end(set.amends);
        self.assume_end(set.reverts);

        set.set_state(Published);
        // Missing approvals are assumed to come, and they will record which merged values their reviewers have seen.
        set.records_seen |= !records::is_approved(self.state, &set, merged);
        set.schedule = None;
        set.awaits_end = records::end_unix_ms(&set) != 0;
        set.revision = self.revision;
        set.published_revision = self.revision;
        self.assumed.insert(set.id, AssumedSet { set, differences });
    }

    /// Assumes that a change set no longer waits for its end.
    pub fn assume_end(&mut self, id: i64) {
        let running = self
            .change_sets()
            .find(|set| set.id == id && set.awaits_end)
            .cloned();
        if let Some(mut set) = running {
            set.awaits_end = false;
            set.revision = self.revision;
            let differences = self.differences(id);
            self.assumed.insert(id, AssumedSet { set, differences });
        }
    }
}

/// The start of a change set.
impl Forecast<'_> {
    /// Merges the differences of an open, scheduled change set into the keys' present values, which become their new
    /// bases. Returns roughly how many bytes it has examined.
    ///
    /// A difference that cannot be merged keeps its old base, so the publication refuses it. It is also marked as a
    /// conflict, unless a pending end will resolve that in time.
    pub fn merge(&self, set: &pb::ChangeSet, differences: &mut [pb::Difference]) -> usize {
        let Some(period) = records::merge_period(set) else {
            return 0;
        };
        if set.state() != Open || !differences.iter().any(|difference| self.has_changed(difference)) {
            return 0;
        }

        // Collect, for each key, what the schedule does to it before this start, oldest first.
        // The steps arrive newest first, so each is inserted at the front.
        let mut earlier_changes = vec![Vec::new(); differences.len()];
        let mut examined_bytes = self.stored_bytes(set.id);
        let earlier_steps = self
            .sets_before_start(set, period)
            .into_iter()
            .inspect(|other| examined_bytes += self.stored_bytes(other.id))
            .map(|other| (other, self.shared_differences(differences, other.id)))
            .filter(|(_, common)| !common.is_empty());
        for (other, common) in earlier_steps.take(MAX_EARLIER_STEPS) {
            for (index, difference) in common {
                earlier_changes[index].insert(
                    0,
                    EarlierChange {
                        set: other,
                        difference,
                    },
                );
            }
        }

        for (difference, changes) in differences.iter_mut().zip(earlier_changes) {
            if self.has_changed(difference) {
                self.merge_key(set.id, difference, &changes);
            }
        }
        examined_bytes
    }

    /// Returns the size of the stored differences of a change set.
    fn stored_bytes(&self, id: i64) -> usize {
        let entries = self.state.get(&records::entries_key(id));
        entries.map_or(0, |record| record.value().len())
    }

    /// Returns the change sets whose last steps come between the proposal of `set` and its start, latest step first.
    fn sets_before_start(&self, set: &pb::ChangeSet, period: pb::Period) -> Vec<&pb::ChangeSet> {
        let entries = self.state.get(&records::entries_key(set.id));
        let proposed_at = entries.map_or(0, Record::create_revision);

        let mut earlier: Vec<_> = self
            .change_sets()
            .filter(|other| may_share_keys(set, other) && precedes_start(other, set, period, proposed_at))
            .collect();
        // A pending end is later than every step that has been taken.
        earlier.sort_by_key(|other| Reverse((other.awaits_end, other.revision)));
        earlier
    }

    /// Merges one difference of the change set `id`, whose key has changed since the proposal.
    fn merge_key(&self, id: i64, mine: &mut pb::Difference, earlier_changes: &[EarlierChange<'_>]) {
        let KeyVersion {
            value: mut current,
            revision,
        } = self.version_of(&mine.key);

        // `expected` is what the key would hold if only the schedule had changed it. Every other edit of a field is a
        // conflict.
        let mut expected = mine.base.clone();
        for past in earlier_changes.iter().filter(|change| !change.set.awaits_end) {
            expected = value_after(past.set, &past.difference, &expected);
        }
        if let Some(merged) = self.merge_values(id, mine, &expected, &current) {
            mine.base = merged.base;
            mine.proposed = merged.proposed;
            mine.base_revision = revision;
            return;
        }

        // The values cannot be merged now, but the ends that come before the start may still resolve that.
        for pending in earlier_changes.iter().filter(|change| change.set.awaits_end) {
            expected = value_after(pending.set, &pending.difference, &expected);
            current = value_after(pending.set, &pending.difference, &current);
        }
        mine.conflict = self.merge_values(id, mine, &expected, &current).is_none();
    }

    /// Makes the change `mine` of the change set `id` in the value `current`. `expected` is the value that the key
    /// would have without unscheduled edits. Returns `None` if the merge would lose an edit, or undo a kill switch.
    fn merge_values(
        &self,
        id: i64,
        mine: &pb::Difference,
        expected: &Option<Bytes>,
        current: &Option<Bytes>,
    ) -> Option<MergedValues> {
        let key = &mine.key;
        let change = before_and_after(mine);
        // This is a three-way merge. `replay(key, [from, to], value, _)` makes the change from `from` to `to` in
        // `value`. First compute the value that the author wants, and then carry the fields in which it differs from
        // `expected` over to `current`. For example, if `expected` is {a: 1, b: 1}, the change sets a to 2, and
        // `current` is {a: 1, b: 5}, the result is {a: 2, b: 5}.
        let wanted = apply_change(key, change, expected, CHANGE_WINS).value;
        let merged = apply_change(key, [expected, &wanted], current, EDIT_WINS);

        // Compute the base, which the end will restore. If somebody has set a to 2 ahead of the start, the base still
        // has a: 1. The exception is a flag that is off now, which `keep_flag_disabled` leaves off.
        let without_change = apply_change(key, [&wanted, expected], current, EDIT_WINS).value;
        let base = keep_flag_disabled(key, current, without_change);

        let undoes_kill_switch = is_disabled_flag(key, current)
            && !is_disabled_flag(key, &merged.value)
            && self.is_killed_since(key, id);
        if !merged.conflicts.is_empty() || undoes_kill_switch || would_lose_edit(key, change, expected) {
            return None;
        }
        Some(MergedValues {
            base,
            proposed: merged.value,
        })
    }

    /// Returns whether a kill switch has turned a flag off after the proposal `id`, and no later change set has turned
    /// it on again.
    pub fn is_killed_since(&self, key: &[u8], id: i64) -> bool {
        // `sets` yields the newest first. A kill switch is stored as a change set with the flag as its only key, so its
        // `prefix` is that key.
        let published_after = |id: i64| {
            let later = self.change_sets().take_while(move |set| set.id > id);
            later.filter(move |set| set.state() == Published && key.starts_with(&set.prefix))
        };
        let Some(kill_switch) = published_after(id).find(|set| set.is_kill_switch && set.prefix == key)
        else {
            return false;
        };
        !published_after(kill_switch.id).any(|set| self.leaves_on(set.id, key))
    }

    /// Returns whether the change set `id` writes a key, and its new value is not a flag that is off.
    fn leaves_on(&self, id: i64, key: &[u8]) -> bool {
        let mut leaves_on_cache = self.leaves_on_cache.borrow_mut();
        let keys = leaves_on_cache.entry(id).or_insert_with(|| {
            self.differences(id)
                .into_iter()
                .filter(|difference| !is_disabled_flag(&difference.key, &difference.proposed))
                .map(|difference| difference.key)
                .collect()
        });
        keys.contains(key)
    }
}

/// The end or the revert of a change set.
impl Forecast<'_> {
    /// Returns the value that one key gets when a published change set is undone, by its end or by a revert.
    ///
    /// The variables of an environment can refer to each other, and a broken reference would block the whole end. So a
    /// variable stays, like an edited one, if another has come to refer to it, or if its earlier value refers to a
    /// deleted one.
    pub fn undo(&self, set: &pb::ChangeSet, published: &pb::Difference) -> UndoneKey {
        let mut undone = self.undo_fields(set, published);
        let Some(environment) = self.state.environment_of(KeyRange::Single(&published.key)) else {
            return undone;
        };

        let may_break_reference = match &undone.value {
            // The variable would be deleted, and another may refer to it.
            None => true,
            Some(value) => !referenced_keys(environment, value).is_empty(),
        };
        if may_break_reference && self.is_kept_for_references(set, environment, &published.key) {
            let current = self.version_of(&published.key).value;
            if undone.value != current {
                undone.value = current;
                undone.outcome = Outcome::KeepsEdit;
            }
        }
        undone
    }

    /// Looks a key up in the result of `keys_kept_for_references`, which it computes only once for each end.
    fn is_kept_for_references(&self, set: &pb::ChangeSet, environment: &Name, key: &Bytes) -> bool {
        let end = KeptKeysCacheKey {
            id: set.id,
            revision: self.revision,
            environment: environment.clone(),
        };
        let mut kept_keys_cache = self.kept_keys_cache.borrow_mut();
        kept_keys_cache.take_if(|(last_end, _)| *last_end != end);
        let (_, kept) =
            kept_keys_cache.get_or_insert_with(|| (end, self.keys_kept_for_references(set, environment)));
        kept.contains(key)
    }

    /// Returns the keys of the variables that the end of a change set must leave alone, so that no reference breaks.
    fn keys_kept_for_references(&self, set: &pb::ChangeSet, environment: &Name) -> HashSet<Bytes> {
        let folder = environment.folder();
        let is_variable = |key: &Bytes| key.starts_with(folder.as_bytes());

        // Begin with the present variables.
        let stored_keys = self
            .state
            .variables(environment)
            .into_iter()
            .map(|record| Bytes::copy_from_slice(record.key()));
        let keys = stored_keys.chain(self.written.keys().cloned());
        // In this map, the value `None` is a variable that does not exist after the end.
        let mut after_end: HashMap<_, _> = keys
            .map(|key| (key.clone(), self.version_of(&key).value))
            .collect();
        after_end.retain(|key, _| is_variable(key));

        // Undo every change, and note what each restored value refers to.
        let mut restored = Vec::new();
        for published in self.differences(set.id) {
            if !is_variable(&published.key) {
                continue;
            }
            let value = self.undo_fields(set, &published).value;
            if let Some(value) = &value {
                restored.push((published.key.clone(), referenced_keys(environment, value)));
            }
            after_end.insert(published.key, value);
        }

        // Keep each variable whose earlier value refers to a deleted one. This can cascade: if A cannot be restored and
        // stays deleted, then B, whose earlier value refers to A, cannot be restored either. Each round follows one
        // link of such a chain.
        let mut kept = HashSet::new();
        loop {
            let is_gone = |key: &Bytes| {
                after_end.get(key).is_none_or(Option::is_none) && self.version_of(key).value.is_none()
            };
            let broken: Vec<_> = restored
                .extract_if(.., |(_, referenced)| referenced.iter().any(is_gone))
                .collect();
            if broken.is_empty() {
                break;
            }
            for (key, _) in broken {
                after_end.insert(key.clone(), self.version_of(&key).value);
                kept.insert(key);
            }
        }

        // Keep each variable that the end would delete although a staying value refers to it.
        let mut staying_values: Vec<_> = after_end.values().flatten().cloned().collect();
        while let Some(value) = staying_values.pop() {
            for key in referenced_keys(environment, &value) {
                let would_be_deleted = after_end.get(&key) == Some(&None);
                if would_be_deleted && kept.insert(key.clone()) {
                    staying_values.extend(self.version_of(&key).value);
                }
            }
        }
        kept
    }

    /// Restores the fields of one key that nobody has edited since the publication. The end of a temporary change also
    /// leaves a flag off that somebody has turned off meanwhile.
    fn undo_fields(&self, set: &pb::ChangeSet, published: &pb::Difference) -> UndoneKey {
        let key = &published.key;
        let current = self.version_of(key).value;
        let MergeResult {
            mut value,
            mut conflicts,
        } = undo_change(key, before_and_after(published), &current);

        let turns_on = is_disabled_flag(key, &current) && !is_disabled_flag(key, &value);
        let stays_off = turns_on
            && records::end_unix_ms(set) != 0
            && self.was_turned_off(key, records::published_revision(set));
        let outcome = if stays_off {
            value = keep_flag_disabled(key, &current, value);
            // `state` is the field of a flag that says whether it is on.
            conflicts.push("state".to_owned());
            Outcome::StaysOff
        } else if conflicts.is_empty() {
            Outcome::Applies
        } else {
            Outcome::KeepsEdit
        };
        UndoneKey {
            value,
            conflicts,
            outcome,
        }
    }

    /// Returns whether somebody has turned a flag off after the revision `after`. If the flag was off already, the only
    /// trace of that is a write that changes nothing. If the history is too short to tell, this returns true, because
    /// leaving the flag off does less harm.
    fn was_turned_off(&self, key: &[u8], after: i64) -> bool {
        // The search goes from the newest version back, and returns `None` if the versions end too early to tell.
        let search = |stored: &mut dyn Iterator<Item = &Record>| {
            let assumed = self.written.get(key).into_iter().flatten().rev().cloned();
            let mut versions = assumed
                .chain(stored.map(KeyVersion::of))
                .take(MAX_EXAMINED_WRITES);
            let mut newer = versions.next()?;
            while newer.revision > after {
                let older = versions.next()?;
                // The newer write has either turned the flag off, or done so again for a flag that was off. That repeats
                // the value, unless callers got their default until then.
                if !is_disabled_flag(key, &older.value)
                    || is_same_value(&older.value, &newer.value)
                    || flag_state(key, &older.value) != flag_state(key, &newer.value)
                {
                    return Some(true);
                }
                newer = older;
            }
            Some(false)
        };

        // If a compaction has removed the key's old revisions, the log of changes may still have them.
        let state = self.state;
        let logged_changes = successors(state.last_change(key), |change| state.change_before(change));
        let mut revisions = successors(state.get(key), |record| state.previous(record));
        search(&mut revisions)
            .or_else(|| search(&mut logged_changes.map(|change| &change.record)))
            .unwrap_or(true)
    }
}
