//! Answers `cfgctl env forget`, which takes something that will not return out of an environment's status.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_common::prefix_range_end;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::pb;
use cfgstore_join::pb::forget_request::Subject;
use cfgstore_link_values::{EnvironmentTag, RemarkKind};
use cfgstore_store::{
    Caller, Command, Compare, CompareTarget, DeleteRange, KeyRange, Put, State, Txn, TxnOp,
};
use tonic::{Response, Status};

use super::environment::{check_declared, parse_name};
use super::processes::{Processes, is_reporting};
use super::wording::ForgetError;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::environments::exported;
use crate::features::environments::forgotten::{self, Forgotten};
use crate::features::history::edit;
use crate::features::hosts::{Hosts, ReceivedReport};
use crate::features::join::records::JoinRecords;

/// Handles the call. The caller must be able to change all of the environment's variables.
pub(super) async fn forget(
    ctx: &Arc<Context>,
    hosts: &Arc<Hosts>,
    request: Request<pb::ForgetRequest>,
) -> Reply<pb::ForgetResponse> {
    let name = parse_name(&request.get_ref().environment)?;
    let subject = request.get_ref().subject.clone();
    request.describe(|_| match &subject {
        Some(Subject::Host(host)) => format!("environment {name}, host {host:.128}"),
        Some(Subject::WorkersOn(host)) => format!("environment {name}, workers on {host:.128}"),
        _ => format!("environment {name}, exported copy"),
    });
    let caller = request.caller();
    let first_key = name.key("\0").into_bytes();
    let range_end = prefix_range_end(name.folder().as_bytes());

    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        let state = ctx
            .read(&caller, |access| {
                access.check_write(KeyRange::new(&first_key, &range_end))
            })
            .await?;
        check_declared(&state, &name)?;

        let planner = Planner {
            ctx: ctx.clone(),
            reports: hosts.latest_reports(Instant::now()),
            state,
            name: name.clone(),
        };
        let subject = subject.clone();
        let command = ctx.short_work.run(move || planner.plan(subject)).await??;
        let done = ctx.propose(Caller::internal(), command).await?;
        if edit::was_applied(&done.outcome)? {
            return Ok(Response::new(pb::ForgetResponse {}));
        }
    }
    Err(ForgetError::Contended.into())
}

struct Planner {
    ctx: Arc<Context>,
    reports: Vec<Arc<ReceivedReport>>,
    state: Arc<State>,
    name: Name,
}

impl Planner {
    fn plan(&self, subject: Option<Subject>) -> Result<Command, Status> {
        let forgotten = match subject {
            Some(Subject::Host(host)) => self.with_host(&host)?,
            Some(Subject::WorkersOn(host)) => self.with_workers(&host)?,
            Some(Subject::ExportedCopy(true)) => {
                if !exported::is_recorded(&self.state, &self.name) {
                    return Err(ForgetError::NoCopy {
                        environment: &self.name,
                    }
                    .into());
                }
                let key = exported::record_key(&self.name);
                return Ok(self.if_unchanged(key.clone(), TxnOp::DeleteRange(DeleteRange::single(key))));
            }
            _ => return Err(ForgetError::NoSubject.into()),
        };
        let key = forgotten::record_key(&self.name);
        Ok(self.if_unchanged(key.clone(), TxnOp::Put(Put::new(key, forgotten.encode()))))
    }

    fn if_unchanged(&self, key: Bytes, write: TxnOp) -> Command {
        let revision = self.state.get(&key).map_or(0, |record| record.mod_revision());
        Command::ServerTxn(Txn {
            compare: vec![Compare::equal(key, CompareTarget::Mod(revision))],
            success: vec![write],
            ..Txn::default()
        })
    }

    /// Returns the last report of each machine that the status lists under a name.
    fn reports_of(&self, host: &str) -> Vec<&ReceivedReport> {
        let by_host = Processes::new(&self.ctx, &self.reports).by_host;
        let named = by_host.into_iter().filter(|(key, _)| key.name == host);
        named.flat_map(|(_, machines)| machines).collect()
    }

    fn with_host(&self, host: &str) -> Result<Forgotten, Status> {
        let machines = self.reports_of(host);
        let ended = Vec::from_iter(machines.iter().filter(|entry| !is_reporting(entry)));
        if ended.is_empty() && !machines.is_empty() {
            return Err(ForgetError::HostRuns { host }.into());
        }

        // The cluster's records would bring such a machine back into the status, once its last report has expired.
        let records = JoinRecords::of(&self.state);
        let is_permanent = records
            .nodes()
            .any(|(_, node)| node.name == host && node.forget_after_secs.is_none());
        let is_container = ended.iter().any(|entry| entry.report.container != 0);
        if (is_permanent || records.unheard.contains_key(host)) && !is_container {
            return Err(ForgetError::HostHasJoined { host }.into());
        }
        if ended.is_empty() {
            return Err(ForgetError::NoHost {
                environment: &self.name,
                host,
            }
            .into());
        }

        let mut forgotten = Forgotten::of(&self.state, &self.name);
        for entry in ended {
            forgotten.add_host(&entry.report);
        }
        Ok(forgotten)
    }

    fn with_workers(&self, host: &str) -> Result<Forgotten, Status> {
        let mut forgotten = Forgotten::of(&self.state, &self.name);
        let mut has_added = false;
        for ReceivedReport { report, .. } in self.reports_of(host) {
            let environments = report.usage.iter().flat_map(|usage| &usage.environments);
            let own =
                environments.filter(|usage| EnvironmentTag(usage.tag) == EnvironmentTag::of(&self.name));
            for remark in own.flat_map(|usage| &usage.remarks) {
                if remark.kind() == RemarkKind::WorkerLeft && !forgotten.has_workers(host, report, remark) {
                    forgotten.add_workers(host, report, remark);
                    has_added = true;
                }
            }
        }
        if !has_added {
            return Err(ForgetError::NoWorkers {
                environment: &self.name,
                host,
            }
            .into());
        }
        Ok(forgotten)
    }
}
