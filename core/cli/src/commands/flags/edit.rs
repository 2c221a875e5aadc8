//! `cfgctl flag init`, `set`, `enable` and `disable` create or change one feature flag.
//!
//! Most flags have a simple form: a list of users, some conditions and a percentage ("share"). Options edit that form,
//! and --file replaces the whole definition. Turning a flag off is a kill switch for incidents, so as little as
//! possible hinders it. A flag that is sealed (encrypted) is a secret, whose rule no message may quote.

use std::process::ExitCode;

use cfgstore_client::paths::{edit, json};
use cfgstore_client::{Client, Error, ErrorKind, Txn, cause};
use cfgstore_common::printable;
use cfgstore_flags::{Flag, Form, InvalidFlag, audience, summary, switch};
use cfgstore_write_warnings::WarningKind;
use serde_json::json;

use super::{assignment, existing, masked, name_of, nearest_rule, refusal, warn};
use crate::arguments::FlagEdit;
use crate::clients::seals;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::stderr;
use crate::steps::check::WriteCheck;
use crate::steps::{proposal, sealed};

/// Creates a flag. Fails if its key exists.
pub async fn create(client: &Client, edit: FlagEdit, output: &mut Output) -> Result<ExitCode, Failure> {
    let is_new = true;
    run(client, edit, is_new, output).await
}

/// Changes an existing flag.
pub async fn change(client: &Client, edit: FlagEdit, output: &mut Output) -> Result<ExitCode, Failure> {
    let is_new = false;
    run(client, edit, is_new, output).await
}

async fn run(
    client: &Client,
    edit: FlagEdit,
    is_new: bool,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let key = &edit.key;
    let name = name_of(key)?;
    let is_secret = if is_new {
        seals(client, key)
    } else {
        sealed::check_editable(client, key).await?
    };
    if !is_new && !edit.on && !edit.off && !changes_more(&edit) {
        return Err(Failure::invalid(
            "name a change, such as --on, --off or --percentage 10%".to_owned(),
        ));
    }

    // For a new flag, the revision 0 demands that the key does not exist, and the lease 0 is no lease.
    let (revision, lease, before) = if is_new {
        (0, 0, Form::NEW.to_vec())
    } else {
        let kv = existing(client, key).await?;
        (kv.mod_revision, kv.lease, kv.value.to_vec())
    };
    let definition = match &edit.file {
        Some(file) => Input::of_file(file)?
            .secret(is_secret)
            .any_document()?
            .into_bytes(),
        None => before.clone(),
    };
    let definition = set_variants(&edit, definition)?;
    let definition =
        apply(&edit, name, definition, is_new).map_err(|invalid| refusal(key, &invalid, is_secret))?;
    let state = describe_state(&edit, &definition, is_secret);
    warn_of_likely_mistakes(&edit, &definition, is_secret);

    // Skip a write that changes nothing in a flag that is off, if the flag has scheduled changes. Such a write has a
    // meaning: when a temporary change ends, the server takes the write for a kill switch, and keeps the flag off. That
    // is wanted only if the user has given --off.
    let (is_on, _) = summary(&definition);
    let stays_off_implicitly = !is_on && !edit.off && !is_new && !edit.intent.proposes;
    let skips_write = stays_off_implicitly
        && cfgstore_promotion::is_same(&Some(before.into()), &Some(definition.clone().into()))
        && has_scheduled_changes(client, key).await;
    let mut txn = Txn::new().if_revision(key, revision);
    if !skips_write {
        txn = txn.put_with_lease(key, definition, lease);
    }
    let mut check = WriteCheck::of_txn(client, &txn, edit.intent.strict)?;
    if edit.intent.proposes {
        stderr::hint(&printable(&format!("once this is published, {name} is {state}")));
        return proposal::propose(check, &txn, &edit.intent.comment, output).await;
    }

    if !edit.yes && !output.is_json() {
        check.asks_about = warnings_to_confirm(&edit, is_new);
    }
    let write = async { Ok(client.txn(txn.comment(&edit.intent.comment)).await?.revision) };
    let revision = match check.write_at_once(write).await {
        Ok(revision) => revision,
        Err(error) => return Err(with_hint(client, error, &edit, is_new).await),
    };
    let text = printable(&format!("revision {revision}: {name} is {state}")).into_owned();
    output.print(
        text,
        json!({ "revision": revision, "name": name, "state": state }),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Sets the value of each variant that a `--variant NAME=VALUE` names.
fn set_variants(edit: &FlagEdit, mut definition: Vec<u8>) -> Result<Vec<u8>, Failure> {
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
        definition = edited.map_err(|error| {
            Failure::invalid(cause!("{}", printable(&edit.key)).because(error.to_string()))
        })?;
    }
    Ok(definition)
}

/// Says whether the flag is on, and for whom. The tip about --on is left out for `flag enable` and `flag disable`
/// (`is_switch`), which lack that option.
fn describe_state(edit: &FlagEdit, definition: &[u8], is_secret: bool) -> String {
    match summary(definition) {
        (true, _) if is_secret => "on; its rule is sealed".to_owned(),
        (false, _) if is_secret => "off; its rule is sealed".to_owned(),
        (false, audience) if !edit.is_switch => format!("off; --on turns it on {audience}"),
        _ => audience(definition),
    }
}

fn warn_of_likely_mistakes(edit: &FlagEdit, definition: &[u8], is_secret: bool) {
    if Form::read(definition).is_some_and(|form| form.share == Some(0.0) && !form.conditions.is_empty()) {
        stderr::hint(
            "the percentage is 0%, so nobody gets the flag through its conditions; raise it with --percentage",
        );
    }
    let masked = |warning| masked(warning, is_secret);
    let of_conditions = edit.when.iter().flat_map(|when| when.warnings.clone());
    warn(of_conditions.map(masked));
    warn(Form::warning_of_users(&ids(&edit.add_user)).map(masked));
}

async fn has_scheduled_changes(client: &Client, key: &str) -> bool {
    let timelines = client.pending_steps([key.to_owned().into()].into_iter()).await;
    timelines.is_ok_and(|timelines| !timelines.is_empty())
}

/// Returns the warnings that the user of a terminal must confirm.
fn warnings_to_confirm(edit: &FlagEdit, is_new: bool) -> &'static [WarningKind] {
    if edit.off {
        // A pure kill switch must wait neither for the warnings nor for an answer.
        if changes_more(edit) {
            &[WarningKind::FlagAudience]
        } else {
            &[]
        }
    } else if is_new {
        &[WarningKind::BreaksSchedule]
    } else {
        &[WarningKind::FlagAudience, WarningKind::BreaksSchedule]
    }
}

/// Adds the command that would work to the error of a write.
async fn with_hint(client: &Client, error: Error, edit: &FlagEdit, is_new: bool) -> Failure {
    if is_new && error.kind == ErrorKind::Conflict {
        return Failure::from(error).with_hint("to change an existing flag, use `cfgctl flag set`");
    }
    if edit.off
        && matches!(error.kind, ErrorKind::Protected | ErrorKind::Denied)
        && let Ok(Some(rule)) = nearest_rule(client, &edit.key).await
        && rule.may_kill_flags
    {
        return Failure::from(error).with_hint("to turn it off without a review, use `cfgctl flag kill`");
    }
    error.into()
}

/// Returns whether the edit does more than turn the flag on or off.
fn changes_more(edit: &FlagEdit) -> bool {
    changes_form(edit) || edit.file.is_some() || !edit.variant.is_empty()
}

fn changes_form(edit: &FlagEdit) -> bool {
    edit.share.is_some()
        || edit.add_user.len() + edit.remove_user.len() + edit.when.len() + edit.remove_when.len() > 0
}

/// Applies the options for the form and for the switch to a definition, and checks the result.
fn apply(edit: &FlagEdit, name: &str, mut definition: Vec<u8>, is_new: bool) -> Result<Vec<u8>, InvalidFlag> {
    if changes_form(edit) {
        definition = change_form(Form::read(&definition), edit)?.write(&definition)?;
    }
    // A new flag is turned on if the options give it an audience.
    let starts_with_audience = is_new && edit.file.is_none() && changes_form(edit);
    if edit.on || edit.off || starts_with_audience {
        definition = switch(&definition, !edit.off)?;
    }

    let flag = Flag::compile(name.as_bytes(), &definition)?;
    // A mistake that another client has written must not stand in the way of turning the flag off.
    if !edit.off || changes_more(edit) {
        flag.check()?;
    }
    Ok(definition)
}

/// Applies the options for users, conditions and the percentage. `form` is `None` if the flag has no simple form.
fn change_form(form: Option<Form>, edit: &FlagEdit) -> Result<Form, InvalidFlag> {
    let invalid = |cause| InvalidFlag {
        place: String::new(),
        cause,
    };
    let custom = "this flag has a custom rule or custom variants; change it with --file";
    let mut form = form.ok_or_else(|| invalid(custom.to_owned()))?;

    // An argument may be a list with one id on each line. But a stored id may contain line breaks too, and must be
    // removable. So an argument that equals a stored id is not split.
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
        let matching = form
            .conditions
            .extract_if(.., |condition| condition.attribute == *attribute);
        if matching.count() == 0 {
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

/// Returns the ids of users in some arguments. Each may be the content of a file, with a byte order mark and one id on
/// each line.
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

/// Appends the items that the list does not have yet.
fn add<T: Clone + PartialEq>(list: &mut Vec<T>, further: &[T]) {
    for item in further {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}
