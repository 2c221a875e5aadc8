//! `cfgctl flag init`, `set`, `enable` and `disable` create or change one feature flag.
//!
//! Most flags have a simple form: a list of users, some conditions and a percentage ("share"). Options edit that form,
//! and --file replaces the whole definition. Turning a flag off is a kill switch for incidents, so as little as
//! possible hinders it. A flag that is sealed (encrypted) is a secret, whose rule no message may quote.

use std::process::ExitCode;

use cfgstore_client::paths::{edit, json};
use cfgstore_client::{Client, Error, ErrorKind, Message, Txn, cause};
use cfgstore_common::printable;
use cfgstore_flags::{
    Flag, FlagState, Form, InvalidFlag, describe_flag, fold_flag, set_enabled, state_and_audience,
    unfold_flag,
};
use cfgstore_write_warnings::{ExpectedType, ValueType, spells_its_type};
use serde_json::json;

use super::wording::{self, FormError};
use super::{
    find_protection_rule, invalid_flag_failure, parse_assignment, parse_flag_name, read_existing_flag,
    redact_warning,
};
use crate::arguments::FlagEdit;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::input::{Input, read_typed, unreadable_argument};
use crate::output::Output;
use crate::stderr;
use crate::steps::check::{WriteCheck, advise};
use crate::steps::{proposal, sealed};

/// Creates a flag. Fails if its key exists.
pub async fn create(client: &Client, edit: FlagEdit, output: &mut Output) -> Result<ExitCode, Failure> {
    let is_new = true;
    write_flag(client, edit, is_new, output).await
}

/// Changes an existing flag.
pub async fn change(client: &Client, edit: FlagEdit, output: &mut Output) -> Result<ExitCode, Failure> {
    let is_new = false;
    write_flag(client, edit, is_new, output).await
}

async fn write_flag(
    client: &Client,
    edit: FlagEdit,
    is_new: bool,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let key = &edit.key;
    let name = parse_flag_name(key)?;
    let is_secret = if is_new {
        encrypts_key(client, key)
    } else {
        sealed::check_editable(client, key).await?
    };
    if !is_new && !edit.on && !edit.off && !changes_more_than_state(&edit) {
        return Err(Failure::invalid(wording::NO_CHANGE_GIVEN.to_owned()));
    }

    // For a new flag, the revision 0 demands that the key does not exist, and the lease 0 is no lease.
    let (revision, lease, before) = if is_new {
        (0, 0, Form::NEW.to_vec())
    } else {
        let kv = read_existing_flag(client, key).await?;
        (kv.mod_revision, kv.lease, kv.value.to_vec())
    };
    let definition = match &edit.file {
        Some(file) => Input::from_file(file)?
            .secret(is_secret)
            .parse_to_json()?
            .into_bytes(),
        None => before.clone(),
    };
    let definition = set_variants(&edit, definition, is_new)?;
    let was_off = FlagState::of(&before) == Some(FlagState::Off);
    let definition = apply_options(&edit, name, definition, is_new, was_off)
        .map_err(|invalid| invalid_flag_failure(key, &invalid, is_secret))?;
    let state = describe_state(&edit, &definition, is_secret);
    warn_of_likely_mistakes(&edit, &definition, is_secret)?;

    // Skip a write that changes nothing in a flag that is off, if the flag has scheduled changes. Such a write has a
    // meaning: when a temporary change ends, the server takes the write for a kill switch, and keeps the flag off. That
    // is wanted only if the user has given --off.
    let (is_on, _) = state_and_audience(&definition);
    let stays_off_implicitly = !is_on && !edit.off && !is_new && !edit.intent.proposes;
    let skips_write = stays_off_implicitly
        && cfgstore_promotion::is_same_value(&Some(before.into()), &Some(definition.clone().into()))
        && has_scheduled_changes(client, key).await;
    let mut txn = Txn::new().if_revision(key, revision);
    if !skips_write {
        txn = txn.put_with_lease(key, definition, lease);
    }
    let check = check_of_edit(client, &txn, &edit)?;
    if edit.intent.proposes {
        stderr::hint(&printable(&format!("once this is published, {name} is {state}")));
        return proposal::propose(check, &txn, &edit.intent.comment, output).await;
    }

    let write = async { Ok(client.txn(txn.comment(&edit.intent.comment)).await?.revision) };
    // A pure kill switch must wait neither for the warnings nor for an answer.
    let is_kill_switch = edit.off && !changes_more_than_state(&edit);
    // The creation of a flag that exists reports its conflict, and not how the two flags differ.
    let will_conflict = is_new && matches!(client.get(key.as_str()).await, Ok(Some(_)));
    let written = if is_kill_switch || will_conflict {
        check.write_then_check(write).await
    } else {
        check.write(write).await
    };
    let revision = match written {
        Ok(revision) => revision,
        Err(error) => return Err(add_hint_to_error(client, error, &edit, is_new).await),
    };
    let text = printable(&format!("revision {revision}: {name} is {state}")).into_owned();
    output.print(
        text,
        json!({ "revision": revision, "name": name, "state": state }),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Sets the value of each variant that a `--variant NAME=VALUE` names. The variants of a new flag have no type yet.
fn set_variants(edit: &FlagEdit, stored: Vec<u8>, is_new: bool) -> Result<Vec<u8>, Failure> {
    if edit.variant.is_empty() {
        return Ok(stored);
    }
    let failed = |reason: Message| Failure::invalid(cause!("{}", printable(&edit.key)).because(reason));
    let mut definition = unfold_flag(&stored).into_owned();
    for variant in &edit.variant {
        let (name, value) = parse_assignment(variant, "on=blue")?;
        let path = format!("variants.{}", name.replace('\\', r"\\").replace('.', r"\."));
        let Some(present) = json::find(&definition, path.as_bytes()) else {
            return Err(Failure::invalid(
                cause!("the flag has no variant {}", printable(name))
                    .hint("use --file for variants other than on and off"),
            ));
        };
        let mut expected = ExpectedType::default();
        if !is_new || edit.file.is_some() {
            expected.present = Some(ValueType::of_stored(present));
        }
        let value = read_typed(value, edit.choice, &expected)
            .map_err(|error| unreadable_argument(name, value, &error, edit.choice))?;
        let edited = edit::set(&definition, path.as_bytes(), value.as_bytes());
        definition = edited.map_err(|error| failed(Message::ending_in(&error, &error.hint())))?;
    }
    fold_flag(&definition).map_err(|invalid| failed(cause!("{invalid}")))
}

/// Says whether the flag is on, and for whom. The tip about --on is left out for `flag enable` and `flag disable`
/// (`is_switch`), which lack that option.
fn describe_state(edit: &FlagEdit, definition: &[u8], is_secret: bool) -> String {
    let state = match state_and_audience(definition) {
        (true, _) if is_secret => "on; its rule is sealed".to_owned(),
        (false, _) if is_secret => "off; its rule is sealed".to_owned(),
        (false, audience) if !edit.is_switch => format!("off; --on turns it on {audience}"),
        _ => describe_flag(definition),
    };
    if FlagState::of(definition) == Some(FlagState::Disabled) {
        return format!("{state}; {}", wording::CALLERS_GET_DEFAULT);
    }
    state
}

fn warn_of_likely_mistakes(edit: &FlagEdit, definition: &[u8], is_secret: bool) -> Result<(), Error> {
    if Form::read(definition).is_some_and(|form| form.share == Some(0.0) && !form.conditions.is_empty()) {
        stderr::hint(wording::CONDITIONS_REACH_NOBODY);
    }
    let mask = |warning| redact_warning(warning, is_secret);
    let condition_warnings = edit.when.iter().flat_map(|when| when.warnings.clone());
    let warnings = condition_warnings.chain(Form::user_list_warning(&parse_user_ids(&edit.add_user)));
    advise(edit.intent.caution, &Vec::from_iter(warnings.map(mask)))
}

async fn has_scheduled_changes(client: &Client, key: &str) -> bool {
    let timelines = client.pending_steps([key.to_owned().into()].into_iter()).await;
    timelines.is_ok_and(|timelines| !timelines.is_empty())
}

/// Prepares the check of the write, which must know what the user has named.
fn check_of_edit<'a>(client: &'a Client, txn: &Txn, edit: &FlagEdit) -> Result<WriteCheck<'a>, Error> {
    let spells_type = |variant: &String| {
        variant
            .split_once('=')
            .is_some_and(|(_, text)| spells_its_type(text))
    };
    let mut check = WriteCheck::of_txn(client, txn, edit.intent.caution)?;
    check.changes_type = edit.choice.is_some();
    for write in &mut check.writes {
        write.is_type_deliberate = edit.choice.is_some() || edit.variant.iter().any(spells_type);
        write.edits_part_of_flag = edit.file.is_none() && edit.share.is_none();
    }
    Ok(check)
}

/// Adds the command that would work to the error of a write.
async fn add_hint_to_error(client: &Client, error: Error, edit: &FlagEdit, is_new: bool) -> Failure {
    if is_new && error.kind == ErrorKind::Conflict {
        return Failure::from(error).with_hint(wording::HOW_TO_CHANGE_EXISTING_FLAG);
    }
    if edit.off
        && matches!(error.kind, ErrorKind::Protected | ErrorKind::Denied)
        && let Ok(Some(rule)) = find_protection_rule(client, &edit.key).await
        && rule.may_kill_flags
    {
        return Failure::from(error).with_hint(wording::HOW_TO_SKIP_REVIEW);
    }
    error.into()
}

/// Returns whether the edit does more than turn the flag on or off.
fn changes_more_than_state(edit: &FlagEdit) -> bool {
    changes_form(edit) || edit.file.is_some() || !edit.variant.is_empty()
}

fn changes_form(edit: &FlagEdit) -> bool {
    edit.share.is_some()
        || edit.add_user.len() + edit.remove_user.len() + edit.when.len() + edit.remove_when.len() > 0
}

/// Applies the options for the form and for the switch to a definition, and checks the result.
fn apply_options(
    edit: &FlagEdit,
    name: &str,
    mut definition: Vec<u8>,
    is_new: bool,
    was_off: bool,
) -> Result<Vec<u8>, InvalidFlag> {
    if changes_form(edit) {
        let before = Form::read(&definition);
        let (is_on, _) = state_and_audience(&definition);
        let is_on_for_everybody = is_on && before == Some(Form::default());
        let mut form = apply_form_options(before, edit)?;
        // A list of users alone would take the flag from everybody else.
        if is_on_for_everybody && !form.users.is_empty() && form.conditions.is_empty() {
            form.share.get_or_insert(100.0);
        }
        definition = form.write(&definition)?;
    }
    // A new flag is turned on if the options give it an audience.
    let starts_with_audience = is_new && edit.file.is_none() && changes_form(edit);
    // A file may ask for the state DISABLED, but must not let a caller's default turn on a flag that is off.
    let starts_or_stays_off = was_off || (is_new && edit.file.is_none());
    if edit.on || edit.off || starts_with_audience {
        definition = set_enabled(&definition, !edit.off)?;
    } else if FlagState::of(&definition) == Some(FlagState::Disabled) && starts_or_stays_off {
        definition = FlagState::Off.apply(&definition)?;
    }

    // The mistakes of a flag that is off are in the rule that it has when it is on.
    Flag::compile(name.as_bytes(), &definition)?;
    let flag = Flag::compile(name.as_bytes(), &set_enabled(&definition, true)?)?;
    // A mistake that another client has written must not stand in the way of turning the flag off.
    if !edit.off || changes_more_than_state(edit) {
        flag.check()?;
    }
    Ok(definition)
}

/// Applies the options for users, conditions and the percentage. `form` is `None` if the flag has no simple form.
fn apply_form_options(form: Option<Form>, edit: &FlagEdit) -> Result<Form, InvalidFlag> {
    let invalid = |error: FormError<'_>| InvalidFlag {
        place: String::new(),
        cause: error.to_string(),
    };
    let mut form = form.ok_or_else(|| invalid(FormError::CustomRule))?;

    // An argument may be a list with one id on each line. But a stored id may contain line breaks too, and must be
    // removable. So an argument that equals a stored id is not split.
    let (mut removed, lists): (Vec<_>, Vec<_>) = edit
        .remove_user
        .iter()
        .cloned()
        .partition(|id| form.users.contains(id));
    extend_unique(&mut removed, &parse_user_ids(&lists));
    // A misspelt name would otherwise look like a success.
    for user in &removed {
        if form.users.extract_if(.., |listed| listed == user).count() == 0 {
            return Err(invalid(FormError::UnknownUser { user }));
        }
    }
    for attribute in &edit.remove_when {
        let matching = form
            .conditions
            .extract_if(.., |condition| condition.attribute == *attribute);
        if matching.count() == 0 {
            return Err(invalid(FormError::UnknownCondition { attribute }));
        }
    }

    extend_unique(&mut form.users, &parse_user_ids(&edit.add_user));
    for when in &edit.when {
        extend_unique(&mut form.conditions, &when.all);
    }
    form.share = edit.share.or(form.share);
    Ok(form)
}

/// Returns the ids of users in some arguments. Each may be the content of a file, with a byte order mark and one id on
/// each line.
fn parse_user_ids(arguments: &[String]) -> Vec<String> {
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
fn extend_unique<T: Clone + PartialEq>(list: &mut Vec<T>, items: &[T]) {
    for item in items {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}
