//! Finds what remains when settings are removed or commented out, and has a value that its author may not expect.

use crate::format::Format;
use crate::value::Value;

pub(crate) fn warning(format: Format, text: &str, value: &Value) -> Option<String> {
    if *value == Value::Object(Vec::new()) {
        let is_written_out = match format {
            Format::Json | Format::Php => true,
            Format::Yaml => text.lines().any(|line| yaml_code(line).contains('{')),
            Format::Ini | Format::Env | Format::Toml | Format::Properties => false,
        };
        return (!is_written_out).then(|| "it has no settings, so its value is {}".to_owned());
    }
    if format == Format::Php && *value == Value::Array(Vec::new()) {
        return Some(
            "it has no settings, so its value is [], which overrides a lower layer and Laravel's file; (object) [] would \
             keep them"
                .to_owned(),
        );
    }
    // The other formats have an empty object there, which leaves the value of a lower layer alone.
    let (line, result) = match format {
        Format::Yaml => (only_comments(text, yaml_code, is_empty_in_yaml)?, "null"),
        Format::Php => (only_comments(text, php_code, is_empty_in_php)?, "[]"),
        _ => return None,
    };
    let remedy = if format == Format::Php {
        "(object) []"
    } else {
        "{}"
    };
    Some(format!(
        "line {line}: only comments follow, so the value is {result}, which overrides that of a lower layer; {remedy} \
         would keep that"
    ))
}

/// Returns the first line that begins a value of comments alone. `is_empty` gets its code, and that of the next line.
fn only_comments(text: &str, code_of: fn(&str) -> &str, is_empty: fn(&str, &str) -> bool) -> Option<usize> {
    let (mut last, mut has_comment) = (("", 0), false);
    for (line, number) in text.lines().zip(1..) {
        let code = code_of(line).trim_end();
        if !code.is_empty() {
            if has_comment && is_empty(last.0, code) {
                return Some(last.1);
            }
            (last, has_comment) = ((code, number), false);
        }
        has_comment |= code != line.trim_end();
    }
    (has_comment && is_empty(last.0, "")).then_some(last.1)
}

fn yaml_code(line: &str) -> &str {
    let is_start = |&at: &usize| at == 0 || line[..at].ends_with([' ', '\t']);
    let comment = line.match_indices('#').map(|(at, _)| at).find(is_start);
    // A quote before it may have begun a string.
    let is_outside = |&at: &usize| line[..at].matches(['"', '\'']).count().is_multiple_of(2);
    &line[..comment.filter(is_outside).unwrap_or(line.len())]
}

fn is_empty_in_yaml(code: &str, next: &str) -> bool {
    let indent = |line: &str| line.len() - line.trim_start().len();
    // A list may be as far left as its name.
    let is_item = indent(next) == indent(code) && next.trim_start().starts_with('-') && next != "---";
    code.ends_with(':') && indent(next) <= indent(code) && !is_item
}

fn php_code(line: &str) -> &str {
    let starts = ["//", "/*", "#"].into_iter().filter_map(|start| line.find(start));
    match line.trim_start().starts_with('*') {
        true => "",
        false => &line[..starts.min().unwrap_or(line.len())],
    }
}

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
            let said = warning(format, text, &value).unwrap_or_default();
            assert!(
                said.starts_with(start) && said.is_empty() == start.is_empty(),
                "{text}: {said}"
            );
        }
    }
}
