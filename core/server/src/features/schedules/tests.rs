//! Random histories of a protected prefix, planned by the server's own functions and applied to a real store.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use bytes::Bytes;
use cfgstore_flags::{Form, set_enabled};
use cfgstore_promotion::{KeyWithValue, Side, is_disabled_flag, is_same_value};
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind, timeline_step::Outcome};
use cfgstore_store::{AuthCommand, Caller, Command, Compact, KeyRange, Protection, Put, Record, Store, Txn};
use rand::prelude::*;
use serde_json::json;
use tonic::Status;

use super::{end, period, plan_unschedule, task};
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, amend, proposal, records, revert, steps, timeline};
use crate::features::history::edit::was_applied;
use crate::features::releases::{fleet::Fleet, plan::ReleasePlan, steps::ReleasePlanner};

const DISCOUNT: &str = "/shop/discount";
const FLAG: &str = "/shop/flags/sale";
const HOUR_MS: i64 = 3_600_000;

struct NoChecks;

impl proposal::ProposalChecks for NoChecks {
    fn max_bytes(&self) -> usize {
        usize::MAX
    }

    fn check_variable_writes(
        &self,
        _: &cfgstore_store::State,
        _: &Caller,
        _: &[pb::Difference],
        _: cfgstore_store::Intent,
    ) -> Result<(), tonic::Status> {
        Ok(())
    }
}

type Value = Option<Bytes>;

fn user(name: &str) -> Caller {
    Caller {
        user: Some(name.into()),
        ..Caller::default()
    }
}

struct Shop {
    store: Store,
    random: StdRng,
    now: i64,
    /// What a reviewer was shown as the result of a change set's start.
    shown: BTreeSet<(i64, Bytes, Value)>,
    /// The same for its end, which may also restore the value from just before the start.
    shown_ends: BTreeSet<(i64, Bytes, Value)>,
    /// Whether the flag has been off since a kill switch.
    is_killed: bool,
    /// The results of the leader's steps.
    taken: Vec<(i64, Bytes, Value)>,
    events: Vec<&'static str>,
}

impl Shop {
    fn new(seed: u64) -> Shop {
        let rule = Protection {
            is_subtree: false,
            kill_switch_role: String::new(),
            prefix: "/shop/".into(),
            approvals: 1,
            role: "root".into(),
            requires_release: false,
            compares_responses: false,
        };

        let success = vec![records::put_or_delete(
            Protection::key(&rule.prefix),
            Some(rule.value()),
        )];
        let mut commands = vec![
            Command::Put(Put::new(
                DISCOUNT.into(),
                r#"{"amount":0,"banner":0,"unit":0}"#.into(),
            )),
            Command::Put(Put::new(
                FLAG.into(),
                set_enabled(Form::NEW, true).unwrap().into(),
            )),
            Command::Auth(AuthCommand::RoleAdd { role: "root".into() }),
        ];
        for name in ["root", "lead"] {
            commands.push(Command::Auth(AuthCommand::UserAdd {
                name: name.into(),
                password_hash: None,
            }));
            commands.push(Command::Auth(AuthCommand::UserGrantRole {
                name: name.into(),
                role: "root".into(),
            }));
        }
        commands.extend([
            Command::Auth(AuthCommand::Enable),
            Command::ServerTxn(Txn {
                success,
                ..Txn::default()
            }),
        ]);

        let mut store = Store::new();
        for command in commands {
            store.apply(0, &Caller::internal(), &command).unwrap();
        }
        Shop {
            store,
            random: StdRng::seed_from_u64(seed),
            now: cfgstore_os::now_unix_ms() as i64,
            shown: BTreeSet::new(),
            shown_ends: BTreeSet::new(),
            is_killed: false,
            taken: Vec::new(),
            events: Vec::new(),
        }
    }

    fn get(&self, key: impl AsRef<[u8]>) -> Value {
        self.store.state().get(key.as_ref()).map(Record::value_bytes)
    }

    fn is_off(&self) -> bool {
        is_disabled_flag(FLAG.as_bytes(), &self.get(FLAG))
    }

    fn look<T>(&self, name: &str, id: i64, look: impl FnOnce(&mut ChangeSetView<'_>) -> T) -> T {
        let state = self.store.state();
        let caller = user(name);
        let mut view = ChangeSetView::find(&state, &caller, id).unwrap();
        view.now_unix_ms = self.now;
        look(&mut view)
    }

    fn apply(&mut self, plan: PlannedStep) -> i64 {
        if let Some(command) = plan.command {
            let applied = self.store.apply(0, &user("root"), &command).unwrap();
            assert!(was_applied(&applied).unwrap());
        }
        self.is_killed &= self.is_off();
        plan.set.id
    }

    fn step(
        &mut self,
        id: i64,
        plan: impl FnOnce(&mut ChangeSetView<'_>) -> Result<PlannedStep, Status>,
    ) -> Option<i64> {
        Some(self.apply(self.look("root", id, plan).ok()?))
    }

    fn pick(&mut self, is_wanted: impl Fn(&pb::ChangeSet) -> bool) -> Option<i64> {
        let sets = Vec::from_iter(records::newest_first(&self.store.state()).filter(is_wanted));
        Some(sets.choose(&mut self.random)?.id)
    }

    fn propose(&mut self, values: Vec<(&'static str, Bytes)>) -> Option<i64> {
        let mut apply = pb::ApplyRequest::default();
        apply.entries.resize(values.len(), Default::default());
        for (entry, (key, value)) in apply.entries.iter_mut().zip(values) {
            (entry.key, entry.value) = (key.into(), value);
        }
        let request = pb::ProposeChangeSetRequest {
            description: "A change".into(),
            apply: Some(apply),
            ..Default::default()
        };
        Some(
            self.apply(
                proposal::plan_proposal(&self.store.state(), &user("root"), &request, &NoChecks).ok()?,
            ),
        )
    }

    fn edit(&mut self) -> Option<i64> {
        let mut discount: serde_json::Value = serde_json::from_slice(&self.get(DISCOUNT)?).unwrap();
        for _ in 0..self.random.random_range(1..3) {
            discount[["amount", "banner", "unit"].choose(&mut self.random)?] =
                json!(self.random.random_range(0..4));
        }
        let flag = self.get(FLAG)?;
        let mut form = Form::read(&flag).unwrap();
        let mut is_on = !self.is_off();
        match self.random.random_range(0..4) {
            0 => form.share = [10.0, 50.0, 100.0].choose(&mut self.random).copied(),
            1 => form.users.push(self.random.random::<u16>().to_string()),
            _ => is_on = !is_on,
        }
        let flag = set_enabled(&form.write(&flag).unwrap(), is_on).unwrap();
        let values = [(DISCOUNT, discount.to_string().into()), (FLAG, flag.into())];
        let keys = [0..1, 1..2, 1..2, 0..2].choose(&mut self.random)?.clone();
        self.propose(values[keys].to_vec())
    }

    fn promote(&mut self) -> Option<i64> {
        let staging = json!({ "amount": 0, "banner": self.random.random_range(0..4), "unit": 0 });
        let side = |prefix: &'static str, value| Side {
            revealed: Default::default(),
            prefix: prefix.into(),
            keyring: None,
            entries: vec![KeyWithValue {
                key: format!("{prefix}discount").into(),
                value,
                revision: 1,
                is_leased: false,
            }],
        };
        let source = &side("/staging/", staging.to_string().into());
        let target = &side("/shop/", self.get(DISCOUNT)?);

        let request = cfgstore_promotion::ComparisonRequest {
            source,
            target,
            outer: &[],
            only: &[],
            except: &[],
            unlaunched_flags: &[],
            secrets: false,
            budget: &|_| Ok(()),
        };
        let plan = cfgstore_promotion::Comparison::new(&request).unwrap();
        let promoted = plan.changed().next()?.merged(request.budget).unwrap()?;
        self.propose(vec![(DISCOUNT, promoted.into())])
    }

    /// Some reviewers send no digest, which covers no other audience of the flag.
    fn approve(&mut self, id: i64) {
        let is_current = self.random.random_bool(0.8);
        let (timelines, period) = self.look("lead", id, |view| {
            (timeline::preview_change_set(view, 0, false), view.set.period)
        });
        let timelines_digest = if is_current {
            timelines.digest()
        } else {
            String::new()
        };
        let review = pb::ReviewChangeSetRequest {
            id,
            period,
            timelines_digest,
            ..Default::default()
        };
        self.apply(
            self.look("lead", id, |view| steps::plan_approval(view, &review))
                .unwrap(),
        );

        // Note every value that the reviewer was shown.
        let proposed = records::differences(&self.store.state(), id).unwrap();
        self.shown_ends.extend(
            proposed
                .iter()
                .map(|change| (id, change.key.clone(), change.base.clone())),
        );
        self.shown.extend(
            proposed
                .into_iter()
                .map(|change| (id, change.key, change.proposed)),
        );
        for line in timelines.keys.into_iter() {
            let ends = line
                .steps
                .iter()
                .filter(|step| step.kind() == pb::timeline_step::Kind::End);
            self.shown_ends
                .extend(ends.map(|end| (end.change_set, line.key.clone(), end.value.clone())));
            let starts = line
                .steps
                .into_iter()
                .filter(|step| step.kind() != pb::timeline_step::Kind::End)
                .filter(|start| is_current || line.key != FLAG || is_disabled_flag(&line.key, &start.value));
            self.shown
                .extend(starts.map(|start| (start.change_set, line.key.clone(), start.value)));
        }
    }

    fn publish(&mut self, id: i64) -> Option<i64> {
        let proposed = records::differences(&self.store.state(), id).unwrap();
        let before = [DISCOUNT, FLAG].map(|key| (id, key.into(), self.get(key)));
        self.step(id, |view| steps::plan_step(view, Kind::Published, ""))?;
        self.shown_ends.extend(before);
        let mut record = records::differences_before_merge(&self.store.state(), id);
        record.extend(records::differences(&self.store.state(), id).unwrap());
        for change in proposed {
            let value = self.get(&change.key);
            let is_shown = self.shown.iter().any(|(shown_id, key, shown)| {
                *shown_id == id && *key == change.key && is_same_value(shown, &value)
            });
            assert!(
                is_shown,
                "change set {id} published {value:?}, which no reviewer saw"
            );
            let kept = record.iter().find(|stored| stored.key == change.key).unwrap();
            assert_eq!((&kept.base, &kept.proposed), (&change.base, &change.proposed));
            self.events
                .extend((value != change.proposed).then_some("merged start"));
        }
        Some(id)
    }

    fn review_and_publish(&mut self, id: i64, event: &'static str) -> Option<()> {
        let writes = records::differences(&self.store.state(), id)?;
        let request = pb::TimelinesRequest {
            writes,
            ..Default::default()
        };
        for line in self
            .look("root", id, |view| {
                timeline::preview_writes(view.state, view.access, &request)
            })
            .timelines
        {
            assert!(
                request
                    .writes
                    .iter()
                    .any(|write| write.key == line.key && write.proposed == line.steps[0].value)
            );
        }
        self.approve(id);
        if self.random.random_bool(0.2) {
            self.act();
        }
        self.look("root", id, |view| steps::check_open(&view.set)).ok()?;
        self.publish(id).map(|_| self.events.push(event))
    }

    fn release(
        &mut self,
        id: i64,
        plan: impl FnOnce(ReleasePlanner<'_>) -> Result<PlannedStep, Status>,
    ) -> Option<i64> {
        self.step(id, |view| {
            plan(ReleasePlanner {
                view,
                fleet: &Fleet::empty(),
                cluster_id: 1,
            })
        })
    }

    /// An edit's reviewer may have seen the result as the end of a change set that was extended since.
    fn check_end(&self, id: i64, key: &str, before: &Value) {
        let state = self.store.state();
        let value = self.get(key);
        let ids = Vec::from_iter(successors(Some(id), |id| {
            Some(records::get(&state, *id)?.amends).filter(|amended| *amended != 0)
        }));
        let is_shown = self.shown_ends.iter().any(|(shown_id, shown_key, shown)| {
            ids.contains(shown_id) && shown_key == key && is_same_value(shown, &value)
        });
        // A kill switch has no reviewer.
        assert!(
            is_shown || value == *before || is_disabled_flag(key.as_bytes(), &value),
            "the end of {id} left {value:?}, which no reviewer saw"
        );
    }

    /// Takes the steps that are due in the next hour, as the leader does.
    fn pass_an_hour(&mut self) {
        self.now += HOUR_MS;
        let now = self.now;
        for task::ScheduledStep { id, is_start, .. } in task::list_pending_steps(&self.store.state(), 1)
            .into_iter()
            .filter(|step| step.is_due_at_once || step.at_unix_ms <= now)
        {
            if !is_start {
                let is_killed = self.is_killed;
                let before = [DISCOUNT, FLAG].map(|key| (key, self.get(key)));
                self.apply(self.look("root", id, end::plan_end).expect("an end always runs"));
                assert!(!is_killed || self.is_off(), "the end of {id} undid a kill switch");
                for (key, before) in before {
                    self.check_end(id, key, &before);
                }
                self.events.push(if is_killed {
                    "end after a kill switch"
                } else {
                    "end"
                });
            } else if self.publish(id).is_none() {
                let (waits, set) =
                    self.look("root", id, |view| (task::may_retry_start(view), view.set.clone()));
                if waits && now < records::end_unix_ms(&set) {
                    self.events.push("held start");
                } else {
                    self.apply(plan_unschedule(
                        &self.store.state(),
                        set,
                        steps::new_step(Kind::Missed, &user("root"), ""),
                    ));
                }
                continue;
            }
            for key in [DISCOUNT, FLAG] {
                self.taken.push((id, key.into(), self.get(key)));
            }
        }
    }

    /// Takes one random action. Returns `None` if that is not possible in the present state.
    fn act(&mut self) -> Option<()> {
        let [ahead, length] = [1..4, 0..6].map(|hours| self.random.random_range(hours) * HOUR_MS);

        match self.random.random_range(0..20) {
            0..4 => {
                let id = self.edit()?;
                let start_unix_ms = self.now + ahead;
                let period = Some(pb::Period {
                    start_unix_ms,
                    end_unix_ms: if length == 0 { 0 } else { start_unix_ms + length },
                });
                let request = pb::SetPeriodRequest {
                    id,
                    period,
                    grace_ms: 0,
                    from_permanent: self.random.random_bool(0.2),
                };
                self.step(id, |view| period::plan_set_period(view, request, usize::MAX, 1))?;
                self.random.random_bool(0.9).then(|| self.approve(id))
            }
            4 | 5 => self.edit().and_then(|id| self.review_and_publish(id, "edit")),
            6 => self
                .promote()
                .and_then(|id| self.review_and_publish(id, "promotion")),
            7 => {
                self.store
                    .state()
                    .check_not_frozen(KeyRange::Single(FLAG.as_bytes()))
                    .ok()?;
                let id = self.propose(vec![(FLAG, set_enabled(&self.get(FLAG)?, false).unwrap().into())])?;
                self.step(id, |view| steps::plan_step(view, Kind::Emergency, "An outage"))
                    .expect("nothing delays an emergency");
                self.is_killed = true;
                Some(())
            }
            8 => {
                let id = self.pick(|set| set.published_revision != 0)?;
                let id = self.step(id, |view| {
                    revert::plan_revert(view, &Default::default(), &NoChecks)
                })?;
                self.review_and_publish(id, "revert")
            }
            9 => {
                let id = self.pick(|set| set.awaits_end)?;
                let values_from = if self.random.random() { self.edit()? } else { 0 };
                let request = pb::AmendChangeSetRequest {
                    values_from,
                    end_unix_ms: self.now + ahead,
                    ..Default::default()
                };
                let id = self.step(id, |view| amend::plan_amendment(view, &request, &NoChecks))?;
                self.review_and_publish(id, "amendment")
            }
            10 => {
                let id = self.edit()?;
                let plan = pb::ReleasePlan {
                    steps: vec!["10%".into()],
                    ..Default::default()
                };
                self.approve(id);
                self.release(id, |steps| steps.start(&ReleasePlan::from_wire(&Some(plan))?))?;
                self.pass_an_hour();
                let passes = self.random.random();
                self.release(id, |steps| {
                    if passes {
                        steps.advance(0, "")
                    } else {
                        steps.withdraw("")
                    }
                })
                .map(|_| self.events.push("canary"))
            }
            11 => self.pick(|set| set.schedule.is_some()).map(|id| self.approve(id)),
            12 => {
                let revision = self.store.state().revision();
                self.store
                    .apply(0, &user("root"), &Command::Compact(Compact { revision }))
                    .ok()
                    .map(drop)
            }
            _ => {
                self.pass_an_hour();
                Some(())
            }
        }
    }

    /// Lets all pending steps pass, and compares them with the timelines of a published change set.
    fn check_forecast(&mut self) -> Option<()> {
        let id = self.pick(|set| set.published_revision != 0 && set.keys == 2)?;
        let lines = self
            .look("lead", id, |view| timeline::preview_change_set(view, 0, false))
            .keys;
        // A start that has to wait may follow at any later time.
        let is_certain =
            |step: &pb::TimelineStep| step.at_unix_ms > self.now && step.outcome() != Outcome::HeldBack;
        if !lines.iter().flat_map(|line| &line.steps).all(is_certain) {
            return None;
        }

        self.taken.clear();
        (0..9).for_each(|_| self.pass_an_hour());
        for line in lines {
            let mut taken = self.taken.iter();
            for step in line
                .steps
                .into_iter()
                .filter(|step| !matches!(step.outcome(), Outcome::Conflict | Outcome::NeedsApproval))
            {
                let found = taken.find(|(id, key, _)| *id == step.change_set && *key == line.key);
                assert_eq!(found.map(|(_, _, value)| value), Some(&step.value), "{step:?}");
                self.events.push("forecast step");
            }
        }
        Some(())
    }
}

/// `CFGSTORE_TEST_SEEDS` asks for more histories.
#[test]
fn only_what_reviewers_saw_is_published_and_no_end_undoes_a_kill_switch() {
    let mut counts = BTreeMap::new();
    for seed in 0..std::env::var("CFGSTORE_TEST_SEEDS").map_or(12, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        let mut shop = Shop::new(seed);
        for round in 1..=60 {
            shop.act();
            if round % 20 == 0 {
                shop.check_forecast();
            }
        }
        for event in shop.events {
            *counts.entry(event).or_insert(0) += 1;
        }
    }
    println!("{counts:?}");
    assert_eq!(
        counts.values().filter(|count| **count >= 3).count(),
        10,
        "the histories miss a kind of event"
    );
}

#[test]
fn a_start_that_an_older_version_approved_runs_unless_its_key_changes_after_the_upgrade() {
    for (older_ids, runs) in [(1..=2, true), (1..=1, false)] {
        let mut shop = Shop::new(0);
        for value in [
            r#"{"amount":1,"banner":0,"unit":0}"#,
            r#"{"amount":0,"banner":0,"unit":1}"#,
        ] {
            shop.propose(vec![(DISCOUNT, value.into())]);
        }

        shop.now += HOUR_MS;
        let period = Some(pb::Period {
            start_unix_ms: shop.now,
            end_unix_ms: 0,
        });
        let request = pb::SetPeriodRequest {
            period,
            ..Default::default()
        };
        shop.step(1, |view| period::plan_set_period(view, request, usize::MAX, 1))
            .unwrap();
        shop.approve(1);
        shop.step(2, |view| steps::plan_step(view, Kind::Emergency, "An outage"))
            .unwrap();

        for id in older_ids {
            shop.step(id, |view| {
                Ok(PlannedStep::ignoring_quota(
                    view.state,
                    pb::ChangeSet {
                        records_seen: false,
                        ..view.set.clone()
                    },
                ))
            });
        }
        assert_eq!(
            shop.step(1, |view| steps::plan_step(view, Kind::Published, ""))
                .is_some(),
            runs
        );
    }
}
