//! Protected prefixes, whose keys only a [`Publication`](crate::Publication) writes.
//!
//! A change of such a key is first proposed as a *change set*, and the publication applies it. The prefix's rule says
//! how many users must approve it, and whether it needs a *release*, which tries it out in steps on a part of the
//! requests. The keys of a running release are *frozen*. A publication's [`Consent`] names its author and approvers,
//! and may declare an emergency, which waives the approvals and the release.
//!
//! Each rule is stored in a key that only the server writes, so snapshots and backups need no code for it. The state
//! keeps a sorted copy of the rules, behind a filter that spares most puts the search. A store without rules pays
//! nothing. The reserved keys below `/_cfgstore/` are never protected, so locks and queues work below a rule for `/`.

use std::iter::successors;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::namespace::{RESERVED_PREFIX, is_reserved};
use cfgstore_paths::prefix::Subtree;
use thiserror::Error;

use crate::auth::Access;
use crate::command::{Consent, Txn, TxnOp};
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::{KeyRange, prefix_range_end};
use crate::prefix_filter::PrefixFilter;
use crate::state::State;

/// The store key of a rule is this, followed by the protected prefix.
pub const PROTECT_PREFIX: &[u8] = b"/_cfgstore/protect/";
/// The start of an approver's role, which continues with an application or an environment: `cfgstore:approver:shop`.
pub const APPROVER_PREFIX: &str = "cfgstore:approver:";
/// Maximum number of rules. A change needs a new feature level.
pub const MAX_PROTECTIONS: usize = 2_000;

/// The rule of one prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Protection {
    /// The beginning of the protected keys.
    pub prefix: Bytes,
    /// Whether it covers only the key `prefix` and the folder below it. Such a rule needs [`FeatureLevel::Subtrees`].
    pub is_subtree: bool,
    /// The number of users besides the author who must approve a change.
    pub approvals: u32,
    /// The role that those users must have.
    pub role: String,
    /// Whether a change must be released in steps. Such a rule needs [`FeatureLevel::Releases`].
    pub requires_release: bool,
    /// Whether that release must compare the responses of requests with the old and the new values. Such a rule needs
    /// [`FeatureLevel::Responses`].
    pub compares_responses: bool,
    /// The role that may use the *kill switch*, which turns feature flags off without waiting for approvals or a
    /// release. It is empty if there is none. Such a rule needs [`FeatureLevel::Teams`].
    pub kill_switch_role: String,
}

/// The reason why protection refuses a write.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProtectionError {
    /// The write is not a publication. The field is the prefix.
    #[error("the keys below {} change only through a change set; {}", .0.escape_ascii(), self.hint())]
    NotPublished(Bytes),
    /// A publication lacks approvals.
    #[error(
        "the keys below {} need approval by other users with the role {:?}, and the change set has {given} of {} approvals",
        rule.prefix.escape_ascii(), rule.role, rule.approvals
    )]
    NotApproved {
        /// The rule that is not satisfied.
        rule: Box<Protection>,
        /// The number of approvals that count.
        given: usize,
    },
    /// A publication is not the end of a release. The field is the prefix.
    #[error("the keys below {} change only through a release; {}", .0.escape_ascii(), self.hint())]
    NotReleased(Bytes),
    /// The key belongs to a running release.
    #[error("{} is frozen while release {release} runs; {}", key.escape_ascii(), self.hint())]
    Frozen {
        /// The first frozen key of the write.
        key: Bytes,
        /// The id of the release.
        release: i64,
    },
}

impl ProtectionError {
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Self::NotPublished(_) => "propose the change instead",
            Self::NotApproved { .. } => "",
            Self::NotReleased(_) => "start one instead of publishing",
            Self::Frozen { .. } => "wait for its end, or withdraw it",
        }
    }
}

impl Protection {
    /// Returns the key that holds the rule of a prefix.
    pub fn key(prefix: &[u8]) -> Bytes {
        [PROTECT_PREFIX, prefix].concat().into()
    }

    /// Returns the value of that key. It is text, because people read it in the history.
    pub fn value(&self) -> Bytes {
        let subtree = if self.is_subtree { " subtree" } else { "" };
        let release = if self.requires_release { " release" } else { "" };
        let responses = if self.compares_responses { " responses" } else { "" };
        // Escape spaces, because a role's name could otherwise contain ` role=`, which starts the next field.
        let kill_switch = match self.kill_switch_role.as_str() {
            "" => String::new(),
            role => format!(" kill-switch={}", role.replace('%', "%25").replace(' ', "%20")),
        };
        format!(
            "approvals={}{subtree}{release}{responses}{kill_switch} role={}",
            self.approvals, self.role
        )
        .into()
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<Protection> {
        let prefix = key.strip_prefix(PROTECT_PREFIX)?;
        let text = str::from_utf8(value).ok()?;

        // The parts of `approvals=2 subtree release responses kill-switch=ROLE role=ROLE` are taken off from the end.
        let (rest, role) = text.strip_prefix("approvals=")?.split_once(" role=")?;
        let (rest, kill_switch) = rest.split_once(" kill-switch=").unwrap_or((rest, ""));
        let before_responses = rest.strip_suffix(" responses");
        let rest = before_responses.unwrap_or(rest);
        let before_release = rest.strip_suffix(" release");
        let rest = before_release.unwrap_or(rest);
        let before_subtree = rest.strip_suffix(" subtree");
        let approvals = before_subtree.unwrap_or(rest);

        Some(Protection {
            prefix: Bytes::copy_from_slice(prefix),
            is_subtree: before_subtree.is_some(),
            approvals: approvals.parse().ok()?,
            requires_release: before_release.is_some(),
            compares_responses: before_responses.is_some(),
            role: role.to_owned(),
            kill_switch_role: kill_switch.replace("%20", " ").replace("%25", "%"),
        })
    }

    /// Returns whether the rule applies to `key`.
    pub fn covers(&self, key: &[u8]) -> bool {
        if self.is_subtree {
            return Subtree { key: &self.prefix }.is_affected_by(key);
        }
        key.starts_with(&self.prefix)
    }

    /// Returns whether it demands approvals or a release.
    pub fn needs_more_than_change_set(&self) -> bool {
        self.approvals > 0 || self.requires_release
    }

    fn grants_kill_switch(&self, access: &Access<'_>) -> bool {
        !self.kill_switch_role.is_empty() && (access.is_root() || access.has_role(&self.kill_switch_role))
    }

    /// Returns whether this rule stands in the way of a caller's kill switch, which turns a flag off at once. The
    /// switch is recorded as a change set, and so satisfies a rule that asks for nothing else.
    pub fn blocks_kill_switch(&self, access: &Access<'_>) -> bool {
        self.needs_more_than_change_set() && !self.grants_kill_switch(access)
    }

    /// Returns whether these roles include the rule's. The approver of an application, such as `shop`, is also an
    /// approver of each of its environments, such as `shop/prod`.
    pub fn accepts(&self, state: &State, roles: &[String]) -> bool {
        roles.iter().any(|own| {
            // The rule's role must equal the user's, or continue it with a slash: a user with `cfgstore:approver:shop`
            // satisfies a rule for `cfgstore:approver:shop/prod`.
            let Some(rest) = self.role.strip_prefix(own.as_str()) else {
                return false;
            };
            let approves_application = rest.starts_with('/') && own.starts_with(APPROVER_PREFIX);
            rest.is_empty() || (approves_application && state.feature_level >= FeatureLevel::Teams)
        })
    }

    /// Returns the users whose approvals count for this rule now. An approver must have the rule's role, and must not
    /// be the author. While authentication is off, names are unverified, so no approval counts.
    pub fn approved_by<'a>(&self, state: &State, consent: &'a Consent) -> Vec<&'a str> {
        let auth = &state.auth;
        let has_role = |name: &str| {
            auth.user(name)
                .is_some_and(|user| self.accepts(state, &user.roles))
        };
        let mut users: Vec<_> = consent.approvers.iter().map(String::as_str).collect();
        users.retain(|name| auth.is_enabled() && *name != consent.author && has_role(name));
        users.sort_unstable();
        users.dedup();
        users
    }
}

/// The rules of a state, in the order of their prefixes.
pub(crate) struct Protections {
    rules: Vec<Protection>,
    /// For each rule, the index of the nearest rule whose prefix its own begins with.
    parents: Vec<Option<usize>>,
    filter: PrefixFilter,
}

impl Protections {
    fn new(rules: Vec<Protection>) -> Protections {
        let mut all = Protections {
            filter: PrefixFilter::new(rules.iter().map(|rule| rule.prefix.as_ref())),
            rules,
            parents: Vec::new(),
        };
        for index in 0..all.rules.len() {
            let parent = all.indexes_of_prefixes(index, &all.rules[index].prefix).next();
            all.parents.push(parent);
        }
        all
    }

    /// Returns the index of the first rule whose prefix sorts after `key`.
    fn first_index_after(&self, key: &[u8]) -> usize {
        self.rules.partition_point(|rule| rule.prefix.as_ref() <= key)
    }

    /// Returns the indexes of the rules whose prefix `key` begins with, the longest first. `after` is the index of the
    /// first rule that sorts after `key`.
    ///
    /// Only the rule just before `after` and its parents can match. For example, with rules for `/a/` and `/a/b/`, the
    /// key `/a/c` sorts after `/a/b/`. That rule does not match, but its parent `/a/` does.
    fn indexes_of_prefixes(&self, after: usize, key: &[u8]) -> impl Iterator<Item = usize> {
        successors(after.checked_sub(1), |index| self.parents[*index])
            .filter(|index| key.starts_with(&self.rules[*index].prefix))
    }

    /// Returns a rule that covers the start of a range, or else the first one within the range.
    fn find_overlapping(&self, keys: KeyRange<'_>) -> Option<&Protection> {
        if matches!(keys, KeyRange::Single(key) if !self.filter.may_match(key)) {
            return None;
        }
        let start = keys.start();
        // Reserved keys are never protected, so a range that lies entirely among them overlaps no rule.
        let has_only_reserved_keys =
            || is_reserved(start) && !keys.contains(&prefix_range_end(RESERVED_PREFIX));
        if keys.is_empty() || has_only_reserved_keys() {
            return None;
        }

        let after = self.first_index_after(start);
        // A range can start between a subtree's key and the rest, as `/a-b` lies between `/a` and `/a.`, which `/a/` follows.
        let covering = self
            .indexes_of_prefixes(after, start)
            .map(|index| &self.rules[index])
            .find(|rule| rule.covers(start) || keys.contains(&[&rule.prefix[..], b"."].concat()));
        covering.or_else(|| self.rules.get(after).filter(|next| keys.contains(&next.prefix)))
    }
}

impl Txn {
    /// Returns whether it sets a rule that needs [`FeatureLevel::Subtrees`].
    pub(crate) fn protects_subtree(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            TxnOp::Put(put) => Protection::decode(&put.key, &put.value).is_some_and(|rule| rule.is_subtree),
            TxnOp::Txn(nested) => nested.protects_subtree(),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        })
    }

    /// Returns whether any branch sets or removes a rule. Checking the start of a deleted range is enough, because a
    /// deletion that starts outside [`PROTECT_PREFIX`] skips the keys of the rules.
    pub(crate) fn writes_protection(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            TxnOp::Put(put) => put.key.starts_with(PROTECT_PREFIX),
            TxnOp::DeleteRange(delete) => delete.key.starts_with(PROTECT_PREFIX),
            TxnOp::Txn(nested) => nested.writes_protection(),
            TxnOp::Range(_) => false,
        })
    }
}

impl State {
    /// Returns all rules, sorted by prefix.
    pub fn protections(&self) -> &[Protection] {
        self.protections.as_ref().map_or(&[], |all| &all.rules)
    }

    /// Returns the rules that a change of `key` must satisfy, the longest prefix first.
    pub fn protections_of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Protection> {
        let applicable = match &self.protections {
            Some(all) if !is_reserved(key) => Some(all),
            _ => None,
        };
        applicable.into_iter().flat_map(|all| {
            all.indexes_of_prefixes(all.first_index_after(key), key)
                .map(|index| &all.rules[index])
                .filter(|rule| rule.covers(key))
        })
    }

    /// Returns whether a rule of `key` gives the caller a kill switch, and no other one blocks it.
    pub fn may_kill_flags(&self, access: &Access<'_>, key: &[u8]) -> bool {
        let rules = || self.protections_of(key);
        rules().any(|rule| rule.grants_kill_switch(access))
            && !rules().any(|rule| rule.blocks_kill_switch(access))
    }

    /// Checks that a range has no frozen key, and overlaps no protected prefix. It does not matter which keys exist, so
    /// that the work does not grow with them.
    ///
    /// # Errors
    /// [`ProtectionError::Frozen`] and [`ProtectionError::NotPublished`].
    #[inline]
    pub fn check_unprotected(&self, keys: KeyRange<'_>) -> Result<(), ProtectionError> {
        self.check_not_frozen(keys)?;
        match self
            .protections
            .as_ref()
            .and_then(|all| all.find_overlapping(keys))
        {
            Some(rule) => Err(ProtectionError::NotPublished(rule.prefix.clone())),
            None => Ok(()),
        }
    }

    /// Checks that a publication may write `key` without a release.
    ///
    /// # Errors
    /// Every [`ProtectionError`] except [`ProtectionError::NotPublished`].
    pub fn check_publishable(&self, key: &[u8], consent: &Consent) -> Result<(), ProtectionError> {
        self.check_not_frozen(KeyRange::Single(key))?;
        self.check_approved(key, consent)?;
        match self
            .protections_of(key)
            .find(|rule| rule.requires_release && !consent.emergency)
        {
            Some(rule) => Err(ProtectionError::NotReleased(rule.prefix.clone())),
            None => Ok(()),
        }
    }

    /// Checks that a change of `key` has its approvals.
    ///
    /// # Errors
    /// [`ProtectionError::NotApproved`].
    pub fn check_approved(&self, key: &[u8], consent: &Consent) -> Result<(), ProtectionError> {
        for rule in self.protections_of(key) {
            let given = rule.approved_by(self, consent).len();
            if given < rule.approvals as usize && !consent.emergency {
                let rule = Box::new(rule.clone());
                return Err(ProtectionError::NotApproved { rule, given });
            }
        }
        Ok(())
    }

    /// Checks a put of the server, if it sets a rule.
    ///
    /// # Errors
    /// [`CommandError::TooManyRules`] and [`CommandError::CannotProtect`].
    pub fn check_new_protection(&self, key: &[u8], value: &[u8]) -> Result<(), CommandError> {
        let Some(rule) = Protection::decode(key, value) else {
            return Ok(());
        };
        if self.protections().len() >= MAX_PROTECTIONS && self.get(key).is_none() {
            return Err(CommandError::TooManyRules {
                kind: "protected prefixes",
                limit: MAX_PROTECTIONS as u64,
            });
        }

        // Refuse a prefix with keys that the store deletes by itself, because they would change without a change set.
        // Those are keys with a lease, and ZooKeeper's containers and nodes with a time to live (`reapable_key`).
        let end = prefix_range_end(&rule.prefix);
        let mut records = self.live.records(KeyRange::new(&rule.prefix, &end));
        let leased = records
            .find(|record| record.lease() != 0 && !is_reserved(record.key()) && rule.covers(record.key()));
        let leased = leased.map(|record| record.key_bytes());
        match leased.or_else(|| self.tree.as_ref()?.reapable_key(|key| rule.covers(key))) {
            Some(key) => Err(CommandError::CannotProtect { key }),
            None => Ok(()),
        }
    }

    /// Reads the rules from their keys. Until the store has [`FeatureLevel::ServerKeys`], any client could write such
    /// keys, so they are ignored.
    pub(crate) fn load_protections(&mut self) {
        if self.feature_level < FeatureLevel::ServerKeys {
            return;
        }
        let end = prefix_range_end(PROTECT_PREFIX);
        let records = self.live.records(KeyRange::new(PROTECT_PREFIX, &end));
        let rules: Vec<_> = records
            .filter_map(|record| Protection::decode(record.key(), record.value()))
            .collect();
        self.protections = (!rules.is_empty()).then(|| Arc::new(Protections::new(rules)));
    }
}
