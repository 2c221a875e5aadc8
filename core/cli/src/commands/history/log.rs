//! `cfgctl history` and `cfgctl log`.

use cfgstore_client::seal::Keyring;
use cfgstore_client::{ChangeKind, Client, HistoryChange, HistoryQuery, KeyDifference, Range};
use serde::Serialize;

use super::field::NamedField;
use super::{range, require_known};
use crate::arguments::{History, Keys, Log};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::author::{JsonAuthor, author_text};
use crate::print::difference::JsonDifference;
use crate::print::secrets::mask_history;
use crate::print::show::DifferenceStyle;
use crate::time::{Since, utc};
use crate::value::to_line;

#[derive(Serialize)]
struct JsonChange<'a> {
    #[serde(flatten)]
    difference: JsonDifference,
    before_is_known: bool,
    revision: i64,
    previous_revision: i64,
    version: i64,
    time: String,
    time_unix_ms: i64,
    author: JsonAuthor<'a>,
    comment: &'a str,
}

pub async fn history(
    client: &Client,
    field: Option<NamedField<'_>>,
    keyring: Option<&Keyring>,
    arguments: &History,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut query = HistoryQuery {
        author: arguments.author.clone(),
        newest_first: true,
        limit: arguments.limit.unwrap_or(0),
        ..HistoryQuery::of(range(&arguments.keys))
    };
    match arguments.since {
        Some(Since::Revision(revision)) => query.from_revision = revision,
        Some(Since::Time(time)) => query.from_time_unix_ms = time.0,
        None => {}
    }
    if let Some(field) = field {
        let changes = field.changes(&query)?;
        if changes.is_empty() {
            field.require_known(&arguments.keys.key)?;
            eprintln!(
                "cfgctl: the history has no such change of the field {:?}",
                arguments.keys.key
            );
        }
        return print_all(changes, None, output);
    }
    let changes = client.history(&query).await?;
    if changes.is_empty() {
        require_known(client, &arguments.keys).await?;
    }
    print_all(changes, keyring, output)
}

pub async fn log(
    client: &Client,
    keyring: Option<&Keyring>,
    arguments: &Log,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut query = HistoryQuery {
        author: arguments.author.clone(),
        from_time_unix_ms: arguments.from.map_or(0, |time| time.0),
        to_time_unix_ms: arguments.to.map_or(0, |time| time.0),
        ..HistoryQuery::of(Range::prefix(&arguments.prefix))
    };
    if !arguments.follow {
        let changes = client.history(&query).await?;
        if changes.is_empty() && !arguments.prefix.is_empty() {
            let keys = Keys {
                key: arguments.prefix.clone(),
                prefix: true,
            };
            require_known(client, &keys).await?;
        }
        return print_all(changes, keyring, output);
    }
    // Read the existing history separately, because a follower cannot start in a partly pruned range.
    let present = client.revision().await?;
    query.to_revision = present;
    print_all(client.history(&query).await?, keyring, output)?;
    (query.from_revision, query.to_revision) = (present + 1, 0);
    let mut follower = client.follow(&query)?;
    loop {
        print_all(follower.next().await?, keyring, output)?;
    }
}

fn print_all(
    mut changes: Vec<HistoryChange>,
    keyring: Option<&Keyring>,
    output: &mut Output,
) -> Result<(), Failure> {
    let style = DifferenceStyle::of_stdout();
    mask_history(&mut changes, keyring);
    for change in &changes {
        print(change, &style, output)?;
    }
    Ok(())
}

fn print(change: &HistoryChange, style: &DifferenceStyle, output: &mut Output) -> Result<(), Failure> {
    let is_put = change.kind == ChangeKind::Put;
    let difference = KeyDifference {
        key: change.key.clone(),
        before: change.previous_value.clone(),
        after: is_put.then(|| change.value.clone()),
        unopened: change.unopened.clone(),
    };
    // A newly created key is known to have no previous value.
    let before_is_known = difference.before.is_some() || change.version == 1;
    let author = &change.author;
    if output.is_json() {
        output.json(&JsonChange {
            difference: JsonDifference {
                change: if is_put { "put" } else { "delete" },
                ..JsonDifference::of(&difference)
            },
            before_is_known,
            revision: change.revision,
            previous_revision: change.previous_revision,
            version: change.version,
            time: utc(change.time_unix_ms),
            time_unix_ms: change.time_unix_ms,
            author: author.into(),
            comment: &change.comment,
        })?;
        return Ok(());
    }
    let mut head = format!(
        "revision {}  {}  {}",
        change.revision,
        utc(change.time_unix_ms),
        author_text(author)
    );
    for part in [&author.address, &change.comment] {
        if !part.is_empty() {
            head += &format!("  {}", part.escape_debug());
        }
    }
    output.line(&head)?;
    match &difference.after {
        _ if before_is_known => style.print_change(output, &difference)?,
        Some(after) => style.print_replaced(output, &change.key, after)?,
        None => output.line(&format!("- {}", to_line(&change.key)))?,
    }
    Ok(())
}
