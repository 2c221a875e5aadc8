//! Builds the messages of `cfgctl env status` about an environment and about whole hosts. That command shows whether
//! each host's processes have the stored values of an *environment*, which is one application's set of variables.
//!
//! The sentences about single processes are in [`cfgstore_link_values::wording`].

use cfgstore_client::environment::Name;
use cfgstore_client::{cause, shell_word};
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::wording::{outdated_finding, unknown_finding};
use cfgstore_os::Machine;
use cfgstore_server_base::errors;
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
    /// `has_joined` says whether the host has joined with a token, so that `cfgctl cluster remove` applies to it.
    pub fn into_finding(self, machine: Machine, has_joined: bool) -> UsageFinding {
        let silent_host_hint = if has_joined {
            machine.silent_host_hint()
        } else {
            "start cfgstored there"
        };
        let is_transient = matches!(
            self,
            UnknownReason::NoReportSinceRestore { .. }
                | UnknownReason::Silent { .. }
                | UnknownReason::Unreported
        );
        let finding = match self {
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
                silent_host_hint,
            ),
            UnknownReason::WorkerFailed { secs_ago } => unknown_finding(
                "failed_worker",
                format!("its worker ended {secs_ago}s ago, soon after it had started with the stored values"),
                "read the container's log, and correct the value",
            ),
            UnknownReason::Stopped { secs_ago } => unknown_finding(
                "silent",
                format!("its cfgstored stopped {secs_ago}s ago, and its sites keep their last values"),
                silent_host_hint,
            ),
            UnknownReason::Silent { secs } => unknown_finding(
                "silent",
                format!("the host has been silent for {secs}s"),
                silent_host_hint,
            ),
            UnknownReason::Unreported => unknown_finding(
                "old_host",
                "the host does not report its processes".into(),
                "read the log of its cfgstored, unless it has just started",
            ),
        };
        UsageFinding {
            is_transient,
            ..finding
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

/// Says that some `secrets` have changed since the last `cfgctl env export --outage-copy`.
pub fn outdated_copy_finding(environment: &Name, secrets: &str) -> UsageFinding {
    let message = format!(
        "the last exported copy is from before the change of {secrets}, so a container that starts from it gets old secrets"
    );
    let next_step = format!(
        "run `cfgctl env export {environment} --outage-copy` again, and replace the file or Secret in CFGSTORE_OUTAGE_COPY. If nothing uses the copy any more, run `cfgctl env forget {environment} --outage-copy`"
    );
    outdated_finding("outdated_copy", message, &next_step)
}

/// Replaces a finding's sentences for a caller who may write only some of the variables.
pub fn word_without_details(finding: &mut UsageFinding, environment: &Name) {
    finding.message = format!("something is {}, with the cause {}", finding.state, finding.cause);
    finding.next_step = format!(
        "for the details, somebody who may change all variables can run `cfgctl env status {environment}`"
    );
}

/// What `cfgctl env forget` can forget of a host.
pub enum Gone {
    Host,
    Workers,
}

/// Adds the command that forgets a finding to its next step.
pub fn advise_forgetting(finding: &mut UsageFinding, environment: &Name, gone: Gone, host: &str) {
    let host = shell_word(host);
    let command = match gone {
        Gone::Host => format!("`cfgctl env forget {environment} --host {host}`"),
        Gone::Workers => format!("`cfgctl env forget {environment} --workers-on {host}`"),
    };
    finding.next_step += &format!(". If it is gone for good, run {command}");
}

/// Why `cfgctl env forget` forgets nothing.
pub enum ForgetError<'a> {
    NoSubject,
    NoCopy { environment: &'a Name },
    NoHost { environment: &'a Name, host: &'a str },
    NoWorkers { environment: &'a Name, host: &'a str },
    HostRuns { host: &'a str },
    HostHasJoined { host: &'a str },
    Contended,
}

impl From<ForgetError<'_>> for Status {
    fn from(error: ForgetError<'_>) -> Status {
        let see_status = |environment: &Name| format!("see `cfgctl env status {environment}`");
        match error {
            ForgetError::NoSubject => cause!("cfgstore: the request names nothing to forget")
                .hint("set exported_copy, host or workers_on")
                .into_status(Code::InvalidArgument),
            ForgetError::NoCopy { environment } => {
                cause!("cfgstore: no exported copy of {environment} is known")
                    .hint(see_status(environment))
                    .into_status(Code::NotFound)
            }
            ForgetError::NoHost { environment, host } => {
                cause!("cfgstore: no host named {host:.128} has reported")
                    .hint(see_status(environment))
                    .into_status(Code::NotFound)
            }
            ForgetError::NoWorkers { environment, host } => {
                cause!("cfgstore: no worker of {environment} is missing on {host:.128}")
                    .hint(see_status(environment))
                    .into_status(Code::NotFound)
            }
            ForgetError::HostRuns { host } => cause!("cfgstore: {host} has reported in the last seconds")
                .hint("stop it first")
                .into_status(Code::InvalidArgument),
            ForgetError::HostHasJoined { host } => cause!("cfgstore: {host} is a part of the cluster")
                .hint(format!(
                    "if it is gone for good, run `cfgctl cluster remove {host}`"
                ))
                .into_status(Code::InvalidArgument),
            ForgetError::Contended => errors::contention(cause!("other writes came first").hint("try again")),
        }
    }
}
