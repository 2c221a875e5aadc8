//! Decides for each host whether everything there has the stored values of an environment.
//!
//! A host is current only by its own recent report. None of this concerns the cluster's health.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_common::{listed, prefix_range_end};
use cfgstore_join::{HOST_USER_PREFIX, now, pb};
use cfgstore_link_usage::wording::{
    LOST, describe, describe_remark, is_warning, state_of_host, unknown, warning,
};
use cfgstore_link_usage::{Cause, Fingerprint, Tag, Values, laggard};
use cfgstore_os::Machine;
use cfgstore_store::{KeyRange, State};
use futures_util::future::join_all;
use tonic::Status;

use super::probe;
use super::processes::{OVERDUE, Processes, is_reporting};
use crate::context::Context;
use crate::features::environments::exported;
use crate::features::hosts::{Entry, Hosts, may_read_any, why_incomplete};
use crate::features::join::records::Records;
use crate::grpc::unread::bounded;
use crate::grpc::{Reply, Request};

/// The kubelet waits for up to five minutes before it starts a container again.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(360);
/// A host could report thousands, and each becomes two sentences.
const MAX_FINDINGS_OF_HOST: usize = 20;

pub(super) async fn status(
    ctx: &Arc<Context>,
    hosts: &Arc<Hosts>,
    request: Request<pb::EnvironmentStatusRequest>,
) -> Reply<pb::EnvironmentStatus> {
    let call = request.call();
    let request = request.into_inner();
    let name: Name = request
        .environment
        .parse()
        .map_err(|it| Status::invalid_argument(format!("cfgstore: {it}")))?;
    let keys = (
        name.key("\0").into_bytes(),
        prefix_range_end(name.folder().as_bytes()),
    );
    let state = ctx
        .read(&call.caller, |it| it.check_write(KeyRange::new(&keys.0, &keys.1)))
        .await?;
    if !state.environments().any(|it| *it == name) {
        let after_restore = if state.ancestors().is_empty() {
            String::new()
        } else {
            format!(
                ". If a restore has removed it, try `sudo cfgctl env export {name} --before-restore` on a host that had it"
            )
        };
        return Err(Status::not_found(format!(
            "cfgstore: the environment {name} does not exist; see `cfgctl env list`{after_restore}"
        )));
    }
    let absent = absent_members(ctx, &hosts.entries(Instant::now())).await;
    let (own_ctx, hosts) = (ctx.clone(), hosts.clone());
    let judge = move || {
        let question = Question {
            tag: Tag::of(&name),
            stored: Fingerprint::of_entries(
                &name,
                state.variables(&name).iter().map(|it| (it.key(), it.value())),
            ),
            lost_after: Some(Duration::from_secs(request.lost_after_secs)).filter(|it| !it.is_zero()),
            keys: KeyRange::new(&keys.0, &keys.1),
            state: &state,
            name,
        };
        bounded(question.answer(&own_ctx, &hosts, absent), true)
    };
    ctx.short_work.run(judge).await?
}

/// A member without a report keeps no mirror, or has been down for so long that its report is forgotten.
async fn absent_members(ctx: &Context, entries: &[Arc<Entry>]) -> Vec<String> {
    let is_of = |entry: &Entry, name: &str| {
        entry.user.is_none()
            && (entry.report.name == name
                || entry
                    .report
                    .local_readers
                    .as_ref()
                    .is_some_and(|it| it.member == name))
    };
    let members = ctx.member.members();
    let others = members
        .iter()
        .filter(|it| it.id != ctx.member_id && !it.name.is_empty());
    let asked = others
        .filter(|member| !entries.iter().any(|it| is_of(it, &member.name)))
        .map(|it| async move {
            probe::ask_other(ctx, it.id)
                .await
                .is_none()
                .then(|| it.name.clone())
        });
    join_all(asked).await.into_iter().flatten().collect()
}

struct Question<'a> {
    name: Name,
    tag: Tag,
    stored: Fingerprint,
    keys: KeyRange<'a>,
    state: &'a State,
    lost_after: Option<Duration>,
}

impl Question<'_> {
    fn may_read(&self, user: Option<String>) -> bool {
        may_read_any(self.state, user, self.keys)
    }

    fn answer(&self, ctx: &Context, hosts: &Hosts, mut absent: Vec<String>) -> pb::EnvironmentStatus {
        let began = Instant::now();
        let entries = hosts.entries(began);
        let processes = Processes::new(ctx, &entries);
        let has_overflowed = hosts
            .missing(began)
            .iter()
            .any(|it| self.may_read(it.user.clone()));
        let mut status = pb::EnvironmentStatus {
            incomplete: why_incomplete(has_overflowed, hosts.is_settled(began)).into(),
            is_restored: !self.state.ancestors().is_empty(),
            warnings: self.outdated_copy().into_iter().collect(),
            ..Default::default()
        };
        for ((name, _), machines) in &processes.by_host {
            for entry in machines {
                self.add_host(name, entry, &mut status);
            }
        }
        let (records, members) = (Records::of(self.state), ctx.member.members());
        for (_, node) in records.nodes() {
            // A container that has signed off is remembered for a shorter time than its identity.
            let may_run = node.forget_after_secs.is_none() || now() < node.seen + OVERDUE.as_secs();
            if may_run
                && processes.of_node(&node.name).is_empty()
                && members.iter().all(|it| it.name != node.name)
                && self.may_read(Some(format!("{HOST_USER_PREFIX}{}", node.name)))
            {
                absent.push(node.name.clone());
            }
        }
        for (name, record) in &records.unheard {
            if record.may_serve(self.name.as_str())
                && processes.of_node(name).is_empty()
                && members.iter().all(|member| member.name != *name)
            {
                absent.push(name.clone());
            }
        }

        for name in BTreeSet::from_iter(absent) {
            let findings = vec![if records.unheard.contains_key(&name) {
                unknown(
                    "silent",
                    "the cluster has not heard from it since the restore, so it may still serve its last values".into(),
                    &format!(
                        "let it join again as in docs/lost-cluster.md. If it is gone, run `cfgctl cluster remove {name}`, or add --lost-after 30s"
                    ),
                )
            } else {
                unknown(
                    "silent",
                    "no report of the host is known".into(),
                    Machine::Host.revive(),
                )
            }];
            let state = self.state_of(&findings, hosts.listened(began));
            status.hosts.push(pb::EnvironmentOnHost {
                name,
                state,
                findings,
                ..Default::default()
            });
        }
        status.hosts.sort_by(|one, other| one.name.cmp(&other.name));
        status
    }

    fn outdated_copy(&self) -> Option<pb::UsageFinding> {
        let secrets = listed(exported::outdated_secrets(self.state, &self.name));
        if secrets.is_empty() {
            return None;
        }

        let message = format!(
            "the last exported copy is from before the change of {secrets}, so a container that starts from it gets old secrets"
        );
        let next_step = format!(
            "run `cfgctl env export {} --outage-copy` again, and replace the file or Secret in CFGSTORE_OUTAGE_COPY, before you drop an old password",
            self.name
        );
        Some(warning("outdated_copy", message, &next_step))
    }

    fn state_of(&self, findings: &[pb::UsageFinding], silence: Duration) -> String {
        let is_lost = self.lost_after.is_some_and(|it| silence > it);
        if is_lost { LOST } else { state_of_host(findings) }.into()
    }

    /// The engine keeps its restart delay after the values are corrected, and may not restart the container at all.
    fn ended_with_worker(&self, name: &str, entry: &Entry) -> Option<pb::EnvironmentOnHost> {
        let report = &entry.report;
        let silence = entry.received.elapsed();
        let is_own = |word| Values::of_word(word).tag == self.tag;
        let has_failed = is_own(report.failed_worker);
        if silence >= MAX_RESTART_DELAY || !has_failed && !is_own(report.left_worker) {
            return None;
        }

        Some(pb::EnvironmentOnHost {
            name: name.into(),
            data_dir: report.data_dir.clone(),
            container: report.container_name.clone(),
            state: state_of_host(&[]).into(),
            warnings: vec![cfgstore_link_usage::wording::ended_with_worker(
                has_failed, silence,
            )],
            ..Default::default()
        })
    }

    fn add_host(&self, name: &str, entry: &Entry, status: &mut pb::EnvironmentStatus) {
        let (report, silence) = (&entry.report, entry.received.elapsed());
        let usage = report.usage.as_ref();
        let own = usage.and_then(|it| it.environments.iter().find(|it| it.tag == self.tag.0));
        let wanted = Values {
            tag: self.tag,
            fingerprint: self.stored,
        };
        let has_failed = report.failed_worker == wanted.word() && silence < MAX_RESTART_DELAY;
        if own.is_none() && !self.may_read(entry.user.clone()) {
            return;
        }
        // A container's programs end before its agent.
        if report.stopped && report.container != 0 && !has_failed {
            status.ended.extend(self.ended_with_worker(name, entry));
            return;
        }
        let scan_age = Duration::from_millis(usage.map_or(0, |it| it.age_ms)).min(OVERDUE);
        let is_stuck = scan_age == OVERDUE;
        if is_reporting(entry) && !is_stuck {
            status.age_ms = status.age_ms.max((silence + scan_age).as_millis() as u64);
        }
        if own.is_none() && !has_failed && !is_stuck && usage.is_some_and(|it| !it.is_cut) {
            return;
        }
        let of_cause = |cause| describe(&self.name, &laggard(cause, ""));
        let (mut current, secs) = (0, silence.as_secs());
        let machine = if report.container == 0 {
            Machine::Host
        } else {
            Machine::Container
        };
        let mut findings = match own {
            _ if has_failed => vec![unknown(
                "failed_worker",
                format!("its worker ended {secs}s ago, soon after it had started with the stored values"),
                "read the container's log, and correct the value. If the cause lay elsewhere and the container is gone, add --lost-after 30s",
            )],
            _ if report.stopped => vec![unknown(
                "silent",
                format!("its cfgstored stopped {secs}s ago, and its sites keep their last values"),
                machine.revive(),
            )],
            _ if !is_reporting(entry) => vec![unknown(
                "silent",
                format!("the host has been silent for {secs}s"),
                machine.revive(),
            )],
            _ if usage.is_none() && report.local_readers.is_none() => vec![unknown(
                "old_host",
                "the host does not report its processes".into(),
                "upgrade cfgstore there and on all members, unless it has just started",
            )],
            _ if usage.is_none() => vec![of_cause(Cause::Arriving)],
            Some(own) if !is_stuck && own.values != 0 && own.values != self.stored.0 => {
                vec![of_cause(Cause::Arriving)]
            }
            Some(own) if !is_stuck => {
                current = own.current;
                Vec::from_iter(
                    own.laggards
                        .iter()
                        .take(MAX_FINDINGS_OF_HOST)
                        .map(|it| describe(&self.name, it)),
                )
            }
            _ => vec![of_cause(Cause::UnseenProcesses)],
        };
        status.is_arriving |= findings.contains(&of_cause(Cause::Arriving));
        for finding in &mut findings {
            finding.next_step = machine.fit(&finding.next_step);
        }

        let remarks = match own {
            Some(own) if is_reporting(entry) && !is_stuck => &own.remarks[..],
            _ => &[],
        };
        let in_words = |wants_warnings: bool| {
            let wanted = remarks
                .iter()
                .filter(|remark| is_warning(remark) == wants_warnings);
            let described = wanted.filter_map(|remark| describe_remark(&self.name, remark));
            let fitted = described.map(|finding| pb::UsageFinding {
                next_step: machine.fit(&finding.next_step),
                ..finding
            });
            fitted.take(MAX_FINDINGS_OF_HOST).collect()
        };
        status.hosts.push(pb::EnvironmentOnHost {
            warnings: in_words(true),
            requests: in_words(false),
            name: name.into(),
            data_dir: report.data_dir.clone(),
            container: report.container_name.clone(),
            state: self.state_of(
                &findings,
                if is_reporting(entry) {
                    Duration::ZERO
                } else {
                    silence
                },
            ),
            current,
            findings,
        });
    }
}
