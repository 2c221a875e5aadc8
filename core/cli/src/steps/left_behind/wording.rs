//! The warnings about what a deleted user may still be able to use.

use std::collections::BTreeSet;

use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::TokenInfo;

use crate::value::quoted;

/// Something that outlasts a deleted user.
pub enum RemainingAccess {
    /// A token that the user has created for somebody else.
    Token(Box<TokenInfo>),
    /// The ids of the tokens whose creator is unknown, or a shared account.
    PossibleTokens(Vec<String>),
    /// An open invitation that the user has created.
    Invitation {
        invitee: String,
    },
    /// The invitees of the open invitations whose creator is unknown, or a shared account.
    PossibleInvitations(Vec<String>),
    RecoveryKey,
    /// The environments of which the user has seen secrets.
    RevealedSecrets(BTreeSet<String>),
    /// The passwords of other users.
    Passwords,
}

pub fn describe(user: &str, access: RemainingAccess) -> String {
    match access {
        RemainingAccess::Token(token) => {
            let id = &token.id;
            let used = match token.kind.as_str() {
                "host" | "member" if token.uses > 0 => {
                    ", and check in `cfgctl cluster status` who has joined with it"
                }
                _ => "",
            };
            format!(
                "{user} created the {} token {id}; end it with `cfgctl token revoke {id}`{used}",
                token.kind
            )
        }
        RemainingAccess::PossibleTokens(ids) => format!(
            "{user} may have created these tokens, whose creator is unknown or used sudo: {}; review them in `cfgctl token list`",
            join_abbreviated(ids)
        ),
        RemainingAccess::Invitation { invitee } => format!(
            "{user} has the link of an open invitation; end it with `cfgctl invite revoke {}`",
            quoted(invitee)
        ),
        RemainingAccess::PossibleInvitations(invitees) => format!(
            "with sudo, {user} may have created the open invitations of {}; review them in `cfgctl invite list`",
            join_abbreviated(invitees)
        ),
        RemainingAccess::RecoveryKey => {
            format!("{user} has saved the recovery key; replace it with `cfgctl env rotate --master FILE`")
        }
        RemainingAccess::RevealedSecrets(environments) => format!(
            "{user} has revealed secrets of {}; change those that `cfgctl env access --reveals --person {}` lists",
            join_abbreviated(environments),
            quoted(user)
        ),
        RemainingAccess::Passwords => format!(
            "{user} was an administrator, and may know other passwords, such as that of the console's first user; review `cfgctl user list`, \
             and change each shared password with `cfgctl user passwd NAME`"
        ),
    }
}
