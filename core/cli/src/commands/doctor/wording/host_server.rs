//! The messages and remedies of `doctor/host_server.rs`.

use std::path::Path;
use std::time::Duration;

use cfgstore_client::Error;
use cfgstore_site::access::Process;
use cfgstore_vocabulary::Topic;

use super::service::ENABLE_SERVICE_REMEDY;
use crate::commands::doctor::report::Report;
use crate::value::quoted;

pub const ENLARGE_SHARED_MEMORY: &str = "remove files, or run `mount -o remount,size=1G /dev/shm` as root; a container needs \
    --shm-size";

/// A finding about this host's server or its mirror. `name` is the program that uses them.
pub enum ServerFinding<'a> {
    ServiceDisabled,
    Outdated { warning: String, data_dir: &'a Path },
    ProcessInvisible { data_dir: &'a Path },
    MirrorOfOwnAgent { name: &'a str },
}

impl ServerFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            ServerFinding::ServiceDisabled => {
                let message = "cfgstored.service is disabled, so its settings do not apply".to_owned();
                report.add(Topic::Service.warning("service_disabled", message, ENABLE_SERVICE_REMEDY));
            }
            ServerFinding::Outdated { warning, data_dir } => {
                let remedy = format!(
                    "restart its service, or run `cfgctl stop --data-dir {}`",
                    quoted(data_dir)
                );
                report.add(Topic::Versions.warning("outdated_program", warning, &remedy));
            }
            ServerFinding::ProcessInvisible { data_dir } => {
                report.add(Topic::Service.unexamined(
                    "process_invisible",
                    format!(
                        "the process of the server in {} is not visible",
                        data_dir.display()
                    ),
                    "run `cfgctl doctor` as root, in the server's container",
                ));
            }
            ServerFinding::MirrorOfOwnAgent { name } => {
                let message = format!("{name} logs in, so it reads the mirror of an agent of its own");
                report.add(Topic::Mirror.unexamined(
                    "mirror_of_own_agent",
                    message,
                    "check the status of the client in that program",
                ));
            }
        }
    }
}

/// Reports a server that accepts connections, but does not answer.
pub fn report_unresponsive(
    socket: &Path,
    error: &Error,
    server: Option<&Process>,
    log_hint: &str,
    report: &mut Report,
) {
    let message = format!("the server at {} does not answer", socket.display());
    let remedy = match server.map(|server| server.id) {
        Some(pid) => format!("{log_hint}; if it stays so, run `kill -9 {pid}`"),
        None => log_hint.to_owned(),
    };
    let finding = Topic::Server.problem("server_unresponsive", message, &remedy);
    report.add(finding.with_detail(&error.message));
}

pub fn report_refusal(program: &str, reason: &str, report: &mut Report) {
    let message = format!("the server refuses {program}: {reason}");
    report.add(Topic::Rights.problem(
        "server_refuses",
        message,
        "give its user a rule with --local-access",
    ));
}

pub fn report_freshness(
    freshness: Freshness,
    mirror_path: &Path,
    revision: i64,
    log_hint: &str,
    report: &mut Report,
) {
    let mirror = mirror_path.display();
    let remedy = format!("make the server and its members reachable; {log_hint}");
    let stale = |code, remedy| Topic::Mirror.problem(code, format!("{mirror} is stale"), remedy);
    let confirmed = |age: Duration| format!(", confirmed {} s ago", age.as_secs());
    let (finding, remark) = match freshness {
        Freshness::Current => (
            Topic::Mirror.ok("mirror_current", format!("{mirror} is current")),
            String::new(),
        ),
        Freshness::PossiblyStale { age } => {
            let message = format!("{mirror} may be out of date");
            (
                Topic::Mirror.warning("mirror_possibly_stale", message, &remedy),
                confirmed(age),
            )
        }
        Freshness::Stale { age } => (stale("mirror_stale", remedy.as_str()), confirmed(age)),
        Freshness::NeverConfirmed => (
            stale("mirror_unconfirmed", &remedy),
            ", not confirmed by a member".to_owned(),
        ),
        Freshness::Unwritable => (
            stale("mirror_unwritable", log_hint),
            ", and changes cannot be written to it".to_owned(),
        ),
    };
    report.add(finding.with_detail(format!("revision {revision}{remark}")));
}

/// How current a mirror is. Its age is the time since a member last confirmed it.
pub enum Freshness {
    Current,
    /// The mirror is young enough, but its server does not answer or reports an error.
    PossiblyStale {
        age: Duration,
    },
    Stale {
        age: Duration,
    },
    NeverConfirmed,
    /// The server cannot write changes to the mirror.
    Unwritable,
}
