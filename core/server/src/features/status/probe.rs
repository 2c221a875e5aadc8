//! Asks another member about itself, with notices. An idle cluster sends none.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use cfgstore_client::health::{Finding, Topic, of_warning};
use cfgstore_client::seal::master::{CHECKS_KEY, lines};
use cfgstore_join::pb;
use cfgstore_os::Machine;
use cfgstore_proto::ErrorCode::{self, AuthDisabled, BackupProblem, SecretsLocked};
use cfgstore_tls::Expiry;
use prost::Message;
use tokio::time::sleep;

use crate::context::Context;
use crate::host::mirror::Mirror;
use crate::host::rules::LocalAccess;
use crate::secrets;

pub(super) const PATIENCE: Duration = Duration::from_secs(2);

/// A question, or with `report` its answer. To the receivers of rosters, these tags make it an empty roster.
#[derive(Message)]
struct Notice {
    #[prost(uint64, tag = "100")]
    sender: u64,
    #[prost(message, optional, tag = "101")]
    report: Option<pb::MemberReport>,
}

/// Takes the topic and the level from the rule for clients that see only the warning.
pub(super) fn finding(code: ErrorCode, message: impl Into<String>, remedy: &str) -> Finding {
    Finding {
        remedy: remedy.to_owned(),
        ..of_warning(Some(code), message.into())
    }
}

pub(super) fn own_report(ctx: &Context, mirror: &Mirror) -> pb::MemberReport {
    let (status, certificates) = (ctx.member.status(), &ctx.certificates);
    let backups = ctx.config.supervisor.as_ref().map(|it| &it.backups);
    let backups = backups.map(|it| it.borrow().clone()).unwrap_or_default();
    let mut findings = Vec::from_iter(backups.problems.iter().map(|it| finding(BackupProblem, it, "")));
    if backups.is_enabled && !backups.has_hook {
        let remedy = Machine::this().copy_backups();
        findings.push(Topic::Backup.advice(cfgstore_client::health::BACKUPS_NEVER_LEAVE, remedy));
    }
    let mut warnings = certificates.warnings(false);
    warnings.extend(ctx.transport_warnings.iter().cloned().map(Into::into));
    let shown = mirror.status(&ctx.config.data_dir, &LocalAccess::Owner);
    if shown.publish_failed {
        findings.push(Topic::Mirror.problem(shown.last_error, "run `cfgctl doctor` there"));
    }
    let state = ctx.member.state();
    if ctx.is_closed() {
        let message = "it is locked until authentication is enabled";
        findings.push(finding(AuthDisabled, message, "run `cfgctl auth init`"));
    } else {
        warnings.extend(ctx.config.users_warning(state.auth().is_enabled()));
    }
    findings.extend(warnings.into_iter().map(|it| of_warning(it.code, it.message)));
    if let Some((cause, remedy)) = ctx
        .config
        .supervisor
        .as_ref()
        .and_then(|it| it.console.borrow().clone())
    {
        findings.push(Topic::Member.warning(format!("its console needs attention: {cause}"), &remedy));
    }
    findings.extend(ctx.split_finding());
    let locked = ctx.secrets.locked_warning(&state);
    findings.extend(locked.map(|it| finding(SecretsLocked, it, "")));
    let held = lines(secrets::value(&state, CHECKS_KEY)).filter(|it| !ctx.secrets.masters(it).is_empty());
    let tls = certificates.peer.as_ref().or(certificates.client.as_ref());
    let expiries = tls.map(|tls| tls.expiries()).unwrap_or_default();
    let secs = |it: Expiry| Some(it.not_after.duration_since(UNIX_EPOCH).ok()?.as_secs());
    pb::MemberReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        revision: state.revision(),
        stall: match ctx.member.check_progress() {
            _ if status.no_space => "its disk is full".to_owned(),
            stall => stall.map(|it| it.to_string()).unwrap_or_default(),
        },
        is_cut_off: ctx.is_cut_off(),
        certificate_expires: expiries.identity.and_then(secs).unwrap_or(0),
        ca_expires: expiries.authority.and_then(secs).unwrap_or(0),
        last_backup: backups.newest.unwrap_or(0),
        findings,
        master_checks: held.map(bytes::Bytes::copy_from_slice).collect(),
    }
}

fn notice(ctx: &Context, report: Option<pb::MemberReport>) -> bytes::Bytes {
    let sender = ctx.member_id;
    Notice { sender, report }.encode_to_vec().into()
}

/// Never returns.
pub(super) async fn respond(ctx: Arc<Context>, mirror: Mirror) {
    let mut notices = ctx.member.notices().subscribe();
    loop {
        if let Ok(Ok(Notice { sender, report: None })) = notices.recv().await.map(Notice::decode)
            && ctx.member.members().iter().any(|it| it.id == sender)
        {
            let answer = notice(&ctx, Some(own_report(&ctx, &mirror)));
            ctx.member.notices().post_to(sender, answer);
        }
    }
}

/// Returns `None` if the member is unreachable, and an empty report if it ignores the question, as older ones do.
pub(crate) async fn ask(ctx: &Context, mirror: &Mirror, id: u64) -> Option<pb::MemberReport> {
    if id == ctx.member_id {
        return Some(own_report(ctx, mirror));
    }
    ask_other(ctx, id).await
}

pub(crate) async fn ask_other(ctx: &Context, id: u64) -> Option<pb::MemberReport> {
    let (mut notices, mut is_reached) = (ctx.member.notices().subscribe(), false);
    let asking = async {
        loop {
            let sent = ctx.member.notices().post_to(id, notice(ctx, None));
            is_reached |= sent.await.unwrap_or(false);
            sleep(PATIENCE / 5).await;
        }
    };
    let answer = async {
        loop {
            match notices.recv().await.map(Notice::decode) {
                Ok(Ok(it)) if it.sender == id && it.report.is_some() => return it.report,
                _ => {}
            }
        }
    };
    let report = tokio::select! {
        biased;
        report = answer => report,
        () = asking => None,
        () = sleep(PATIENCE) => None,
    };
    report.or_else(|| is_reached.then(Default::default))
}
