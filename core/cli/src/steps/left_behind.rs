//! Warns of the access and the knowledge that outlast a deleted user: tokens, invitations, revealed secrets and shared
//! passwords. etcd and older servers record none of these, so a failed call counts as an empty list.

use std::collections::BTreeSet;

use cfgstore_client::Client;
use cfgstore_common::listed;
use cfgstore_join::{now, pb};

use crate::value::quoted;

/// Returns whether the recorded author of an action could be any of several people: it is unknown, `root`, or a unix
/// account. Every command under sudo is recorded like that.
fn is_shared(author: &str) -> bool {
    author.is_empty() || is_user(author, "root") || author.starts_with("unix:")
}

/// Returns whether a recorded author is `user`, with or without details after a slash.
fn is_user(author: &str, user: &str) -> bool {
    author
        .strip_prefix(user)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns a warning for each thing that the user may have left behind.
pub async fn left_behind(client: &Client, user: &str, was_administrator: bool) -> Vec<String> {
    [
        tokens(client, user).await,
        invitations(client, user).await,
        reveals(client, user).await,
        Vec::from_iter(was_administrator.then(|| passwords(user))),
    ]
    .concat()
}

/// Returns the warning for a former administrator. It is about all passwords, because nothing records who has created a
/// user, or has seen its password.
fn passwords(user: &str) -> String {
    format!(
        "{user} was an administrator, and may know other passwords, such as that of the console's first user; review `cfgctl user list`, \
         and change each shared password with `cfgctl user passwd NAME`"
    )
}

/// Warns of the tokens for others that the user has created, or may have created under a shared name.
async fn tokens(client: &Client, user: &str) -> Vec<String> {
    let mut tokens = client
        .tokens(&pb::ListTokensRequest {})
        .await
        .unwrap_or_default()
        .tokens;
    // An expired token still matters if it was used, because the logins from it outlast its expiry.
    tokens.retain(|token| token.user != user && (token.expires > now() || token.uses > 0));

    let mut warnings = Vec::new();
    let mut of_unknown_creator = Vec::new();
    for token in tokens {
        let id = &token.id;
        if is_user(&token.creator, user) {
            let used = match token.kind.as_str() {
                "host" | "member" if token.uses > 0 => {
                    ", and check in `cfgctl cluster status` who has joined with it"
                }
                _ => "",
            };
            warnings.push(format!(
                "{user} created the {} token {id}; end it with `cfgctl token revoke {id}`{used}",
                token.kind
            ));
        } else if is_shared(&token.creator) {
            of_unknown_creator.push(token.id);
        }
    }

    if !of_unknown_creator.is_empty() {
        warnings.push(format!(
            "{user} may have created these tokens, whose creator is unknown or used sudo: {}; review them in `cfgctl token list`",
            listed(of_unknown_creator)
        ));
    }
    warnings
}

/// Warns of the open invitations (links that create a user) whose link the user has, or may have.
async fn invitations(client: &Client, user: &str) -> Vec<String> {
    let found = client
        .invitations(&pb::ListInvitationsRequest {})
        .await
        .unwrap_or_default();

    let mut warnings = Vec::new();
    let mut of_unknown_creator = Vec::new();
    for invitation in found
        .invitations
        .into_iter()
        .filter(|invitation| invitation.state == "open")
    {
        if is_user(&invitation.invited_by, user) {
            warnings.push(format!(
                "{user} has the link of an open invitation; end it with `cfgctl invite revoke {}`",
                quoted(invitation.user)
            ));
        } else if is_shared(&invitation.invited_by) && invitation.user != user {
            of_unknown_creator.push(invitation.user);
        }
    }

    if !of_unknown_creator.is_empty() {
        warnings.push(format!(
            "with sudo, {user} may have created the open invitations of {}; review them in `cfgctl invite list`",
            listed(of_unknown_creator)
        ));
    }
    warnings
}

/// Warns of the secrets that the server has decrypted for the user. It names each environment (an application's set of
/// variables) that they belong to.
async fn reveals(client: &Client, user: &str) -> Vec<String> {
    let request = pb::ListRevealsRequest {
        // The empty name selects all environments.
        environment: String::new(),
        person: user.to_owned(),
    };
    let revealed = client.reveals(&request).await.unwrap_or_default().reveals;
    let mut environments = BTreeSet::from_iter(revealed.into_iter().map(|reveal| reveal.environment));

    let mut warnings = Vec::new();

    // A record without an environment stands for the recovery key, which decrypts the secrets of all environments.
    if environments.remove("") {
        warnings.push(format!(
            "{user} has saved the recovery key; replace it with `cfgctl env rotate --master FILE`"
        ));
    }
    if !environments.is_empty() {
        warnings.push(format!(
            "{user} has revealed secrets of {}; change those that `cfgctl env access --reveals --person {}` lists",
            listed(environments),
            quoted(user)
        ));
    }
    warnings
}
