//! Prints the answer of `cfgctl env explain` as a table: the program, its link, whether it gets the variables, and from
//! where it has its values.
//!
//! A *link* gives the variables of an environment in the store to the PHP scripts in a directory.

use cfgstore_common::join_abbreviated;
use cfgstore_site::explain::{Explanation, IgnoredLines, LinkOrigin, Outcome, ValueSource, Variable};

use crate::failure::Failure;
use crate::output::Output;

/// A title and its text.
type Row<'a> = (&'a str, String);

pub fn print_answer(answer: &Explanation, output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(answer)?);
    }

    let mut rows = vec![
        ("program", answer.program.clone()),
        (
            "link",
            answer.link.as_ref().map_or("none".into(), describe_origin),
        ),
        (
            "variables",
            format!("{}, because {}", describe_outcome(answer), answer.because),
        ),
    ];
    rows.extend(match &answer.variable {
        Some(variable) => source_rows(answer, variable),
        None => summary_rows(answer),
    });

    for report in &answer.cache_config {
        let hint = report.hint.as_ref().map(|hint| format!("; {hint}"));
        rows.push(("config", format!("{}{}", report.text, hint.unwrap_or_default())));
    }
    rows.extend(answer.notes.iter().map(|note| ("note", note.to_string())));
    rows.extend(
        answer
            .to_change
            .as_ref()
            .map(|remedy| ("to change", remedy.to_string())),
    );
    Ok(output.table("", rows.into_iter().map(|(title, text)| [title.to_owned(), text]))?)
}

/// Describes a link, and the file and line, or else the setting, that defines it.
fn describe_origin(origin: &LinkOrigin) -> String {
    let target = format!("{} {}", origin.environment, origin.options.join(" "));
    match origin.file.as_ref().zip(origin.line) {
        Some((file, line)) => format!("{} = {}  ({file}:{line})", origin.directory, target.trim()),
        None => format!("{}  (cfgstore.environment)", target.trim()),
    }
}

fn describe_outcome(answer: &Explanation) -> String {
    let environment = answer.environment.as_deref().unwrap_or_default();
    match answer.outcome {
        Outcome::Variables => format!("from {environment}"),
        Outcome::None => "none".into(),
        Outcome::Documents => format!("from {}", answer.documents.as_deref().unwrap_or_default()),
        Outcome::Inherited => "inherited".into(),
        Outcome::Fails => "none, and it fails".into(),
        Outcome::Unknown if environment.is_empty() => "not known yet".into(),
        Outcome::Unknown => format!("from {environment} if PHP can read it"),
    }
}

/// Returns the rows for a question about all variables. Each row lists the names that share a source or a problem.
fn summary_rows(answer: &Explanation) -> Vec<Row<'_>> {
    let files = answer.files.join(" and ");
    let mut rows = Vec::new();
    if answer.outcome == Outcome::None && !files.is_empty() {
        rows.push(("instead", files.clone()));
    }

    for (title, names, rest) in [
        ("stored", &answer.names, ""),
        ("shell", &answer.from_shell, ", where the shell's value wins"),
        ("files", &answer.from_files, &format!(", only in {files}")),
        ("differing", &answer.differing, ""),
        ("missing", &answer.missing, ""),
        ("not compared", &answer.not_compared, ""),
    ] {
        if !names.is_empty() {
            rows.push((title, format!("{}{rest}", join_abbreviated(names.clone()))));
        }
    }
    for IgnoredLines { file, names } in &answer.ignored {
        rows.push((
            "ignored",
            format!("{} in {file}, because the stored value differs", names.join(", ")),
        ));
    }
    rows
}

/// Returns a row for each source of one variable. The first source wins.
fn source_rows<'a>(answer: &Explanation, Variable { name, sources }: &'a Variable) -> Vec<Row<'a>> {
    if sources.is_empty() {
        return vec![(name, "none of the examined sources has it".into())];
    }
    // If the environment could not be read, it is unknown which source wins.
    let has_unread_environment =
        answer.environment.is_some() && answer.names.is_empty() && answer.from_shell.is_empty();
    let is_uncertain = answer.outcome == Outcome::Unknown || has_unread_environment;

    let row = |(index, source): (usize, &ValueSource)| {
        // A value is shown only if it is a plain value from the store. For any other source, such as a file, the row at
        // most says whether it equals the stored value. A source without a value that is the environment itself is a
        // secret.
        let value = match (&source.value, source.equals_stored) {
            (Some(value), _) => format!(": {value}"),
            (None, Some(true)) => ": the stored value".into(),
            (None, Some(false)) => ": not the stored value".into(),
            (None, None) if !is_uncertain && answer.environment.as_ref() == Some(&source.source) => {
                ": a secret".into()
            }
            (None, None) => String::new(),
        };
        let title = if index == 0 { name.as_str() } else { "" };
        let effect = if is_uncertain {
            "may be used"
        } else if index == 0 {
            "used"
        } else {
            "ignored"
        };
        (
            title,
            format!("{}. {}{value} ({effect})", index + 1, source.source),
        )
    };
    sources.iter().enumerate().map(row).collect()
}
