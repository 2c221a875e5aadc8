//! The messages and remedies of `doctor/cluster.rs`.

use crate::commands::doctor::report::{Check, Report};
use cfgstore_client::health::{INIT_AUTH, RENEW};
use cfgstore_client::{Address, Error, ErrorCode, ErrorKind, Options};

const START_MEMBERS_REMEDY: &str =
    "start the members that are down, and check the network between this host and them";

/// A finding about a store or one of its members. `name` is the member as messages call it.
pub enum ClusterFinding<'a> {
    MembersUnknown {
        store: &'a str,
        error: Error,
    },
    MemberRefusesClient {
        name: &'a str,
        error: Error,
    },
    MemberUnreachable {
        name: &'a str,
        member_id: u64,
        error: Error,
    },
    VersionUnknown {
        name: &'a str,
    },
}

impl ClusterFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            ClusterFinding::MembersUnknown { store, error } => {
                let message = format!("the members of {store} are unknown ({})", error.message);
                report.unexamined(
                    Check::Cluster,
                    message,
                    "run `cfgctl endpoint status` with their addresses",
                );
            }
            ClusterFinding::MemberRefusesClient { name, error } => {
                let remedy = "run `cfgctl doctor` with --endpoints and the options for TLS and the login";
                report.unexamined(
                    Check::Cluster,
                    format!("{name} refuses this client ({})", error.message),
                    remedy,
                );
            }
            ClusterFinding::MemberUnreachable {
                name,
                member_id,
                error,
            } => {
                report.warning(
                    Check::Cluster,
                    format!("{name} does not answer ({})", error.message),
                    &format!(
                        "start or repair it, or remove it with `cfgctl member remove {:x}`",
                        member_id
                    ),
                );
            }
            ClusterFinding::VersionUnknown { name } => {
                report.unexamined(
                    Check::Versions,
                    format!("{name} does not show a version of cfgstore"),
                    "run `cfgstored --version` on its host, unless it is an etcd",
                );
            }
        }
    }
}

/// Says what to do if the store refuses a program with these options.
pub fn login_remedy(options: &Options) -> &'static str {
    match (&options.credentials, &options.address) {
        (Some(_), _) => "check its user and password, and the roles of that user",
        (None, Address::Members(_)) => "give it a user and a password file, or a client certificate",
        (None, _) => "give it a rule with --local-access, whose roles must exist",
    }
}

/// Returns the section of the report for a failed call, and the advice.
pub fn classify_error(error: &Error, login_remedy: &'static str) -> (Check, &'static str) {
    match error.kind {
        _ if error.code == Some(ErrorCode::CertificateExpired) => (Check::Certificates, RENEW),
        ErrorKind::Tls => (
            Check::Certificates,
            "check the authority, and the certificates of both sides",
        ),
        ErrorKind::Unauthenticated | ErrorKind::Denied => (Check::Permissions, login_remedy),
        _ if error.code == Some(ErrorCode::AuthDisabled) => (Check::Cluster, INIT_AUTH),
        ErrorKind::InvalidArgument => (Check::Cluster, "correct that setting"),
        _ => (Check::Cluster, START_MEMBERS_REMEDY),
    }
}
