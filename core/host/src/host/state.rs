//! What the threads of a host know at one moment, as one immutable value.
//!
//! A thread [gets](super::sync::Published::get) the whole value and keeps it for as long as it likes. A change
//! publishes a new one, which shares its large parts with the old. A write of a key publishes none: what changes that
//! often is in a [`LiveMirror`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_proto::cfgstore::v1::{HostOverride, ReleaseCounts, Traffic};

use super::decryption::Decryption;
use super::mirror_writer::{LiveMirror, MirrorProgress};
use super::mirrors::Rights;
use super::pools::PoolStatus;
use super::readers::Accounts;
use super::rule::Rule;
use super::site_users::SiteState;
use super::usage::Usage;
use super::usage_scan::ScannedValues;

/// The fields are grouped by who writes them.
#[derive(Clone, Default)]
pub struct HostState {
    // The mirror thread.
    pub main: Arc<MirrorState>,
    /// The open mirrors of the rules.
    pub(crate) rule_mirrors: Vec<Arc<MirrorState>>,
    /// The unix users of sites.
    pub sites: Arc<SiteState>,
    /// How far the mirrors follow the list of those users.
    pub(crate) site_status: SiteStatus,
    /// A role that an access rule names and that this host lacks. It is empty if there is none.
    pub missing_role: String,
    /// The variables to which this host gives other values than the store.
    pub overrides: Vec<HostOverride>,
    /// The environments whose keys the host offers to any of its programs. `None` until the grants are known.
    pub(crate) offered_keys: Option<Arc<BTreeSet<String>>>,
    /// The displaced copies from which the mirrors show any variable.
    pub(crate) held: BTreeMap<Name, Arc<DiskCopy>>,

    // The mirror thread of an agent.
    /// The rights that the mirrors follow, unless no member has ever responded.
    pub(crate) agent_rights: Option<Arc<Rights>>,
    /// The agent's last copy has all that was published before this time.
    pub(crate) last_copy_complete_at: Option<Instant>,
    /// Whether the last attempt to save that copy or the data keys has failed.
    pub(crate) fails_to_save_last_copy: bool,

    // The thread that saves the linked environments.
    /// The digests of each environment's saved copies.
    pub(crate) saved_digests: Arc<BTreeMap<Name, BTreeSet<u64>>>,
    /// Whether the last attempt to save the linked environments has failed.
    pub(crate) fails_to_save_copies: bool,

    // The scan of the host's processes.
    /// Which values the processes run with. `None` before the first scan.
    pub usage: Option<Arc<Usage>>,
    /// The values with which that scan has compared them.
    pub(crate) scanned_values: Arc<ScannedValues>,
    /// The environments that PHP pools select with the setting `cfgstore.environment`, instead of through a link.
    pub(crate) pool_environments: Arc<BTreeSet<Name>>,

    // The scans of what PHP's workers count.
    /// The requests of all pools in the last steps.
    pub traffic: Option<Arc<Traffic>>,
    /// The requests in the running releases.
    pub(crate) release_counts: Arc<[ReleaseCounts]>,
    pub(crate) decryption: Decryption,
    pub(crate) accounts: Arc<Accounts>,
}

/// One mirror's part of the [`HostState`].
#[derive(Clone, Default)]
pub struct MirrorState {
    /// The main mirror has none.
    pub rule: Option<Arc<Rule>>,
    /// This also identifies the mirror, because a user who is removed and listed again gets a new one for its rule.
    pub(crate) live: Arc<LiveMirror>,
    /// `None` until the directory has been created. The path can change if the directory is removed.
    pub directory: Option<PathBuf>,
    /// Why the readers of a rule's mirror may read nothing.
    pub refusal: Option<String>,
    /// The PHP pools that had processes at the last scan.
    pub pools: Vec<PoolStatus>,
}

/// Tells `cfgctl env link` whether it may go on.
#[derive(Clone, Default)]
pub(crate) struct SiteStatus {
    /// A hash of the file that lists the sites' unix users.
    pub digest: u64,
    /// What keeps the mirrors from following that file.
    pub delay: Option<String>,
}

impl HostState {
    /// Returns the mirrors of the rules, and then the main one.
    pub(crate) fn mirrors(&self) -> impl Iterator<Item = &Arc<MirrorState>> {
        self.rule_mirrors.iter().chain([&self.main])
    }

    pub(crate) fn mirror_of_rule(&self, rule: &Rule) -> Option<&Arc<MirrorState>> {
        self.mirrors().find(|mirror| mirror.rule.as_deref() == Some(rule))
    }

    /// Returns `None` for a rule's mirror that is not listed yet, or has been removed.
    pub(crate) fn mirror_mut(&mut self, live: &Arc<LiveMirror>) -> Option<&mut MirrorState> {
        let mut mirrors = self.rule_mirrors.iter_mut().chain([&mut self.main]);
        mirrors
            .find(|mirror| Arc::ptr_eq(&mirror.live, live))
            .map(Arc::make_mut)
    }

    /// Replaces the list of the rules' mirrors. Those that were listed already keep their state.
    pub(crate) fn list_rule_mirrors(&mut self, open: impl Iterator<Item = MirrorState>) {
        let known_or_new = |new: MirrorState| {
            let known = self.mirrors().find(|known| Arc::ptr_eq(&known.live, &new.live));
            known.cloned().unwrap_or_else(|| Arc::new(new))
        };
        self.rule_mirrors = open.map(known_or_new).collect();
    }

    /// Returns the present progress of every mirror.
    pub fn progress(&self) -> impl Iterator<Item = MirrorProgress> {
        self.mirrors().map(|mirror| mirror.live.progress.get())
    }

    /// Returns whether any mirror cannot be published.
    pub(crate) fn fails_to_publish(&self) -> bool {
        self.progress().any(|mirror| mirror.publish_failed)
    }

    /// Returns whether a reboot could bring back older values, or none.
    pub(crate) fn fails_to_save(&self) -> bool {
        self.fails_to_save_last_copy || self.fails_to_save_copies
    }

    /// Returns whether the host has no keys for an environment's secrets, or does not know its grants yet.
    pub(crate) fn lacks_keys(&self, name: &Name) -> bool {
        self.offered_keys
            .as_ref()
            .is_none_or(|offered| !offered.contains(name.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_client::host::Subject;

    use super::*;
    use crate::host::sync::Published;

    fn rule(uid: u32) -> Rule {
        Rule::new(Subject::User(uid), uid.to_string(), Vec::new())
    }

    fn mirror_of(uid: u32) -> MirrorState {
        MirrorState {
            rule: Some(Arc::new(rule(uid))),
            ..MirrorState::default()
        }
    }

    fn refuse(state: &mut HostState, live: &Arc<LiveMirror>) -> Option<()> {
        state.mirror_mut(live)?.refusal = Some("refused".to_owned());
        Some(())
    }

    fn refused(state: &HostState) -> Vec<bool> {
        state.mirrors().map(|mirror| mirror.refusal.is_some()).collect()
    }

    #[test]
    fn a_change_of_one_mirror_leaves_the_others_and_earlier_states_alone() {
        let [first, second] = [1, 2].map(mirror_of);
        let published = Published::<HostState>::default();
        published.update(|state| state.list_rule_mirrors([first.clone(), second.clone()].into_iter()));
        let before = published.get();

        published.update(|state| refuse(state, &second.live));
        let after = published.get();
        assert_eq!(refused(&before), [false, false, false]);
        assert_eq!(refused(&after), [false, true, false]);
        assert!(Arc::ptr_eq(&before.main, &after.main));

        published.update(|state| refuse(state, &before.main.live));
        assert_eq!(refused(&published.get()), [false, true, true]);
    }

    #[test]
    fn a_mirror_keeps_its_state_while_it_is_listed() {
        let [kept, replaced, removed] = [1, 2, 3].map(mirror_of);
        let mut state = HostState::default();
        state.list_rule_mirrors([kept.clone(), replaced.clone(), removed.clone()].into_iter());
        for mirror in [&kept, &replaced, &removed] {
            assert_eq!(refuse(&mut state, &mirror.live), Some(()));
        }

        state.list_rule_mirrors([kept, mirror_of(2)].into_iter());
        assert_eq!(refuse(&mut state, &replaced.live), None);
        assert_eq!(refused(&state), [true, false, false]);
        let is_listed = [1, 2, 3].map(|uid| state.mirror_of_rule(&rule(uid)).is_some());
        assert_eq!(is_listed, [true, true, false]);
    }

    #[test]
    fn keys_are_lacking_until_they_are_known_to_be_offered() {
        let name = "shop/prod".parse().unwrap();
        for (offered, lacks_keys) in [(None, true), (Some("shop/dev"), true), (Some("shop/prod"), false)] {
            let state = HostState {
                offered_keys: offered.map(|name| Arc::new(BTreeSet::from([name.to_owned()]))),
                ..HostState::default()
            };
            assert_eq!(state.lacks_keys(&name), lacks_keys, "{offered:?}");
        }
    }
}
