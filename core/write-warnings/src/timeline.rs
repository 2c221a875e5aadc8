//! Puts a key's values over time into words.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{
    KeyDifference, Timeline, TimelineOutcome as Outcome, TimelineStep, TimelineStepKind as Kind,
};
use cfgstore_common::printable;
use cfgstore_documents::{Value, diff};
use cfgstore_flags::FlagChange;
use chrono::{DateTime, SecondsFormat};

use crate::likely_secrets::without_likely_secrets;
use crate::warning::shown;

/// Of a longer document, only the paths that vary are shown.
const MAX_WHOLE_BYTES: usize = 200;
/// Each path searches every version.
const MAX_PATHS: usize = 100;

/// Returns a heading, a line for the present value, and one for each step. They hide secrets, unless it `reveals` them.
/// Of a long document, they have the paths that vary, or that differ from the `proposed` value.
pub fn over_time(
    timeline: &Timeline,
    proposed: Option<&[u8]>,
    keyring: Option<&Keyring>,
    reveals: bool,
) -> Vec<String> {
    lines(timeline, proposed, "now", keyring, reveals)
}

pub(crate) fn lines(
    Timeline {
        key,
        now,
        steps,
        is_cut,
        ..
    }: &Timeline,
    proposed: Option<&[u8]>,
    first_label: &str,
    keyring: Option<&Keyring>,
    reveals: bool,
) -> Vec<String> {
    let visible = |value: &Option<Bytes>| {
        let change = KeyDifference {
            key: key.clone(),
            before: now.clone(),
            after: value.clone(),
            unopened: None,
        };
        match reveals {
            true => crate::change::plaintext(key, value.as_ref()?, keyring).or(change.after),
            false => without_likely_secrets(b"", &change, keyring).after,
        }
    };
    let versions = Vec::from_iter(
        [now]
            .into_iter()
            .chain(steps.iter().map(|it| &it.value))
            .map(visible),
    );
    let labels = [first_label.to_owned()]
        .into_iter()
        .chain(steps.iter().map(label));
    let mut lines = vec![format!("{} over time:", printable(&shown(key)))];
    lines.extend(
        labels
            .zip(texts(key, &versions, proposed))
            .map(|(label, text)| format!("    {label}: {}", printable(&text))),
    );
    lines.extend(is_cut.then(|| "    later steps are left out".to_owned()));
    lines
}

/// Formats a time as RFC 3339, in UTC.
pub fn utc(unix_ms: i64) -> String {
    match DateTime::from_timestamp_millis(unix_ms) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::Secs, true),
        None => unix_ms.to_string(),
    }
}

fn label(step: &TimelineStep) -> String {
    let (id, time) = (step.change_set, utc(step.at_unix_ms));
    let event = match step.kind() {
        Kind::Write => "after this change".to_owned(),
        Kind::Start => format!("{time}, change set {id} starts"),
        Kind::End => format!("{time}, change set {id} ends"),
    };
    event
        + match step.outcome() {
            Outcome::Applies => "",
            Outcome::Conflict => " (fails with a conflict)",
            Outcome::HeldBack => " (held back until this value is approved)",
            Outcome::NeedsApproval => " (once it is approved)",
            Outcome::Waits => " (waits for a running release)",
            Outcome::KeepsEdit => " (an edited field stays)",
            Outcome::StaysOff => " (the flag stays off)",
        }
}

fn texts(key: &[u8], versions: &[Option<Bytes>], proposed: Option<&[u8]>) -> Vec<String> {
    let mut documents = Vec::from_iter(versions.iter().map(|it| Value::of_stored(it.as_ref()?).ok()));
    documents.extend(proposed.map(|it| Value::of_stored(it).ok()));
    let is_sealed = |at: usize| {
        versions[at].as_deref().is_some_and(is_envelope)
            && documents[at].as_ref().is_some_and(Value::is_sealed)
    };
    let (is_secret, paths) = ((0..versions.len()).any(is_sealed), varying_paths(&documents));
    let is_long = versions.iter().flatten().any(|it| it.len() > MAX_WHOLE_BYTES);
    let text = |at: usize| {
        let Some(value) = &versions[at] else {
            return "(absent)".to_owned();
        };
        if is_secret {
            let form = if is_sealed(at) {
                "sealed"
            } else {
                "plaintext, hidden"
            };
            let relation = if at == 0 {
                ""
            } else if versions[at] == versions[0] {
                ", as now"
            } else {
                ", another value"
            };
            return format!("({form}{relation})");
        }
        let mut text = documents[at]
            .as_ref()
            .map_or_else(|| String::from_utf8_lossy(value).into_owned(), Value::to_json);
        if let Some(paths) = paths.as_ref().filter(|_| is_long) {
            let field = |path: &String| {
                format!(
                    "{path}: {}, ",
                    json::find(text.as_bytes(), path.as_bytes())
                        .map_or("(absent)".into(), String::from_utf8_lossy)
                )
            };
            text = format!("{{{}…}}", String::from_iter(paths.iter().map(field)));
        }
        let Some(flag) = FlagChange::of(key, versions[0].as_deref(), Some(value)) else {
            return text;
        };
        let rest = (!flag.complete && versions[at] != versions[0]).then_some(text);
        Vec::from_iter(flag.after.into_iter().chain(flag.details).chain(rest)).join("; ")
    };
    (0..versions.len()).map(text).collect()
}

/// Returns `None` if the versions must be shown whole.
fn varying_paths(documents: &[Option<Value>]) -> Option<BTreeSet<String>> {
    let mut paths = BTreeSet::new();
    for pair in documents.windows(2) {
        paths.extend(
            diff(pair[0].as_ref()?, pair[1].as_ref()?)
                .into_iter()
                .map(|it| it.path),
        );
    }
    (paths.len() <= MAX_PATHS && !paths.contains("")).then_some(paths)
}
