//! Words the findings of the status about the cluster as a whole: its alarms, its CA, its join tokens and their rights.

use cfgstore_client::shell_word;
use cfgstore_common::join_abbreviated;
use cfgstore_join::{HOST_USER_PREFIX, Kind as TokenKind};
use cfgstore_store::{AlarmKind, READ_ONLY_VARIABLES};
use cfgstore_vocabulary::{Finding, Level, Topic};

/// The next status names the remaining ones.
const MAX_HOSTS_IN_COMMAND: usize = 100;

/// A fault of the whole cluster.
pub enum ClusterFault<'a> {
    /// The member with this id and `name` has raised an alarm, which stops all writes.
    Alarm {
        kind: AlarmKind,
        member_id: u64,
        name: String,
    },
    /// The rotation of the CA waits for these members, whose names are joined with commas.
    RotationWaits {
        awaited: String,
    },
    CaExpiresSoon,
    /// These reusable join tokens contain the addresses of no majority of the present members. Their ids are joined
    /// with commas.
    OutdatedTokens {
        ids: String,
    },
    /// These application hosts may change variables, although their tokens had no --write-variables.
    HostsWriteVariables {
        names: Vec<String>,
    },
    /// The same holds for the hosts that will join with these tokens.
    TokensWriteVariables {
        ids: Vec<String>,
    },
    /// A reusable token expires soon, or has expired.
    ExpiringToken {
        id: &'a str,
        kind: TokenKind,
        expiry: TokenExpiry,
        /// Whether anybody has used the token. If not, its expiry is only advice, and no warning.
        was_used: bool,
    },
}

/// How soon a token expires.
pub enum TokenExpiry {
    Expired,
    WithinOneDay,
    WithinDays(u64),
}

impl ClusterFault<'_> {
    pub fn into_finding(self) -> Finding {
        match self {
            ClusterFault::Alarm {
                kind,
                member_id,
                name,
            } => {
                let kind = if kind == AlarmKind::Corrupt {
                    "CORRUPT"
                } else {
                    "NOSPACE"
                };
                let message = format!("the alarm {kind} of member {name} stops writes");
                Topic::Alarm.problem(
                    "alarm",
                    message,
                    cfgstore_client::Alarm { member_id, kind }.remedy(),
                )
            }
            ClusterFault::RotationWaits { awaited } => {
                let message =
                    format!("the old CA is still trusted, because its rotation waits for {awaited}");
                Topic::Certificate.warning(
                    "ca_rotation_waits",
                    message,
                    "start each, or run `cfgctl cluster remove NAME`",
                )
            }
            ClusterFault::CaExpiresSoon => Topic::Certificate.warning(
                "ca_expiring",
                "the CA expires soon",
                "run `cfgctl cluster rotate-ca`",
            ),
            ClusterFault::OutdatedTokens { ids } => {
                let message =
                    format!("these reusable tokens have the addresses of too few of today's members: {ids}");
                Topic::Token.warning(
                    "outdated_tokens",
                    message,
                    "replace each with `cfgctl token create`, and then revoke it",
                )
            }
            ClusterFault::HostsWriteVariables { names } => hosts_write_variables(names),
            ClusterFault::TokensWriteVariables { ids } => {
                let ids = join_abbreviated(ids);
                let message = format!("hosts that join with these tokens may change variables: {ids}");
                let remedy = "replace each with `cfgctl token create host`, adding --write-variables only if its \
                    hosts need that, and then revoke it";
                Topic::Rights.warning("tokens_write_variables", message, remedy)
            }
            ClusterFault::ExpiringToken {
                id,
                kind,
                expiry,
                was_used,
            } => {
                let when = match expiry {
                    TokenExpiry::Expired => "has expired".to_owned(),
                    TokenExpiry::WithinOneDay => "expires within a day".to_owned(),
                    TokenExpiry::WithinDays(days) => format!("expires within {days} days"),
                };
                let level = if was_used { Level::Warning } else { Level::Advice };
                let message = format!("the reusable {} token {id} {when}", kind.name());
                let remedy = format!(
                    "run `cfgctl token extend {id} --ttl 365d`, or `cfgctl token revoke {id}` if nothing needs it"
                );
                Topic::Token.finding(level, "token_expiring", message, &remedy)
            }
        }
    }
}

fn hosts_write_variables(names: Vec<String>) -> Finding {
    let grant = |name: &str| format!("cfgctl user grant-role {HOST_USER_PREFIX}{name} {READ_ONLY_VARIABLES}");
    let (message, command) = match &names[..] {
        [name] => (format!("host {name} may change variables"), grant(name)),
        _ => {
            let listed = join_abbreviated(names.clone());
            let words = Vec::from_iter(names.iter().take(MAX_HOSTS_IN_COMMAND).map(shell_word));
            (
                format!("{} hosts may change variables: {listed}", names.len()),
                format!("for name in {}; do {}; done", words.join(" "), grant("$name")),
            )
        }
    };
    let remedy = format!(
        "run `{command}`. If a host needs that right, as for `env import`, \
         instead join it again with a token that has --write-variables"
    );
    Topic::Rights.warning("hosts_write_variables", message, &remedy)
}
