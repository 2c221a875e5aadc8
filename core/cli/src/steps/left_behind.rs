//! Warns of the access and the knowledge that outlast a deleted user: tokens, invitations, revealed secrets and shared
//! passwords. etcd records none of these, so a failed call counts as an empty list.

mod wording;

use std::collections::BTreeSet;

use cfgstore_client::Client;
use cfgstore_join::{now, pb};

use self::wording::RemainingAccess;

/// Returns whether the recorded author of an action could be any of several people: it is unknown, `root`, or a unix
/// account. Every command under sudo is recorded like that.
fn is_shared_account(author: &str) -> bool {
    author.is_empty() || is_user(author, "root") || author.starts_with("unix:")
}

/// Returns whether a recorded author is `user`, with or without details after a slash.
fn is_user(author: &str, user: &str) -> bool {
    author
        .strip_prefix(user)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns a warning for each thing that the user may have left behind.
pub async fn describe_remaining_access(client: &Client, user: &str, was_administrator: bool) -> Vec<String> {
    let mut found = find_tokens(client, user).await;
    found.extend(find_invitations(client, user).await);
    found.extend(find_revealed_secrets(client, user).await);
    // Nothing records who has created a user, or has seen its password. So an administrator may know any of them.
    if was_administrator {
        found.push(RemainingAccess::Passwords);
    }
    found
        .into_iter()
        .map(|access| wording::describe(user, access))
        .collect()
}

/// Finds the tokens for others that the user has created, or may have created under a shared name.
async fn find_tokens(client: &Client, user: &str) -> Vec<RemainingAccess> {
    let mut tokens = client
        .tokens(&pb::ListTokensRequest {})
        .await
        .unwrap_or_default()
        .tokens;
    // An expired token still matters if it was used, because the logins from it outlast its expiry.
    tokens.retain(|token| token.user != user && (token.expires > now() || token.uses > 0));

    let mut found = Vec::new();
    let mut with_unknown_creator = Vec::new();
    for token in tokens {
        if is_user(&token.creator, user) {
            found.push(RemainingAccess::Token(Box::new(token)));
        } else if is_shared_account(&token.creator) {
            with_unknown_creator.push(token.id);
        }
    }

    if !with_unknown_creator.is_empty() {
        found.push(RemainingAccess::PossibleTokens(with_unknown_creator));
    }
    found
}

/// Finds the open invitations (links that create a user) whose link the user has, or may have.
async fn find_invitations(client: &Client, user: &str) -> Vec<RemainingAccess> {
    let response = client
        .invitations(&pb::ListInvitationsRequest {})
        .await
        .unwrap_or_default();

    let mut found = Vec::new();
    let mut with_unknown_creator = Vec::new();
    for invitation in response
        .invitations
        .into_iter()
        .filter(|invitation| invitation.state == "open")
    {
        if is_user(&invitation.invited_by, user) {
            found.push(RemainingAccess::Invitation {
                invitee: invitation.user,
            });
        } else if is_shared_account(&invitation.invited_by) && invitation.user != user {
            with_unknown_creator.push(invitation.user);
        }
    }

    if !with_unknown_creator.is_empty() {
        found.push(RemainingAccess::PossibleInvitations(with_unknown_creator));
    }
    found
}

/// Finds the secrets that the server has decrypted for the user.
async fn find_revealed_secrets(client: &Client, user: &str) -> Vec<RemainingAccess> {
    let request = pb::ListRevealsRequest {
        // The empty name selects all environments.
        environment: String::new(),
        person: user.to_owned(),
    };
    let revealed = client.reveals(&request).await.unwrap_or_default().reveals;
    let mut environments = BTreeSet::from_iter(revealed.into_iter().map(|reveal| reveal.environment));

    let mut found = Vec::new();

    // A record without an environment stands for the recovery key, which decrypts the secrets of all environments.
    if environments.remove("") {
        found.push(RemainingAccess::RecoveryKey);
    }
    if !environments.is_empty() {
        found.push(RemainingAccess::RevealedSecrets(environments));
    }
    found
}
