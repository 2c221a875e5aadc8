//! A change set as one caller finds it in one state: its conflicts, its rules, and what the caller may do.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Access, Caller, Consent, KeyRange, Protection, Record, State};
use prost::Message as _;
use tonic::{Code, Status};

use super::{period, records};
use crate::features::protection;
use crate::{auth, errors};

const MAX_LISTED: usize = 100;
/// A listing does not merge a larger change set, and so reports none of its conflicts.
const MAX_LISTED_MERGE_BYTES: usize = 64 << 10;
/// Nor does it merge any more once it has examined this much.
const LISTING_BUDGET_BYTES: usize = 1 << 20;

pub struct View<'a> {
    pub state: &'a State,
    pub caller: &'a Caller,
    pub access: Access<'a>,
    /// The stored state, without the differences.
    pub set: pb::ChangeSet,
    pub differences: Vec<pb::Difference>,
    pub now_unix_ms: i64,
}

pub fn not_found(id: i64) -> Status {
    Status::not_found(format!(
        "cfgstore: there is no change set {id} whose keys you may read"
    ))
}

fn denied(text: impl Into<Message>) -> Result<(), Status> {
    Err(crate::errors::refusal(Code::PermissionDenied, text))
}

impl<'a> View<'a> {
    pub fn find(state: &'a State, caller: &'a Caller, id: i64) -> Result<View<'a>, Status> {
        let access = state.auth().access(caller).map_err(errors::of_auth)?;
        let found = records::get(state, id).and_then(|set| View::of(state, caller, access, set));
        let mut view = found.ok_or_else(|| not_found(id))?;
        period::rebase(&mut view);
        Ok(view)
    }

    fn of(state: &'a State, caller: &'a Caller, access: Access<'a>, set: pb::ChangeSet) -> Option<View<'a>> {
        let differences = records::differences(state, set.id)?;
        let view = View {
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

    pub fn rules(&self) -> BTreeSet<&Protection> {
        self.keys()
            .flat_map(|key| self.state.protections_of(key))
            .collect()
    }

    pub fn needs_approval(&self) -> bool {
        self.rules().iter().any(|rule| rule.approvals > 0)
    }

    pub fn has_changed(state: &State, difference: &pb::Difference) -> bool {
        state.get(&difference.key).map_or(0, Record::mod_revision) != difference.base_revision
    }

    pub fn consent(&self) -> Consent {
        records::consent(&self.set, |_| true)
    }

    fn user(&self) -> Option<&String> {
        self.caller
            .user
            .as_ref()
            .filter(|_| self.state.auth().is_enabled())
    }

    /// Returns whether the caller has given an approval that covers these results.
    pub fn has_approved(&self, results: &[Bytes]) -> bool {
        let consent = records::consent(&self.set, |step| results.iter().all(|it| step.seen.contains(it)));
        self.user().is_some_and(|user| consent.approvers.contains(user))
    }

    pub fn check_writer(&self) -> Result<(), Status> {
        let is_refused = |keys: &KeyRange<'_>| self.access.check_write(*keys).is_err();
        match self.keys().map(KeyRange::Single).find(is_refused) {
            None => Ok(()),
            Some(keys) => denied(
                cause!(
                    "this step needs the permission to write {}",
                    auth::keys_text(keys)
                )
                .hint("ask a user who has it"),
            ),
        }
    }

    pub fn check_approver(&self) -> Result<(), Status> {
        let Some(name) = self.user() else {
            let advice = match self.state.auth().is_enabled() {
                true => "log in as the reviewer, in cfgctl with --user",
                false => "add users and enable authentication",
            };
            return Err(Status::failed_precondition(format!(
                "cfgstore: a review needs an authenticated user; {advice}"
            )));
        };
        if *name == self.set.steps[0].user {
            return denied("the author of a change set cannot review it; ask another user, or discard it");
        }
        // An approval counts for every role of its user, but an agent lends a process only some of them.
        if self.caller.roles.is_some() {
            return denied(
                "a review needs a user with all its roles, not a local access rule; log in as the reviewer",
            );
        }
        let mut rules = self.rules();
        rules.retain(|rule| rule.approvals > 0);
        match rules.first() {
            None => self.check_writer(),
            Some(_)
                if rules
                    .iter()
                    .any(|rule| rule.accepts(self.state, self.access.roles())) =>
            {
                Ok(())
            }
            Some(rule) => denied(format!(
                "a review of this change set needs the role {:?}; ask a user who has it",
                rule.role
            )),
        }
    }

    pub fn check_rejecter(&self) -> Result<(), Status> {
        if self.access.is_root() {
            Ok(())
        } else {
            self.check_approver()
        }
    }

    /// Whoever may approve a change may also stop its release.
    pub fn check_stopper(&self) -> Result<(), Status> {
        self.check_rejecter().or_else(|_| self.check_writer())
    }

    pub fn check_emergency(&self) -> Result<(), Status> {
        if self.access.is_root() {
            return Ok(());
        }
        denied("only root can publish in an emergency; get the approvals, or ask an administrator")
    }

    pub fn check_discarder(&self) -> Result<(), Status> {
        let proposal = &self.set.steps[0];
        let author = proposal.author.as_ref().map(|author| author.user.as_str());
        // The processes of a host share its agent's user or have none, so a narrowed one must match the local name too.
        let is_author = match self.caller.roles {
            Some(_) => self.caller.author().as_deref() == author,
            None => self.user() == Some(&proposal.user),
        };
        if is_author || self.access.is_root() {
            return Ok(());
        }
        denied("only its author and root can discard a change set; a reviewer can reject it")
    }

    /// Returns the message for the caller, without the violations.
    pub fn into_message(mut self) -> pb::ChangeSet {
        let mut set = self.set.clone();
        (set.revision, set.published_revision) = (records::published_revision(&set), 0);
        set.scheduler = None;
        set.steps.iter_mut().for_each(|step| step.seen.clear());
        set.may_release = !records::is_closed(&set) && self.check_writer().is_ok();
        set.may_reject = !records::is_closed(&set) && self.check_rejecter().is_ok();
        if set.state() == pb::change_set::State::Open {
            let consent = self.consent();
            let requirement = |rule: &Protection| pb::Requirement {
                rule: Some(protection::to_wire(rule)),
                approved_by: rule
                    .approved_by(self.state, &consent)
                    .into_iter()
                    .map(Into::into)
                    .collect(),
            };
            set.requirements = self.rules().into_iter().map(requirement).collect();
            set.may_approve = self.check_approver().is_ok() && !self.has_approved(&[]);
            set.may_publish = self.check_writer().is_ok();
            set.may_discard = self.check_discarder().is_ok();
            if set.period.is_some() {
                // Reviewers must see every field that it sets, including one that has the new value for the moment.
                let proposed = period::as_proposed(&self);
                for (difference, proposed) in self.differences.iter_mut().zip(proposed) {
                    *difference = pb::Difference {
                        conflict: difference.conflict,
                        ..proposed
                    };
                }
            }
            for difference in &mut self.differences {
                if difference.conflict || set.period.is_none() && View::has_changed(self.state, difference) {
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
}

pub fn list(
    state: &State,
    caller: &Caller,
    request: &pb::ListChangeSetsRequest,
) -> Result<pb::ListChangeSetsResponse, Status> {
    let access = state.auth().access(caller).map_err(errors::of_auth)?;
    let states: BTreeSet<_> = request.states.iter().collect();
    let limit = match request.limit as usize {
        0 => MAX_LISTED,
        limit => limit.min(MAX_LISTED),
    };
    let (keys, revision) = (
        KeyRange::new(&request.key, &request.range_end),
        request.running_at_revision,
    );
    let mut views = records::newest_first(state)
        .filter(|set| request.before_id == 0 || set.id < request.before_id)
        .filter(|set| match request.scheduled {
            _ if revision != 0 => records::was_running(set, revision),
            true => records::is_scheduled(set),
            false => states.is_empty() || states.contains(&set.state),
        })
        .filter_map(|set| View::of(state, caller, access, set))
        .filter(|view| request.key.is_empty() || view.keys().any(|key| keys.contains(key)));
    let size =
        |it: &pb::Difference| it.encoded_len() + state.get(&it.key).map_or(0, |record| record.value().len());
    // Writers and open key pages ask for all the scheduled ones again and again, and need no conflicts.
    let is_lookup = request.scheduled && request.limit == 0;
    let mut budget = if is_lookup { 0 } else { LISTING_BUDGET_BYTES };
    let summary = |mut view: View<'_>| {
        if budget > 0
            && view.set.period.is_some()
            && view.differences.iter().map(size).sum::<usize>() <= MAX_LISTED_MERGE_BYTES
        {
            budget = budget.saturating_sub(period::rebase(&mut view));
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
