//! Change sets as text. What users have written is escaped, so that it cannot imitate a line with an approval.

use std::collections::BTreeSet;
use std::io;

use cfgstore_client::paths::json;
use cfgstore_client::{
    ChangeSet, ChangeSetState, Client, KeyDifference, NotificationKind, ProposedChange, TimelineOutcome,
};
use cfgstore_common::{person, printable};
use cfgstore_documents::{Format, Value, diff};

use crate::output::Output;
use crate::print::author::author_text;
use crate::print::rules::{rule_line, violation_line};
use crate::print::secrets::{for_log, masked};
use crate::print::show::{Style, shown_bytes};
use crate::time::utc;
use crate::value::to_line;

/// Each row searches three documents.
const MAX_CONFLICT_ROWS: usize = 100;

fn status(set: &ChangeSet) -> String {
    if set.state == ChangeSetState::Releasing {
        return format!("releasing, {}", position(set));
    }
    let mut rules = set.requirements.iter();
    let obstacle = match () {
        () if set
            .reviews
            .iter()
            .any(|it| it.kind == NotificationKind::Emergency) =>
        {
            " in an emergency"
        }
        () if set.conflicts > 0 => ", in conflict",
        () if set.violations.count > 0 => ", violates a schema",
        () if rules.any(|it| it.approved_by.len() < it.rule.approvals as usize) => ", needs approval",
        () if is_held_back(set) => ", held back",
        () if set.requirements.iter().any(|it| it.rule.approvals > 0) => ", approved",
        () => "",
    };
    let time = match (&set.schedule, set.reviews.last()) {
        (Some(it), _) if it.release.is_some() => format!(", to be released at {}", utc(it.at_unix_ms)),
        (Some(it), _) => format!(", to be published at {}", utc(it.at_unix_ms)),
        (None, Some(last)) if last.kind == NotificationKind::Missed && set.state == ChangeSetState::Open => {
            ", missed its schedule".to_owned()
        }
        (None, _) => String::new(),
    };
    super::state_name(set) + obstacle + &time + &end(set)
}

/// A listing has no timelines, so it knows only of a start whose time has come.
fn is_held_back(set: &ChangeSet) -> bool {
    let mut steps = set.timelines.iter().flat_map(|it| &it.steps);
    steps.any(|it| it.change_set == set.id && it.outcome() == TimelineOutcome::HeldBack)
        || set.schedule.is_some()
            && set
                .reviews
                .last()
                .is_some_and(|it| it.kind == NotificationKind::Missed)
}

/// Returns the lines with the values over time.
pub fn timelines(client: &Client, set: &ChangeSet, reveals: bool) -> Vec<String> {
    let keyring = set
        .timelines
        .first()
        .and_then(|_| crate::clients::keyring_of(client));
    let proposed = |key: &[u8]| {
        let found = set.differences.binary_search_by(|it| it.change.key[..].cmp(key));
        set.differences[found.ok()?].change.after.as_deref()
    };
    let mut lines = Vec::from_iter(set.timelines.iter().flat_map(|it| {
        cfgstore_write_warnings::over_time(it, proposed(&it.key), keyring.as_deref(), reveals)
    }));
    let edited = set
        .timelines
        .iter()
        .map(|it| it.edits_temporary)
        .find(|id| *id != 0);
    lines.extend(edited.filter(|_| set.id != 0).map(|id| format!(
        "this overwrites a temporary value of change set {id}; to correct that only until its end, run `cfgctl change amend {id} --with {}`", set.id
    )));
    lines
}

/// Prints them beside the result of a step, which scripts read.
pub fn warn_of_timelines(client: &Client, set: &ChangeSet) {
    timelines(client, set, false)
        .iter()
        .for_each(|line| crate::stderr::say(line));
}

fn end(set: &ChangeSet) -> String {
    let Some(time) = set
        .period
        .filter(|it| it.end_unix_ms != 0)
        .map(|it| utc(it.end_unix_ms))
    else {
        return String::new();
    };
    match set.reviews.last().map(|last| last.kind) {
        Some(NotificationKind::Ended) => ", ended".to_owned(),
        Some(NotificationKind::Conflict) => ", ended with a conflict".to_owned(),
        Some(NotificationKind::Missed) if set.awaits_end => format!(", end delayed since {time}"),
        _ => format!(", until {time}"),
    }
}

/// Says what an approval covers besides the values.
pub fn period(set: &ChangeSet) -> Option<String> {
    let period = set.period.filter(|_| set.state == ChangeSetState::Open)?;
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

pub fn heading(set: &ChangeSet) -> String {
    match set.state {
        _ if set.id == 0 => "dry run: nothing is stored".to_owned(),
        ChangeSetState::Published => format!(
            "change set {}: published as revision {}{}",
            set.id,
            set.revision,
            end(set)
        ),
        _ => format!("change set {}: {}", set.id, status(set)),
    }
}

pub fn keys_text(set: &ChangeSet) -> String {
    match set.keys {
        1 => to_line(&set.prefix),
        count => format!("{}* ({count} keys)", to_line(&set.prefix)),
    }
}

/// Returns the first line of the description, which is not escaped.
pub fn title(set: &ChangeSet) -> String {
    set.description.lines().next().unwrap_or_default().to_owned()
}

pub fn list(sets: &[ChangeSet], output: &mut Output) -> io::Result<()> {
    let rows = sets.iter().map(|set| {
        [
            set.id.to_string(),
            status(set),
            utc(set.time_unix_ms),
            author_text(&set.author),
            keys_text(set),
            title(set),
        ]
    });
    output.table("", rows)
}

pub fn details(
    client: &Client,
    set: &ChangeSet,
    reveals: bool,
    warnings: &[String],
    output: &mut Output,
) -> io::Result<()> {
    output.line(&heading(set))?;
    for line in set.description.lines() {
        output.line(&format!("> {}", printable(line)))?;
    }
    let step = |name: &str, time_unix_ms, author, comment: &str| {
        [
            name.to_owned(),
            utc(time_unix_ms),
            author_text(author),
            comment.to_owned(),
        ]
    };
    let reviews = set
        .reviews
        .iter()
        .map(|it| step(it.kind.name(), it.time_unix_ms, &it.author, &it.comment));
    let proposal = step("proposed", set.time_unix_ms, &set.author, "");
    output.table("", [proposal].into_iter().chain(reviews))?;
    if let Some(period) = period(set) {
        output.line(&format!("it {period}"))?;
    }
    for requirement in &set.requirements {
        let mut line = rule_line(&requirement.rule);
        if !requirement.approved_by.is_empty() {
            let names = Vec::from_iter(requirement.approved_by.iter().map(|user| approver(set, user)));
            line += &format!("; approved by {}", printable(&names.join(", ")));
        }
        output.line(&line)?;
    }
    output.line("")?;
    // A reviewer must see all that is approved.
    let style = Style::of_stdout().unabridged();
    for difference in &set.differences {
        let change = &difference.change;
        let mut shown = change.clone();
        if difference.conflict {
            [shown.before, _, shown.after] = masked([&change.before, &difference.current, &change.after]);
        }
        style.change(output, &shown)?;
        if change.before == change.after {
            output.line("    the value stays the same")?;
        }
        let is_json = |value: Option<&[u8]>| value.map(|value| Format::Json.parse(value).is_ok());
        if is_json(change.before.as_deref()) == Some(true) && is_json(change.after.as_deref()) == Some(false)
        {
            output.line("    warning: the new value is not JSON, so programs read it as a string")?;
        }
    }
    if !set.as_proposed.is_empty() {
        output.line("as proposed, before it was merged:")?;
        set.as_proposed
            .iter()
            .try_for_each(|it| style.change(output, &it.change))?;
    }
    timelines(client, set, reveals)
        .iter()
        .try_for_each(|line| output.line(line))?;
    if set.id != 0
        && set.state == ChangeSetState::Open
        && !set.timelines_digest.is_empty()
        && (set.period.is_some() || !set.timelines.is_empty())
    {
        output.line(&format!(
            "to approve exactly these values, add --values {}",
            set.timelines_digest
        ))?;
    }
    for warning in warnings {
        output.line(&format!("warning: {warning}"))?;
    }
    violations(set).iter().try_for_each(|line| output.line(line))?;
    conflicts(client, set, output)
}

/// Adds the name under which a person from single sign-on has approved.
fn approver(set: &ChangeSet, user: &str) -> String {
    let approvals = set
        .reviews
        .iter()
        .filter(|it| it.kind == NotificationKind::Approved);
    let mut authors = approvals.map(|it| it.author.user.as_str());
    let author = authors.rfind(|author| person::split(author).is_some_and(|(own, _)| own == user));
    author.map_or(user.into(), person::readable).into_owned()
}

pub fn violations(set: &ChangeSet) -> Vec<String> {
    let listed = set.violations.list.iter();
    let more = set.violations.count.saturating_sub(listed.len() as u64);
    listed
        .map(|it| format!("violation in {}: {}", to_line(&it.key), violation_line(it)))
        .chain((more > 0).then(|| format!("and {more} more violations")))
        .collect()
}

/// Prints the three values of each key that has changed since the proposal.
pub fn conflicts(client: &Client, set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    for ProposedChange { change, current, .. } in set.differences.iter().filter(|it| it.conflict) {
        output.line(&format!("conflict in {}:", to_line(&change.key)))?;
        let sides = masked([&change.before, current, &change.after]);
        let sides = sides.clone().map(|after| {
            let before = sides[0].clone();
            for_log(
                client,
                b"",
                &KeyDifference {
                    before,
                    after,
                    ..change.clone()
                },
            )
            .after
        });
        let sides = sides.each_ref().map(Option::as_deref);
        let row = |name: &str, values: [Option<&[u8]>; 3]| {
            let [base, current, proposed] = values.map(|it| it.map_or("(absent)".to_owned(), shown_bytes));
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
    }
    Ok(())
}

/// Returns nothing unless all three values are documents that are not sealed.
fn differing_paths(sides: [Option<&[u8]>; 3]) -> BTreeSet<String> {
    let documents = sides.map(|side| Value::of_stored(side?).ok().filter(|value| !value.is_sealed()));
    let [Some(base), Some(current), Some(proposed)] = &documents else {
        return BTreeSet::new();
    };
    let differences = diff(base, current).into_iter().chain(diff(base, proposed));
    differences.map(|difference| difference.path).collect()
}

/// Returns a text such as `step 2 of 4 (10%), paused`.
pub fn position(set: &ChangeSet) -> String {
    let Some(release) = &set.release else {
        return String::new();
    };
    let planned = release.plan.as_ref().map_or(0, |plan| plan.steps.len());
    let target = release.steps.last().map_or("", |step| &step.target);
    let paused = if release.paused { ", paused" } else { "" };
    format!("step {} of {planned} ({target}){paused}", release.steps.len())
}
