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
                "a member has all keys, so its token takes no role or prefix; use --local-access to limit its programs"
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
            TokenError::UserWithoutRole => Status::invalid_argument(
                "the user has no role yet; add --prefix or --role, such as --role root for an administrator",
            ),
            TokenError::UnknownRole { role } => Status::not_found(format!(
                "the role {role:?} does not exist; add it, or use --prefix"
            )),
            TokenError::TooManyTokens { max } => {
                Status::resource_exhausted(format!("the cluster has {max} tokens; revoke some"))
            }
            TokenError::NotSignedIn => {
                Status::permission_denied("sign in with a password or SSO to get a token for yourself")
            }
            TokenError::CaIsRotating => Status::failed_precondition(
                "this kind of token must wait until the rotation of the CA has finished; `cfgctl cluster status` \
                 names any member that holds it up",
            ),
            TokenError::ClusterNotReady => Status::unavailable("the cluster is still being created"),
            TokenError::InvalidTtl => Status::invalid_argument("--ttl must be between 1s and 3650d"),
            TokenError::PersonalTokenNotExtendable => Status::invalid_argument(
                "this token ends with its owner's sign-in; get a new one in the console",
            ),
            TokenError::Expired => unusable_token("has expired"),
            TokenError::UsedUp => unusable_token("is used up"),
            TokenError::Unknown => ErrorCode::TokenUnknown.attach(Status::permission_denied(format!(
                "{UNKNOWN_TOKEN}; get a new one with `cfgctl token create`"
            ))),
            TokenError::WrongKind { kind } => Status::permission_denied(format!(
                "this is a {} token; get one of the right kind with `cfgctl token create`",
                kind.name()
            )),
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
            JoinError::UnknownIdentity => Status::not_found(
                "the cluster does not know this host or login, which may have been removed; use a new token",
            ),
            JoinError::Removed => Status::permission_denied(
                "this host was removed from the cluster; run `cfgctl join` with a new token",
            ),
            JoinError::LoginEnded => {
                Status::permission_denied("this login has ended; run `cfgctl login` with a new token")
            }
            JoinError::OptionsDifferFromEarlierAttempt { name } => Status::already_exists(format!(
                "this host began to join as {name} with other options; repeat those, or run `cfgctl cluster remove {name}` on a member"
            )),
            JoinError::ClusterFull { kind, limit } => Status::failed_precondition(format!(
                "a cluster has at most {limit} {}s; remove one first",
                kind.name()
            )),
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
                Status::failed_precondition(format!(
                    "the member {member} cannot reach this host at {target}; {advice_on_dns}open that port in the firewall, or correct --address"
                ))
            }
            JoinError::EphemeralHostCannotRejoin => {
                Status::already_exists("the token differs from this host's; join under a new name")
            }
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
            MembershipError::CannotChangeItself => {
                Status::unavailable("another member must change this one; check that it reaches them")
            }
            MembershipError::UnknownNode => {
                Status::not_found("no member or host has this name; see `cfgctl cluster status`")
            }
            MembershipError::OnlyMember => {
                Status::failed_precondition("this is the only member; let another one join first")
            }
            MembershipError::NoMajority { silent } => Status::failed_precondition(format!(
                "the others would have no majority; first start or remove {silent:?}"
            )),
            MembershipError::OnlyCopyOfMasterKey => Status::failed_precondition(
                "no other member has the master key of the secrets yet; see `cfgctl cluster status`",
            ),
        }
    }
}

fn unusable_token(state: &str) -> Status {
    Status::permission_denied(format!(
        "the token {state}; get a new one with `cfgctl token create`"
    ))
}

/// Says that the machine `owner` has `what` already, and that `option` chooses another.
fn taken(what: String, option: &str, owner: &str) -> Status {
    Status::already_exists(format!(
        "{what} is taken; choose another with {option}, or if that machine is gone, run `cfgctl cluster remove {owner}` on a member"
    ))
}
