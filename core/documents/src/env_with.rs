//! Puts assignments into a `.env` file, and leaves everything else as it was saved.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_common::text::Encoding;

use crate::env::{env_entries, placed_entries};
use crate::env_entry::{Dialect, Entry, Piece};
use crate::env_without::{LINE_ENDS, encoded, saved_lines, without_marks};
use crate::error::ParseError;
use crate::format::decoded;

const EXPORT: &str = "export ";

/// Returns the file with these lines from [`env_line`](crate::env_line), each with its name. A line takes the place of
/// the first assignment to its name, and the other ones go. Lines for new names follow at the end, in their order.
/// But if another assignment refers to one before that, all lines that are still to come precede it.
/// The comments that are `outdated` go too.
///
/// Fails if the other assignments would then be read differently.
pub fn env_with(
    bytes: &[u8],
    dialect: Dialect,
    assignments: &[(String, String)],
    is_outdated: impl Fn(&str) -> bool,
) -> Result<Vec<u8>, ParseError> {
    let (text, encoding) = (decoded(bytes)?, Encoding::of(bytes));
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let placed = placed_entries(bytes, dialect)?;
    let mut name_by_line = BTreeMap::new();
    for assignment in &placed {
        name_by_line.extend(
            assignment
                .lines
                .clone()
                .map(|number| (number, &assignment.entry.name)),
        );
    }

    let entry_by_first_line = BTreeMap::from_iter(
        placed
            .iter()
            .map(|assignment| (*assignment.lines.start(), &assignment.entry)),
    );

    let body = without_marks(bytes, encoding);
    let ends = LINE_ENDS.map(|end| encoded(end, encoding));
    let saved = saved_lines(body, &ends, encoding);
    let usual_end = ends
        .iter()
        .find(|end| saved.first().is_some_and(|line| line.ends_with(end)));
    let usual_end = usual_end.cloned().unwrap_or_else(|| encoded("\n", encoding));

    // A shell may read a file whose lines begin with this word.
    let is_exported = |number: usize| lines.get(number - 1).is_some_and(|line| line.starts_with(EXPORT));
    let in_style = |line: &str, needs_export: bool| {
        let prefix = if needs_export && !line.starts_with(EXPORT) {
            EXPORT
        } else {
            ""
        };
        let line = line.strip_suffix('\n').unwrap_or(line);
        [encoded(&format!("{prefix}{line}"), encoding), usual_end.clone()].concat()
    };

    let new_lines = BTreeMap::from_iter(assignments.iter().map(|(name, line)| (name, line)));
    let are_all_exported = !placed.is_empty()
        && placed
            .iter()
            .all(|assignment| is_exported(*assignment.lines.start()));
    let mut written = BTreeSet::new();
    let mut file = bytes[..bytes.len() - body.len()].to_vec();
    for ((line, saved), number) in lines.iter().zip(&saved).zip(1..) {
        let is_missing = |target: &String| new_lines.contains_key(target) && !written.contains(target);
        if let Some(entry) = entry_by_first_line.get(&number)
            && !new_lines.contains_key(&entry.name)
            && targets_of(entry).any(is_missing)
        {
            for (name, line) in assignments {
                if written.insert(name) {
                    file.extend(in_style(line, are_all_exported));
                }
            }
        }

        match name_by_line.get(&number) {
            Some(name) if new_lines.contains_key(name) => {
                if written.insert(*name) {
                    file.extend(in_style(new_lines[name], is_exported(number)));
                }
            }
            None if line.starts_with('#') && is_outdated(line) => {}
            _ => file.extend(*saved),
        }
    }

    for (_, line) in assignments.iter().filter(|(name, _)| !written.contains(name)) {
        let has_open_line =
            file.len() > bytes.len() - body.len() && !ends.iter().any(|end| file.ends_with(end));
        if has_open_line {
            file.extend(&usual_end);
        }
        file.extend(in_style(line, are_all_exported));
    }

    let is_other = |entry: &&Entry| !new_lines.contains_key(&entry.name);
    let others_before = Vec::from_iter(placed.iter().map(|assignment| &assignment.entry).filter(is_other));
    let is_as_meant = |after: Vec<Entry>| {
        after.len() == others_before.len() + new_lines.len()
            && after.iter().filter(is_other).eq(others_before)
    };
    if env_entries(&file, dialect).is_ok_and(is_as_meant) {
        return Ok(file);
    }
    Err(ParseError::new(
        0,
        "the other lines would not be read as before; edit the file by hand",
    ))
}

fn targets_of(entry: &Entry) -> impl Iterator<Item = &String> {
    entry.pieces.iter().flatten().filter_map(|piece| match piece {
        Piece::Reference(name, _) => Some(name),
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
