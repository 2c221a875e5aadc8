//! Puts the refusals and warnings about joining and leaving a cluster into sentences. Nothing here decides anything.
//!
//! A *member* replicates the cluster's store, and an *application host* only uses it. A [`Node`] is a machine's own
//! record of its identity in a cluster. To *set aside* a store is to move its files to a subfolder. An *environment* is
//! a named set of variables, and a *linked site* is a directory of PHP scripts that gets its variables from one.

use std::fmt;
use std::net::IpAddr;

use cfgstore_client::join_token::VARIABLE as TOKEN_VARIABLE;
use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_join::{Node, Token, enroll};

use crate::rejection::Rejected;

const MEMBERS_TOO_OLD: &str =
    "the members are too old to change a host's role or rights; upgrade them, and repeat the command";

/// Returns the error for a request that this host does not carry out.
pub(super) fn refused(message: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidArgument, message.to_string())
}

/// Like [`refused`], for a message with a separate hint.
pub(super) fn invalid(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Why a machine does not follow a join token.
pub(super) enum JoinRefusal<'a> {
    /// The token is for the cluster at `endpoints`, and `node` belongs to another. `must_leave` is set for a working
    /// member, which has to leave its cluster first.
    OtherCluster {
        endpoints: &'a [String],
        node: &'a Node,
        must_leave: bool,
    },
    /// The request has `--keep-rights`, but the machine needs a new identity.
    NoRightsToKeep,
    /// The token is for the member's own cluster, which has no majority at `endpoints`.
    NoMajority { endpoints: &'a [String] },
    /// The server has a flag that only a member can serve.
    FlagOfMembers { flag: &'a str },
    /// The requested address does not lead to this machine.
    ForeignAddress { host: &'a str },
    /// The host's own store has `content`. `environments` lists its environments, and may be empty.
    OwnContent { content: &'a str, environments: &'a str },
    /// One of three members would become an application host.
    MemberStillNeeded { name: &'a str },
    /// The members run a release that cannot change a host's role or rights.
    MembersTooOld,
    /// A member no longer has its address `host`. It now reaches the cluster from `own_ip`.
    LostAddress { host: &'a str, own_ip: IpAddr },
}

impl From<JoinRefusal<'_>> for Error {
    fn from(refusal: JoinRefusal<'_>) -> Error {
        match refusal {
            JoinRefusal::OtherCluster {
                endpoints,
                node,
                must_leave,
            } => {
                let message = cause!(
                    "the token is for another cluster ({}) than this host's ({})",
                    endpoints.join(", "),
                    node.endpoints().join(", ")
                );
                let step = if must_leave {
                    "first run `cfgctl leave`"
                } else {
                    "add --set-aside"
                };
                invalid(message.hint(format!("to move this host there, {step}")))
            }
            JoinRefusal::NoRightsToKeep => invalid(
                cause!("the cluster does not know this host, so it has no rights to keep")
                    .hint("omit --keep-rights, and use a token with the --prefix and --env that it needs"),
            ),
            JoinRefusal::NoMajority { endpoints } => {
                let message = cause!(
                    "the token is for this cluster, but no majority answers at {}",
                    endpoints.join(", ")
                );
                Error::new(ErrorKind::Unavailable, message.hint(enroll::MAJORITY_HAS_MOVED))
            }
            JoinRefusal::FlagOfMembers { flag } => refused(format!(
                "an application host cannot serve {flag}; start cfgstored without it, or use a token from `cfgctl token create member`"
            )),
            JoinRefusal::ForeignAddress { host } => {
                invalid(cause!("{host} does not lead to this host").hint("correct --address"))
            }
            JoinRefusal::OwnContent {
                content,
                environments,
            } => {
                let moving = how_to_move(environments);
                refused(format!(
                    "this host's store has {content} of its own. To join without them, run `cfgctl join` with --set-aside. To copy \
                     keys into the cluster, also run `cfgctl snapshot save own.db` before and `cfgctl migrate --from own.db --force` after{moving}"
                ))
            }
            JoinRefusal::MemberStillNeeded { name } => {
                let message = cause!(
                    "this token is for an application host, and without the member {name} the cluster tolerates no failure"
                );
                invalid(message.hint("let another member join first, or add --set-aside"))
            }
            JoinRefusal::MembersTooOld => refused(MEMBERS_TOO_OLD),
            JoinRefusal::LostAddress { host, own_ip } => invalid(
                cause!("this member is cut off, and does not have its address {host}")
                    .hint(format!("if it has moved, add --address {own_ip}")),
            ),
        }
    }
}

/// Returns the end of the advice for a store with environments, or an empty string if it has none.
fn how_to_move(environments: &str) -> String {
    if environments.is_empty() {
        return String::new();
    }
    format!(
        ", with --skip-variables. Linked sites keep their values. To move {environments}, run `cfgctl env export ENV -o FILE` before, \
         and `cfgctl env import ENV FILE` on a member"
    )
}

/// A part of a request that a successful join has not carried out.
pub(super) enum JoinWarning<'a> {
    /// The request names another name, but a working member cannot be renamed.
    MemberKeepsName,
    /// The machine's former identity stays registered.
    StillListed { node: &'a Node },
    /// The members run a release that cannot change a host's rights.
    MembersTooOld,
    /// The token was revoked or has expired, so the host keeps its present rights.
    TokenHasEnded,
    /// A token in the environment does not change the rights that an administrator has chosen.
    KeepsChosenRights,
}

impl fmt::Display for JoinWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JoinWarning::MemberKeepsName => {
                f.write_str("a member keeps its name; to change that, first run `cfgctl leave`")
            }
            JoinWarning::StillListed { node } => write!(
                f,
                "the cluster at {} still lists {1}; unless this machine is a copy of that one, run `cfgctl cluster remove {1}` there",
                node.endpoints().join(", "),
                node.name
            ),
            JoinWarning::MembersTooOld => f.write_str(MEMBERS_TOO_OLD),
            JoinWarning::TokenHasEnded => {
                f.write_str("the token was revoked or has expired, so this host keeps its rights")
            }
            JoinWarning::KeepsChosenRights => {
                f.write_str("a host that joined by a command keeps its rights; `cfgctl join` changes them")
            }
        }
    }
}

/// Why a machine stays in its cluster.
pub(super) enum LeaveRefusal {
    /// The cluster was set up with flags, and not with join tokens.
    ClusterOfFlags,
    /// The server's join token would make it join again at once.
    TokenInEnvironment,
    /// The machine is the cluster's last member.
    OnlyMember,
    /// The members run a release that cannot let a host leave.
    MembersTooOld,
    /// The call to the cluster has failed.
    NotLetGo(Error),
}

impl From<LeaveRefusal> for Error {
    fn from(refusal: LeaveRefusal) -> Error {
        match refusal {
            LeaveRefusal::ClusterOfFlags => {
                refused("flags choose this host's cluster; remove them, and restart cfgstored")
            }
            LeaveRefusal::TokenInEnvironment => invalid(
                cause!("cfgstored has {TOKEN_VARIABLE}, and would join again at once")
                    .hint("remove that variable, restart cfgstored, and repeat the command"),
            ),
            LeaveRefusal::OnlyMember => invalid(
                cause!("this is the only member, so leaving would end the cluster")
                    .hint("let another member join first, or run `cfgctl backup create` and add --force"),
            ),
            LeaveRefusal::MembersTooOld => {
                refused("the members are too old to let a host leave; upgrade them, or add --force")
            }
            LeaveRefusal::NotLetGo(error) => {
                let message =
                    cause!("the cluster has not let this host go").because(error.without_call().cause);
                Error::new(
                    error.kind,
                    message.hint("check the members, or add --force to leave without them"),
                )
            }
        }
    }
}

/// Why a server does not start.
pub(super) enum StartRefusal<'a> {
    /// The token in the environment is for another cluster than that of `node`.
    ForeignToken { token: &'a Token, node: &'a Node },
    /// Joining with the token in the environment would set this content aside.
    OwnContent { content: String },
    /// The host's private key is gone. `is_only_member` says that no other member could admit the host again.
    LostKey {
        error: Error,
        name: &'a str,
        is_only_member: bool,
    },
    /// The host's certificate is damaged, and asking the members for a new one has failed with `error`.
    DamagedCertificate { error: Error },
}

impl From<StartRefusal<'_>> for Box<dyn std::error::Error> {
    fn from(refusal: StartRefusal<'_>) -> Self {
        let text = match refusal {
            StartRefusal::ForeignToken { token, node } => format!(
                "{TOKEN_VARIABLE} is for the cluster at {}, but this host belongs to another cluster, at {}, as {}; correct or remove the \
                 token, or run `cfgctl leave --force` and start cfgstored again to join the token's cluster",
                token.endpoints.join(", "),
                node.endpoints().join(", "),
                node.name
            ),
            StartRefusal::OwnContent { content } => {
                let advice = "start cfgstored without it, and run `cfgctl join`";
                format!("{TOKEN_VARIABLE} is set, but this host has {content} of its own; {advice}")
            }
            StartRefusal::LostKey {
                error,
                name,
                is_only_member,
            } => {
                let otherwise = if is_only_member {
                    "run `cfgctl backup restore`, which loses the writes since the backup".to_owned()
                } else {
                    format!(
                        "run `cfgctl cluster remove {name}` on a member, and then `cfgctl leave --force` and `cfgctl join TOKEN` here. Linked sites fail in between, and the token needs their --env"
                    )
                };
                format!(
                    "{}; put the file back if you can. Otherwise {otherwise}",
                    error.message
                )
            }
            StartRefusal::DamagedCertificate { error } => format!(
                "this host's certificate is damaged, and no member has replaced it: {}; if the members work, run `cfgctl join TOKEN`",
                error.message
            ),
        };
        text.into()
    }
}

/// Returns the error with which a server ends if the cluster refuses the token in its environment.
pub(super) fn token_rejected(error: &Error) -> Rejected {
    Rejected(format!("cannot join with {TOKEN_VARIABLE}: {}", error.message))
}
