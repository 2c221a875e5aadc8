//! The errors and remarks of `cfgctl tls init` and `cfgctl cluster init`.

use std::path::Path;

use cfgstore_client::cause;

use crate::failure::Failure;

pub const RENEWS_ONLY_LOCALHOST: &str =
    "warning: without --member or --client, --renew renews only the certificate of localhost";

/// Why `tls init` cannot issue a certificate.
pub enum CertificateError<'a> {
    NameBelongsToMember {
        user: &'a str,
    },
    NameBelongsToUser {
        name: &'a str,
    },
    /// The hosts cannot be read from the certificate that is to be renewed.
    UnreadableHosts {
        name: &'a str,
        error: String,
    },
    InvalidName {
        name: &'a str,
    },
    DuplicateName {
        name: &'a str,
    },
    AlreadyExists {
        path: &'a Path,
    },
}

impl From<CertificateError<'_>> for Failure {
    fn from(error: CertificateError<'_>) -> Failure {
        match error {
            CertificateError::NameBelongsToMember { user } => Failure::invalid(
                cause!("{user:?} has the certificate of a member")
                    .hint_after(": ", "use --member, or choose another name"),
            ),
            CertificateError::NameBelongsToUser { name } => Failure::invalid(
                cause!("{name:?} does not have the certificate of a member")
                    .hint_after(": ", "use --client, or choose another name"),
            ),
            CertificateError::UnreadableHosts { name, error } => Failure::invalid(
                cause!("{error}").hint(format!("name the hosts with --member {name}=HOST,…")),
            ),
            CertificateError::InvalidName { name } => Failure::invalid(
                cause!("{name:?} cannot name the files of a certificate")
                    .hint_after(": ", "choose another name"),
            ),
            CertificateError::DuplicateName { name } => {
                Failure::invalid(format!("the name {name:?} is given twice"))
            }
            CertificateError::AlreadyExists { path } => Failure::invalid(
                cause!("{} already exists", path.display()).hint_after(": ", "add --renew to replace it"),
            ),
        }
    }
}

pub fn nothing_to_renew(cert_file: &Path, is_new_authority: bool) -> String {
    let signer = if is_new_authority {
        ", from a NEW authority that nobody trusts yet"
    } else {
        ""
    };
    format!(
        "warning: there is no {} to renew, so it is created{signer}; check --dir and the name",
        cert_file.display()
    )
}

pub const NEXT_STEP_FOR_ADDED_MEMBERS: &str =
    "next: append the settings from `cfgctl member add` to NAME.env, and start the member with that file";

pub const NEXT_STEP_FOR_NEW_CLUSTER: &str =
    "next: start each member with its NAME.env, and run `cfgctl auth init` on the host of one";

/// Why `cluster init` refuses to write its files.
pub enum ClusterInitError<'a> {
    JoinWithoutAuthority {
        dir: &'a Path,
    },
    DuplicateMember {
        first: &'a str,
        second: &'a str,
    },
    UnquotablePath {
        path: &'a Path,
    },
    /// This settings file from an earlier run has another `ETCD_INITIAL_CLUSTER`.
    DifferentInitialMembers {
        path: &'a Path,
    },
    MissingAuthority {
        cert_file: &'a Path,
    },
    HostNotInCertificate {
        cert_file: &'a Path,
        name: &'a str,
        host: &'a str,
    },
}

impl From<ClusterInitError<'_>> for Failure {
    fn from(error: ClusterInitError<'_>) -> Failure {
        match error {
            ClusterInitError::JoinWithoutAuthority { dir } => Failure::invalid(cause!(
                "{} has no authority of a cluster: with --join, --dir must name that of the first members",
                dir.display()
            )),
            ClusterInitError::DuplicateMember { first, second } => Failure::invalid(
                cause!("the members {first} and {second} have the same name or address").hint_after(
                    ": ",
                    "give each its own, such as 127.0.0.1 and 127.0.0.2 on one machine",
                ),
            ),
            ClusterInitError::UnquotablePath { path } => {
                Failure::invalid(cause!("the settings cannot name {path:?}").hint_after(
                    ": ",
                    "choose a path in UTF-8 without quotes and control characters",
                ))
            }
            ClusterInitError::DifferentInitialMembers { path } => {
                Failure::invalid(cause!("{} lists other first members", path.display()).hint_after(
                    ": ",
                    "give the same ones, add --join for a later one, or \
                     choose another --dir for a new cluster",
                ))
            }
            ClusterInitError::MissingAuthority { cert_file } => {
                unusable_certificate(cert_file, "lacks its authority", "restore ca.crt and ca.key")
            }
            ClusterInitError::HostNotInCertificate {
                cert_file,
                name,
                host,
            } => unusable_certificate(
                cert_file,
                &format!("is not valid for {host}"),
                &format!("remove the files of {name}, also in peer/"),
            ),
        }
    }
}

fn unusable_certificate(cert_file: &Path, problem: &str, hint: &str) -> Failure {
    let message = cause!("{} {problem}", cert_file.display());
    Failure::invalid(message.hint_after(": ", format!("{hint}, or choose another --dir")))
}

/// What is wrong with a `--member NAME=HOST,…`.
pub enum MemberError {
    MissingAddress,
    InvalidName,
    InvalidHost,
}

pub fn invalid_member(argument: &str, error: MemberError) -> Failure {
    let reason = match error {
        MemberError::MissingAddress => {
            let message = cause!("--member {argument:?} has no address");
            return Failure::invalid(message.hint_after(": ", "use NAME=ADDRESS, as in a=10.0.0.1"));
        }
        MemberError::InvalidName => {
            "needs a name of letters, digits, dots, hyphens and underscores, other than ca and root"
        }
        MemberError::InvalidHost => {
            "needs an IP address or a host name that others can reach, without a scheme or a port"
        }
    };
    Failure::invalid(format!("--member {argument:?} {reason}"))
}
