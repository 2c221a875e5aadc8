//! Asks another member for a report about itself, and answers such questions.
//!
//! Both travel as *notices*: messages between members that are neither stored nor repeated. They thus need no leader,
//! and an idle cluster sends none.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use cfgstore_client::seal::master::{CHECKS_KEY, lines};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::host::rules::LocalAccess;
use cfgstore_join::pb;
use cfgstore_os::Machine;
use cfgstore_proto::ErrorCode::{AuthDisabled, BackupProblem};
use cfgstore_server_base::supervisor::BackupState;
use cfgstore_store::State;
use cfgstore_tls::Expiry;
use cfgstore_vocabulary::{Finding, Topic, Warning, codes, release_0_6};
use prost::Message;
use tokio::time::sleep;

use crate::context::Context;
use crate::secrets;

/// How long a member waits for the answer of another.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A question if `report` is `None`, and otherwise an answer.
///
/// Members also send their lists of application hosts as notices (`hosts/roster.rs`), on the same channel. The high
/// protobuf tags keep the two apart: each receiver decodes the other's message as an empty one, and ignores it.
#[derive(Message)]
struct ProbeNotice {
    #[prost(uint64, tag = "100")]
    sender: u64,
    #[prost(message, optional, tag = "101")]
    report: Option<pb::MemberReport>,
}

/// Returns the finding that a client would make of a warning, but with another remedy.
pub(super) fn finding_with_remedy(warning: Warning, remedy: &str) -> Finding {
    Finding {
        remedy: remedy.to_owned(),
        ..warning.into_finding()
    }
}

/// Returns this member's report about itself. A time of 0 in it means unknown or never.
pub(super) fn own_report(ctx: &Context, mirror: &Mirror) -> pb::MemberReport {
    let backups = match &ctx.config.supervisor {
        Some(supervisor) => supervisor.backups.borrow().clone(),
        None => BackupState::default(),
    };
    let state = ctx.member.state();
    let mut findings = backup_findings(&backups);
    findings.extend(server_findings(ctx, mirror, &state));

    // List the master keys that this member holds. Each is named by its *check*, a value in the store that identifies
    // the key without revealing it.
    let master_checks = lines(secrets::key_record_value(&state, CHECKS_KEY));
    let held_checks = master_checks.filter(|check| !ctx.secrets.matching_master_keys(check).is_empty());

    let tls = ctx
        .certificates
        .peer
        .as_ref()
        .or(ctx.certificates.client.as_ref());
    let expiries = tls.map(|tls| tls.expiries()).unwrap_or_default();
    let unix_secs = |expiry: Expiry| Some(expiry.not_after.duration_since(UNIX_EPOCH).ok()?.as_secs());

    let (stall_code, stall) = ctx.stall().unwrap_or_default();
    pb::MemberReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        revision: state.revision(),
        stall,
        stall_code: stall_code.to_owned(),
        is_cut_off: ctx.is_cut_off(),
        certificate_expires: expiries.identity.and_then(unix_secs).unwrap_or(0),
        ca_expires: expiries.authority.and_then(unix_secs).unwrap_or(0),
        last_backup: backups.newest.unwrap_or(0),
        findings: findings.into_iter().map(Into::into).collect(),
        master_checks: held_checks.map(bytes::Bytes::copy_from_slice).collect(),
    }
}

fn backup_findings(backups: &BackupState) -> Vec<Finding> {
    let mut findings = Vec::from_iter(
        backups
            .problems
            .iter()
            .map(|problem| finding_with_remedy(Warning::new(BackupProblem, problem), "")),
    );
    if backups.is_enabled && !backups.has_hook {
        let remedy = Machine::detect().copy_backups_hint();
        findings.push(Topic::Backup.advice(codes::LOCAL_BACKUPS, release_0_6::BACKUPS_NEVER_LEAVE, remedy));
    }
    findings
}

/// Returns the findings about this member's mirror, certificates, authentication, console and secrets.
fn server_findings(ctx: &Context, mirror: &Mirror, state: &State) -> Vec<Finding> {
    let mut findings = Vec::new();
    let with_users = false;
    let mut warnings = ctx.certificates.warnings(with_users);
    warnings.extend(ctx.transport_warnings.iter().cloned().map(Into::into));

    let mirror_status = mirror.status(&ctx.config.data_dir, &LocalAccess::Owner);
    if mirror_status.publish_failed {
        findings.push(Topic::Mirror.problem(
            "publish_failed",
            mirror_status.last_error,
            "run `cfgctl doctor` there",
        ));
    }

    if ctx.config.secure && !state.auth().is_enabled() {
        let warning = Warning::new(AuthDisabled, "it is locked until authentication is enabled");
        findings.push(finding_with_remedy(warning, "run `cfgctl auth init`"));
    } else {
        warnings.extend(ctx.config.users_warning(state.auth().is_enabled()));
    }
    findings.extend(warnings.into_iter().map(Warning::into_finding));

    let supervisor = ctx.config.supervisor.as_ref();
    if let Some((cause, remedy)) = supervisor.and_then(|supervisor| supervisor.console.borrow().clone()) {
        findings.push(Topic::Member.warning(
            "console_fault",
            format!("its console needs attention: {cause}"),
            &remedy,
        ));
    }
    findings.extend(ctx.split_finding());
    if let Some(warning) = ctx.secrets.locked_warning(state) {
        findings.push(finding_with_remedy(warning, ""));
    }
    if let Some(environments) = ctx.secrets.failed_rotations.remaining(state) {
        findings.push(Topic::Secrets.warning(
            "unrotated_key",
            format!("the encryption key of {environments:.1000} was not rotated after a revocation"),
            "run `cfgctl env rotate ENV` for each, and then change the secrets",
        ));
    }
    findings
}

/// Encodes an answer, or a question if `report` is `None`.
fn encode_notice(ctx: &Context, report: Option<pb::MemberReport>) -> bytes::Bytes {
    let sender = ctx.member_id;
    ProbeNotice { sender, report }.encode_to_vec().into()
}

/// Answers the questions of the other members. It never returns.
pub(super) async fn answer_probes(ctx: Arc<Context>, mirror: Mirror) {
    let mut notices = ctx.member.notices().subscribe();
    loop {
        // Ignore skipped or undecodable notices, and answers.
        let Ok(Ok(ProbeNotice { sender, report: None })) = notices.recv().await.map(ProbeNotice::decode)
        else {
            continue;
        };
        // Ignore a sender that is no member. A list of hosts decodes as a question from the sender 0.
        if ctx.member.members().iter().any(|member| member.id == sender) {
            let answer = encode_notice(&ctx, Some(own_report(&ctx, &mirror)));
            ctx.member.notices().post_to(sender, answer);
        }
    }
}

/// Returns the report of the member `id`. It is `None` if the member is unreachable. It is empty if the question was
/// delivered but no answer came.
pub(crate) async fn fetch_report(ctx: &Context, mirror: &Mirror, id: u64) -> Option<pb::MemberReport> {
    if id == ctx.member_id {
        return Some(own_report(ctx, mirror));
    }
    fetch_remote_report(ctx, id).await
}

/// Like [`fetch_report`], for a member that is not this one.
pub(crate) async fn fetch_remote_report(ctx: &Context, id: u64) -> Option<pb::MemberReport> {
    let mut notices = ctx.member.notices().subscribe();
    let mut is_reached = false;

    // A notice can get lost, so the question is repeated until the answer comes.
    let send_requests = async {
        loop {
            let sent = ctx.member.notices().post_to(id, encode_notice(ctx, None));
            is_reached |= sent.await.unwrap_or(false);
            sleep(PROBE_TIMEOUT / 5).await;
        }
    };
    let answer = async {
        loop {
            if let Ok(Ok(ProbeNotice { sender, report })) = notices.recv().await.map(ProbeNotice::decode)
                && sender == id
                && report.is_some()
            {
                return report;
            }
        }
    };

    // `send_requests` never ends, so this waits for the answer or the timeout.
    let report = tokio::select! {
        biased;
        report = answer => report,
        () = send_requests => None,
        () = sleep(PROBE_TIMEOUT) => None,
    };
    if report.is_none() && is_reached {
        return Some(pb::MemberReport::default());
    }
    report
}
