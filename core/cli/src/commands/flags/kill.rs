//! `cfgctl flag kill` turns a feature flag off at once.
//!
//! Below a protected prefix, a write normally needs a reviewed proposal, which is called a change set. If the prefix's
//! protection rule allows it, the server turns the flag off without that review, and records this as a change set.

use std::process::ExitCode;

use cfgstore_client::{Client, cause};
use cfgstore_common::printable;
use cfgstore_flags::{FlagState, is_disabled_boolean_flag};
use serde_json::json;

use super::{edit, find_protection_rule, parse_flag_name, wording};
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

    // The member has computed the value, so only a read tells what callers get now. A flag that was only the candidate
    // of a release has no key.
    let stored = client.get(key.as_str()).await;
    let stored = stored
        .map_err(|error| error.explained("the kill switch has acted, but the flag cannot be checked"))?;
    let definition = stored.map(|flag| flag.value).unwrap_or_default();
    let gives_default = FlagState::of(&definition) == Some(FlagState::Disabled);
    let remark = if gives_default {
        format!("; {}", wording::CALLERS_GET_DEFAULT)
    } else {
        String::new()
    };

    // The id 0 means that the server needed no change set.
    let mut lines = vec![match killed.change_set {
        0 => format!("{shown} is already off{remark}"),
        id => format!("revision {revision}: {shown} is off (change set {id}){remark}"),
    }];
    lines.extend(killed.effects.iter().map(|effect| printable(effect).into_owned()));
    if is_disabled_boolean_flag(&definition) {
        let message = cause!("{shown}: {}", wording::KILLED_BY_OLDER_MEMBER).hint(wording::HOW_TO_KILL_AGAIN);
        killed
            .effects
            .iter()
            .for_each(|effect| output.warn(&printable(effect)));
        return Err(Failure::unconfirmed(message));
    }
    let json = json!({
        "revision": revision,
        "name": name,
        "state": "off",
        "gives_default": gives_default,
        "change_set": Some(killed.change_set).filter(|id| *id != 0),
        "effects": killed.effects,
    });
    output.print(lines.join("\n"), json)?;
    Ok(ExitCode::SUCCESS)
}
