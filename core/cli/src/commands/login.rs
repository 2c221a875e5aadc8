//! `cfgctl login` exchanges a user token for a client certificate, and saves that as a context: a named folder with
//! which later commands reach the cluster. `cfgctl context` lists, selects and removes contexts.
//!
//! ```text
//! ~/.config/cfgstore/contexts/
//!     .current            the name of the context that commands use by default
//!     NAME/               a context: its key, its certificate, and node.json with the user and the addresses
//!         .token-DIGEST   an empty file that records which token has created the context
//!     .token-DIGEST/      a login in progress, which is renamed to NAME once it has succeeded
//! ```

use std::fs;

use cfgstore_client::{Secret, cause};
use cfgstore_join::{IdentityFolder, Node, check_name, enroll};
use serde_json::json;

use crate::arguments::ContextCommand;
use crate::contexts::{
    CURRENT_CONTEXT_FILE, LOCAL_CONTEXT, contexts_dir, current_context, list_names, load_login,
};
use crate::failure::Failure;
use crate::login::{cannot_write, enroll_user, lock_login_dir, token_digest};
use crate::output::Output;
use crate::steps::tokens::read_token;

/// Logs in with a token, and saves the result as the context `name`. It is safe to repeat with the same token.
pub async fn login(token: Option<&Secret>, name: &str, output: &mut Output) -> Result<(), Failure> {
    check_name(name)?;
    let token = read_token(token)?;
    let root = contexts_dir()?;
    let folder = IdentityFolder(root.join(name));
    // This names both the staging folder and the file that records the token in the finished context.
    let token_name = format!(".token-{}", token_digest(&token)?);
    let cluster = enroll::discover(&token).await?;

    cfgstore_os::create_dirs(&root, 0o700).map_err(cannot_write(&root))?;
    let _lock_guard = lock_login_dir(&root).await?;
    // A login may replace a context of the same cluster, but neither another cluster's nor the built-in `local`.
    if name == LOCAL_CONTEXT || (folder.has_node() && !cluster.has_issued_identity(&folder).await?) {
        let message = cause!("the context {name} belongs to another store").hint("choose another --name");
        return Err(cfgstore_client::Error::new(cfgstore_client::ErrorKind::Conflict, message).into());
    }

    // The token may work only once. So if it has created this context already, the command merely renews that login.
    let is_logged_in = folder.0.join(&token_name).exists() && enroll::renew(&folder).await.is_ok();
    if !is_logged_in {
        let staged = IdentityFolder(root.join(&token_name));
        // This login is permanent. Only that of a CI job is ephemeral, which means that the cluster soon forgets it.
        let is_ephemeral = false;
        if let Err(error) = enroll_user(&cluster, &staged, is_ephemeral).await {
            // A permanent failure removes the staging folder. After a transient one it stays: the cluster may have
            // spent the token on the private key in it, and a repeated command can only succeed with that key.
            if !enroll::is_transient(&error) {
                let _ = remove_context_folder(&staged);
            }
            return Err(error.into());
        }
        fs::write(staged.0.join(&token_name), "").map_err(cannot_write(&staged.0))?;
        // Remove any earlier context of this name. The error is ignored, because usually there is none. If one does
        // remain, the rename fails.
        let _ = remove_context_folder(&folder);
        fs::rename(&staged.0, &folder.0).map_err(cannot_write(&folder.0))?;
    }

    // The new context becomes the current one only if none has been chosen yet.
    let node = folder.node()?;
    let current = current_context().unwrap_or_else(|| name.to_owned());
    set_current_context(&current)?;

    let until = format_expiry(&node).map_or(String::new(), |time| format!(" until {time}"));
    let suggested_context = if current == name { LOCAL_CONTEXT } else { name };
    let text = format!(
        "Logged in as {}{until}, in the context {name}.\nThe current context is {current}. To switch, run `cfgctl context use {suggested_context}`.",
        node.name
    );
    output.print(text, context_to_json(name))
}

/// Runs a subcommand of `cfgctl context`. Each ends by listing all contexts.
pub fn context(command: ContextCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        ContextCommand::List => {}
        ContextCommand::Use { name } if name == LOCAL_CONTEXT => set_current_context(LOCAL_CONTEXT)?,
        ContextCommand::Use { name } => set_current_context(&load_login(&name)?.name)?,
        ContextCommand::Remove { name } => {
            // If it is the current one, commands fail until the user chooses another.
            let folder = load_login(&name)?.folder;
            remove_context_folder(&folder).map_err(cannot_write(&folder.0))?;
        }
    }

    let all = Vec::from_iter(list_names().iter().map(|name| context_to_json(name)));
    if output.is_json() {
        return Ok(output.json(&json!({ "contexts": all }))?);
    }
    let columns = ["current", "name", "user", "ends", "endpoints"];
    let cell = |value: &serde_json::Value| match value {
        serde_json::Value::String(text) => text.clone(),
        serde_json::Value::Bool(true) => "*".to_owned(),
        _ => String::new(),
    };
    let rows = all
        .iter()
        .map(|context| columns.map(|column| cell(&context[column])));
    Ok(output.table("", [columns.map(str::to_uppercase)].into_iter().chain(rows))?)
}

/// Returns a context as JSON. For `local`, and for an unreadable context, the fields of the login are empty.
fn context_to_json(name: &str) -> serde_json::Value {
    let node = load_login(name).ok().and_then(|login| login.folder.node().ok());
    let node = node.unwrap_or_default();
    let is_current = current_context().as_deref().unwrap_or(LOCAL_CONTEXT) == name;
    json!({
        "name": name,
        "current": is_current,
        "user": node.name,
        "ends": format_expiry(&node),
        "endpoints": node.urls(),
    })
}

/// Returns the time at which a login expires, or `None` if it never does.
fn format_expiry(node: &Node) -> Option<String> {
    (node.ends > 0).then(|| crate::time::utc(node.ends.cast_signed().saturating_mul(1_000)))
}

/// Makes a context the default of later commands, and warns if an environment variable overrides that.
fn set_current_context(name: &str) -> Result<(), Failure> {
    if let Some(variable) = crate::contexts::overriding_variable() {
        crate::stderr::say(&format!("warning: ${variable} overrides the current context"));
    }
    let root = contexts_dir()?;
    cfgstore_os::create_dirs(&root, 0o700).map_err(cannot_write(&root))?;
    cfgstore_os::write_files([(root.join(CURRENT_CONTEXT_FILE).as_path(), name.as_bytes(), 0o600)])
        .map_err(|(path, error)| cannot_write(path)(error).into())
}

/// Removes a context's folder. Its `node.json` goes first, so that a half-removed folder is no context.
fn remove_context_folder(folder: &IdentityFolder) -> std::io::Result<()> {
    let _ = fs::remove_file(folder.0.join("node.json"));
    fs::remove_dir_all(&folder.0)
}
