//! Warns when the settings of a file, or of a section, have all been removed or commented out.
//!
//! Documents are merged in layers, such as defaults below the settings of production. An author who comments out all
//! lines below `cache:` probably expects the defaults of `cache` to apply again. But the remaining value is `null` in
//! YAML and `[]` in PHP, and both override the lower layer. Only an empty object leaves that layer alone.

use crate::format::Format;
use crate::value::Value;

/// Returns the warning for a file, given its text and the value that was parsed from it.
pub(crate) fn emptied_value_warning(format: Format, text: &str, value: &Value) -> Option<String> {
    EmptiedValue::find(format, text, value).map(EmptiedValue::message)
}

/// The value that remains where settings have been removed.
enum EmptiedValue {
    /// The whole file is `{}`, although no `{}` is written in it.
    ImplicitObject,
    /// The whole PHP file is `[]`.
    PhpFile,
    /// The YAML name on this line has only comments below it.
    YamlSection { line: usize },
    /// The PHP array that begins on this line has only comments in it.
    PhpSection { line: usize },
}

impl EmptiedValue {
    fn find(format: Format, text: &str, value: &Value) -> Option<EmptiedValue> {
        if *value == Value::Object(Vec::new()) {
            let is_written_out = match format {
                Format::Json | Format::Php => true,
                Format::Yaml => text.lines().any(|line| strip_yaml_comment(line).contains('{')),
                Format::Ini | Format::Env | Format::Toml | Format::Properties => false,
            };
            return (!is_written_out).then_some(EmptiedValue::ImplicitObject);
        }

        match format {
            Format::Php if *value == Value::Array(Vec::new()) => Some(EmptiedValue::PhpFile),
            Format::Php => find_comment_only_value(text, strip_php_comment, is_empty_in_php)
                .map(|line| EmptiedValue::PhpSection { line }),
            Format::Yaml => find_comment_only_value(text, strip_yaml_comment, is_empty_in_yaml)
                .map(|line| EmptiedValue::YamlSection { line }),
            // In the other formats, an emptied section is an empty object, which leaves a lower layer alone.
            _ => None,
        }
    }

    fn message(self) -> String {
        let section_warning = |line: usize, result: &str, remedy: &str| {
            format!(
                "line {line}: only comments follow, so the value is {result}, which overrides that of a lower layer; \
                 {remedy} would keep that"
            )
        };
        match self {
            EmptiedValue::ImplicitObject => "it has no settings, so its value is {}".to_owned(),
            EmptiedValue::PhpFile => {
                "it has no settings, so its value is [], which overrides a lower layer and Laravel's file; (object) [] \
                 would keep them"
                    .to_owned()
            }
            EmptiedValue::YamlSection { line } => section_warning(line, "null", "{}"),
            EmptiedValue::PhpSection { line } => section_warning(line, "[]", "(object) []"),
        }
    }
}

/// Returns the number of the first line that begins a value which consists of comments alone.
///
/// `strip_comment` removes the comment from a line. `is_empty` gets two consecutive lines of code, and says whether the
/// first begins a value that has ended before the second.
fn find_comment_only_value(
    text: &str,
    strip_comment: fn(&str) -> &str,
    is_empty: fn(&str, &str) -> bool,
) -> Option<usize> {
    let mut previous_code = "";
    let mut previous_number = 0;
    let mut has_comment_since = false;
    for (line, number) in text.lines().zip(1..) {
        let code = strip_comment(line).trim_end();
        if !code.is_empty() {
            if has_comment_since && is_empty(previous_code, code) {
                return Some(previous_number);
            }
            previous_code = code;
            previous_number = number;
            has_comment_since = false;
        }
        has_comment_since |= code != line.trim_end();
    }

    // The end of the file also ends a value.
    (has_comment_since && is_empty(previous_code, "")).then_some(previous_number)
}

/// Returns a line of YAML without its comment.
fn strip_yaml_comment(line: &str) -> &str {
    let starts_comment = |&at: &usize| at == 0 || line[..at].ends_with([' ', '\t']);
    let comment = line.match_indices('#').map(|(at, _)| at).find(starts_comment);
    // After an odd number of quotes, the # may be inside a string.
    let is_outside_quotes = |&at: &usize| line[..at].matches(['"', '\'']).count().is_multiple_of(2);
    &line[..comment.filter(is_outside_quotes).unwrap_or(line.len())]
}

/// Returns whether the line `code` is a name without a value, and the line `next` is not nested below it.
fn is_empty_in_yaml(code: &str, next: &str) -> bool {
    let indent = |line: &str| line.len() - line.trim_start().len();
    // The items of a list need no indentation: `- a` directly below `hosts:` is still the value of `hosts`.
    let is_item = indent(next) == indent(code) && next.trim_start().starts_with('-') && next != "---";
    code.ends_with(':') && indent(next) <= indent(code) && !is_item
}

/// Returns a line of PHP without its comment. A line that begins with `*` continues a block comment.
fn strip_php_comment(line: &str) -> &str {
    if line.trim_start().starts_with('*') {
        return "";
    }
    let comment_starts = ["//", "/*", "#"].into_iter().filter_map(|start| line.find(start));
    &line[..comment_starts.min().unwrap_or(line.len())]
}

/// Returns whether the line `code` opens an array, and the line `next` closes it. An `(object)` is harmless.
fn is_empty_in_php(code: &str, next: &str) -> bool {
    code.ends_with(['[', '(']) && !code.contains("(object)") && next.trim_start().starts_with([']', ')'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_of_comments_is_named() {
        for (format, text, start) in [
            (Format::Yaml, "---\n# a: {}\n", "it has no"),
            (Format::Yaml, "a: 1\nb:\n\n  # c: 1\n", "line 2"),
            (Format::Yaml, "a:\n  b: # 1\nc: 1", "line 2"),
            (Format::Yaml, "a:\n# b: 1\nc: 1", "line 1"),
            (Format::Php, "<?php return [\n  // 'a' => 1,\n];", "it has no"),
            (Format::Php, "<?php return [];", "it has no"),
            (
                Format::Php,
                "<?php return ['a' => 1,\n'b' => array(\n/* 1 */\n)];",
                "line 2",
            ),
            (Format::Yaml, "{} # none", ""),
            (Format::Yaml, "a:\nb: null\n# c\n", ""),
            (Format::Yaml, "a: # c\n  b: 1\nc:\n# d\n- 1\ne: 'f: # g'", ""),
            (
                Format::Php,
                "<?php return [ // c\n'a' => [\n],\n'b' => (object) [\n# 1\n]];",
                "",
            ),
        ] {
            let value = format.parse(text.as_bytes()).unwrap();
            let said = emptied_value_warning(format, text, &value).unwrap_or_default();
            assert!(
                said.starts_with(start) && said.is_empty() == start.is_empty(),
                "{text}: {said}"
            );
        }
    }
}
