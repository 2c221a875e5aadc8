//! `cfgctl flag kill` turns a feature flag off at once.
//!
//! Below a protected prefix, a write normally needs a reviewed proposal, which is called a change set. If the prefix's
//! protection rule allows it, the server turns the flag off without that review, and records this as a change set.

use std::process::ExitCode;

use cfgstore_client::Client;
use cfgstore_common::printable;
use serde_json::json;

use super::{edit, find_protection_rule, parse_flag_name};
use crate::arguments::FlagEdit;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(
    client: &Client,
    key: String,
    comment: String,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let name = parse_flag_name(&key)?;
    // An unprotected flag is turned off as by `flag disable`. In an incident, nobody should have to know which kind it
    // is.
    if find_protection_rule(client, &key).await?.is_none() {
        let mut disable = FlagEdit {
            key,
            off: true,
            is_switch: true,
            ..FlagEdit::default()
        };
        disable.intent.comment = comment;
        return edit::change(client, disable, output).await;
    }

    let killed = client.kill_flag(key.as_bytes(), &comment).await?;
    let revision = killed.header.unwrap_or_default().revision;
    let shown = printable(name);
    // The id 0 means that the server needed no change set.
    let mut lines = vec![match killed.change_set {
        0 => format!("{shown} is already off"),
        id => format!("revision {revision}: {shown} is off (change set {id})"),
    }];
    lines.extend(killed.effects.iter().map(|effect| printable(effect).into_owned()));
    let json = json!({
        "revision": revision,
        "name": name,
        "state": "off",
        "change_set": Some(killed.change_set).filter(|id| *id != 0),
        "effects": killed.effects,
    });
    output.print(lines.join("\n"), json)?;
    Ok(ExitCode::SUCCESS)
}
