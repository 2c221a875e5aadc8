//! The errors of join tokens, of joining a cluster and of leaving it, with their gRPC codes and messages.

use std::collections::BTreeSet;

use cfgstore_client::cause;
use cfgstore_join::{Address, Kind};
use cfgstore_proto::ErrorCode;
use cfgstore_server_base::errors::refusal;
use cfgstore_vocabulary::release_0_6::UNKNOWN_TOKEN;
use tonic::{Code, Status};

/// Why a request for a token is malformed.
pub enum TokenRequestError {
    UnknownKind,
    UserDoesNotMatchKind,
    ReservedUser,
    MemberWithRights,
    WriteVariablesWithoutHost,
    TooManyRolesOrBadName,
    InvalidPrefix,
    TtlTooLong,
    ForgetAfterTooShort,
}

impl From<TokenRequestError> for Status {
    fn from(error: TokenRequestError) -> Status {
        Status::invalid_argument(match error {
            TokenRequestError::UnknownKind => "the kind of a token is member, host or user",
            TokenRequestError::UserDoesNotMatchKind => {
                "a user token needs the user's name, and other tokens take none"
            }
            TokenRequestError::ReservedUser => {
                "the users of hosts and of SSO cannot be given a token; people with SSO get theirs in the console"
            }
            TokenRequestError::MemberWithRights => {
                return cause!("a member has all keys, so its token takes no role or prefix")
                    .hint("use --local-access to limit its programs")
                    .into_status(Code::InvalidArgument);
            }
            TokenRequestError::WriteVariablesWithoutHost => {
                "--write-variables is only for the token of a host; members and users may write the variables among their keys"
            }
            TokenRequestError::TooManyRolesOrBadName => {
                "a token has at most 16 roles and prefixes, and each name at most 200 printable bytes"
            }
            TokenRequestError::InvalidPrefix => {
                "a prefix is the beginning of keys, such as /shop/, and is neither empty nor a pattern"
            }
            TokenRequestError::TtlTooLong => "a token lasts at most 3650 days",
            TokenRequestError::ForgetAfterTooShort => {
                "--forget-after must be at least 1m, because hosts report every 20 seconds"
            }
        })
    }
}

/// Why a token cannot be created, extended or used.
pub enum TokenError<'a> {
    UserHasOtherRoles {
        name: &'a str,
        held: &'a [String],
        requested: &'a BTreeSet<String>,
    },
    UserWithoutRole,
    UnknownRole {
        role: &'a str,
    },
    TooManyTokens {
        max: usize,
    },
    NotSignedIn,
    CaIsRotating,
    ClusterNotReady,
    InvalidTtl,
    PersonalTokenNotExtendable,
    Expired,
    UsedUp,
    Unknown,
    WrongKind {
        kind: Kind,
    },
    LacksOptions {
        missing_options: &'a [String],
    },
    OnlyForLogin,
}

impl From<TokenError<'_>> for Status {
    fn from(error: TokenError<'_>) -> Status {
        match error {
            TokenError::UserHasOtherRoles {
                name,
                held,
                requested,
            } => cause!(
                "the user {name} exists with the roles {held:?} instead of {:?}, and all its \
                 logins share them",
                Vec::from_iter(requested)
            )
            .hint_after(
                ". ",
                "Omit --role and --prefix (or --env), choose another name, or first run \
                 `cfgctl user grant-role` or `revoke-role`",
            )
            .into_status(Code::FailedPrecondition),
            TokenError::UserWithoutRole => cause!("the user has no role yet")
                .hint("add --prefix or --role, such as --role root for an administrator")
                .into_status(Code::InvalidArgument),
            TokenError::UnknownRole { role } => cause!("the role {role:?} does not exist")
                .hint("add it, or use --prefix")
                .into_status(Code::NotFound),
            TokenError::TooManyTokens { max } => cause!("the cluster has {max} tokens")
                .hint("revoke some")
                .into_status(Code::ResourceExhausted),
            TokenError::NotSignedIn => {
                Status::permission_denied("sign in with a password or SSO to get a token for yourself")
            }
            TokenError::CaIsRotating => {
                cause!("this kind of token must wait until the rotation of the CA has finished")
                    .hint("`cfgctl cluster status` names any member that holds it up")
                    .into_status(Code::FailedPrecondition)
            }
            TokenError::ClusterNotReady => Status::unavailable("the cluster is still being created"),
            TokenError::InvalidTtl => Status::invalid_argument("--ttl must be between 1s and 3650d"),
            TokenError::PersonalTokenNotExtendable => cause!("this token ends with its owner's sign-in")
                .hint("get a new one in the console")
                .into_status(Code::InvalidArgument),
            TokenError::Expired => unusable_token("has expired"),
            TokenError::UsedUp => unusable_token("is used up"),
            TokenError::Unknown => ErrorCode::TokenUnknown.attach(
                cause!("{UNKNOWN_TOKEN}")
                    .hint("get a new one with `cfgctl token create`")
                    .into_status(Code::PermissionDenied),
            ),
            TokenError::WrongKind { kind } => cause!("this is a {} token", kind.name())
                .hint("get one of the right kind with `cfgctl token create`")
                .into_status(Code::PermissionDenied),
            TokenError::LacksOptions { missing_options } => {
                let message = cause!("the token lacks what this host's links or access rules need");
                let hint = format!(
                    "create one with {} too, or first remove them",
                    missing_options.join(" ")
                );
                refusal(Code::FailedPrecondition, message.hint(hint))
            }
            TokenError::OnlyForLogin => Status::permission_denied("this token is for `cfgctl login`"),
        }
    }
}

/// Why a machine or a login cannot join, rejoin or connect.
pub enum JoinError<'a> {
    UnknownIdentity,
    Removed,
    LoginEnded,
    OptionsDifferFromEarlierAttempt {
        name: &'a str,
    },
    ClusterFull {
        kind: Kind,
        limit: usize,
    },
    NameTaken {
        name: &'a str,
        owner: &'a str,
    },
    AddressTaken {
        address: &'a Address,
        owner: &'a str,
    },
    PortUnreachable {
        member: &'a str,
        target: &'a str,
        is_dns_name: bool,
    },
    EphemeralHostCannotRejoin,
    NotAMachine,
}

impl From<JoinError<'_>> for Status {
    fn from(error: JoinError<'_>) -> Status {
        match error {
            JoinError::UnknownIdentity => {
                cause!("the cluster does not know this host or login, which may have been removed")
                    .hint("use a new token")
                    .into_status(Code::NotFound)
            }
            JoinError::Removed => cause!("this host was removed from the cluster")
                .hint("run `cfgctl join` with a new token")
                .into_status(Code::PermissionDenied),
            JoinError::LoginEnded => cause!("this login has ended")
                .hint("run `cfgctl login` with a new token")
                .into_status(Code::PermissionDenied),
            JoinError::OptionsDifferFromEarlierAttempt { name } => {
                cause!("this host began to join as {name} with other options")
                    .hint(format!(
                        "repeat those, or run `cfgctl cluster remove {name}` on a member"
                    ))
                    .into_status(Code::AlreadyExists)
            }
            JoinError::ClusterFull { kind, limit } => {
                cause!("a cluster has at most {limit} {}s", kind.name())
                    .hint("remove one first")
                    .into_status(Code::FailedPrecondition)
            }
            JoinError::NameTaken { name, owner } => taken(format!("the name {name}"), "--name", owner),
            JoinError::AddressTaken { address, owner } => {
                taken(format!("the address {}", address.endpoint()), "--address", owner)
            }
            JoinError::PortUnreachable {
                member,
                target,
                is_dns_name,
            } => {
                let advice_on_dns = if is_dns_name {
                    "if this host has just started, DNS may still give its previous address, so repeat the command for a minute. Otherwise "
                } else {
                    ""
                };
                cause!("the member {member} cannot reach this host at {target}")
                    .hint(format!(
                        "{advice_on_dns}open that port in the firewall, or correct --address"
                    ))
                    .into_status(Code::FailedPrecondition)
            }
            JoinError::EphemeralHostCannotRejoin => cause!("the token differs from this host's")
                .hint("join under a new name")
                .into_status(Code::AlreadyExists),
            JoinError::NotAMachine => {
                Status::permission_denied("this key belongs to a login, not to a machine")
            }
        }
    }
}

/// Why a node cannot be removed, or Raft's membership cannot change now.
pub enum MembershipError<'a> {
    CannotChangeItself,
    UnknownNode,
    OnlyMember,
    NoMajority { silent: Vec<&'a String> },
    OnlyCopyOfMasterKey,
}

impl From<MembershipError<'_>> for Status {
    fn from(error: MembershipError<'_>) -> Status {
        match error {
            MembershipError::CannotChangeItself => cause!("another member must change this one")
                .hint("check that it reaches them")
                .into_status(Code::Unavailable),
            MembershipError::UnknownNode => cause!("no member or host has this name")
                .hint("see `cfgctl cluster status`")
                .into_status(Code::NotFound),
            MembershipError::OnlyMember => cause!("this is the only member")
                .hint("let another one join first")
                .into_status(Code::FailedPrecondition),
            MembershipError::NoMajority { silent } => cause!("the others would have no majority")
                .hint(format!("first start or remove {silent:?}"))
                .into_status(Code::FailedPrecondition),
            MembershipError::OnlyCopyOfMasterKey => {
                cause!("no other member has the master key of the secrets yet")
                    .hint("see `cfgctl cluster status`")
                    .into_status(Code::FailedPrecondition)
            }
        }
    }
}

fn unusable_token(state: &str) -> Status {
    cause!("the token {state}")
        .hint("get a new one with `cfgctl token create`")
        .into_status(Code::PermissionDenied)
}

/// Says that the machine `owner` has `what` already, and that `option` chooses another.
fn taken(what: String, option: &str, owner: &str) -> Status {
    cause!("{what} is taken")
        .hint(format!(
            "choose another with {option}, or if that machine is gone, run `cfgctl cluster remove {owner}` \
             on a member"
        ))
        .into_status(Code::AlreadyExists)
}
