//! Words the warnings that an invited user gets more or less than the description of the role promises, and
//! why a predefined role cannot be added.

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_server_base::errors;
use tonic::{Code, Status};

use super::{APPROVER, EDITOR, RoleWarning};

impl RoleWarning<'_> {
    pub(super) fn to_text(&self, scope: &Name) -> String {
        match self {
            RoleWarning::ChangedRole(role) => {
                format!("the permissions of this role were changed; check them with `cfgctl role get {role}`")
            }
            RoleWarning::RevealsSecrets(environment) => {
                format!("this role may also reveal the secrets of {environment}")
            }
            RoleWarning::ApprovalsIgnored(rule) => format!(
                "this user's approvals will not count below {}, which needs the role {:?}; grant that too, or let the \
                 rule name {}",
                rule.prefix.escape_ascii(),
                rule.role,
                APPROVER.name_for(scope)
            ),
            RoleWarning::NoKillSwitch(rule) => format!(
                "this user cannot use the kill switch below {}, which needs the role {}; grant that too, or let the \
                 rule name {}",
                rule.prefix.escape_ascii(),
                rule.kill_switch_role,
                EDITOR.name_for(scope)
            ),
        }
    }
}

/// Explains why the role that keeps hosts from changing variables could not be added. `error` names the member.
pub(super) fn cannot_limit_hosts(error: Status) -> Status {
    if error.code() != Code::FailedPrecondition {
        return error;
    }
    let reason = error.message().trim_start_matches("cfgstore: ");
    let message = cause!("the cluster cannot keep a host from changing variables yet: {reason}");
    let hint = "Until then, only `cfgctl token create host --write-variables` adds a host";
    errors::refusal(Code::FailedPrecondition, message.hint_after(". ", hint))
}
