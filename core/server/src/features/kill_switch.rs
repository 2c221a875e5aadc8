//! `ChangeSets/KillFlag`, which turns a protected feature flag off in an emergency, without the review that it usually
//! needs.
//!
//! A protected key is normally written only by publishing a *change set*, a proposal that others have approved. The
//! caller of a kill switch sends no value, so it can do nothing but turn the flag off. One command does three things:
//!
//! - It writes the flag.
//! - It stores a published change set as a record, which also keeps earlier change sets from turning the flag on later.
//! - It withdraws a gradual release that has a *candidate* for the flag: a new value that it tries on a part of the
//!   requests, which would otherwise not see the flag go off.

mod wording;

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_flags::turned_off;
use cfgstore_host::grpc::{Reply, Request, keys_text};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_notify::one_line;
use cfgstore_promotion::is_disabled_flag;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_releases::{Candidate, canary_key};
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, Consent, Intent, KeyRange, Publication, Record, State, Txn};
use tonic::{Response, Status};

use self::wording::KillSwitchError;
use super::change_sets::forecast::Forecast;
use super::change_sets::proposal::ChangeSetDraft;
use super::change_sets::room::Author;
use super::change_sets::steps::{self, EXCERPT_CHARS};
use super::change_sets::view::ChangeSetView;
use super::change_sets::{ChangeSets, PlannedStep, records};
use super::hosts::Hosts;
use super::releases::{fleet::Fleet, steps::ReleasePlanner};
use crate::context::Context;

#[derive(Clone)]
pub(crate) struct KillSwitch {
    ctx: Arc<Context>,
    mirror: Mirror,
    change_sets: Arc<ChangeSets>,
    hosts: Arc<Hosts>,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    change_sets: &Arc<ChangeSets>,
    hosts: &Arc<Hosts>,
) -> KillSwitch {
    KillSwitch {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        change_sets: change_sets.clone(),
        hosts: hosts.clone(),
    }
}

impl KillSwitch {
    pub async fn kill_flag(&self, request: Request<pb::KillFlagRequest>) -> Reply<pb::KillFlagResponse> {
        let caller = request.caller();
        let args = request.get_ref().clone();
        request.describe(|_| format!("flag {}", keys_text(KeyRange::Single(&args.key))));

        let this = self.clone();
        let plan =
            move |state: &State, caller: &Caller| this.plan_kill(state, caller, &args.key, &args.reason);
        // This plans and commits the command under the same lock as any proposal, and retries after a conflict.
        let set = self.change_sets.commit_step_under_lock(&caller, plan).await?;

        // A caller on the unix socket reads from this host's mirror, and must find its own write there.
        let header = self.ctx.header(set.revision);
        if request.peer.is_unix {
            self.mirror.wait_for_write(&header).await;
        }
        Ok(Response::new(pb::KillFlagResponse {
            header: Some(header),
            change_set: set.id,
            effects: set.warnings,
        }))
    }

    /// Plans the command that turns a flag off. The `warnings` of the plan's change set say what else it does.
    fn plan_kill(
        &self,
        state: &State,
        caller: &Caller,
        key: &Bytes,
        reason: &str,
    ) -> Result<PlannedStep, Status> {
        check_may_kill(state, caller, key)?;
        steps::check_comment(reason)?;

        // Find everything that has the flag on, or could turn it on: its value, a release, and waiting change sets.
        let forecast = Forecast::of(state);
        let candidate_record = state.get(&canary_key(key));
        let candidate = candidate_record.and_then(|record| Candidate::decode(record.value()));
        let candidate_value = candidate.as_ref().and_then(|candidate| candidate.value);
        let difference = forecast.difference_to(key, turned_off_value(state, key, candidate_value)?);
        let stopped_ids = find_sets_that_could_turn_on(&forecast, key);
        // A flag is on if turning it off changes it.
        let is_candidate_on =
            candidate_value.is_some_and(|value| turned_off(key, value).is_some_and(|off| off != value));

        // If the flag is off already and nothing could turn it on, nothing is stored. A kill switch ignores the store's
        // quota, so repeated calls must not fill the store.
        if difference.base == difference.proposed && !is_candidate_on && stopped_ids.is_empty() {
            return Ok(PlannedStep::unchanged(pb::ChangeSet {
                revision: state.revision(),
                ..pb::ChangeSet::default()
            }));
        }

        // Draft the change set that records the kill switch.
        let release_id = candidate.map(|candidate| candidate.release);
        let effects = wording::describe_effects(release_id, &stopped_ids);
        let name = one_line(&String::from_utf8_lossy(key), EXCERPT_CHARS);
        let description = format!("Kill switch: turn off {name}\n{}", effects.join(" "));
        let flag_and_candidate_unchanged = [
            records::require_revision(key.clone(), difference.base_revision),
            records::require_revision(
                canary_key(key).into(),
                candidate_record.map_or(0, Record::mod_revision),
            ),
        ];
        let ChangeSetDraft {
            mut set,
            mut txn,
            differences,
            ..
        } = ChangeSetDraft::with_author(
            Author::KillSwitch,
            &*self.ctx,
            state,
            caller,
            description.trim_end(),
            vec![difference],
            Intent::Ordinary,
        )?;
        set.is_kill_switch = true;
        set.set_state(pb::change_set::State::Published);
        set.steps.push(steps::new_step(Kind::Emergency, caller, reason));

        // Write the flag, withdraw the release, and store the record. A notification reports only the last event of a
        // revision, so the record comes last: people should hear of the kill switch, not of the withdrawal.
        txn.compare.extend(flag_and_candidate_unchanged);
        txn.success.extend(steps::write_ops(&differences));
        if let Some(id) = release_id {
            let reason = format!("The kill switch turned off {name}.");
            self.add_withdrawal(state, caller, id, &reason, &mut txn)?;
        }
        txn.success.push(records::put_state(set.clone()));

        Ok(PlannedStep {
            comment: Some(wording::history_comment(set.id, reason)),
            command: Some(emergency_command(txn)),
            // The quota must not stop a kill switch.
            cost_bytes: 0,
            set: pb::ChangeSet {
                warnings: effects,
                ..set
            },
        })
    }

    /// Adds the withdrawal of the release `id` to `txn`. All its keys are withdrawn, because nobody has approved the
    /// others without the flag.
    fn add_withdrawal(
        &self,
        state: &State,
        caller: &Caller,
        id: i64,
        reason: &str,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        // The server finds the release with its own rights, because the caller need not be able to read those keys.
        let server = Caller::internal();
        let cluster_id = self.ctx.cluster_id();
        let view = &ChangeSetView {
            caller,
            ..ChangeSetView::find(state, &server, id)?
        };

        let fleet = &Fleet::of(&self.hosts, view, cluster_id);
        let planner = ReleasePlanner {
            view,
            fleet,
            cluster_id,
        };
        if let Some(Command::Release(withdrawal)) = planner.withdraw(reason)?.command {
            records::extend_txn(txn, withdrawal.txn);
        }
        Ok(())
    }
}

/// Returns the command that applies `txn` without approvals.
fn emergency_command(txn: Txn) -> Command {
    Command::Release(Publication {
        txn,
        consent: Box::new(Consent {
            emergency: true,
            ..Consent::default()
        }),
        is_kill_switch: true,
        ..Publication::default()
    })
}

/// Fails unless the caller may use the kill switch of a key. The store checks this again when it applies the command.
fn check_may_kill(state: &State, caller: &Caller, key: &[u8]) -> Result<(), Status> {
    let access = state.auth().access(caller).map_err(errors::of_auth)?;
    access
        .check_read(KeyRange::Single(key))
        .map_err(errors::of_auth)?;
    if state.may_kill_flags(&access, key) {
        return Ok(());
    }

    // The caller may not, so find the rule that explains why.
    let blocking = state
        .protections_of(key)
        .find(|rule| rule.blocks_kill_switch(&access));
    let Some(rule) = blocking.or_else(|| state.protections_of(key).next()) else {
        return Err(KillSwitchError::NotProtected.into());
    };
    let prefix = &rule.prefix;
    let error = match rule.kill_switch_role.as_str() {
        "" => KillSwitchError::RuleHasNoKillSwitch { prefix },
        role => KillSwitchError::CallerLacksRole { prefix, role },
    };
    Err(error.into())
}

/// Returns the stored flag, turned off. Returns `None` for a flag that exists only as the `candidate` of a release,
/// whose key then stays missing.
fn turned_off_value(state: &State, key: &[u8], candidate: Option<&[u8]>) -> Result<Option<Bytes>, Status> {
    let stored = state.get(key).map(Record::value);
    let value = stored.or(candidate).ok_or(KillSwitchError::NoSuchFlag { key })?;
    let off = turned_off(key, value).ok_or(KillSwitchError::InvalidFlag { key })?;
    Ok(if stored.is_some() { Some(off.into()) } else { None })
}

/// Returns the ids of the change sets that could still turn the flag on, newest first: by their publication, or if
/// they are temporary, by the end that restores the earlier value. Those that an earlier kill switch has stopped are
/// left out.
fn find_sets_that_could_turn_on(forecast: &Forecast<'_>, key: &[u8]) -> Vec<i64> {
    // A kill switch stops change sets by writing the flag's key, with which they then conflict. If the key is missing,
    // it stays missing, so none is stopped.
    if forecast.state.get(key).is_none() {
        return Vec::new();
    }

    let leaves_on = |set: &pb::ChangeSet, change: &pb::Difference| {
        if set.awaits_end {
            // The end restores the base.
            return !is_disabled_flag(key, &change.base);
        }
        // Only a scheduled change set is merged with the key's present value. Any other fails anyway if the flag
        // has changed since its proposal.
        let can_be_published = records::merges(set) || !forecast.has_changed(change);
        can_be_published && !is_disabled_flag(key, &change.proposed)
    };
    let changes_flag_to_on = |set: &pb::ChangeSet| {
        let differences = forecast.differences(set.id);
        differences
            .iter()
            .any(|change| change.key == key && leaves_on(set, change))
    };

    forecast
        .change_sets()
        .filter(|set| set.awaits_end || set.state() == pb::change_set::State::Open)
        .filter(|set| key.starts_with(&set.prefix) && changes_flag_to_on(set))
        .map(|set| set.id)
        .filter(|id| !forecast.is_killed_since(key, *id))
        .collect()
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Put, Store};

    use super::*;
    use crate::features::change_sets::confidential::tests::proposal;

    #[test]
    fn the_limit_on_named_change_sets_does_not_shorten_the_list_that_decides() {
        let (flag, caller) = ("/shop/flags/checkout", Caller::internal());
        let mut store = Store::new();
        let turn_off = Command::Put(Put::new(flag.into(), "false".into()));
        store.apply(0, &caller, &turn_off).unwrap();
        for _ in 0..12 {
            let turn_on = proposal(&store.state(), flag, "true").unwrap();
            store.apply(0, &caller, &turn_on).unwrap();
        }

        let stopped_ids = find_sets_that_could_turn_on(&Forecast::of(&store.state()), flag.as_bytes());
        assert_eq!(stopped_ids, Vec::from_iter((1..=12).rev()));
        assert_eq!(wording::describe_effects(None, &stopped_ids).len(), 10);
    }
}
