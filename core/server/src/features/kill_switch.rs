//! `ChangeSets/KillFlag`, which turns a protected flag off without a review.
//!
//! The caller sends no value, so nothing else can change this way. One command writes the flag, stores a published
//! change set as the record, and withdraws a release whose candidate would keep the flag on for some requests.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_flags::turned_off;
use cfgstore_notify::one_line;
use cfgstore_promotion::is_off;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_releases::{Candidate, canary_key};
use cfgstore_store::{Caller, Command, Consent, Intent, KeyRange, Publication, Record, State, Txn};
use tonic::{Code, Response, Status};

use super::change_sets::forecast::Forecast;
use super::change_sets::proposal::Draft;
use super::change_sets::room::Author;
use super::change_sets::steps::{self, EXCERPT_CHARS};
use super::change_sets::view::View;
use super::change_sets::{ChangeSets, Plan, records};
use super::hosts::Hosts;
use super::releases::{fleet::Fleet, steps::Steps};
use crate::context::Context;
use crate::grpc::{Reply, Request};
use crate::host::mirror::Mirror;
use crate::{auth, errors};

const MAX_EFFECTS: usize = 10;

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
    (change_sets, hosts): (&Arc<ChangeSets>, &Arc<Hosts>),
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
        let (own, caller, asked) = (self.clone(), request.caller(), request.get_ref().clone());
        request.describe(|_| format!("flag {}", auth::keys_text(KeyRange::Single(&asked.key))));
        let plan = move |state: &State, caller: &Caller| own.plan(state, caller, &asked.key, &asked.reason);
        let set = self.change_sets.run_in_turn(&caller, plan).await?;
        let header = self.ctx.header(set.revision);
        // A host reads its own writes.
        if request.peer.is_unix {
            self.mirror.wait_for_write(&header).await;
        }
        Ok(Response::new(pb::KillFlagResponse {
            header: Some(header),
            change_set: set.id,
            effects: set.warnings,
        }))
    }

    fn plan(&self, state: &State, caller: &Caller, key: &Bytes, reason: &str) -> Result<Plan, Status> {
        check_caller(state, caller, key)?;
        steps::check_comment(reason)?;
        let (forecast, canary) = (Forecast::of(state), state.get(&canary_key(key)));
        let candidate = canary.and_then(|it| Candidate::decode(it.value()));
        let tried = candidate.as_ref().and_then(|it| it.value);
        let difference = forecast.difference(key, off_value(state, key, tried)?);
        let stopped = stopped_by(&forecast, key);
        let is_tried_on = tried.is_some_and(|it| turned_off(key, it).is_some_and(|off| off != it));
        // A repetition stores nothing, which bounds what a full store has to take.
        if difference.base == difference.proposed && !is_tried_on && stopped.is_empty() {
            return Ok(Plan::unchanged(pb::ChangeSet {
                revision: state.revision(),
                ..pb::ChangeSet::default()
            }));
        }
        let release = candidate.map(|it| it.release);
        let mut effects = Vec::from_iter(release.map(|id| format!("Release {id} is rolled back.")));
        effects.extend(
            stopped
                .iter()
                .map(|id| format!("Change set {id} can no longer turn it on.")),
        );
        let name = one_line(&String::from_utf8_lossy(key), EXCERPT_CHARS);
        let description = format!("Kill switch: turn off {name}\n{}", effects.join(" "));
        let bases = [
            records::unchanged(key.clone(), difference.base_revision),
            records::unchanged(canary_key(key).into(), canary.map_or(0, Record::mod_revision)),
        ];
        let Draft {
            mut set,
            mut txn,
            differences,
            ..
        } = Draft::by(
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
        set.steps.push(steps::step(Kind::Emergency, caller, reason));
        txn.compare.extend(bases);
        txn.success.extend(steps::writes(&differences));
        if let Some(id) = release {
            self.withdraw(
                state,
                caller,
                id,
                &format!("The kill switch turned off {name}."),
                &mut txn,
            )?;
        }
        // A notification has only the last event of its revision, which must not be the withdrawal.
        txn.success.push(records::put_state(set.clone()));
        let colon = if reason.is_empty() { "" } else { ": " };
        Ok(Plan {
            comment: Some(format!(
                "change set {}, kill switch{colon}{}",
                set.id,
                one_line(reason, EXCERPT_CHARS)
            )),
            command: Some(Command::Release(Publication {
                txn,
                consent: Box::new(Consent {
                    emergency: true,
                    ..Consent::default()
                }),
                is_kill_switch: true,
                ..Publication::default()
            })),
            cost_bytes: 0,
            set: pb::ChangeSet {
                warnings: effects,
                ..set
            },
        })
    }

    /// Adds a withdrawal to `txn`. The whole release goes, because nobody has approved its other keys without the flag.
    fn withdraw(
        &self,
        state: &State,
        caller: &Caller,
        id: i64,
        reason: &str,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        // The caller need not be able to read those keys.
        let (member, cluster_id) = (Caller::internal(), self.ctx.cluster_id());
        let view = &View {
            caller,
            ..View::find(state, &member, id)?
        };
        let fleet = &Fleet::of(&self.hosts, view, cluster_id);
        let steps = Steps {
            view,
            fleet,
            cluster_id,
        };
        if let Some(Command::Release(withdrawal)) = steps.withdraw(reason)?.command {
            txn.compare.extend(withdrawal.txn.compare);
            txn.success.extend(withdrawal.txn.success);
        }
        Ok(())
    }
}

/// The store checks this again when it applies the command.
fn check_caller(state: &State, caller: &Caller, key: &[u8]) -> Result<(), Status> {
    let access = state.auth().access(caller).map_err(errors::of_auth)?;
    access
        .check_read(KeyRange::Single(key))
        .map_err(errors::of_auth)?;
    if state.may_kill_flags(&access, key) {
        return Ok(());
    }
    let blocking = state
        .protections_of(key)
        .find(|rule| rule.blocks_kill_switch(&access));
    let Some(rule) = blocking.or_else(|| state.protections_of(key).next()) else {
        return Err(Status::failed_precondition(
            "cfgstore: the key is not protected, so it has no kill switch; turn the flag off with an ordinary write",
        ));
    };
    let prefix = auth::keys_text(KeyRange::Single(&rule.prefix));
    let refusal = match rule.kill_switch_role.as_str() {
        "" => cause!("the protection of {prefix} has no kill switch")
            .hint("propose the change, which root can publish in an emergency"),
        role => cause!("the kill switch of {prefix} needs the role {role:?}")
            .hint("ask a user who has it, or propose the change"),
    };
    Err(errors::refusal(Code::PermissionDenied, refusal))
}

/// Returns `None` for a flag that exists only as the candidate of a release.
fn off_value(state: &State, key: &[u8], candidate: Option<&[u8]>) -> Result<Option<Bytes>, Status> {
    let (stored, shown) = (
        state.get(key).map(Record::value),
        auth::keys_text(KeyRange::Single(key)),
    );
    let Some(value) = stored.or(candidate) else {
        let refusal = cause!("there is no flag {shown}").hint("check its name with `cfgctl flag list`");
        return Err(errors::refusal(Code::NotFound, refusal));
    };
    let Some(off) = turned_off(key, value) else {
        let refusal = cause!("{shown} is not a valid flag, or is sealed")
            .hint("propose the change, which root can publish in an emergency");
        return Err(errors::refusal(Code::InvalidArgument, refusal));
    };
    Ok(stored.map(|_| off.into()))
}

/// Returns the newest change sets whose publication or end could still leave the flag on.
fn stopped_by(forecast: &Forecast<'_>, key: &[u8]) -> Vec<i64> {
    let leaves_on = |set: &pb::ChangeSet, change: &pb::Difference| match set.awaits_end {
        true => !is_off(key, &change.base),
        false => !is_off(key, &change.proposed) && (set.period.is_some() || !forecast.has_changed(change)),
    };
    // Without a stored flag, there is no write with which they would conflict.
    let waiting = forecast.sets().filter(|set| {
        (set.awaits_end || set.state() == pb::change_set::State::Open)
            && key.starts_with(&set.prefix)
            && forecast.state.get(key).is_some()
            && forecast
                .differences(set.id)
                .iter()
                .any(|it| it.key == key && leaves_on(set, it))
    });
    waiting
        .map(|set| set.id)
        .take(MAX_EFFECTS)
        .filter(|id| !forecast.is_killed_since(key, *id))
        .collect()
}
