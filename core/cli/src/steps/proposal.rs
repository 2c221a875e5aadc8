//! The steps that commands share when they deal with a change set: a stored proposal that others review before it is
//! published. A writing command creates one with `--propose`. Reviewers get warnings about its values, and a refused
//! publication is explained.

use std::process::ExitCode;

use cfgstore_client::environment::Name;
use cfgstore_client::{ChangeSet, ChangeSetState, Client, Error, ErrorCode, ErrorKind, Txn};
use cfgstore_write_warnings::WarningKind;

use crate::arguments::Caution;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::json::ChangeSetDetails;
use crate::print::change_set::text;
use crate::print::secrets::mask_change_set_for_log;
use crate::stderr;
use crate::steps::check::WriteCheck;

/// The states of a change set that may still be published.
pub const UNDECIDED_STATES: &[ChangeSetState] = &[ChangeSetState::Open, ChangeSetState::Releasing];

/// How many change sets are searched for a duplicate. This is one page of a listing.
const MAX_SETS_SEARCHED: usize = 100;

/// Checks a transaction, and stores it as a change set instead of writing it.
pub async fn propose(
    mut check: WriteCheck<'_>,
    txn: &Txn,
    description: &str,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    check.is_change_set = true;
    let set = check.write(check.client.propose(txn, description)).await?;
    report_proposed(check.client, &set, output).await
}

/// Prints the warnings and the id of a new change set. It prints no value, because the client may have decrypted
/// secrets.
pub async fn report_proposed(
    client: &Client,
    set: &ChangeSet,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    super::check::print(&set.warnings);
    text::print_timelines_to_stderr(client, set);
    if !output.is_json() {
        hint_if_duplicate(client, set).await;
    }
    if set.violations.count > 0 && !output.is_json() {
        let violations = text::format_violations(set).join("\n");
        output.warn(&format!(
            "warning: the schemas refuse its publication:\n{violations}"
        ));
    }

    let json =
        serde_json::json!({ "change_set": set.id, "keys": set.keys, "violations": set.violations.count });
    output.print(format!("change set {}", set.id), json)?;
    Ok(ExitCode::SUCCESS)
}

/// Prepares the search for likely mistakes in the values of a stored change set. The caller must have read `set`
/// without decrypting it.
pub fn write_check_for<'a>(client: &'a Client, set: &ChangeSet, caution: Caution) -> WriteCheck<'a> {
    // The values of a decided change set will not be written any more.
    let pending = if UNDECIDED_STATES.contains(&set.state) {
        &set.differences[..]
    } else {
        &[]
    };
    WriteCheck {
        is_change_set: true,
        ..WriteCheck::of_stored(client, pending.iter().map(|proposed| &proposed.change), caution)
    }
}

/// Returns the warnings about a change set's values for a reviewer. A reviewer need not have the keyring, so the
/// warning that an encrypted value could not be verified is left out.
pub async fn collect_review_warnings(client: &Client, set: &ChangeSet) -> Vec<String> {
    let present_revision = 0;
    let warnings = write_check_for(client, set, Caution::default())
        .warnings(present_revision)
        .await
        .unwrap_or_default();
    let warnings = warnings
        .iter()
        .filter(|warning| warning.kind != WarningKind::UnverifiedSecret);
    let mut warnings = Vec::from_iter(warnings.map(ToString::to_string));

    let has_variables =
        (set.differences.iter()).any(|difference| Name::of_key(&difference.change.key).is_some());
    // Only the server can examine environment variables, because only it can decrypt them. It needs a stored change
    // set, and the preview of a revert, which has the id 0, is none.
    if has_variables && set.state == ChangeSetState::Open && set.id != 0 {
        match client.examine_variables(set.id).await {
            Ok(found) => warnings.extend(found),
            Err(error) => warnings.push(format!(
                "the variables could not be checked for mistakes: {error}"
            )),
        }
    }
    warnings
}

/// Prints the warnings about a change set and its values over time, before a step such as its approval.
pub async fn print_review_warnings(client: &Client, set: &ChangeSet) {
    super::check::print(&collect_review_warnings(client, set).await);
    text::print_timelines_to_stderr(client, set);
}

/// Points out an earlier change set that looks the same. A proposal whose response was lost may have been stored.
async fn hint_if_duplicate(client: &Client, set: &ChangeSet) {
    let recent = client
        .change_sets(&[ChangeSetState::Open], MAX_SETS_SEARCHED)
        .await;
    let is_duplicate = |other: &&ChangeSet| {
        other.id < set.id
            && (&other.author.user, &other.description, &other.prefix, other.keys)
                == (&set.author.user, &set.description, &set.prefix, set.keys)
    };
    if let Some(ChangeSet { id, .. }) = recent.iter().flatten().find(is_duplicate) {
        stderr::hint(&format!(
            "change set {id} is open with the same author and comment; if this one repeats it, run `cfgctl change discard {id}`"
        ));
    }
}

/// Adds a hint to the error of a publication or of the start of a release, or prints the conflicts.
pub async fn explain_refusal(client: &Client, id: i64, error: Error, output: &mut Output) -> Failure {
    if error.code == Some(ErrorCode::Protected) {
        return Failure::from(error).with_hint("another user approves it with `cfgctl change approve ID`");
    }
    if error.kind == ErrorKind::SchemaViolation {
        return Failure::from(error).with_hint("discard this change set, and propose a valid value");
    }
    if error.kind == ErrorKind::Conflict
        && let Ok(set) = client.change_set(id).await
    {
        // A failure to print is ignored. cfgctl treats a closed standard output as success, which would hide the
        // refusal.
        let _ = if output.is_json() {
            output.json(&ChangeSetDetails::of(
                &mask_change_set_for_log(client, set),
                Vec::new(),
            ))
        } else {
            text::print_conflicts(client, &set, output)
        };
    }
    error.into()
}
