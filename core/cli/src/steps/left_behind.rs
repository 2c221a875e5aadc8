//! The access and the knowledge that outlast a deleted user. etcd and older servers know of none.

use std::collections::BTreeSet;

use cfgstore_client::Client;
use cfgstore_common::listed;
use cfgstore_join::{now, pb};

use crate::value::quoted;

/// Returns whether a recorded author stands for several people, as it does for every command under sudo.
fn is_shared(author: &str) -> bool {
    author.is_empty() || is_user(author, "root") || author.starts_with("unix:")
}

fn is_user(author: &str, user: &str) -> bool {
    author
        .strip_prefix(user)
        .is_some_and(|it| it.is_empty() || it.starts_with('/'))
}

/// Returns a warning for each.
pub async fn left_behind(client: &Client, user: &str, was_administrator: bool) -> Vec<String> {
    [
        tokens(client, user).await,
        invitations(client, user).await,
        reveals(client, user).await,
        Vec::from_iter(was_administrator.then(|| passwords(user))),
    ]
    .concat()
}

/// Nothing records who has created a user, or has seen its password.
fn passwords(user: &str) -> String {
    format!(
        "{user} was an administrator, and may know other passwords, such as that of the console's first user; review `cfgctl user list`, \
         and change each shared password with `cfgctl user passwd NAME`"
    )
}

async fn tokens(client: &Client, user: &str) -> Vec<String> {
    let mut tokens = client
        .tokens(&pb::ListTokensRequest {})
        .await
        .unwrap_or_default()
        .tokens;
    // The logins from a user's token outlast its expiry.
    tokens.retain(|it| it.user != user && (it.expires > now() || it.uses > 0));
    let mut left = Vec::new();
    let mut of_anybody = Vec::new();
    for token in tokens {
        let id = &token.id;
        if is_user(&token.creator, user) {
            let used = match token.kind.as_str() {
                "host" | "member" if token.uses > 0 => {
                    ", and check in `cfgctl cluster status` who has joined with it"
                }
                _ => "",
            };
            left.push(format!(
                "{user} created the {} token {id}; end it with `cfgctl token revoke {id}`{used}",
                token.kind
            ));
        } else if is_shared(&token.creator) {
            of_anybody.push(token.id);
        }
    }
    if !of_anybody.is_empty() {
        left.push(format!(
            "{user} may have created these tokens, whose creator is unknown or used sudo: {}; review them in `cfgctl token list`",
            listed(of_anybody)
        ));
    }
    left
}

async fn invitations(client: &Client, user: &str) -> Vec<String> {
    let found = client
        .invitations(&pb::ListInvitationsRequest {})
        .await
        .unwrap_or_default();
    let mut left = Vec::new();
    let mut of_anybody = Vec::new();
    for invitation in found.invitations.into_iter().filter(|it| it.state == "open") {
        if is_user(&invitation.invited_by, user) {
            left.push(format!(
                "{user} has the link of an open invitation; end it with `cfgctl invite revoke {}`",
                quoted(invitation.user)
            ));
        } else if is_shared(&invitation.invited_by) && invitation.user != user {
            of_anybody.push(invitation.user);
        }
    }
    if !of_anybody.is_empty() {
        left.push(format!(
            "with sudo, {user} may have created the open invitations of {}; review them in `cfgctl invite list`",
            listed(of_anybody)
        ));
    }
    left
}

async fn reveals(client: &Client, user: &str) -> Vec<String> {
    let request = pb::ListRevealsRequest {
        environment: String::new(),
        person: user.to_owned(),
    };
    let revealed = client.reveals(&request).await.unwrap_or_default().reveals;
    let mut environments = BTreeSet::from_iter(revealed.into_iter().map(|it| it.environment));
    let mut left = Vec::new();
    if environments.remove("") {
        left.push(format!(
            "{user} has saved the recovery key; replace it with `cfgctl env rotate --master FILE`"
        ));
    }
    if !environments.is_empty() {
        left.push(format!(
            "{user} has revealed secrets of {}; change those that `cfgctl env access --reveals --person {}` lists",
            listed(environments),
            quoted(user)
        ));
    }
    left
}
