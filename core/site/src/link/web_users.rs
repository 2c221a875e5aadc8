//! What links mean for the [users of web servers](cfgstore_links::web_users), such as `www-data`.
//!
//! Such a user has the variables of the links that name it or nobody. An environment whose links name only others is
//! *closed* to it, with all of its keys.

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Client, ErrorKind, Range, Result};
use cfgstore_links::web_users::{self, WebUser};
use cfgstore_os::effective_user_id;

use super::file::LinksFile;
use super::lines::NewLines;
use super::options::LinkOptions;
use crate::host_server::StoreAccess;
use crate::php::uses_default_links_file;

/// What a new link would take from a web server's user.
pub struct LostKeys {
    pub user: String,
    pub environment: Name,
    /// One of the keys that it would lose. `None` stands for the variables, which it has through a link so far.
    pub example: Option<String>,
}

/// Returns the web users who get their rights from the links that this command reads. A host with access rules has
/// none. Only root changes those links, and can see the rules.
pub(super) fn web_users_of(paths: &HostPaths) -> Vec<WebUser> {
    if effective_user_id() != 0 || !uses_default_links_file() || !paths.rule_links().is_empty() {
        return Vec::new();
    }
    // The server reports an unreadable list.
    web_users::of_server(paths.data_dir()).unwrap_or_default()
}

/// Returns the web users of the server that a command reaches, if the links decide their rights.
pub async fn find_web_users(store: &StoreAccess) -> Vec<WebUser> {
    // Most stores of developers have no list, and then need not be asked.
    if web_users::read_text().unwrap_or_default().is_empty() {
        return Vec::new();
    }
    match store.host_server().await {
        Some(server) => web_users_of(&server.paths),
        None => Vec::new(),
    }
}

/// Returns what the links that `options` describe would take from the web users. It changes nothing. A user whom the
/// command itself removes from the link is left out.
pub async fn find_lost_keys(options: &LinkOptions, store: &StoreAccess) -> Result<Vec<LostKeys>> {
    let mut users = find_web_users(store).await;
    users.retain(|user| !options.removed_users.contains(&user.name));
    if users.is_empty() {
        return Ok(Vec::new());
    }

    let before = LinksFile::read()?.lines().to_vec();
    let lines = NewLines::plan(options, &before)?;
    let mut after = before.clone();
    after.retain(|link| !lines.replaced.contains(link));
    after.extend(lines.new);

    let mut losses = Vec::new();
    for user in users {
        for environment in &user.closed_environments(&after) - &user.closed_environments(&before) {
            let mut example = None;
            if !user.own_environments(&before).contains(&environment) {
                example = find_ordinary_key(store, &environment).await?;
                if example.is_none() {
                    continue;
                }
            }
            losses.push(LostKeys {
                user: user.name.clone(),
                environment,
                example,
            });
        }
    }
    Ok(losses)
}

/// Returns a key of an environment that is none of its variables.
async fn find_ordinary_key(store: &StoreAccess, environment: &Name) -> Result<Option<String>> {
    let Some(options) = &store.options else {
        return Ok(None);
    };
    let client = Client::new(options.clone())?;
    let folder = environment.folder().into_bytes();
    let after_variables = Range::prefix(environment.prefix()).after([&folder[..], b"\xff"].concat());
    let state = Range::prefix(format!("/{environment}.state/"));

    for range in [Range::prefix(environment.prefix()), after_variables, state] {
        let found = match client.range(&range.keys_only().limit(1)).await {
            // The web users of a host have no right that the host lacks.
            Err(error) if error.kind == ErrorKind::Denied => continue,
            found => found?,
        };
        if let Some(first) = found.kvs.iter().find(|first| !first.key.starts_with(&folder)) {
            return Ok(Some(String::from_utf8_lossy(&first.key).into_owned()));
        }
    }
    Ok(None)
}
