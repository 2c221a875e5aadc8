//! `cfgctl flag init`, `set`, `enable` and `disable`.

use std::process::ExitCode;

use cfgstore_client::paths::{edit, json};
use cfgstore_client::{Client, ErrorKind, Txn, cause};
use cfgstore_common::printable;
use cfgstore_flags::{Flag, Form, Invalid, audience, summary, switch};
use cfgstore_write_warnings::Kind;
use serde_json::json;

use super::{assignment, existing, masked, name_of, nearest_rule, refusal, warn};
use crate::arguments::FlagEdit;
use crate::clients::seals;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::stderr;
use crate::steps::check::Check;
use crate::steps::{proposal, sealed};

pub async fn run(
    client: &Client,
    edit: FlagEdit,
    is_new: bool,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let (key, name) = (&edit.key, name_of(&edit.key)?);
    let is_secret = if is_new {
        seals(client, key)
    } else {
        sealed::check_editable(client, key).await?
    };
    let (revision, lease, mut definition) = match is_new {
        true => (0, 0, Form::NEW.to_vec()),
        false if !(edit.on || edit.off || changes_more(&edit)) => {
            return Err(Failure::invalid(
                "name a change, such as --on, --off or --percentage 10%".to_owned(),
            ));
        }
        false => (existing(client, key).await).map(|kv| (kv.mod_revision, kv.lease, kv.value.to_vec()))?,
    };
    let before = definition.clone();
    if let Some(file) = &edit.file {
        definition = Input::of_file(file)?
            .secret(is_secret)
            .any_document()?
            .into_bytes();
    }
    for variant in &edit.variant {
        let (name, value) = assignment(variant, "on=blue")?;
        let path = format!("variants.{}", name.replace('\\', r"\\").replace('.', r"\."));
        if json::find(&definition, path.as_bytes()).is_none() {
            return Err(Failure::invalid(
                cause!("the flag has no variant {}", printable(name))
                    .hint("use --file for variants other than on and off"),
            ));
        }
        let edited = edit::set(&definition, path.as_bytes(), value.to_string().as_bytes());
        definition = edited
            .map_err(|error| Failure::invalid(cause!("{}", printable(key)).because(error.to_string())))?;
    }
    let definition =
        apply(&edit, name, definition, is_new).map_err(|invalid| refusal(key, &invalid, is_secret))?;
    let state = match summary(&definition) {
        (true, _) if is_secret => "on; its rule is sealed".to_owned(),
        (false, _) if is_secret => "off; its rule is sealed".to_owned(),
        (false, audience) if !edit.is_switch => format!("off; --on turns it on {audience}"),
        _ => audience(&definition),
    };
    if Form::read(&definition).is_some_and(|form| form.share == Some(0.0) && !form.conditions.is_empty()) {
        stderr::hint(
            "the percentage is 0%, so nobody gets the flag through its conditions; raise it with --percentage",
        );
    }
    let masked = |warning| masked(warning, is_secret);
    warn(
        edit.when
            .iter()
            .flat_map(|when| when.warnings.clone())
            .map(masked),
    );
    warn(Form::warning_of_users(&ids(&edit.add_user)).map(masked));
    // A pending end would take a write that leaves a flag off and unchanged for a kill switch.
    let is_idle = !(is_new || edit.off || edit.intent.proposes || summary(&definition).0)
        && cfgstore_promotion::is_same(&Some(before.into()), &Some(definition.clone().into()))
        && client
            .pending_steps([key.clone().into()].into_iter())
            .await
            .is_ok_and(|it| !it.is_empty());
    let mut txn = Txn::new().if_revision(key, revision);
    if !is_idle {
        txn = txn.put_with_lease(key, definition, lease);
    }
    let mut check = Check::of_txn(client, &txn, edit.intent.strict)?;
    if edit.intent.proposes {
        stderr::hint(&printable(&format!("once this is published, {name} is {state}")));
        return proposal::propose(check, &txn, &edit.intent.comment, output).await;
    }
    // A kill switch must wait neither for the warnings nor for an answer.
    check.asks_about = match edit.off {
        _ if edit.yes || output.is_json() => &[],
        true if changes_more(&edit) => &[Kind::FlagAudience],
        true => &[],
        false if is_new => &[Kind::BreaksSchedule],
        false => &[Kind::FlagAudience, Kind::BreaksSchedule],
    };
    let write = async { Ok(client.txn(txn.comment(&edit.intent.comment)).await?.revision) };
    let revision = match check.write_at_once(write).await {
        Err(error) if is_new && error.kind == ErrorKind::Conflict => {
            return Err(Failure::from(error).with_hint("to change an existing flag, use `cfgctl flag set`"));
        }
        Err(error) if edit.off && matches!(error.kind, ErrorKind::Protected | ErrorKind::Denied) => {
            return Err(match nearest_rule(client, key).await {
                Ok(Some(rule)) if rule.may_kill_flags => {
                    Failure::from(error).with_hint("to turn it off without a review, use `cfgctl flag kill`")
                }
                _ => error.into(),
            });
        }
        written => written?,
    };
    let text = printable(&format!("revision {revision}: {name} is {state}")).into_owned();
    output.print(
        text,
        json!({ "revision": revision, "name": name, "state": state }),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Returns whether the edit is more than a switch.
fn changes_more(edit: &FlagEdit) -> bool {
    changes_form(edit) || edit.file.is_some() || !edit.variant.is_empty()
}

fn changes_form(edit: &FlagEdit) -> bool {
    edit.share.is_some()
        || edit.add_user.len() + edit.remove_user.len() + edit.when.len() + edit.remove_when.len() > 0
}

fn apply(edit: &FlagEdit, name: &str, mut definition: Vec<u8>, is_new: bool) -> Result<Vec<u8>, Invalid> {
    if changes_form(edit) {
        definition = change(Form::read(&definition), edit)?.write(&definition)?;
    }
    if edit.on || edit.off || is_new && edit.file.is_none() && changes_form(edit) {
        definition = switch(&definition, !edit.off)?;
    }
    let flag = Flag::compile(name.as_bytes(), &definition)?;
    // A mistake that another client has written must not stand in the way of turning the flag off.
    if !edit.off || changes_more(edit) {
        flag.check()?;
    }
    Ok(definition)
}

fn change(form: Option<Form>, edit: &FlagEdit) -> Result<Form, Invalid> {
    let invalid = |cause| Invalid {
        place: String::new(),
        cause,
    };
    let own = "this flag has a custom rule or custom variants; change it with --file";
    let mut form = form.ok_or_else(|| invalid(own.to_owned()))?;
    // A stored id may contain line breaks, and must be removable.
    let (mut removed, lists): (Vec<_>, Vec<_>) = edit
        .remove_user
        .iter()
        .cloned()
        .partition(|id| form.users.contains(id));
    add(&mut removed, &ids(&lists));
    // A misspelt name would otherwise look like a success.
    for user in &removed {
        if form.users.extract_if(.., |listed| listed == user).count() == 0 {
            return Err(invalid(format!("the user {user} is not in its list")));
        }
    }
    for attribute in &edit.remove_when {
        if form
            .conditions
            .extract_if(.., |condition| condition.attribute == *attribute)
            .count()
            == 0
        {
            return Err(invalid(format!(
                "it has no condition on the attribute {attribute}"
            )));
        }
    }
    add(&mut form.users, &ids(&edit.add_user));
    let stored = form.conditions.clone();
    for new in edit.when.iter().flat_map(|when| &when.all) {
        if stored.iter().any(|old| old != new && new.repeats(old)) {
            warn([
                "the flag has this condition in another spelling, which stays; to replace it, add --remove-when",
            ]);
        } else {
            add(&mut form.conditions, std::slice::from_ref(new));
        }
    }
    form.share = edit.share.or(form.share);
    Ok(form)
}

/// An argument may be the content of a file, with its byte order mark and one id on each line.
fn ids(arguments: &[String]) -> Vec<String> {
    let lines = arguments
        .iter()
        .flat_map(|text| text.trim_start_matches('\u{feff}').split(['\r', '\n']));
    lines
        .map(str::trim)
        .filter(|id| !id.is_empty())
        .map(str::to_owned)
        .collect()
}

fn add<T: Clone + PartialEq>(list: &mut Vec<T>, further: &[T]) {
    for item in further {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}
