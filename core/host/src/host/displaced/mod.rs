//! Keeps a host's programs on their variables when the store is restored from an older backup.
//!
//! A host hears of a restore before it publishes anything of the restored store. It then turns what it has into
//! displaced copies, whose rules are in `cfgstore_link_values`, and [lays](overlay) their held variables over the store's
//! in each publish. So the mirrors never show the backup's values, and their readers need to know nothing. The saved
//! copies follow the mirrors as always.
//!
//! While a copy stands in, the host *lends* its programs the permission and the key for it, which the backup may lack. A
//! revocation is either the loss of a grant that the restored store has given, or a record of that store. Its access rules
//! get [`loans`] in the same way.

mod files;
pub(super) mod loans;
mod overlay;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;
use cfgstore_link_values::disk::{DiskCopy, Loan, Purpose, RestoredEnvironment, SavedFolder};
use cfgstore_mirror::{Change, Entry, KeyRanges, Origin, Snapshot};
use cfgstore_proto::cfgstore::v1::{EnvironmentKeys, HostKeys, Restore};

use super::mirror_writer::MirrorWriter;
use super::rule::Rule;
use super::shared::SharedHost;
use loans::RuleRights;
use overlay::Folder;
pub(super) use overlay::{Replacement, key_of};
pub use restore::{last_restore, last_restore_for};

/// The displaced copies of a host. The mirror thread owns them.
pub struct DisplacedCopies {
    host: Arc<SharedHost>,
    copies: BTreeMap<Name, Arc<DiskCopy>>,
    /// The environments whose file differs from `copies`.
    unsaved: BTreeSet<Name>,
    /// The environments whose values from before the restore are in no displaced file yet.
    never_saved: BTreeSet<Name>,
    /// The keys of the copies, and those from before the restore. They outlast the copies, because a program may still read
    /// an earlier generation, or an override.
    own_keys: BTreeMap<String, String>,
    /// The store's own entries of the environments that had a copy at the last full publish.
    stored: BTreeMap<Name, Folder>,
    /// The keys that this publish has covered.
    covered: KeyRanges,
    /// The environments that must be compared with the store again.
    outdated: BTreeSet<Name>,
    /// The store's last restore. The mirrors may still show an earlier store.
    restore: Option<Restore>,
    /// What the store has last given to this host.
    keys: Option<HostKeys>,
    readable: Option<KeyRanges>,
    /// What it has given to each access rule, by the rule's name.
    of_rules: BTreeMap<String, RuleRights>,
}

/// The access rules of a host, each with its mirror.
type RuleWriters<'a> = [(&'a Rule, &'a MirrorWriter)];

/// What the host's programs keep, whatever the store grants.
#[derive(PartialEq)]
pub(super) struct Lent {
    /// The environments for the host itself, and for its sites.
    pub environments: Vec<Name>,
    loans: Vec<(Name, Loan)>,
}

impl Lent {
    /// Returns the loans of a rule, each with its environment.
    pub fn loans_of<'a>(&'a self, rule: &'a Rule) -> impl Iterator<Item = &'a (Name, Loan)> {
        self.loans
            .iter()
            .filter(move |(_, loan)| loans::is_for(loan, rule))
    }
}

/// What the store says, and what the mirrors get.
impl DisplacedCopies {
    pub(super) fn load(host: &Arc<SharedHost>) -> DisplacedCopies {
        let names = SavedFolder::environments_with_any_file(&host.layout.paths).into_iter();
        let read = |name: Name| files::read(&host.layout, &name).map(|copy| (name, Arc::new(copy)));
        let copies = BTreeMap::from_iter(names.filter_map(read));
        let keys = copies
            .iter()
            .map(|(name, copy)| (name.to_string(), copy.keys.clone()));
        DisplacedCopies {
            host: host.clone(),
            own_keys: keys.collect(),
            copies,
            unsaved: BTreeSet::new(),
            never_saved: BTreeSet::new(),
            stored: BTreeMap::new(),
            covered: KeyRanges::default(),
            outdated: BTreeSet::new(),
            restore: None,
            keys: None,
            readable: None,
            of_rules: BTreeMap::new(),
        }
    }

    pub(crate) fn restore(&self) -> Option<&Restore> {
        self.restore.as_ref()
    }

    /// Takes the news of the store's last restore. No mirror may have that store's values or rights before this call.
    pub(super) fn set_restore(
        &mut self,
        restore: Option<Restore>,
        main: &MirrorWriter,
        rules: &RuleWriters<'_>,
    ) {
        if self.restore == restore {
            return;
        }
        let former = std::mem::replace(&mut self.restore, restore.clone());
        self.outdated.extend(self.stored.keys().cloned());
        let is_new = |new: &Restore| former.as_ref().is_none_or(|old| old.cluster_id != new.cluster_id);
        if let Some(restore) = restore.filter(is_new) {
            self.stored.clear();
            self.displace(&restore, former.as_ref(), main, rules);
        }
        for copy in self.copies.clone().into_values() {
            self.replace_loans(&copy, self.unrevoked_loans(&copy));
        }
    }

    pub(super) fn set_keys(&mut self, keys: &HostKeys) {
        self.keys = Some(keys.clone());
        self.outdated.extend(self.stored.keys().cloned());
    }

    pub(super) fn keys(&self) -> Option<&HostKeys> {
        self.keys.as_ref()
    }

    pub(super) fn set_rights(&mut self, readable: &KeyRanges, of_rules: BTreeMap<String, RuleRights>) {
        self.readable = Some(readable.clone());
        if self.of_rules != of_rules {
            self.of_rules = of_rules;
            self.outdated.extend(self.stored.keys().cloned());
        }
    }

    /// Returns the [lent](Self::lent) environments together with the loans of the access rules.
    pub(super) fn all_lent(&self) -> Lent {
        let mut loans = Vec::new();
        for (name, copy) in &self.copies {
            loans.extend(copy.loans.iter().map(|loan| (name.clone(), loan.clone())));
        }
        Lent {
            environments: self.lent(),
            loans,
        }
    }

    /// Returns the environments that the host keeps, whatever the store grants.
    pub(crate) fn lent(&self) -> Vec<Name> {
        let is_lent = |copy: &&Arc<DiskCopy>| copy.is_held_whole() && !self.has_revocation(copy);
        let lent = self.copies.values().filter(is_lent);
        lent.map(|copy| copy.environment.clone()).collect()
    }

    /// Adds the keys of the displaced copies to those that the store grants.
    pub(super) fn with_own_keys(&self, granted: &HostKeys) -> HostKeys {
        let mut keys = granted.clone();
        let lent = Vec::from_iter(self.lent().iter().map(Name::to_string));
        for environment in &lent {
            // Keys that the store gives only to some access rules must reach nobody else, so this is a further entry.
            let is_granted = |keys: &EnvironmentKeys| keys.environment == *environment && keys.without_rule;
            if !granted.environments.iter().any(is_granted) {
                keys.environments.push(EnvironmentKeys {
                    environment: environment.clone(),
                    without_rule: true,
                    ..EnvironmentKeys::default()
                });
            }
        }

        for keys in &mut keys.environments {
            // An empty keyring says that the members have lost the master key.
            let is_usable = !keys.keyring.is_empty() || lent.contains(&keys.environment);
            let Some(own) = self.own_keys.get(&keys.environment).filter(|_| is_usable) else {
                continue;
            };
            let keyrings = [own, &keys.keyring]
                .into_iter()
                .filter_map(|line| Keyring::from_line(line));
            if let Some(merged) = keyrings.reduce(Keyring::followed_by) {
                keys.keyring = merged.to_line().to_string();
            }
        }
        keys
    }

    /// Takes a full copy of `ranges`, and returns the environments for which the mirrors get other entries.
    pub(super) fn replace_in_full_copy(
        &mut self,
        origin: Origin,
        ranges: &KeyRanges,
        entries: &[Entry<'_>],
        mirror: Option<&Snapshot>,
    ) -> Vec<Replacement> {
        self.stored.clear();
        self.covered = ranges.clone();
        let is_restored_store = self
            .restore()
            .is_some_and(|last| last.cluster_id == origin.cluster_id);
        let lent = self.lent();

        let mut replacements = Vec::new();
        for (name, copy) in self.copies.clone() {
            let stored = Folder::of(&name, entries.iter().copied());
            // `restored` marks an agent's own last copy, which has the held variables unless it has lost a range.
            if origin.restored {
                if lent.contains(&name) {
                    replacements.push(self.replacement(&name, &stored, origin.revision, mirror));
                }
            } else if is_restored_store && self.backup_revision(&copy).is_some() {
                self.stored.insert(name.clone(), stored.clone());
                self.compare(&name);
                replacements.push(self.replacement(&name, &stored, origin.revision, mirror));
            } else if copy.is_held() && (is_restored_store || stored.entries().next().is_some()) {
                // The host has moved to another store, or has got a newer backup. A store that merely lacks the
                // environment may have lost its data once more.
                self.forget(&name);
            }
        }
        // A crash must not leave a mirror of the restored store without the files.
        self.save();
        replacements
    }

    /// Takes the store's changes, and returns the environments for which the mirrors get other ones.
    pub(super) fn replace_in_changes(
        &mut self,
        revision: i64,
        changes: &[Change<'_>],
        mirror: Option<&Snapshot>,
    ) -> Vec<Replacement> {
        if self.stored.is_empty() {
            return Vec::new();
        }
        let mut deleted = Vec::new();
        for (name, stored) in &mut self.stored {
            for change in changes {
                if stored.contains(key_of(change)) {
                    stored.apply(change);
                    self.outdated.insert(name.clone());
                    if let Change::Delete { key, .. } = *change {
                        deleted.extend(Name::of_key(key));
                    }
                }
            }
        }
        for (name, variable) in deleted {
            self.note_deletion(&name, &String::from_utf8_lossy(variable));
        }

        let mut replacements = Vec::new();
        for name in self.outdated.clone() {
            self.compare(&name);
            if let Some(stored) = self.stored.get(&name) {
                replacements.push(self.replacement(&name, stored, revision, mirror));
            }
        }
        replacements
    }

    /// Notes that the mirrors have got the last replacements.
    pub(super) fn note_published(&mut self) {
        self.outdated.clear();
    }

    /// Returns whether the mirrors may need replacements although the store has changed no key.
    pub(super) fn is_outdated(&self) -> bool {
        self.outdated.iter().any(|name| self.stored.contains_key(name))
    }

    /// Returns whether a saved copy must stay as it is, because no other file has the values from before the restore.
    pub(super) fn needs_saved_copy(&self, name: &Name) -> bool {
        self.never_saved.contains(name) && self.copies.get(name).is_some_and(|copy| copy.is_held())
    }

    /// Drops every copy, because the cluster refuses this host.
    pub(crate) fn forget_all(&mut self) {
        for name in Vec::from_iter(self.copies.keys().cloned()) {
            self.forget(&name);
        }
        self.save();
    }

    /// Drops the copies that have expired or were revoked, and saves and reports the others. `knows_rights` says that the
    /// rights are not older than the copies, as those of a member can be after a power cut.
    pub(super) fn tidy(&mut self, knows_rights: bool) {
        let has_redaction = self.restore().is_some_and(|last| last.has_later_redaction);
        for (name, copy) in self.copies.clone() {
            // A redaction erases old values on purpose. A held copy has only values that are in use.
            let has_ended =
                !copy.is_held() && (has_redaction || copy.until_unix_ms <= cfgstore_os::now_unix_ms());
            if has_ended || (knows_rights && self.is_revoked(&copy)) {
                self.forget(&name);
            } else if copy.is_held() && !files::exists(&self.host.layout, &name) {
                self.unsaved.insert(name);
            }
        }
        self.save();

        let mut served = self.copies.clone();
        served.retain(|name, copy| copy.is_held() && self.stored.contains_key(name));
        if self.host.state.get().held != served {
            self.host.state.update(|state| state.held.clone_from(&served));
        }
    }
}

/// The life of a copy.
impl DisplacedCopies {
    fn backup_revision(&self, copy: &DiskCopy) -> Option<i64> {
        // Only a container admits all users.
        copy.backup_revision(self.restore()?, self.host.layout.group.admits_all_users)
    }

    /// Makes a displaced copy of each environment of which the host may have newer values than the backup.
    fn displace(
        &mut self,
        restore: &Restore,
        former: Option<&Restore>,
        main: &MirrorWriter,
        rules: &RuleWriters<'_>,
    ) {
        let mut found = files::find_earlier_copies(&self.host.layout, main, restore.cluster_id);

        // A mirror does not name the ancestors of its store.
        let mut ancestors = BTreeMap::<u64, BTreeSet<u64>>::new();
        for copy in &found {
            let known = ancestors.entry(copy.cluster_id).or_default();
            known.extend(&copy.ancestors);
            let of_its_store = former.filter(|former| former.cluster_id == copy.cluster_id);
            let backups = of_its_store.into_iter().flat_map(|former| &former.backups);
            known.extend(backups.map(|backup| backup.cluster_id));
        }

        // The newest copy of an environment comes last. Of equal ones, that is the mirror's.
        found.sort_by_key(|copy| copy.revision);
        let mut newest = BTreeMap::new();
        for mut copy in found {
            copy.ancestors = ancestors[&copy.cluster_id].iter().copied().collect();
            if let Some(backup_revision) = self.backup_revision(&copy) {
                newest.insert(copy.environment.clone(), (copy, backup_revision));
            }
        }
        for (copy, backup_revision) in newest.into_values() {
            self.displace_one(&copy, backup_revision, rules);
        }
    }

    fn displace_one(&mut self, copy: &DiskCopy, backup_revision: i64, rules: &RuleWriters<'_>) {
        let name = &copy.environment;
        let earlier = self.copies.get(name).cloned();
        // The last process may have ended before the other copies followed the restore.
        let is_known = |earlier: &DiskCopy| copy.is_not_newer_than(earlier.cluster_id, earlier.revision);
        if earlier.as_deref().is_some_and(is_known) {
            return;
        }
        let Ok(mut displaced) = copy.to_displaced(backup_revision) else {
            return;
        };

        for (rule, writer) in rules {
            displaced
                .loans
                .extend(loans::find(&self.host.layout, rule, writer, copy));
        }
        displaced.loans = self.unrevoked_loans(&displaced);

        // What the host holds since an earlier restore stays held, unless this backup is newer than those values.
        if let Some(earlier) = earlier.filter(|earlier| earlier.is_held()) {
            if self.backup_revision(&earlier).is_some() {
                displaced.missing.extend(earlier.missing.iter().cloned());
            } else {
                displaced.missing.retain(|name| !earlier.missing.contains(name));
            }
        }
        let keys = format!("{} {}", displaced.keys, copy.keys);
        self.own_keys.insert(name.to_string(), keys.trim_end().to_owned());
        self.copies.insert(name.clone(), Arc::new(displaced));
        self.never_saved.insert(name.clone());
    }

    fn unrevoked_loans(&self, copy: &DiskCopy) -> Vec<Loan> {
        match self.restore().zip(self.backup_revision(copy)) {
            Some((restore, backup_revision)) => loans::without_revoked(copy, restore, backup_revision),
            None => copy.loans.clone(),
        }
    }

    /// Takes from the loans of a copy what the restored store gives by now.
    fn settle_loans(&mut self, name: &Name) {
        let (Some(copy), Some(keys)) = (self.copies.get(name).cloned(), &self.keys) else {
            return;
        };
        let rest_of = |loan: &Loan| loans::without_given(loan, name, self.of_rules.get(&loan.rule)?, keys);
        let remaining = copy.loans.iter().filter_map(rest_of).collect();
        self.replace_loans(&copy, remaining);
    }

    fn replace_loans(&mut self, copy: &DiskCopy, loans: Vec<Loan>) {
        if loans != copy.loans {
            let mut next = copy.clone();
            next.loans = loans;
            self.replace(next);
        }
    }

    /// Brings a copy in line with the store's rights, and with its entries if the host may read them.
    fn compare(&mut self, name: &Name) {
        if self.stored.contains_key(name) {
            self.settle_loans(name);
        }
        let Some(((copy, folder), restore)) = self
            .copies
            .get(name)
            .zip(self.stored.get(name))
            .zip(self.restore())
        else {
            return;
        };
        let is_covered = self.covered.contains_prefix(name.folder().as_bytes());
        let Some(backup_revision) = self.backup_revision(copy).filter(|_| is_covered) else {
            return;
        };
        let keys = self.granted_keys(name).map(|keys| keys.keyring.clone());
        let stored = DiskCopy::from_entries(Purpose::Saved, name, folder.entries(), keys.unwrap_or_default());
        let store = RestoredEnvironment {
            stored: &stored,
            backup_revision,
            released: &restore.released,
        };

        let mut next = DiskCopy::clone(copy);
        match next.follow(&store) {
            Ok(true) if next == **copy => {}
            Ok(true) => self.replace(next),
            // The file may still have the released values of an earlier restore.
            Ok(false) => match files::read(&self.host.layout, name).filter(|earlier| !earlier.is_held()) {
                Some(earlier) => self.replace(earlier),
                None => self.forget(name),
            },
            Err(error) => {
                tracing::warn!(%error, "the values from before a restore were not compared with the store");
            }
        }
    }

    /// Releases a variable that the store has deleted. The empty name is that of the environment's declaration.
    fn note_deletion(&mut self, name: &Name, variable: &str) {
        if variable.is_empty() {
            self.forget(name);
        } else if let Some(copy) = self.copies.get(name) {
            let mut next = DiskCopy::clone(copy);
            if next.missing.remove(variable) {
                self.replace(next);
            }
        }
    }

    fn replacement(
        &self,
        name: &Name,
        stored: &Folder,
        revision: i64,
        mirror: Option<&Snapshot>,
    ) -> Replacement {
        let shown = Folder::shown_in(name, mirror);
        let served = match self.copies.get(name) {
            Some(copy) if copy.is_held() => stored.with_held(copy, &shown, revision),
            _ => stored.clone(),
        };
        Replacement { shown, served }
    }

    fn granted_keys(&self, name: &Name) -> Option<&EnvironmentKeys> {
        let mut granted = self.keys.as_ref()?.environments.iter();
        granted.find(|keys| keys.environment == name.as_str() && keys.without_rule)
    }

    /// Returns whether the store has recorded, since the backup, that this host has lost its grant.
    fn has_revocation(&self, copy: &DiskCopy) -> bool {
        let (Some(restore), Some(backup_revision)) = (self.restore(), self.backup_revision(copy)) else {
            return false;
        };
        let mut records = restore.revoked.iter();
        records.any(|record| record.scope == copy.environment.as_str() && record.revision > backup_revision)
    }

    fn is_revoked(&self, copy: &DiskCopy) -> bool {
        let (Some(readable), Some(_)) = (&self.readable, &self.keys) else {
            return false;
        };
        let name = &copy.environment;
        let has_access = readable.contains_prefix(name.folder().as_bytes())
            && (self.granted_keys(name).is_some() || !copy.has_secrets());
        let has_had_access = copy.stands_in.is_none() && self.backup_revision(copy).is_some();
        !has_access && (has_had_access || self.has_revocation(copy))
    }

    fn replace(&mut self, copy: DiskCopy) {
        self.unsaved.insert(copy.environment.clone());
        self.copies.insert(copy.environment.clone(), Arc::new(copy));
    }

    fn forget(&mut self, name: &Name) {
        self.copies.remove(name);
        self.unsaved.insert(name.clone());
        self.outdated.insert(name.clone());
    }

    /// Brings the files in line with the copies. What fails is tried again with the next call.
    fn save(&mut self) {
        // A new copy is written once the store has shown whether it is needed, so that it replaces no file in vain.
        let compared = self
            .never_saved
            .iter()
            .filter(|name| self.stored.contains_key(*name));
        self.unsaved.extend(compared.cloned());

        for name in self.unsaved.clone() {
            let layout = &self.host.layout;
            let saved = match self.copies.get(&name) {
                Some(copy) => files::write(layout, copy),
                None => files::remove(layout, &name),
            };
            if saved.is_ok() {
                self.unsaved.remove(&name);
                self.never_saved.remove(&name);
            }
        }
    }
}
