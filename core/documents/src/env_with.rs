//! Puts assignments into a `.env` file that somebody else has written. Its other lines, its encoding and its line ends
//! stay as they were saved.

use std::collections::{BTreeMap, BTreeSet};

use crate::env::{env_entries, placed_entries};
use crate::env_entry::{AssignmentWithLines, Dialect, EnvAssignment, ValuePiece};
use crate::env_without::RawEnvFile;
use crate::error::ParseError;
use crate::format::decoded;

const EXPORT: &str = "export ";

/// Returns the file with new assignments. Each item of `assignments` is a name and its line from
/// [`env_line`](crate::env_line).
///
/// A new line takes the place of the first assignment to its name, and any further ones are removed. Lines for new
/// names follow at the end, in their order. But if an assignment that stays refers to a name that is not written yet,
/// all remaining new lines are put before it. Comments for which `is_outdated` holds are removed.
///
/// For example, a new `HOST=db` goes above an existing `URL=${HOST}/app`, which could not see it at the end.
///
/// Fails if the other assignments would then be read differently.
pub fn env_with(
    bytes: &[u8],
    dialect: Dialect,
    assignments: &[(String, String)],
    is_outdated: impl Fn(&str) -> bool,
) -> Result<Vec<u8>, ParseError> {
    let text = decoded(bytes)?;
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let old_assignments = placed_entries(bytes, dialect)?;
    let mut assignment_by_line = BTreeMap::new();
    for assignment in &old_assignments {
        assignment_by_line.extend(assignment.lines.clone().map(|number| (number, assignment)));
    }
    let new_lines = BTreeMap::from_iter(assignments.iter().map(|(name, line)| (name, line)));

    // If the lines begin with `export`, a shell may read the file, so the new lines need that word too.
    let is_exported = |number: usize| lines.get(number - 1).is_some_and(|line| line.starts_with(EXPORT));
    let are_all_exported = !old_assignments.is_empty()
        && old_assignments
            .iter()
            .all(|assignment| is_exported(*assignment.lines.start()));

    // Copy the file line by line, and replace the assignments that have a new line.
    let raw_file = RawEnvFile::new(bytes);
    let mut file = raw_file.byte_order_marks.to_vec();
    // These are the names whose new lines are in `file` already.
    let mut written_names = BTreeSet::new();
    for ((line, raw_line), number) in lines.iter().zip(&raw_file.lines).zip(1..) {
        let Some(assignment) = assignment_by_line.get(&number) else {
            if !(line.starts_with('#') && is_outdated(line)) {
                file.extend(*raw_line);
            }
            continue;
        };

        let name = &assignment.entry.name;
        if let Some(new_line) = new_lines.get(name) {
            if written_names.insert(name) {
                file.extend(encode_in_file_style(&raw_file, new_line, is_exported(number)));
            }
            continue;
        }

        // This assignment stays. If it refers to a variable whose new line is not written yet, that must come first.
        let is_unwritten =
            |target: &String| new_lines.contains_key(target) && !written_names.contains(target);
        if number == *assignment.lines.start() && referenced_names(&assignment.entry).any(is_unwritten) {
            for (new_name, new_line) in assignments {
                if written_names.insert(new_name) {
                    file.extend(encode_in_file_style(&raw_file, new_line, are_all_exported));
                }
            }
        }
        file.extend(*raw_line);
    }

    // Append the lines that have found no place yet.
    for (_, new_line) in assignments
        .iter()
        .filter(|(name, _)| !written_names.contains(name))
    {
        let lacks_last_line_end =
            file.len() > raw_file.byte_order_marks.len() && !raw_file.ends_with_line_end(&file);
        if lacks_last_line_end {
            file.extend(&raw_file.default_line_end);
        }
        file.extend(encode_in_file_style(&raw_file, new_line, are_all_exported));
    }

    if parses_as_intended(&file, dialect, &old_assignments, &new_lines) {
        return Ok(file);
    }
    Err(ParseError::new(
        0,
        "the other lines would not be read as before; edit the file by hand",
    ))
}

/// Returns a new line in the encoding of a file, and with its kind of line end.
fn encode_in_file_style(raw_file: &RawEnvFile, line: &str, needs_export: bool) -> Vec<u8> {
    let prefix = if needs_export && !line.starts_with(EXPORT) {
        EXPORT
    } else {
        ""
    };
    let line = line.strip_suffix('\n').unwrap_or(line);
    raw_file.encode_line(&format!("{prefix}{line}"))
}

/// Returns whether the new file has one assignment for each new line, and all other assignments as they were.
fn parses_as_intended(
    file: &[u8],
    dialect: Dialect,
    old_assignments: &[AssignmentWithLines],
    new_lines: &BTreeMap<&String, &String>,
) -> bool {
    let Ok(entries) = env_entries(file, dialect) else {
        return false;
    };
    let is_other = |entry: &&EnvAssignment| !new_lines.contains_key(&entry.name);
    let old_entries = old_assignments.iter().map(|assignment| &assignment.entry);
    let others_before = Vec::from_iter(old_entries.filter(is_other));
    entries.len() == others_before.len() + new_lines.len()
        && entries.iter().filter(is_other).eq(others_before)
}

/// Returns the names to which a value refers.
fn referenced_names(entry: &EnvAssignment) -> impl Iterator<Item = &String> {
    entry.pieces.iter().flatten().filter_map(|piece| match piece {
        ValuePiece::Reference(name, _) => Some(name),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_new_a_and_z(text: &str) -> String {
        let assignments = [("Z", "Z=26\n"), ("A", "A=new\n")].map(|(name, line)| (name.into(), line.into()));
        let file = env_with(text.as_bytes(), Dialect::Phpdotenv, &assignments, |line| {
            line == "# gone"
        });
        String::from_utf8(file.unwrap()).unwrap()
    }

    #[test]
    fn a_line_takes_the_place_of_all_earlier_ones() {
        let before = "# gone\n# stays\nA=\"old\nvalue\"\nB=\"x\n# gone\n\"\nA=older";
        assert_eq!(
            with_new_a_and_z(before),
            "# stays\nA=new\nB=\"x\n# gone\n\"\nZ=26\n"
        );
    }

    #[test]
    fn a_line_precedes_one_that_refers_to_it() {
        assert_eq!(
            with_new_a_and_z("B=1\nC=${A}\nA=old\n"),
            "B=1\nZ=26\nA=new\nC=${A}\n"
        );
        assert_eq!(with_new_a_and_z("A=old\nC=${A}\n"), "A=new\nC=${A}\nZ=26\n");
    }

    #[test]
    fn new_lines_follow_the_style_of_the_file() {
        assert_eq!(with_new_a_and_z(""), "Z=26\nA=new\n");
        assert_eq!(with_new_a_and_z("\u{feff}"), "\u{feff}Z=26\nA=new\n");
        assert_eq!(
            with_new_a_and_z("\u{feff}export A=1\r\nexport B=2"),
            "\u{feff}export A=new\r\nexport B=2\r\nexport Z=26\r\n"
        );
    }
}
