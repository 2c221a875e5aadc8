//! Builds the messages of `cfgctl env status` about an environment and about whole hosts. That command shows whether
//! each host's processes have the stored values of an *environment*, which is one application's set of variables.
//!
//! The sentences about single processes are in [`cfgstore_link_values::wording`].

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::wording::{unknown_finding, warning_finding};
use cfgstore_os::Machine;
use tonic::{Code, Status};

/// Why it is not known whether a host has the stored values.
pub enum UnknownReason<'a> {
    /// The host with this name belonged to the cluster before a restore, and has not reported since.
    NoReportSinceRestore { name: &'a str },
    /// The host is expected, but no member has a report of it.
    NoReport,
    /// A container's worker, the long-running program that uses the variables, failed soon after starting with the
    /// stored values.
    WorkerFailed { secs_ago: u64 },
    /// The host's server has announced its stop.
    Stopped { secs_ago: u64 },
    /// The host has stopped reporting without an announcement.
    Silent { secs: u64 },
    /// The host's version of cfgstore does not report its processes.
    Unreported,
}

impl UnknownReason<'_> {
    /// Returns the finding. The arguments of `unknown_finding` are a code for scripts, a message and the next step.
    /// `machine.silent_host_hint()` is the advice on bringing a host or a container back.
    pub fn into_finding(self, machine: Machine) -> UsageFinding {
        match self {
            UnknownReason::NoReportSinceRestore { name } => unknown_finding(
                "silent",
                "the cluster has not heard from it since the restore, so it may still serve its last values"
                    .into(),
                &format!(
                    "let it join again as in docs/operate/incident.md#recover-a-lost-cluster. If it is gone, run `cfgctl cluster remove {name}`, or add --lost-after 30s"
                ),
            ),
            UnknownReason::NoReport => unknown_finding(
                "silent",
                "no report of the host is known".into(),
                machine.silent_host_hint(),
            ),
            UnknownReason::WorkerFailed { secs_ago } => unknown_finding(
                "failed_worker",
                format!("its worker ended {secs_ago}s ago, soon after it had started with the stored values"),
                "read the container's log, and correct the value. If the cause lay elsewhere and the container is gone, add --lost-after 30s",
            ),
            UnknownReason::Stopped { secs_ago } => unknown_finding(
                "silent",
                format!("its cfgstored stopped {secs_ago}s ago, and its sites keep their last values"),
                machine.silent_host_hint(),
            ),
            UnknownReason::Silent { secs } => unknown_finding(
                "silent",
                format!("the host has been silent for {secs}s"),
                machine.silent_host_hint(),
            ),
            UnknownReason::Unreported => unknown_finding(
                "old_host",
                "the host does not report its processes".into(),
                "read the log of its cfgstored, unless it has just started",
            ),
        }
    }
}

/// Returns the error for an unknown environment. `is_restored` says that the store comes from a backup, which may be
/// older than the environment.
pub fn unknown_environment_error(name: &Name, is_restored: bool) -> Status {
    let after_restore = if is_restored {
        format!(
            ". If a restore has removed it, its hosts still serve it: {}",
            cfgstore_link_values::wording::displaced_advice(name.as_str())
        )
    } else {
        String::new()
    };
    cause!("cfgstore: the environment {name} does not exist")
        .hint(format!("see `cfgctl env list`{after_restore}"))
        .into_status(Code::NotFound)
}

/// Warns that some `secrets` have changed since the last `cfgctl env export --outage-copy`.
pub fn outdated_copy_warning(environment: &Name, secrets: &str) -> UsageFinding {
    let message = format!(
        "the last exported copy is from before the change of {secrets}, so a container that starts from it gets old secrets"
    );
    let next_step = format!(
        "run `cfgctl env export {environment} --outage-copy` again, and replace the file or Secret in CFGSTORE_OUTAGE_COPY, before you drop an old password"
    );
    warning_finding("outdated_copy", message, &next_step)
}
