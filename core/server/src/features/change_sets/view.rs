//! Shows a stored change set to one caller, and decides which steps that caller may take.
//!
//! A change set is a reviewed proposal to change several keys. It is only visible to a caller who may read all those
//! keys. Every *step*, such as an approval or the publication, is planned from such a [`ChangeSetView`]. The first step
//! is always the proposal.
//!
//! A change set with a *period* starts at a set time, and is merged field by field with what its keys hold by then. A
//! *rule of protection* says how many approvals the keys below a prefix need, and from which role.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Access, Caller, Consent, KeyRange, Protection, Record, State};
use prost::Message;
use tonic::Status;

use super::wording::PermissionError;
use super::{period, records};
use crate::features::protection;

const MAX_PAGE_SIZE: usize = 100;
/// Merging is costly, so a listing does not merge a larger change set, and reports none of its conflicts.
const MAX_LISTED_MERGE_BYTES: usize = 64 << 10;
/// A listing merges no further change sets once it has examined this much.
const LISTING_BUDGET_BYTES: usize = 1 << 20;

/// A change set as one caller finds it in one state of the store.
pub struct ChangeSetView<'a> {
    pub state: &'a State,
    pub caller: &'a Caller,
    pub access: Access<'a>,
    /// The stored state, without the differences.
    pub set: pb::ChangeSet,
    /// The old value (the base) and the proposed value of each key, ordered by key.
    pub differences: Vec<pb::Difference>,
    pub now_unix_ms: i64,
}

pub fn not_found_error(id: i64) -> Status {
    Status::not_found(format!(
        "cfgstore: there is no change set {id} whose keys you may read"
    ))
}

impl<'a> ChangeSetView<'a> {
    /// Finds a change set that the caller may see. An open one with a period is merged with the keys' present values.
    pub fn find(state: &'a State, caller: &'a Caller, id: i64) -> Result<ChangeSetView<'a>, Status> {
        let access = state.auth().access(caller).map_err(errors::of_auth)?;
        let found = records::get(state, id).and_then(|set| ChangeSetView::of(state, caller, access, set));
        let mut view = found.ok_or_else(|| not_found_error(id))?;
        period::merge_with_current(&mut view);
        Ok(view)
    }

    /// Builds the view without merging. Returns `None` if the change set's values are erased, or if the caller may not
    /// read one of its keys.
    fn of(
        state: &'a State,
        caller: &'a Caller,
        access: Access<'a>,
        set: pb::ChangeSet,
    ) -> Option<ChangeSetView<'a>> {
        let differences = records::differences(state, set.id)?;
        let view = ChangeSetView {
            state,
            caller,
            access,
            set,
            differences,
            now_unix_ms: now_unix_ms() as i64,
        };
        let is_visible = view.keys().all(|key| access.may_read(KeyRange::Single(key)));
        is_visible.then_some(view)
    }

    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.differences.iter().map(|difference| difference.key.as_ref())
    }

    /// Returns the rules of protection that cover any of the keys.
    pub fn rules(&self) -> BTreeSet<&Protection> {
        self.keys()
            .flat_map(|key| self.state.protections_of(key))
            .collect()
    }

    pub fn needs_approval(&self) -> bool {
        self.rules().iter().any(|rule| rule.approvals > 0)
    }

    /// Returns whether the key of a difference has been written since its base.
    pub fn has_changed(state: &State, difference: &pb::Difference) -> bool {
        state.get(&difference.key).map_or(0, Record::mod_revision) != difference.base_revision
    }

    /// Returns the author and all approvers.
    pub fn consent(&self) -> Consent {
        records::consent(&self.set, |_| true)
    }

    /// Returns the caller's user. A name proves nothing without authentication, so there is none then.
    fn user(&self) -> Option<&String> {
        if !self.state.auth().is_enabled() {
            return None;
        }
        self.caller.user.as_ref()
    }

    /// Returns whether the caller has given an approval that covers the merged values with these digests. Without
    /// digests, any approval of the caller counts.
    pub fn has_approved(&self, digests: &[Bytes]) -> bool {
        let covers_all = |step: &pb::ChangeSetStep| digests.iter().all(|digest| step.seen.contains(digest));
        let consent = records::consent(&self.set, covers_all);
        self.user().is_some_and(|user| consent.approvers.contains(user))
    }

    /// Fails unless the caller may write all keys.
    pub fn check_may_write(&self) -> Result<(), Status> {
        let is_refused = |keys: &KeyRange<'_>| self.access.check_write(*keys).is_err();
        match self.keys().map(KeyRange::Single).find(is_refused) {
            None => Ok(()),
            Some(keys) => Err(PermissionError::CannotWrite { keys }.into()),
        }
    }

    /// Fails unless the caller may approve: a logged-in user other than the author, with a reviewer's role.
    pub fn check_may_approve(&self) -> Result<(), Status> {
        let Some(name) = self.user() else {
            let is_auth_enabled = self.state.auth().is_enabled();
            return Err(PermissionError::ReviewerNotLoggedIn { is_auth_enabled }.into());
        };
        if *name == self.set.steps[0].user {
            return Err(PermissionError::ReviewerIsAuthor.into());
        }
        // A caller with `roles` is a local process that an access rule limits to some roles of its host's user. An
        // approval is stored under the user's name, and so would count for all roles of that user, even those that the
        // process lacks.
        if self.caller.roles.is_some() {
            return Err(PermissionError::ReviewerUnderAccessRule.into());
        }

        // A reviewer needs the role of one rule that asks for approvals. Without such a rule, any writer may review.
        let mut rules = self.rules();
        rules.retain(|rule| rule.approvals > 0);
        let Some(first_rule) = rules.first() else {
            return self.check_may_write();
        };
        if rules
            .iter()
            .any(|rule| rule.accepts(self.state, self.access.roles()))
        {
            return Ok(());
        }
        Err(PermissionError::ReviewerLacksRole {
            role: &first_rule.role,
        }
        .into())
    }

    /// Fails unless the caller is root, or may approve.
    pub fn check_may_reject(&self) -> Result<(), Status> {
        if self.access.is_root() {
            Ok(())
        } else {
            self.check_may_approve()
        }
    }

    /// Checks that the caller may stop a release or a schedule. That is open to writers, and to whoever may approve.
    pub fn check_may_stop(&self) -> Result<(), Status> {
        self.check_may_reject().or_else(|_| self.check_may_write())
    }

    /// Fails unless the caller may publish without approvals.
    pub fn check_may_skip_approvals(&self) -> Result<(), Status> {
        if self.access.is_root() {
            return Ok(());
        }
        Err(PermissionError::EmergencyNeedsRoot.into())
    }

    /// Fails unless the caller is the author or root.
    pub fn check_may_discard(&self) -> Result<(), Status> {
        let proposal = &self.set.steps[0];
        let author = proposal.author.as_ref().map(|author| author.user.as_str());
        // A caller with `roles` is a local process under an access rule. All processes of a host share one user of the
        // store, or have none, so the user does not identify the author. The full author's name, which includes the
        // local account, is compared instead.
        let is_author = match self.caller.roles {
            Some(_) => self.caller.author().as_deref() == author,
            None => self.user() == Some(&proposal.user),
        };
        if is_author || self.access.is_root() {
            return Ok(());
        }
        Err(PermissionError::DiscardNeedsAuthorOrRoot.into())
    }

    /// Returns the message for the caller, without the violations.
    pub fn into_message(mut self) -> pb::ChangeSet {
        // Clients get the revision of the publication in `revision`.
        let mut set = self.set.clone();
        set.revision = records::published_revision(&set);
        records::clear_server_fields(&mut set);

        set.may_release = !records::is_closed(&set) && self.check_may_write().is_ok();
        set.may_reject = !records::is_closed(&set) && self.check_may_reject().is_ok();
        if set.state() == pb::change_set::State::Open {
            set.requirements = self.requirements();
            set.may_approve = self.check_may_approve().is_ok() && !self.has_approved(&[]);
            set.may_publish = self.check_may_write().is_ok();
            set.may_discard = self.check_may_discard().is_ok();
            let merges = records::merges(&self.set);
            if merges {
                self.restore_proposed_values();
            }

            // A merge has marked the conflicts. Without one, every key that has been written since the
            // proposal is a conflict.
            for difference in &mut self.differences {
                let is_conflict =
                    difference.conflict || (!merges && ChangeSetView::has_changed(self.state, difference));
                if is_conflict {
                    difference.conflict = true;
                    difference.current = self.state.get(&difference.key).map(Record::value_bytes);
                    set.conflicts += 1;
                }
            }
        }
        pb::ChangeSet {
            differences: self.differences,
            ..set
        }
    }

    /// Returns each rule of the keys, with the approvers who count for it.
    fn requirements(&self) -> Vec<pb::Requirement> {
        let consent = self.consent();
        let requirement = |rule: &Protection| pb::Requirement {
            rule: Some(protection::to_wire(rule)),
            approved_by: rule
                .approved_by(self.state, &consent)
                .into_iter()
                .map(Into::into)
                .collect(),
        };
        self.rules().into_iter().map(requirement).collect()
    }

    /// Replaces the merged differences by the proposed ones, and keeps the marks of conflicts. Reviewers must see every
    /// field that the change set sets, including one that has the new value for the moment.
    fn restore_proposed_values(&mut self) {
        let proposed = period::proposed_differences(self);
        for (difference, proposed) in self.differences.iter_mut().zip(proposed) {
            *difference = pb::Difference {
                conflict: difference.conflict,
                ..proposed
            };
        }
    }

    /// Returns the size of the differences and of the keys' present values, which a merge has to read.
    fn merged_bytes(&self) -> usize {
        let size = |difference: &pb::Difference| {
            let current = self.state.get(&difference.key);
            difference.encoded_len() + current.map_or(0, |record| record.value().len())
        };
        self.differences.iter().map(size).sum()
    }
}

/// Lists the change sets that match a request and that the caller may see, newest first and without their differences.
pub fn list(
    state: &State,
    caller: &Caller,
    request: &pb::ListChangeSetsRequest,
) -> Result<pb::ListChangeSetsResponse, Status> {
    let access = state.auth().access(caller).map_err(errors::of_auth)?;
    let states: BTreeSet<_> = request.states.iter().collect();
    let limit = match request.limit as usize {
        0 => MAX_PAGE_SIZE,
        limit => limit.min(MAX_PAGE_SIZE),
    };

    let keys = KeyRange::new(&request.key, &request.range_end);
    // In the request, 0 and empty fields do not filter.
    let is_in_wanted_state = |set: &pb::ChangeSet| {
        if request.running_at_revision != 0 {
            records::was_running(set, request.running_at_revision)
        } else if request.scheduled {
            records::is_scheduled(set)
        } else {
            states.is_empty() || states.contains(&set.state)
        }
    };
    let mut views = records::newest_first(state)
        .filter(|set| request.before_id == 0 || set.id < request.before_id)
        .filter(is_in_wanted_state)
        .filter_map(|set| ChangeSetView::of(state, caller, access, set))
        .filter(|view| request.key.is_empty() || view.keys().any(|key| keys.contains(key)));

    // A listing merges change sets only to count their conflicts. That is skipped for a request for all scheduled
    // change sets, which writing clients and the web console repeat often, and which needs no conflicts.
    let is_lookup = request.scheduled && request.limit == 0;
    let mut budget = if is_lookup { 0 } else { LISTING_BUDGET_BYTES };
    let summary = |mut view: ChangeSetView<'_>| {
        if budget > 0 && records::merges(&view.set) && view.merged_bytes() <= MAX_LISTED_MERGE_BYTES {
            budget = budget.saturating_sub(period::merge_with_current(&mut view));
        }
        pb::ChangeSet {
            differences: Vec::new(),
            ..view.into_message()
        }
    };

    Ok(pb::ListChangeSetsResponse {
        change_sets: views.by_ref().take(limit).map(summary).collect(),
        more: views.next().is_some(),
    })
}
