//! The errors and warnings about the rules of protected prefixes.

use cfgstore_client::cause;
use cfgstore_host::grpc::keys_text;
use cfgstore_server_base::errors::invalid;
use cfgstore_store::KeyRange;
use tonic::{Code, Status};

use crate::features::ready_roles::APPROVER;

/// Why a rule of protection cannot be set.
pub enum RuleError<'a> {
    PrefixLength { max_bytes: usize },
    PrefixIsPattern,
    PrefixIsReserved,
    TooManyApprovals { max: u32 },
    ApprovalsNeedAuth,
    MissingApproverRole { prefix: &'a [u8] },
    UnknownApproverRole,
    UnknownKillSwitchRole,
}

impl From<RuleError<'_>> for Status {
    fn from(error: RuleError<'_>) -> Status {
        match error {
            RuleError::PrefixLength { max_bytes } => {
                invalid(cause!("a protected prefix has 1 to {max_bytes} bytes"))
            }
            RuleError::PrefixIsPattern => invalid(
                cause!("a prefix is not a pattern, and covers all keys that begin with it")
                    .hint("leave out the *"),
            ),
            RuleError::PrefixIsReserved => {
                invalid("the keys below /_cfgstore/ are cfgstore's own, and cannot be protected")
            }
            RuleError::TooManyApprovals { max } => {
                invalid(cause!("a rule can require at most {max} approvals"))
            }
            RuleError::ApprovalsNeedAuth => cause!("cfgstore: approvals need authentication")
                .hint("add users and enable it, or require 0 approvals")
                .into_status(Code::FailedPrecondition),
            RuleError::MissingApproverRole { prefix } => {
                // If the prefix names an application or one of its environments, suggest its predefined role.
                let example = match String::from_utf8_lossy(prefix).parse() {
                    Ok(scope) => format!(", such as {}", APPROVER.name_for(&scope)),
                    Err(_) => String::new(),
                };
                invalid(cause!(
                    "a rule with approvals needs the role of the approvers{example}"
                ))
            }
            RuleError::UnknownApproverRole => {
                invalid(cause!("the role of the approvers does not exist").hint("add it first"))
            }
            RuleError::UnknownKillSwitchRole => {
                cause!("cfgstore: the role of the kill switch does not exist")
                    .hint("add it first")
                    .into_status(Code::InvalidArgument)
            }
        }
    }
}

pub fn kill_switch_role_deleted(role: &str) -> String {
    format!("The role {role:?} of the kill switch no longer exists.")
}

/// Warns that the rule of `blocking_prefix` keeps `role` from using the kill switch below `prefix`.
pub fn kill_switch_blocked(role: &str, prefix: &[u8], blocking_prefix: &[u8]) -> String {
    let prefix = keys_text(KeyRange::Single(prefix));
    let other = keys_text(KeyRange::Single(blocking_prefix));
    format!(
        "The role {role:?} is not enough to turn flags off below {prefix}, because the rule of {other} does not name it."
    )
}
