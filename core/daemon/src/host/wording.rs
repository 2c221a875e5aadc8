//! The errors and warnings of `cfgctl`'s commands for this host and of the server's start, with their messages.
//!
//! A [`Node`] is a machine's own record of its identity in a cluster.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};

use cfgstore_client::join_token::VARIABLE as TOKEN_VARIABLE;
use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_join::{Node, Token, enroll};
use cfgstore_server_base::start_error::StartError;

use crate::flags::Flags;
use crate::rejection::Rejected;

/// Returns the error for a request that this host does not carry out.
pub(super) fn request_error(message: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidArgument, message.to_string())
}

/// Like [`request_error`], for a message with a separate hint.
pub(super) fn request_error_with_hint(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Returns the error for a request that the server's flags do not allow.
pub(super) fn flags_error(error: StartError) -> Error {
    request_error_with_hint(Message::ending_in(&error, Flags::MANUAL_FLAG_HINT))
}

/// Why a machine does not follow a join token.
pub(super) enum JoinError<'a> {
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
    MemberOnlyFlag { flag: &'a str },
    /// The requested address does not lead to this machine.
    ForeignAddress { host: &'a str },
    /// The host's own store has `content`. `environments` lists its environments, and may be empty.
    StoreNotEmpty { content: &'a str, environments: &'a str },
    /// One of three members would become an application host.
    MemberStillNeeded { name: &'a str },
    /// A member no longer has its address `host`. It now reaches the cluster from `own_ip`.
    LostAddress { host: &'a str, own_ip: IpAddr },
}

impl From<JoinError<'_>> for Error {
    fn from(refusal: JoinError<'_>) -> Error {
        match refusal {
            JoinError::OtherCluster {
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
                request_error_with_hint(message.hint(format!("to move this host there, {step}")))
            }
            JoinError::NoRightsToKeep => request_error_with_hint(
                cause!("the cluster does not know this host, so it has no rights to keep")
                    .hint("omit --keep-rights, and use a token with the --prefix and --env that it needs"),
            ),
            JoinError::NoMajority { endpoints } => {
                let message = cause!(
                    "the token is for this cluster, but no majority answers at {}",
                    endpoints.join(", ")
                );
                Error::new(ErrorKind::Unavailable, message.hint(enroll::MAJORITY_MOVED_HINT))
            }
            JoinError::MemberOnlyFlag { flag } => request_error_with_hint(
                cause!("an application host cannot serve {flag}")
                    .hint("start cfgstored without it, or use a token from `cfgctl token create member`"),
            ),
            JoinError::ForeignAddress { host } => {
                request_error_with_hint(cause!("{host} does not lead to this host").hint("correct --address"))
            }
            JoinError::StoreNotEmpty {
                content,
                environments,
            } => {
                let migration_advice = environment_migration_advice(environments);
                request_error_with_hint(cause!("this host's store has {content} of its own").hint_after(
                    ". ",
                    format!(
                        "To join without them, run `cfgctl join` with --set-aside. To copy keys into the \
                         cluster, also run `cfgctl snapshot save own.db` before and `cfgctl migrate --from \
                         own.db --force` after{migration_advice}"
                    ),
                ))
            }
            JoinError::MemberStillNeeded { name } => {
                let message = cause!(
                    "this token is for an application host, and without the member {name} the cluster tolerates no failure"
                );
                request_error_with_hint(message.hint("let another member join first, or add --set-aside"))
            }
            JoinError::LostAddress { host, own_ip } => request_error_with_hint(
                cause!("this member is cut off, and does not have its address {host}")
                    .hint(format!("if it has moved, add --address {own_ip}")),
            ),
        }
    }
}

/// Returns the end of the advice for a store with environments, or an empty string if it has none.
fn environment_migration_advice(environments: &str) -> String {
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
            JoinWarning::KeepsChosenRights => {
                f.write_str("a host that joined by a command keeps its rights; `cfgctl join` changes them")
            }
        }
    }
}

/// Why a machine stays in its cluster.
pub(super) enum LeaveError {
    /// The cluster was set up with flags, and not with join tokens.
    ManualCluster,
    /// The server's join token would make it join again at once.
    TokenInEnvironment,
    /// The machine is the cluster's last member.
    OnlyMember,
    /// The call to the cluster has failed.
    RequestFailed(Error),
}

impl From<LeaveError> for Error {
    fn from(refusal: LeaveError) -> Error {
        match refusal {
            LeaveError::ManualCluster => request_error_with_hint(
                cause!("flags choose this host's cluster").hint("remove them, and restart cfgstored"),
            ),
            LeaveError::TokenInEnvironment => request_error_with_hint(
                cause!("cfgstored has {TOKEN_VARIABLE}, and would join again at once")
                    .hint("remove that variable, restart cfgstored, and repeat the command"),
            ),
            LeaveError::OnlyMember => request_error_with_hint(
                cause!("this is the only member, so leaving would end the cluster")
                    .hint("let another member join first, or run `cfgctl backup create` and add --force"),
            ),
            LeaveError::RequestFailed(error) => {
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
pub(super) enum StartupError<'a> {
    /// The token in the environment is for another cluster than that of `node`.
    ForeignToken { token: &'a Token, node: &'a Node },
    /// Joining with the token in the environment would set this content aside.
    StoreNotEmpty { content: String },
    /// The host's private key is gone. `is_only_member` says that no other member could admit the host again.
    LostKey {
        error: Error,
        name: &'a str,
        is_only_member: bool,
    },
    /// The host's certificate is damaged, and asking the members for a new one has failed with `error`.
    DamagedCertificate { error: Error },
}

impl From<StartupError<'_>> for Box<dyn std::error::Error> {
    fn from(refusal: StartupError<'_>) -> Self {
        let text = match refusal {
            StartupError::ForeignToken { token, node } => format!(
                "{TOKEN_VARIABLE} is for the cluster at {}, but this host belongs to another cluster, at {}, as {}; correct or remove the \
                 token, or run `cfgctl leave --force` and start cfgstored again to join the token's cluster",
                token.endpoints.join(", "),
                node.endpoints().join(", "),
                node.name
            ),
            StartupError::StoreNotEmpty { content } => {
                let advice = "start cfgstored without it, and run `cfgctl join`";
                format!("{TOKEN_VARIABLE} is set, but this host has {content} of its own; {advice}")
            }
            StartupError::LostKey {
                error,
                name,
                is_only_member,
            } => {
                let otherwise = if is_only_member {
                    "run `cfgctl backup restore`, which loses the writes since the backup".to_owned()
                } else {
                    format!(
                        "run `cfgctl cluster remove {name}` on a member, and then `cfgctl leave --force` and `cfgctl join` here. Linked sites fail in between, and the token needs their --env"
                    )
                };
                format!(
                    "{}; put the file back if you can. Otherwise {otherwise}",
                    error.message
                )
            }
            StartupError::DamagedCertificate { error } => format!(
                "this host's certificate is damaged, and no member has replaced it: {}; if the members work, run `cfgctl join`",
                error.message
            ),
        };
        text.into()
    }
}

/// Returns the error with which a server ends if the cluster refuses the token in its environment.
pub(super) fn token_rejected_error(error: &Error) -> Rejected {
    Rejected(format!("cannot join with {TOKEN_VARIABLE}: {}", error.message))
}

/// Why this host does not carry out a call of `cfgctl`. Joining, leaving and the console have errors of their own.
pub(super) enum CommandError<'a> {
    MalformedRequest,
    UnknownCall,
    /// The call needs a store, but the server is an agent.
    NoStore,
    AlreadyInCluster,
    CertificateTtlOutOfRange,
    /// The host's cluster was set up with flags, and not with join tokens.
    RestoreInManualCluster,
    CreateInManualCluster,
    StoreHasAlarm,
    /// A fresh start was asked of a store that serves data.
    StoreHasData,
    /// The clients of the listener at `url` cannot log in, and would need the role or user that `flag` gives them.
    WouldLockOutClients {
        url: &'a str,
        flag: &'a str,
    },
}

impl From<CommandError<'_>> for Error {
    fn from(error: CommandError<'_>) -> Error {
        match error {
            CommandError::MalformedRequest => request_error_with_hint(
                cause!("the request is malformed").hint("use a cfgctl of the server's version"),
            ),
            CommandError::UnknownCall => request_error_with_hint(
                cause!("the server does not know this call").hint("restart it after an upgrade"),
            ),
            CommandError::NoStore => {
                request_error_with_hint(cause!("this host has no store").hint("run this on a member"))
            }
            CommandError::AlreadyInCluster => {
                request_error_with_hint(cause!("this host already belongs to a cluster").hint(
                    "add others to it with `cfgctl token create`. To change the address of its only member, \
                     run `cfgctl backup create` and `cfgctl backup restore --address ADDRESS --name NAME`",
                ))
            }
            CommandError::CertificateTtlOutOfRange => {
                request_error("--certificate-ttl must be between 10s and 3650d")
            }
            CommandError::RestoreInManualCluster => request_error_with_hint(
                cause!("flags choose this host's cluster").hint("use `cfgctl snapshot restore`"),
            ),
            CommandError::CreateInManualCluster => {
                request_error("this store belongs to a cluster that was set up with flags")
            }
            CommandError::StoreHasAlarm => {
                request_error_with_hint(cause!("the store accepts no writes").hint("see `cfgctl alarm list`"))
            }
            CommandError::StoreHasData => request_error_with_hint(
                cause!("this store has data and serves it, so nothing was changed")
                    .hint("`cfgctl start-fresh` is only for a store that serves no data"),
            ),
            CommandError::WouldLockOutClients { url, flag } => request_error_with_hint(
                cause!("a cluster requires authentication, which would lock out the clients of {url}")
                    .hint(format!("start cfgstored with {flag} first")),
            ),
        }
    }
}

/// Why the console of `cfgctl ui enable` is not served.
pub(super) enum ConsoleError {
    /// The URL has a path, or the port to listen on is 0.
    UnusableUrl,
    PlainTextPasswords {
        listen: SocketAddr,
    },
    Bind {
        address: SocketAddr,
        error: io::Error,
    },
    NotMember,
    /// `--auth-token` is empty, so a login could return no token.
    TokensDisabled,
    AuthDisabledOnSingleHost,
    AuthDisabledInCluster,
    /// The flags of single sign-on are set, but no console is enabled.
    SsoWithoutConsole,
}

impl From<ConsoleError> for Message {
    fn from(error: ConsoleError) -> Message {
        let no_login = |hint: &str| cause!("nobody can log in, because authentication is off").hint(hint);
        match error {
            ConsoleError::UnusableUrl => cause!("the console needs a fixed port, and a URL without a path")
                .hint("give it a host name or a port of its own"),
            ConsoleError::PlainTextPasswords { listen } => {
                cause!("{listen} would receive passwords in plain text")
                    .hint("use 127.0.0.1, or add --allow-plain-text if that network is private")
            }
            ConsoleError::Bind { address, error } => {
                let hint = match error.kind() {
                    io::ErrorKind::PermissionDenied => {
                        "use a port above 1023 in the URL, such as :2390, or use --behind-proxy"
                    }
                    io::ErrorKind::AddrInUse => {
                        "stop the program that has the port, or give `cfgctl ui enable` another one"
                    }
                    _ => "give `cfgctl ui enable` an address of this host with --listen",
                };
                cause!("cannot listen on {address}: {error}").hint(hint)
            }
            ConsoleError::NotMember => {
                cause!("an application host cannot serve the console").hint("enable it on a member")
            }
            ConsoleError::TokensDisabled => no_login("remove the empty --auth-token"),
            // Unlike `auth enable`, this command does not lock out a single host's programs.
            ConsoleError::AuthDisabledOnSingleHost => no_login(
                "run `sudo cfgctl cluster create --address 127.0.0.1`, with this host's own address if others will join",
            ),
            ConsoleError::AuthDisabledInCluster => no_login("run `sudo cfgctl auth init`"),
            ConsoleError::SsoWithoutConsole => cause!("single sign-on is set up, but the console is off"),
        }
    }
}

/// Why the server does not switch to a restored store.
pub(super) enum RestoreError<'a> {
    /// Access or variables were changed while the server stopped.
    ChangedMeanwhile,
    /// Another member has given notice of a restore.
    OtherRestore,
    /// The cluster has not stored the notice.
    NoNotice { reason: &'a str },
    /// These members run, or may run, and have not agreed to join the restored cluster.
    MembersDoNotFollow { names: &'a [String] },
}

impl From<RestoreError<'_>> for Error {
    fn from(error: RestoreError<'_>) -> Error {
        const BY_HAND: &str = "stop the other members, and repeat the command. Then run `cfgctl token create member` here, \
            and start and `cfgctl join` one member after the other";
        request_error_with_hint(match error {
            RestoreError::ChangedMeanwhile => {
                cause!("nothing is restored, because users, rights or variables have just changed")
                    .hint("repeat the command")
            }
            RestoreError::OtherRestore => {
                cause!("nothing is restored, because another member is restoring a backup")
                    .hint("wait until `cfgctl cluster status` shows a healthy cluster")
            }
            RestoreError::NoNotice { reason } => {
                cause!("nothing is restored, because the other members cannot be told: {reason}")
                    .hint(BY_HAND)
            }
            RestoreError::MembersDoNotFollow { names } => cause!(
                "nothing is restored, because these members are older than 0.7.0 or do not answer: {}",
                names.join(", ")
            )
            .hint(format!("upgrade or repair them. Or {BY_HAND}")),
        })
    }
}
