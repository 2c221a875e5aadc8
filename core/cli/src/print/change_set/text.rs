//! Shows a change set (a stored proposal to change several keys) as text, for listings and for its reviewers.
//!
//! Text from users is escaped, so that it cannot imitate a line with an approval.
//!
//! A change set may be scheduled. With a period, it sets only its changed fields at a start, and is temporary if the
//! old values return at an end. Its timelines give each key's values after every pending start and end. Its `reviews`
//! are all events since the proposal. A dry run has the id 0.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::{
    ChangeSet, ChangeSetState, Client, KeyDifference, NotificationKind, ProposedChange, Requirement,
    TimelineOutcome,
};
use cfgstore_common::{person, printable};
use cfgstore_documents::{Format, Value, diff};

use crate::output::Output;
use crate::print::author::author_text;
use crate::print::rules::{rule_line, violation_line};
use crate::print::secrets::{mask_for_log, mask_versions};
use crate::print::show::{DifferenceStyle, format_bytes_truncated};
use crate::time::utc;
use crate::value::to_line;

/// The most paths that a conflict shows. Each row costs a search in three documents.
const MAX_CONFLICT_ROWS: usize = 100;

/// Returns the state with its qualifications, such as `open, needs approval, until …`.
fn format_status(set: &ChangeSet) -> String {
    if set.state == ChangeSetState::Releasing {
        return format!("releasing, {}", format_release_step(set));
    }
    super::state_name(set) + readiness_note(set) + &schedule_note(set) + &end_note(set)
}

/// Returns the most important fact about whether a change set can be published.
fn readiness_note(set: &ChangeSet) -> &'static str {
    let is_emergency = set
        .reviews
        .iter()
        .any(|review| review.kind == NotificationKind::Emergency);
    let lacks_approval =
        |requirement: &Requirement| requirement.approved_by.len() < requirement.rule.approvals as usize;

    if is_emergency {
        " in an emergency"
    } else if set.conflicts > 0 {
        ", in conflict"
    } else if set.violations.count > 0 {
        ", violates a schema"
    } else if set.requirements.iter().any(lacks_approval) {
        ", needs approval"
    } else if is_held_back(set) {
        ", held back"
    } else if set
        .requirements
        .iter()
        .any(|requirement| requirement.rule.approvals > 0)
    {
        ", approved"
    } else {
        ""
    }
}

fn schedule_note(set: &ChangeSet) -> String {
    match &set.schedule {
        Some(schedule) if schedule.release.is_some() => {
            format!(", to be released at {}", utc(schedule.at_unix_ms))
        }
        Some(schedule) => format!(", to be published at {}", utc(schedule.at_unix_ms)),
        None if has_just_missed(set) && set.state == ChangeSetState::Open => {
            ", missed its schedule".to_owned()
        }
        None => String::new(),
    }
}

/// Returns whether the last event of a change set is that it has missed its time.
fn has_just_missed(set: &ChangeSet) -> bool {
    set.reviews
        .last()
        .is_some_and(|review| review.kind == NotificationKind::Missed)
}

/// Returns whether the scheduled start is held back, because it would produce a value that no reviewer has approved.
///
/// The timelines predict that. A change set from a listing has none, and shows it only afterwards: it has missed its
/// time, but is still scheduled.
fn is_held_back(set: &ChangeSet) -> bool {
    let mut steps = set.timelines.iter().flat_map(|timeline| &timeline.steps);
    let is_foreseen =
        steps.any(|step| step.change_set == set.id && step.outcome() == TimelineOutcome::HeldBack);
    is_foreseen || (set.schedule.is_some() && has_just_missed(set))
}

/// Returns the lines with each key's values over time. Secrets are hidden unless `reveal_secrets` is set.
pub fn format_timelines(client: &Client, set: &ChangeSet, reveal_secrets: bool) -> Vec<String> {
    if set.timelines.is_empty() {
        return Vec::new();
    }
    let keyring = crate::clients::loaded_keyring(client);
    let proposed_value = |key: &[u8]| {
        let index = set
            .differences
            .binary_search_by(|proposed| proposed.change.key[..].cmp(key));
        set.differences[index.ok()?].change.after.as_deref()
    };
    let mut lines = Vec::from_iter(set.timelines.iter().flat_map(|timeline| {
        cfgstore_write_warnings::format_timeline(
            timeline,
            proposed_value(&timeline.key),
            keyring.as_deref(),
            reveal_secrets,
        )
    }));

    // If the proposal overwrites a value of a running temporary change set, suggest amending that change set instead.
    // `edits_temporary` is its id, or 0 if there is none. A dry run (`set.id` 0) gets no suggestion, because it is not
    // stored, and so cannot be used in the command.
    let overwritten = set
        .timelines
        .iter()
        .map(|timeline| timeline.edits_temporary)
        .find(|id| *id != 0);
    if let Some(id) = overwritten
        && set.id != 0
    {
        lines.push(format!(
            "this overwrites a temporary value of change set {id}; to correct that only until its end, run `cfgctl change amend {id} --with {}`",
            set.id
        ));
    }
    lines
}

/// Prints the values over time on standard error, because scripts read the command's result on standard output.
pub fn print_timelines_to_stderr(client: &Client, set: &ChangeSet) {
    let reveal_secrets = false;
    for line in format_timelines(client, set, reveal_secrets) {
        crate::stderr::say(&line);
    }
}

/// Says when a temporary change set ends, or how it has ended.
fn end_note(set: &ChangeSet) -> String {
    let Some(period) = set.period.filter(|period| period.end_unix_ms != 0) else {
        return String::new();
    };
    let time = utc(period.end_unix_ms);
    match set.reviews.last().map(|last| last.kind) {
        Some(NotificationKind::Ended) => ", ended".to_owned(),
        Some(NotificationKind::Conflict) => ", ended with a conflict".to_owned(),
        Some(NotificationKind::Missed) if set.awaits_end => format!(", end delayed since {time}"),
        _ => format!(", until {time}"),
    }
}

/// Describes the period of an open change set, which an approval covers besides the values. The text lacks its subject,
/// as in "sets only the changed fields at …, with no end".
pub fn describe_period(set: &ChangeSet) -> Option<String> {
    if set.state != ChangeSetState::Open {
        return None;
    }
    let period = set.period?;
    if set.amends != 0 {
        return Some(format!(
            "replaces change set {} when it is published, and restores the values from before both at {}",
            set.amends,
            utc(period.end_unix_ms)
        ));
    }

    let end = match period.end_unix_ms {
        0 => "with no end".to_owned(),
        end => format!("and restores them at {}", utc(end)),
    };
    Some(format!(
        "sets only the changed fields at {}, {end}",
        utc(period.start_unix_ms)
    ))
}

pub fn format_heading(set: &ChangeSet) -> String {
    match set.state {
        _ if set.id == 0 => "dry run: nothing is stored".to_owned(),
        ChangeSetState::Published => format!(
            "change set {}: published as revision {}{}",
            set.id,
            set.revision,
            end_note(set)
        ),
        _ => format!("change set {}: {}", set.id, format_status(set)),
    }
}

/// Names the only key, or the common prefix and the number of keys.
pub fn format_keys(set: &ChangeSet) -> String {
    match set.keys {
        1 => to_line(&set.prefix),
        count => format!("{}* ({count} keys)", to_line(&set.prefix)),
    }
}

/// Returns the first line of the description, which is not escaped.
pub fn title(set: &ChangeSet) -> String {
    set.description.lines().next().unwrap_or_default().to_owned()
}

pub fn print_list(sets: &[ChangeSet], output: &mut Output) -> io::Result<()> {
    let rows = sets.iter().map(|set| {
        [
            set.id.to_string(),
            format_status(set),
            utc(set.time_unix_ms),
            author_text(&set.author),
            format_keys(set),
            title(set),
        ]
    });
    output.table("", rows)
}

/// Prints all that a reviewer needs.
pub fn print_details(
    client: &Client,
    set: &ChangeSet,
    reveal_secrets: bool,
    warnings: &[String],
    output: &mut Output,
) -> io::Result<()> {
    output.line(&format_heading(set))?;
    for line in set.description.lines() {
        output.line(&format!("> {}", printable(line)))?;
    }
    print_reviews(set, output)?;
    if let Some(period) = describe_period(set) {
        output.line(&format!("it {period}"))?;
    }
    print_requirements(set, output)?;
    output.line("")?;

    print_changes(set, output)?;
    for line in format_timelines(client, set, reveal_secrets) {
        output.line(&line)?;
    }
    let awaits_review = set.id != 0 && set.state == ChangeSetState::Open;
    let depends_on_time = set.period.is_some() || !set.timelines.is_empty();
    if awaits_review && depends_on_time && !set.timelines_digest.is_empty() {
        output.line(&format!(
            "to approve exactly these values, add --values {}",
            set.timelines_digest
        ))?;
    }

    for warning in warnings {
        output.line(&format!("warning: {warning}"))?;
    }
    for line in format_violations(set) {
        output.line(&line)?;
    }
    print_conflicts(client, set, output)
}

/// Prints a table of the proposal and each later event.
fn print_reviews(set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    let row = |name: &str, time_unix_ms, author, comment: &str| {
        [
            name.to_owned(),
            utc(time_unix_ms),
            author_text(author),
            comment.to_owned(),
        ]
    };
    let proposal = row("proposed", set.time_unix_ms, &set.author, "");
    let reviews = set.reviews.iter().map(|review| {
        row(
            review.kind.name(),
            review.time_unix_ms,
            &review.author,
            &review.comment,
        )
    });
    output.table("", [proposal].into_iter().chain(reviews))
}

/// Prints each rule that protects the keys, and who has approved under it.
fn print_requirements(set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    for requirement in &set.requirements {
        let mut line = rule_line(&requirement.rule);
        if !requirement.approved_by.is_empty() {
            let names = Vec::from_iter(
                requirement
                    .approved_by
                    .iter()
                    .map(|user| approver_name(set, user)),
            );
            line += &format!("; approved by {}", printable(&names.join(", ")));
        }
        output.line(&line)?;
    }
    Ok(())
}

fn print_changes(set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    // No value is cut, because a reviewer must see everything that they approve.
    let style = DifferenceStyle::of_stdout().unabridged();
    let is_json = |value: &[u8]| Format::Json.parse(value).is_ok();
    for difference in &set.differences {
        let change = &difference.change;
        let mut shown = change.clone();
        // If the key has been sealed since the proposal, the proposal's plaintexts are secrets too.
        if difference.conflict {
            [shown.before, _, shown.after] =
                mask_versions([&change.before, &difference.current, &change.after]);
        }
        style.print_change(output, &shown)?;

        if change.before == change.after {
            output.line("    the value stays the same")?;
        }
        if let (Some(before), Some(after)) = (&change.before, &change.after)
            && is_json(before)
            && !is_json(after)
        {
            output.line("    warning: the new value is not JSON, so programs read it as a string")?;
        }
    }

    if !set.as_proposed.is_empty() {
        output.line("as proposed, before it was merged:")?;
        for proposed in &set.as_proposed {
            style.print_change(output, &proposed.change)?;
        }
    }
    Ok(())
}

/// Returns the name of a user who has approved. For a person from single sign-on, it adds the name that the approval
/// has recorded.
fn approver_name(set: &ChangeSet, user: &str) -> String {
    let approvals = set
        .reviews
        .iter()
        .filter(|review| review.kind == NotificationKind::Approved);
    let mut authors = approvals.map(|review| review.author.user.as_str());
    let author = authors
        .rfind(|author| person::split_user_and_name(author).is_some_and(|(user_name, _)| user_name == user));
    author.map_or(user.into(), person::display_name).into_owned()
}

/// Returns a line for each violation of a schema that the server has listed, and one that counts the others.
pub fn format_violations(set: &ChangeSet) -> Vec<String> {
    let listed = set.violations.list.iter();
    let more = set.violations.count.saturating_sub(listed.len() as u64);
    listed
        .map(|violation| {
            format!(
                "violation in {}: {}",
                to_line(&violation.key),
                violation_line(violation)
            )
        })
        .chain((more > 0).then(|| format!("and {more} more violations")))
        .collect()
}

/// Prints a table for each key that has changed since the proposal. It compares three sides: the value on which the
/// proposal was based, the current value, and the proposed one.
pub fn print_conflicts(client: &Client, set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    for proposed in set.differences.iter().filter(|proposed| proposed.conflict) {
        output.line(&format!("conflict in {}:", to_line(&proposed.change.key)))?;
        let sides = sides_without_secrets(client, proposed);
        print_conflict_table(sides.each_ref().map(Option::as_deref), output)?;
    }
    Ok(())
}

/// Returns the base, the current and the proposed value, with their secrets hidden. Each is masked as the new side of a
/// change from the base, so that a hidden secret says whether it differs from the base's.
fn sides_without_secrets(client: &Client, proposed: &ProposedChange) -> [Option<Bytes>; 3] {
    let ProposedChange { change, current, .. } = proposed;
    let sides = mask_versions([&change.before, current, &change.after]);
    let base = sides[0].clone();
    sides.map(|side| {
        let from_base = KeyDifference {
            before: base.clone(),
            after: side,
            ..change.clone()
        };
        let no_prefix = b"";
        mask_for_log(client, no_prefix, &from_base).after
    })
}

/// Prints a row for each path in which the sides differ, or one row with the whole values.
fn print_conflict_table(sides: [Option<&[u8]>; 3], output: &mut Output) -> io::Result<()> {
    let row = |name: &str, values: [Option<&[u8]>; 3]| {
        let [base, current, proposed] =
            values.map(|value| value.map_or("(absent)".to_owned(), format_bytes_truncated));
        [name.to_owned(), base, current, proposed]
    };
    let mut rows = vec![["PATH", "BASE", "CURRENT", "PROPOSED"].map(str::to_owned)];
    let paths = differing_paths(sides);
    if paths.is_empty() {
        rows.push(row("(value)", sides));
    }
    for path in paths.iter().take(MAX_CONFLICT_ROWS) {
        rows.push(match path.as_str() {
            "" => row("(value)", sides),
            path => row(path, sides.map(|side| json::find(side?, path.as_bytes()))),
        });
    }

    let is_cut = rows.iter().flatten().any(|cell| cell.ends_with('…'));
    output.table("    ", rows)?;
    if is_cut || paths.len() > MAX_CONFLICT_ROWS {
        output.line("    this is an excerpt; --json prints the whole values")?;
    }
    Ok(())
}

/// Returns the paths in which the current or the proposed value differs from the base. There are none unless all three
/// are documents that are not sealed.
fn differing_paths(sides: [Option<&[u8]>; 3]) -> BTreeSet<String> {
    let documents = sides.map(|side| Value::of_stored(side?).ok().filter(|value| !value.is_sealed()));
    let [Some(base), Some(current), Some(proposed)] = &documents else {
        return BTreeSet::new();
    };
    let differences = diff(base, current).into_iter().chain(diff(base, proposed));
    differences.map(|difference| difference.path).collect()
}

/// Returns how far the gradual release of a change set has come, such as `step 2 of 4 (10%), paused`.
pub fn format_release_step(set: &ChangeSet) -> String {
    let Some(release) = &set.release else {
        return String::new();
    };
    let planned = release.plan.as_ref().map_or(0, |plan| plan.steps.len());
    let target = release.steps.last().map_or("", |step| &step.target);
    let paused = if release.paused { ", paused" } else { "" };
    format!("step {} of {planned} ({target}){paused}", release.steps.len())
}
