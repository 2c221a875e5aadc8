//! The errors of invitations, the links with which people create their own user, with their gRPC codes and messages.

use cfgstore_client::{Message, cause};
use cfgstore_server_base::errors::refusal;
use tonic::{Code, Status};

/// Why an invitation cannot be created or revoked.
pub enum InvitationError {
    UnknownRole,
    UnknownScope { message: Message },
    AuthDisabled,
    InvalidUserName,
    UserExists { user: String, role: String },
    TtlTooLong,
    ConsoleUrlUnknown,
    InvalidConsoleUrl,
    TooManyOpen { max: usize },
    NoneForUser,
    AlreadyAccepted,
}

impl From<InvitationError> for Status {
    fn from(error: InvitationError) -> Status {
        match error {
            InvitationError::UnknownRole => invalid("the role is viewer, editor or approver"),
            InvitationError::UnknownScope { message } => invalid(message),
            InvitationError::AuthDisabled => invalid(
                cause!("nobody can log in, because authentication is off")
                    .hint("first set up the team's console with `cfgctl ui enable`"),
            ),
            InvitationError::InvalidUserName => invalid(cause!(
                "the user name must have 1 to 64 letters, digits or signs of an e-mail address, and no spaces"
            )),
            InvitationError::UserExists { user, role } => {
                invalid(cause!("the user {user} already exists").hint(format!(
                    "choose another name, or run `cfgctl user grant-role {user:?} {role}`"
                )))
            }
            InvitationError::TtlTooLong => invalid(cause!("an invitation lasts at most 30 days")),
            InvitationError::ConsoleUrlUnknown => invalid(
                cause!("this member does not know the address of the team's console")
                    .hint("name it with --url, or first run `cfgctl ui enable`"),
            ),
            InvitationError::InvalidConsoleUrl => invalid(cause!(
                "the console's address must be a URL without a path, such as https://config.example.com"
            )),
            InvitationError::TooManyOpen { max } => refusal(
                Code::FailedPrecondition,
                cause!("{max} invitations are open").hint("revoke some"),
            ),
            InvitationError::NoneForUser => refusal(
                Code::NotFound,
                cause!("no invitation is for this user").hint("see `cfgctl invite list`"),
            ),
            InvitationError::AlreadyAccepted => refusal(
                Code::NotFound,
                cause!("the invitation has already been used").hint("delete the user instead"),
            ),
        }
    }
}

fn invalid(message: impl Into<Message>) -> Status {
    refusal(Code::InvalidArgument, message)
}

/// Why an invitation cannot be accepted.
pub enum AcceptError {
    Unknown,
    AlreadyAccepted,
    Revoked,
    Expired,
    RestoredFromBackup,
    UserExists(String),
    RoleDeleted,
}

impl From<AcceptError> for Status {
    fn from(error: AcceptError) -> Status {
        let ask = "ask an administrator for a new one";
        let message = match error {
            AcceptError::Unknown => {
                cause!("this invitation is unknown").hint(format!("copy the whole link, or {ask}"))
            }
            AcceptError::AlreadyAccepted => cause!("this invitation has already been used")
                .hint("log in with your password, or tell an administrator if that was not you"),
            AcceptError::Revoked => cause!("this invitation was revoked").hint(ask),
            AcceptError::Expired => cause!("this invitation has expired").hint(ask),
            AcceptError::RestoredFromBackup => {
                cause!("this invitation was revoked when the store was restored").hint(ask)
            }
            AcceptError::UserExists(user) => {
                cause!("this invitation is for the user {user}, which exists by now")
                    .hint(format!("log in if it is yours, or {ask}"))
            }
            AcceptError::RoleDeleted => cause!("the role of this invitation was deleted").hint(ask),
        };
        refusal(Code::PermissionDenied, message)
    }
}
