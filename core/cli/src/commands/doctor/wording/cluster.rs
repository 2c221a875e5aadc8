//! The messages and remedies of `doctor/cluster.rs`.

use crate::commands::doctor::report::Report;
use cfgstore_client::{Address, Error, ErrorCode, ErrorKind, Options};
use cfgstore_vocabulary::Topic;
use cfgstore_vocabulary::remedies::{INIT_AUTH, RENEW};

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
        report.add(match self {
            ClusterFinding::MembersUnknown { store, error } => {
                let message = format!("the members of {store} are unknown");
                let remedy = "run `cfgctl endpoint status` with their addresses";
                Topic::Cluster
                    .unexamined("members_unknown", message, remedy)
                    .with_detail(error.message)
            }
            ClusterFinding::MemberRefusesClient { name, error } => {
                let message = format!("{name} refuses this client");
                let remedy = "run `cfgctl doctor` with --endpoints and the options for TLS and the login";
                Topic::Cluster
                    .unexamined("member_refuses_client", message, remedy)
                    .with_detail(error.message)
            }
            ClusterFinding::MemberUnreachable {
                name,
                member_id,
                error,
            } => {
                let message = format!("{name} does not answer");
                let remedy =
                    format!("start or repair it, or remove it with `cfgctl member remove {member_id:x}`");
                Topic::Cluster
                    .warning("member_unreachable", message, &remedy)
                    .with_detail(error.message)
            }
            ClusterFinding::VersionUnknown { name } => {
                let message = format!("{name} does not show a version of cfgstore");
                let remedy = "run `cfgstored --version` on its host, unless it is an etcd";
                Topic::Versions.unexamined("version_unknown", message, remedy)
            }
        });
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

/// Returns the topic of a failed call, and the advice.
pub fn classify_error(error: &Error, login_remedy: &'static str) -> (Topic, &'static str) {
    match error.kind {
        _ if error.code == Some(ErrorCode::CertificateExpired) => (Topic::Certificate, RENEW),
        ErrorKind::Tls => (
            Topic::Certificate,
            "check the authority, and the certificates of both sides",
        ),
        ErrorKind::Unauthenticated | ErrorKind::Denied => (Topic::Rights, login_remedy),
        _ if error.code == Some(ErrorCode::AuthDisabled) => (Topic::Cluster, INIT_AUTH),
        ErrorKind::InvalidArgument => (Topic::Cluster, "correct that setting"),
        _ => (Topic::Cluster, START_MEMBERS_REMEDY),
    }
}
