//! The vocabulary in which a cluster's health is reported: how urgent a finding is, what it is about, and the states of
//! members (the cluster's servers) and of application hosts.
//!
//! The server's `features/status` decides what is wrong, and sends these terms by name. Commands and metrics show them.

use cfgstore_proto::ErrorCode;
pub use cfgstore_proto::cfgstore::v1::ClusterFinding as Finding;
use cfgstore_proto::cfgstore::v1::ClusterStatus;

/// The advice of a member without a backup command.
pub const BACKUPS_NEVER_LEAVE: &str = "backups never leave the machine that takes them";

/// The remedy for a certificate that does not renew itself.
pub const RENEW: &str = "install a valid one, for example from `cfgctl tls init --renew --dir DIR` with --member or --client; no restart is needed";
/// Continues the message of a member that waits for `cfgctl auth init`.
pub const INIT_AUTH: &str =
    "run it there as root and without --endpoints, and then add the users of your programs";
/// The reason that a member without space reports for its stall.
pub const DISK_IS_FULL: &str = "its disk is full";
/// The remedy for a stalled member.
pub const UNSTALL: &str =
    "check that member's disk, and the firewalls, MTU and bandwidth of its links to the others";
const FREE_SPACE: &str = "free space on the disk of its data directory. It keeps room for a snapshot, so it stops before the disk is quite full";

/// Declares enums whose variants are sent and parsed by their names in lower case.
macro_rules! named_enums {
    ($($(#[$doc:meta])* $name:ident { $($variant:ident),+ })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs)]
        pub enum $name { $($variant),+ }

        impl $name {
            /// Every value.
            pub const ALL: &[$name] = &[$($name::$variant),+];

            /// Returns the name in responses and metrics, so a released variant cannot be renamed.
            pub fn name(self) -> String {
                format!("{self:?}").to_lowercase()
            }

            /// Returns `None` for a name that this version does not know.
            pub fn of(name: &str) -> Option<$name> {
                $name::ALL.iter().copied().find(|value| value.name() == name)
            }
        }
    )+};
}

named_enums! {
    /// The urgency of a finding. Only a problem makes a cluster unhealthy. Advice raises no alert.
    Level { Advice, Warning, Problem }
    /// The subject of a finding.
    Topic { Leader, Member, Address, Stall, Alarm, Mirror, Host, Clone, Secrets, Token, Certificate, Backup, Restore, Exposure, Rights }
    /// The state of a member or an application host.
    NodeState { Up, Joining, Unknown, Down, Stalled, Behind, Gone }
    /// The state of a process that reports which revision it has. It is updating if it follows the store, but has not
    /// reported the last write.
    HostState { Current, Updating, Behind, Silent, Stopped, Replaced }
}

impl Topic {
    /// Returns a finding. The remedy is empty if the message says what to do.
    pub fn finding(self, level: Level, message: impl Into<String>, remedy: &str) -> Finding {
        Finding {
            level: level.name(),
            topic: self.name(),
            message: message.into(),
            remedy: remedy.to_owned(),
        }
    }

    /// Returns a finding about something that fails now.
    pub fn problem(self, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Problem, message, remedy)
    }

    /// Returns a finding that needs attention.
    pub fn warning(self, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Warning, message, remedy)
    }

    /// Returns a finding about something that may be intended.
    pub fn advice(self, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Advice, message, remedy)
    }
}

/// Returns the finding about a stalled member. The message must end with the reason that the member has reported.
pub fn of_stall(message: String) -> Finding {
    if message.ends_with(DISK_IS_FULL) {
        Topic::Stall.problem(message, FREE_SPACE)
    } else {
        Topic::Stall.problem(message, UNSTALL)
    }
}

/// Turns a warning in a server's status into a finding, with the urgency and the remedy that its code calls for.
pub fn of_warning(code: Option<ErrorCode>, message: String) -> Finding {
    match code {
        Some(ErrorCode::CertificateExpired) => Topic::Certificate.problem(message, RENEW),
        Some(ErrorCode::CertificateExpiring) => Topic::Certificate.warning(message, RENEW),
        Some(ErrorCode::MemberStalled) => of_stall(message),
        Some(ErrorCode::AuthDisabled) => Topic::Member.problem(message, INIT_AUTH),
        Some(ErrorCode::SecretsLocked) => {
            Topic::Secrets.problem(message, "see docs/troubleshooting/secrets.md")
        }
        Some(ErrorCode::RecoveryKeyUnsaved) => Topic::Secrets.warning(message, "see docs/env/secrets.md"),
        Some(ErrorCode::BackupProblem) => Topic::Backup.problem(message, "see docs/operate/backup.md"),
        // Any other warning is reported as one about a server's settings.
        _ => Topic::Exposure.warning(message, "change the settings of that server"),
    }
}

/// Puts the most urgent findings first, and sets the verdict.
pub fn conclude(mut status: ClusterStatus) -> ClusterStatus {
    let level = |finding: &Finding| Level::of(&finding.level);
    status
        .findings
        .sort_by_key(|finding| std::cmp::Reverse(level(finding)));
    status.healthy = status.findings.first().and_then(level) != Some(Level::Problem);
    status
}
