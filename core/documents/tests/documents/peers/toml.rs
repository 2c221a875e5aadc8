//! Compares TOML files with Python's `tomllib`, which reads TOML 1.0.

use std::process::Command;

use cfgstore_documents::{Format, Number, Value};
use proptest::prelude::*;
use proptest::sample::select;

use crate::peers::batch::{self, Reading, generate, pieces};

const PYTHON: &str = r#"
import json, sys, tomllib
for text in json.load(sys.stdin.buffer):
    try:
        print(json.dumps(tomllib.loads(text), allow_nan=False, default=lambda time: time.isoformat()))
    except ValueError as error:
        print("!", ascii(error))
"#;

const TEXT: &[&str] = &[
    "a",
    "é",
    "🙂",
    " ",
    "\t",
    "\n",
    "\\\n",
    "\\n",
    "\\\\",
    "\\\"",
    "\\u00e9",
    "\\U0001F642",
    "\\q",
    "'",
    "\"",
    "#",
    ".",
    "\x7f",
    "\x1b",
];
const SCALARS: &[&str] = &[
    "true",
    "false",
    "0",
    "-0",
    "+7",
    "1_000",
    "0xfF",
    "0o17",
    "0b101",
    "9223372036854775807",
    "123456789012345678901234567890",
    "1.10",
    "-0.0",
    "+1e05",
    "6.0_2E-3",
    "2024-02-29",
    "07:32:00",
    "2024-02-29T07:32:00",
    "2024-02-29T07:32:00.123456-07:00",
];
const NUMBER_PARTS: &[&str] = &[
    "0", "1", "9", "_", ".", "e", "+", "-", "0x", "0b", "0o", "f", "inf", "nan", " ",
];

fn tomllib(files: &[String]) -> Vec<Reading> {
    let mut command = Command::new("/usr/bin/python3");
    let input = serde_json::to_vec(files).unwrap();
    batch::readings(command.args(["-I", "-c", PYTHON]), &input, files.len())
}

/// Python does not keep the digits of a float.
fn rounded(value: Value) -> Value {
    match value {
        Value::Number(number) if number.as_str().contains(['.', 'e', 'E']) => {
            let float: f64 = number.as_str().parse().unwrap();
            Value::Number(Number::of_json(&format!("{float:e}")).unwrap())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(rounded).collect()),
        Value::Object(members) => Value::Object(
            members
                .into_iter()
                .map(|(name, value)| (name, rounded(value)))
                .collect(),
        ),
        other => other,
    }
}

/// There are few names, so that tables are often extended and defined twice.
fn name() -> impl Strategy<Value = String> {
    prop::collection::vec(select(&["a", "a", "b", "c", "\"a\"", " 'b' "][..]), 1..4)
        .prop_map(|parts| parts.join("."))
}

fn written_value() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        4 => select(SCALARS).prop_map(str::to_owned),
        1 => (select(&["'", "\"", "'''", "\"\"\""][..]), pieces(TEXT, 4)).prop_map(|(quote, text)| format!("{quote}{text}{quote}")),
    ];
    leaf.prop_recursive(2, 6, 2, |inner| {
        let pair = (name(), inner.clone()).prop_map(|(name, value)| format!("{name} = {value}"));
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(|items| format!("[{}]", items.join(", # c\n"))),
            prop::collection::vec(pair, 0..3).prop_map(|pairs| format!("{{{}}}", pairs.join(", "))),
        ]
    })
}

#[test]
fn files_are_read_and_refused_as_python_does() {
    let line = prop_oneof![
        2 => (name(), written_value()).prop_map(|(name, value)| format!("{name} = {value}\n")),
        2 => name().prop_map(|name| format!("[{name}] # c\n")),
        1 => name().prop_map(|name| format!("[[{name}]]\r\n")),
    ];
    let mut files = generate(
        prop::collection::vec(line, 0..7).prop_map(|lines| lines.concat()),
        3000,
    );
    files.extend(generate(
        pieces(NUMBER_PARTS, 4).prop_map(|text| format!("a = {text}")),
        1500,
    ));
    files.extend(generate(
        pieces(&["a", "1", "=", "a=", ".", ",", "[", "]", "{", "}", " ", "''"], 7),
        1500,
    ));
    let mut read = 0;
    for (file, theirs) in files.iter().zip(tomllib(&files)) {
        let ours = Format::Toml.parse(file.as_bytes());
        assert!(
            ours.as_ref().err().is_none_or(|error| error.column > 0),
            "{file:?}: {ours:?}"
        );
        read += usize::from(ours.is_ok());
        assert_eq!(ours.ok().map(rounded), theirs.ok().map(rounded), "{file:?}");
    }
    assert!(read > 2000, "{read}");
}

#[test]
fn exports_are_read_back() {
    let text = || prop_oneof!["[a-c]{1,2}", pieces(TEXT, 4), any::<String>()];
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::Bool),
        "(0|-?[1-9][0-9]{0,17})(\\.[0-9]{1,9})?([eE][+-]?[0-9]{1,2})?"
            .prop_map(|text| Value::Number(Number::of_json(&text).unwrap())),
        text().prop_map(Value::String),
    ];
    let object = move |inner| {
        prop::collection::btree_map(text(), inner, 0..4)
            .prop_map(|members| Value::Object(members.into_iter().rev().collect()))
    };
    let value = leaf.prop_recursive(3, 20, 3, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Value::Array),
            object(inner)
        ]
    });
    let values = generate(object(value.boxed()), 400);
    let files: Vec<String> = values
        .iter()
        .map(|value| Format::Toml.print(value).unwrap())
        .collect();
    for ((value, file), theirs) in values.into_iter().zip(&files).zip(tomllib(&files)) {
        assert_eq!(Format::Toml.parse(file.as_bytes()).as_ref(), Ok(&value), "{file}");
        assert_eq!(theirs.map(rounded), Ok(rounded(value)), "{file}");
    }
}
