//! Puts a key's values over time into words.
//!
//! A [`Timeline`] has a key's present value, and its value after each coming step: a write, or the start or end of a
//! scheduled change set (a stored proposal). Each value becomes one line, in which secrets are hidden and long
//! documents are shortened:
//!
//! ```text
//! /shop/limit over time:
//!     now: 10
//!     2030-01-01T00:00:00Z, change set 4 starts: 20
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{KeyDifference, Timeline, TimelineOutcome, TimelineStep, TimelineStepKind};
use cfgstore_common::printable;
use cfgstore_documents::{Value, diff};
use cfgstore_flags::FlagChange;
use chrono::{DateTime, SecondsFormat};

use crate::change::decrypt_if_sealed;
use crate::likely_secrets::mask_likely_secrets;
use crate::warning::key_to_string;

/// A document of up to this many bytes is shown whole. Of a longer one, only the paths that change over time are shown.
const MAX_UNSHORTENED_BYTES: usize = 200;
/// If more paths vary, the documents are shown whole, because each path costs a search in every version.
const MAX_SHOWN_PATHS: usize = 100;

/// Returns a heading, a line for the present value, and one for each step. Secrets are hidden, unless `reveal_secrets`
/// is set. A long document is shortened to the paths that change over time, or that differ from `proposed`, which is
/// the value in the change set that the user is looking at.
pub fn format_timeline(
    timeline: &Timeline,
    proposed: Option<&[u8]>,
    keyring: Option<&Keyring>,
    reveal_secrets: bool,
) -> Vec<String> {
    format_timeline_with_label(timeline, proposed, "now", keyring, reveal_secrets)
}

/// Like [`format_timeline`], with another label for the first value.
pub(crate) fn format_timeline_with_label(
    timeline: &Timeline,
    proposed: Option<&[u8]>,
    first_label: &str,
    keyring: Option<&Keyring>,
    reveal_secrets: bool,
) -> Vec<String> {
    let Timeline { key, now, steps, .. } = timeline;
    // With `reveal_secrets`, a value is decrypted if possible. Otherwise it is masked like the new side of a difference
    // from the present value, so that a hidden secret says whether it has changed.
    let visible_form = |value: &Option<Bytes>| {
        if reveal_secrets {
            let value = value.as_ref()?;
            return decrypt_if_sealed(key, value, keyring).or_else(|| Some(value.clone()));
        }
        let difference = KeyDifference {
            key: key.clone(),
            before: now.clone(),
            after: value.clone(),
            unopened: None,
        };
        let no_prefix = b"";
        mask_likely_secrets(no_prefix, &difference, keyring).after
    };

    let mut labels = vec![first_label.to_owned()];
    let mut versions = vec![visible_form(now)];
    for step in steps {
        labels.push(step_label(step));
        versions.push(visible_form(&step.value));
    }

    let mut lines = vec![format!("{} over time:", printable(&key_to_string(key)))];
    for (label, text) in labels.iter().zip(format_versions(key, &versions, proposed)) {
        lines.push(format!("    {label}: {}", printable(&text)));
    }
    if timeline.is_cut {
        lines.push("    later steps are left out".to_owned());
    }
    lines
}

/// Formats a time as RFC 3339, in UTC.
pub fn utc(unix_ms: i64) -> String {
    match DateTime::from_timestamp_millis(unix_ms) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::Secs, true),
        None => unix_ms.to_string(),
    }
}

/// Returns the part of a step's line before the value: its time, its event, and any obstacle.
fn step_label(step: &TimelineStep) -> String {
    let id = step.change_set;
    let time = utc(step.at_unix_ms);
    let event = match step.kind() {
        TimelineStepKind::Write => "after this change".to_owned(),
        TimelineStepKind::Start => format!("{time}, change set {id} starts"),
        TimelineStepKind::End => format!("{time}, change set {id} ends"),
    };
    let remark = match step.outcome() {
        TimelineOutcome::Applies => "",
        TimelineOutcome::Conflict => " (fails with a conflict)",
        TimelineOutcome::HeldBack => " (held back until this value is approved)",
        TimelineOutcome::NeedsApproval => " (once it is approved)",
        TimelineOutcome::Waits => " (waits for a running release)",
        TimelineOutcome::KeepsEdit => " (an edited field stays)",
        TimelineOutcome::StaysOff => " (the flag stays off)",
    };
    event + remark
}

/// Returns a text for each version. The first version is the present one, with which the others are compared. A version
/// is `None` if the key does not exist then. `proposed` gets no text, and only adds to the paths that are shown.
fn format_versions(key: &[u8], versions: &[Option<Bytes>], proposed: Option<&[u8]>) -> Vec<String> {
    // These are the parsed versions, at the same indices, followed by the proposed value.
    let mut documents = Vec::from_iter(
        versions
            .iter()
            .map(|version| Value::of_stored(version.as_ref()?).ok()),
    );
    documents.extend(proposed.map(|value| Value::of_stored(value).ok()));

    let is_sealed = |index: usize| {
        versions[index].as_deref().is_some_and(is_envelope)
            && documents[index].as_ref().is_some_and(Value::is_sealed)
    };
    // If one version is sealed, the plaintext of another may be the same secret.
    let is_secret = (0..versions.len()).any(is_sealed);
    let is_long = versions
        .iter()
        .flatten()
        .any(|value| value.len() > MAX_UNSHORTENED_BYTES);
    let shown_paths = if is_long { varying_paths(&documents) } else { None };

    let text_of_version = |index: usize| {
        let Some(value) = &versions[index] else {
            return "(absent)".to_owned();
        };
        let is_as_now = versions[index] == versions[0];
        // A secret is only described, as in "(sealed, as now)" or "(plaintext, hidden, another value)".
        if is_secret {
            let form = if is_sealed(index) {
                "sealed"
            } else {
                "plaintext, hidden"
            };
            let relation = if index == 0 {
                ""
            } else if is_as_now {
                ", as now"
            } else {
                ", another value"
            };
            return format!("({form}{relation})");
        }

        let mut text = match &documents[index] {
            Some(document) => document.to_json(),
            None => String::from_utf8_lossy(value).into_owned(),
        };
        if let Some(paths) = &shown_paths {
            text = excerpt(&text, paths);
        }

        // A feature flag is described in words. Its JSON follows only if the words leave a change out.
        let Some(flag) = FlagChange::of(key, versions[0].as_deref(), Some(value)) else {
            return text;
        };
        let mut parts = Vec::from_iter(flag.after.into_iter().chain(flag.details));
        if !flag.complete && !is_as_now {
            parts.push(text);
        }
        parts.join("; ")
    };
    (0..versions.len()).map(text_of_version).collect()
}

/// Shortens a document to the values at some paths.
fn excerpt(document: &str, paths: &BTreeSet<String>) -> String {
    let field = |path: &String| {
        let value = json::find(document.as_bytes(), path.as_bytes());
        format!(
            "{path}: {}, ",
            value.map_or("(absent)".into(), String::from_utf8_lossy)
        )
    };
    format!("{{{}…}}", String::from_iter(paths.iter().map(field)))
}

/// Returns the paths at which consecutive documents differ, or `None` if the documents must be shown whole.
fn varying_paths(documents: &[Option<Value>]) -> Option<BTreeSet<String>> {
    let mut paths = BTreeSet::new();
    for pair in documents.windows(2) {
        let differences = diff(pair[0].as_ref()?, pair[1].as_ref()?);
        paths.extend(differences.into_iter().map(|difference| difference.path));
    }
    // The empty path stands for the whole document.
    if paths.len() > MAX_SHOWN_PATHS || paths.contains("") {
        return None;
    }
    Some(paths)
}
