//! `cfgctl login` exchanges a user token for a client certificate, and saves that as a context: a named folder with which
//! later commands reach the cluster. `cfgctl context` lists, selects and removes contexts.

use std::fs;

use cfgstore_join::{IdentityFolder, Node, check_name, enroll};
use serde_json::json;

use crate::arguments::ContextCommand;
use crate::contexts::{CURRENT, LOCAL, current, names, root, saved};
use crate::failure::Failure;
use crate::login::{cannot_write, digest, join, lock};
use crate::output::Output;

pub async fn login(token: &str, name: &str, output: &mut Output) -> Result<(), Failure> {
    check_name(name)?;
    let token = crate::input::token(token)?;
    let root = root()?;
    let folder = IdentityFolder(root.join(name));
    // A file with this name marks the context that came from this token.
    let mark = format!(".token-{}", digest(&token)?);
    let cluster = enroll::discover(&token).await?;

    cfgstore_os::create_dirs(&root, 0o700).map_err(cannot_write(&root))?;
    let _turn = lock(&root).await?;
    if name == LOCAL || (folder.has_node() && !cluster.has_issued(&folder).await?) {
        let message = format!("the context {name} belongs to another store; choose another --name");
        return Err(cfgstore_client::Error::new(cfgstore_client::ErrorKind::Conflict, message).into());
    }

    // The token may work only once, so a repeated command merely renews the login that it has made.
    let is_logged_in = folder.0.join(&mark).exists() && enroll::renew(&folder).await.is_ok();
    if !is_logged_in {
        let staged = IdentityFolder(root.join(&mark));
        if let Err(error) = join(&cluster, &staged, false).await {
            // Unless the cluster has refused, the new key stays for a repetition, because it may have used up the token.
            if !enroll::is_transient(&error) {
                let _ = discard(&staged);
            }
            return Err(error.into());
        }
        fs::write(staged.0.join(&mark), "").map_err(cannot_write(&staged.0))?;
        let _ = discard(&folder);
        fs::rename(&staged.0, &folder.0).map_err(cannot_write(&folder.0))?;
    }

    // The first context becomes the current one.
    let node = folder.node()?;
    let current = current().unwrap_or_else(|| name.to_owned());
    set_current(&current)?;

    let until = end(&node).map_or(String::new(), |end| format!(" until {end}"));
    let other = if current == name { LOCAL } else { name };
    let text = format!(
        "Logged in as {}{until}, in the context {name}.\nThe current context is {current}. To switch, run `cfgctl context use {other}`.",
        node.name
    );
    output.print(text, describe(name))
}

pub fn context(command: ContextCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        ContextCommand::List => {}
        ContextCommand::Use { name } if name == LOCAL => set_current(LOCAL)?,
        ContextCommand::Use { name } => set_current(&saved(&name)?.name)?,
        ContextCommand::Remove { name } => {
            // If it is the current one, commands fail until the user chooses another.
            let folder = saved(&name)?.folder;
            discard(&folder).map_err(cannot_write(&folder.0))?;
        }
    }

    let all = Vec::from_iter(names().iter().map(|name| describe(name)));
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

fn describe(name: &str) -> serde_json::Value {
    let node = saved(name).ok().and_then(|login| login.folder.node().ok());
    let node = node.unwrap_or_default();
    let is_current = current().as_deref().unwrap_or(LOCAL) == name;
    json!({
        "name": name,
        "current": is_current,
        "user": node.name,
        "ends": end(&node),
        "endpoints": node.urls(),
    })
}

fn end(node: &Node) -> Option<String> {
    (node.ends > 0).then(|| crate::time::utc(node.ends.cast_signed().saturating_mul(1_000)))
}

fn set_current(name: &str) -> Result<(), Failure> {
    if let Some(variable) = crate::contexts::overriding_variable() {
        crate::stderr::say(&format!("warning: ${variable} overrides the current context"));
    }
    let root = root()?;
    cfgstore_os::create_dirs(&root, 0o700).map_err(cannot_write(&root))?;
    cfgstore_os::write_files([(root.join(CURRENT).as_path(), name.as_bytes(), 0o600)])
        .map_err(|(path, error)| cannot_write(path)(error).into())
}

/// Removes a context's folder. Its `node.json` goes first, so that a half-removed folder is no context.
fn discard(folder: &IdentityFolder) -> std::io::Result<()> {
    let _ = fs::remove_file(folder.0.join("node.json"));
    fs::remove_dir_all(&folder.0)
}
