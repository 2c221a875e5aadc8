//! INI files, as PHP's `parse_ini_file($file, true, INI_SCANNER_TYPED)` reads them.
//!
//! Where PHP would silently drop or change what was written, or where its versions disagree, the file is refused.
//!
//! The refused forms are `${NAME}`, repeated names and sections, a name without `=`, a `#` line with `=` (which PHP
//! reads as a setting), `#` after a quoted value, curly quotes or no-break spaces around a value, and numbers that PHP
//! rewrites, such as `0660`. Other `#` lines are comments.
//!
//! For example, the three lines `[db]`, `port = 5432` and `hosts[] = a` give `{"db": {"port": 5432, "hosts": ["a"]}}`.

mod print;
#[cfg(test)]
mod tests;
mod value;

use cfgstore_common::is_unprintable;

pub(crate) use self::print::print;
use crate::error::ParseError;
use crate::php::array::{Array, duplicate_key_message};
use crate::scanner::{Scanner, is_blank, shortened};
use crate::value::{Value, as_index};
use crate::wording::ini::IniError;

/// The value of a name in a section, or at the top of the file.
enum Member {
    Value(Value),
    /// The lines `name[] = …` and `name[index] = …`.
    Items(Box<Array<Value>>),
}

pub(crate) fn parse(text: &str) -> Result<Value, ParseError> {
    let scanner = &mut Scanner::new(text);
    // The settings before the first section are members of the document, beside the sections.
    let mut top = parse_section_body(scanner)?;
    while scanner.eat("[") {
        let start = scanner.offset();
        let is_index = false;
        let name = value::parse_bracketed(scanner, is_index)?;
        if top.get(&name).is_some() {
            return Err(scanner.error_at(start, duplicate_key_message(&name)));
        }
        let section = into_value(parse_section_body(scanner)?);
        top.entry(name, || Member::Value(section));
    }
    Ok(into_value(top))
}

/// Some applications keep INI in a `.php` file, whose first line only keeps a web server from showing it, such as
/// `; <?php exit; ?>`. This returns the INI of such a file, and `None` for ordinary PHP.
pub(crate) fn strip_php_exit_guard(text: &str) -> Option<&str> {
    let (first_line, rest) = text.split_at(text.find('\n')?);
    let code = first_line.strip_prefix("<?php").unwrap_or_default().trim();
    let only_exits = (code.starts_with("exit") || code.starts_with("die")) && code.ends_with("?>");
    if only_exits && rest.contains('=') {
        return Some(rest);
    }

    // A guard after a semicolon is a comment in INI, so it can stay.
    text.trim_start().starts_with(';').then_some(text)
}

fn into_value(members: Array<Member>) -> Value {
    // An empty section is an object, although PHP's empty array would be a list.
    let is_empty = members.items().is_empty();
    members.into_value(is_empty, |member| match member {
        Member::Value(value) => value,
        Member::Items(items) => {
            let is_object = false;
            items.into_value(is_object, |item| item)
        }
    })
}

/// Parses the lines up to the next section.
fn parse_section_body(scanner: &mut Scanner) -> Result<Array<Member>, ParseError> {
    let mut members = Array::default();
    loop {
        scanner.take_while(|c| is_blank(c) || c == '\n');
        let start = scanner.offset();
        match scanner.peek() {
            None | Some('[') => return Ok(members),
            Some(comment_char @ (';' | '#')) => {
                // Only `;` begins a comment for PHP. It reads `# text` as a name without a value, which it drops, so
                // that line is harmless. But `# a = 1` would be a setting, and a tab before `[` would begin a section.
                let line = scanner
                    .take_while(|c| c != '\n')
                    .split(';')
                    .next()
                    .unwrap_or_default();
                if comment_char == '#' && (line.contains('=') || line.contains("\t[")) {
                    return Err(scanner.error_at(start, IniError::HashLineIsNoComment));
                }
            }
            Some(_) => parse_setting(scanner, &mut members)?,
        }
    }
}

/// Parses one line `name = value` or `name[index] = value`, and adds it to `members`.
fn parse_setting(scanner: &mut Scanner, members: &mut Array<Member>) -> Result<(), ParseError> {
    let start = scanner.offset();
    let name = scanner.take_while(is_name_character).trim_end_matches(' ');
    let index = if scanner.eat("[") {
        let is_index = true;
        Some(value::parse_bracketed(scanner, is_index)?)
    } else {
        None
    };
    scanner.take_while(is_blank);
    if name.is_empty() || !scanner.eat("=") {
        return Err(scanner.error(match scanner.peek() {
            None | Some('\n' | ';') => IniError::MissingEquals,
            Some('[') => IniError::SecondIndex,
            _ => IniError::InvalidNameCharacter,
        }));
    }
    if let Some(reason) = why_php_misreads_name(name, index.is_some()) {
        return Err(scanner.error_at(start, format!("the name {:?} {reason}", shortened(name))));
    }

    let value = value::parse_value(scanner)?;
    let Some(index) = index else {
        if members.get(name).is_some() {
            let message = format!(
                "{}, or write {}[] for a list",
                duplicate_key_message(name),
                shortened(name)
            );
            return Err(scanner.error_at(start, message));
        }
        members.entry(name.to_owned(), || Member::Value(value));
        return Ok(());
    };

    // With brackets, the value is an item of an array. Empty brackets append it.
    let Member::Items(items) = members.entry(name.to_owned(), || Member::Items(Box::default())) else {
        return Err(scanner.error_at(start, duplicate_key_message(name)));
    };
    let index = match &index[..] {
        "" => items.next_key().map_err(|error| scanner.error_at(start, error))?,
        _ if items.get(&index).is_some() => {
            return Err(scanner.error_at(start, duplicate_key_message(&format!("{name}[{index}]"))));
        }
        _ => index,
    };
    items.entry(index, || value);
    Ok(())
}

/// Returns whether a name may have this character. PHP also allows invisible ones, but nobody means to write them.
fn is_name_character(c: char) -> bool {
    c == ' ' || !("=;&|^$~(){}!\"[\u{feff}\u{200b}".contains(c) || c.is_whitespace() || is_unprintable(c))
}

/// Returns why PHP does not read a name as it is written.
fn why_php_misreads_name(name: &str, has_index: bool) -> Option<&'static str> {
    if has_index {
        // PHP converts a name such as `+1` to an integer, whose digits differ from those written.
        let changes = name.parse::<i64>().is_ok() && !name.starts_with('0') && as_index(name).is_none();
        changes.then_some("would become a number in PHP; rename it")
    } else {
        value::parse_keyword(name).map(|_| "is a reserved word in PHP's INI files; rename it")
    }
}
