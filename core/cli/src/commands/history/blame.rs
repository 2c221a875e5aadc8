//! `cfgctl blame`.

use std::process::ExitCode;

use cfgstore_client::{Blame, Client, ErrorKind};
use serde::Serialize;
use serde_json::value::RawValue;

use super::field::NamedField;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::author::{JsonAuthor, author_text};
use crate::print::show::format_truncated;
use crate::steps::hints;
use crate::time::utc;
use crate::value::{to_json, to_line};

/// JSON output for one leaf. `change` is null if the change was pruned.
#[derive(Serialize)]
struct JsonLeaf<'a> {
    path: &'a str,
    value: Box<RawValue>,
    change: Option<JsonOrigin<'a>>,
}

#[derive(Serialize)]
struct JsonOrigin<'a> {
    revision: i64,
    time: String,
    author: JsonAuthor<'a>,
    comment: &'a str,
}

pub async fn run(
    client: &Client,
    field: Option<NamedField<'_>>,
    key: &str,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let blame = match field {
        Some(field) => field.blame(),
        None => client.blame(key).await,
    };
    let blame = match blame {
        Err(error) if error.kind == ErrorKind::NotFound => {
            return Ok(hints::report_missing_key(
                client,
                error.into(),
                key,
                "`blame` takes one of them",
                output,
            )
            .await);
        }
        blame => blame?,
    };
    if output.is_json() {
        print_json(&blame, output)?;
    } else {
        print(&blame, output)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn print(blame: &Blame, output: &mut Output) -> Result<(), Failure> {
    let columns: Vec<[String; 3]> = blame
        .leaves
        .iter()
        .map(|leaf| match blame.change_of(leaf) {
            Some(change) => [
                change.revision.to_string(),
                utc(change.time_unix_ms),
                author_text(&change.author),
            ],
            None => ["?".to_owned(), "no longer kept".to_owned(), String::new()],
        })
        .collect();
    let width = |i: usize| {
        columns
            .iter()
            .map(|column| column[i].chars().count())
            .max()
            .unwrap_or(0)
    };
    let (first, second, third) = (width(0), width(1), width(2));
    for (leaf, [revision, time, author]) in blame.leaves.iter().zip(&columns) {
        let path = to_line(leaf.path.as_bytes());
        let separator = if path.is_empty() { "" } else { ": " };
        output.line(&format!(
            "{revision:>first$}  {time:<second$}  {author:<third$}  {path}{separator}{}",
            format_truncated(&leaf.value)
        ))?;
    }
    Ok(())
}

fn print_json(blame: &Blame, output: &mut Output) -> Result<(), Failure> {
    let entries = blame.leaves.iter().map(|leaf| JsonLeaf {
        path: &leaf.path,
        value: to_json(leaf.value.to_json().as_bytes()).0,
        change: blame.change_of(leaf).map(|change| JsonOrigin {
            revision: change.revision,
            time: utc(change.time_unix_ms),
            author: (&change.author).into(),
            comment: &change.comment,
        }),
    });
    output.json(&entries.collect::<Vec<_>>())?;
    Ok(())
}
