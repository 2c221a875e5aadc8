//! The errors of the `Secrets` service, with their messages and status codes.

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_server_base::errors;
use tonic::{Code, Status};

use super::keys::KeyHolders;

const USE_KEY_FILE_HINT: &str =
    "start every member with the same --master-key-file; see docs/troubleshooting/secrets.md";
pub const UNSEALED_BACKUPS: &str = "backups are not sealed until the recovery key is saved";
pub const EARLIER_KEY_SEALS_BACKUPS: &str = "the present master key seals no backup until it is saved";
pub const SAVE_RECOVERY_KEY: &str =
    "run `cfgctl env recovery-key FILE`, with a new file or the one that you have";

/// Why an encryption key is not created, replaced, handed out or accepted.
pub enum KeyError<'a> {
    /// Authentication is disabled, and the call has not come through a member's unix socket.
    RemoteCallerWithoutAuth,
    /// The given file has none of this store's master keys.
    WrongRecoveryKey,
    /// The member has `--master-key-file`, so a new key must be added to that file.
    MasterKeyComesFromFile,
    TooManyMasterKeys {
        limit: usize,
    },
    TooManyDataKeys {
        environment: &'a Name,
        limit: usize,
    },
    /// A revocation adds no data key beyond this number.
    TooManyAutomaticKeys {
        environment: &'a Name,
        limit: usize,
    },
    /// The environment's newest data key is not encrypted with the current master key.
    OtherMasterKey {
        environment: &'a Name,
    },
    /// The new data keys were not committed in time, and may still be.
    RotationUnconfirmed,
    /// The file for a rotation lacks a present master key, or has more than one new key.
    NotRotationFile,
    /// The file for a rotation has no new key, and no data key is outdated.
    RotationFinished,
    /// The cluster has several members, but no join tokens, without which they cannot fetch a key.
    CannotDistribute,
    /// The `wanted` members have not all reported the master key in time.
    TooFewHolders {
        wanted: KeyHolders,
        has_tokens: bool,
    },
}

impl From<KeyError<'_>> for Status {
    fn from(error: KeyError<'_>) -> Status {
        let code = match error {
            KeyError::RemoteCallerWithoutAuth => Code::PermissionDenied,
            KeyError::WrongRecoveryKey => Code::InvalidArgument,
            _ => Code::FailedPrecondition,
        };
        let message = match error {
            KeyError::RemoteCallerWithoutAuth => {
                cause!("while authentication is disabled, only a member's unix socket serves encryption keys")
                    .hint("run the command on a member, without --endpoints")
            }
            KeyError::WrongRecoveryKey => cause!("this is not the recovery key of this store, and nothing was changed")
                .hint("use the file that `cfgctl env recovery-key` wrote for it"),
            KeyError::MasterKeyComesFromFile => {
                cause!("this member takes its master key from --master-key-file, and nothing was changed").hint(
                    "add a line from `openssl rand -base64 32` to that file, keep its other lines, and copy it to every member. \
                     Restart them one by one, and repeat this command with that file",
                )
            }
            KeyError::TooManyMasterKeys { limit } => cause!("the store has had {limit} master keys, which is the limit")
                .hint("move the environments to a new cluster with `cfgctl env export`"),
            KeyError::TooManyDataKeys { environment, limit } => cause!("{environment} has {limit} encryption keys, which is the limit")
                .hint("move to a new environment with `cfgctl env copy`"),
            KeyError::TooManyAutomaticKeys { environment, limit } => {
                cause!("{environment} has {limit} encryption keys, which is the limit for this kind of rotation")
            }
            KeyError::OtherMasterKey { environment } => {
                cause!("the replacement of the master key has not reached {environment}")
            }
            KeyError::RotationUnconfirmed => cause!("the members have not confirmed the new key in time"),
            KeyError::NotRotationFile => cause!(
                "the file exists, and is not the present recovery key with one new key; nothing was changed"
            )
            .hint("name a new file"),
            KeyError::RotationFinished => cause!("the file is already the recovery key, so any rotation to it has finished")
                .hint("to replace the key, name a new file"),
            KeyError::CannotDistribute => cause!("environments need a master key, which a cluster without join tokens cannot distribute")
                .hint(USE_KEY_FILE_HINT),
            KeyError::TooFewHolders { wanted, has_tokens } => {
                let problem = match wanted {
                    KeyHolders::Majority => "no majority of the members has the master key",
                    KeyHolders::All => "the rotation has begun, but not every member runs with the new master key",
                };
                let hint = if has_tokens {
                    "check that they reach each other's client ports, and read their logs"
                } else {
                    USE_KEY_FILE_HINT
                };
                cause!("{problem}").hint(hint)
            }
        };
        errors::refusal(code, message)
    }
}

/// Why a grant is not given, or why a revocation has left some access.
pub enum GrantError<'a> {
    /// The user comes from single sign-on, and would lose the grant's role at the next login.
    SsoUser {
        user: &'a str,
    },
    UnknownHost {
        host: &'a str,
    },
    UnknownUser {
        user: &'a str,
    },
    UnknownRole {
        role: &'a str,
    },
    /// Authentication is disabled, so the role gets the keys without a grant.
    RoleKeepsAccess {
        role: &'a str,
        environment: &'a Name,
    },
    /// The user has the grant through another `role` too.
    UserKeepsAccess {
        user: &'a str,
        role: &'a str,
        environment: &'a Name,
    },
}

impl From<GrantError<'_>> for Status {
    fn from(error: GrantError<'_>) -> Status {
        let not_found = |message| errors::refusal(Code::NotFound, message);
        match error {
            GrantError::SsoUser { user } => {
                let message = cause!("each sign-in replaces the roles of {user:?}").hint("use --reveal-role");
                errors::refusal(Code::InvalidArgument, message)
            }
            GrantError::UnknownHost { host } => {
                not_found(cause!("no host is named {host:?}").hint("see `cfgctl cluster status`"))
            }
            GrantError::UnknownUser { user } => {
                not_found(cause!("the user {user:?} does not exist").hint("see `cfgctl user list`"))
            }
            GrantError::UnknownRole { role } => {
                not_found(cause!("the role {role:?} does not exist").hint("see `cfgctl role list`"))
            }
            GrantError::RoleKeepsAccess { role, environment } => {
                let message = cause!(
                    "the role {role:?} can still read the secrets of {environment}, because authentication is disabled"
                );
                let hint = format!("take away its permission to read {}", environment.folder());
                errors::refusal(Code::FailedPrecondition, message.hint(hint))
            }
            GrantError::UserKeepsAccess {
                user,
                role,
                environment,
            } => {
                let message =
                    cause!("{user:?} can still read the secrets of {environment}, through the role {role:?}")
                        .hint("take it away with `cfgctl user revoke-role`");
                errors::refusal(Code::FailedPrecondition, message)
            }
        }
    }
}
