//! YAML against Symfony Yaml and PyYAML, and JSON against PHP's `json_decode`.

use std::process::Command;

use cfgstore_documents::{Format, Number, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::peers::batch::{self, Reading};
use crate::scaled;

fn symfony(files: &[String]) -> Vec<Reading> {
    let body = r#"require_once "Symfony/Component/Yaml/autoload.php";
        return Symfony\Component\Yaml\Yaml::parse($text);"#;
    batch::php(body, files)
}

fn pyyaml(files: &[String]) -> Vec<Reading> {
    let program = "import json, sys, yaml
for text in json.load(sys.stdin.buffer):
    try:
        print(json.dumps(yaml.safe_load(text)))
    except Exception as error:
        print('!' + ascii(error))";
    let input = serde_json::to_vec(files).unwrap();
    batch::readings(
        Command::new("/usr/bin/python3").args(["-c", program]),
        &input,
        files.len(),
    )
}

/// Compares as PHP can: numbers by their value, and a list as an object with the names 0, 1, 2…
fn is_alike(ours: &Value, theirs: &Value) -> bool {
    fn members(value: &Value) -> Option<Vec<(String, &Value)>> {
        match value {
            Value::Array(items) => Some(
                items
                    .iter()
                    .enumerate()
                    .map(|(i, item)| (i.to_string(), item))
                    .collect(),
            ),
            Value::Object(members) => Some(
                members
                    .iter()
                    .map(|(name, value)| (name.clone(), value))
                    .collect(),
            ),
            _ => None,
        }
    }
    if let (Value::Number(a), Value::Number(b)) = (ours, theirs) {
        return match (a.as_str().parse::<i64>(), b.as_str().parse::<i64>()) {
            (Ok(a), Ok(b)) => a == b,
            _ => a.as_str().parse::<f64>() == b.as_str().parse::<f64>(),
        };
    }
    match (members(ours), members(theirs)) {
        (Some(a), Some(b)) => {
            a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| a.0 == b.0 && is_alike(a.1, b.1))
        }
        _ => ours == theirs,
    }
}

fn assert_none(wrong: &[String]) {
    assert!(
        wrong.is_empty(),
        "{} files, such as:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(15)].join("\n")
    );
}

/// Asserts that no file is read differently, and that a file which Symfony reads is refused only with a remedy.
/// Returns how many files both have read.
fn compare_with_symfony(files: &[String]) -> usize {
    let mut alike = 0;
    let mut wrong = Vec::new();
    for (file, theirs) in files.iter().zip(symfony(files)) {
        match (Format::Yaml.parse(file.as_bytes()), theirs) {
            (Ok(ours), Ok(theirs)) if is_alike(&ours, &theirs) => alike += 1,
            (Ok(ours), Ok(theirs)) => {
                wrong.push(format!("{file:?}: {} and {}", ours.to_json(), theirs.to_json()))
            }
            (Err(error), Ok(_)) if !error.message.contains("quote") => {
                wrong.push(format!("{file:?}: {error}"))
            }
            _ => {}
        }
    }
    assert_none(&wrong);
    alike
}

#[test]
fn scalars_are_read_as_in_symfony_or_refused() {
    let scalar = prop_oneof![
        3 => "[+-]?[0-9_]{1,4}(\\.[0-9_]{0,3})?([eE][+-]?[0-9_]{1,2})?",
        2 => "[+-]?0[xXoOb][0-9a-fA-F_]{0,3}",
        2 => "[+.0-9][-+._0-9exo]{0,4}",
        1 => "(?i-u)(true|false|null|yes|no|on|off|[+-]?\\.?(inf|nan))",
        1 => "[1-9][0-9]{0,2}(_[0-9]{3}){1,7}",
        1 => "[0-9]{1,2}([:,. ][0-9]{2}){1,2}",
    ];
    let place = select(vec![
        "a: @",
        "a: @ # b",
        "- @",
        "a: [@]",
        "a: {b: @}",
        "@: a",
        "- @: a",
        "{@: a}",
        "a: !!float @",
        "a: !!str @",
    ]);
    // The unit tests have the scalars for which YAML 1.2 decides: negative zero, dates and longer integers.
    let files = (scalar, place)
        .prop_filter("a negative zero", |(scalar, _)| scalar != "-0")
        .prop_filter("a name that Symfony splits wrongly", |(scalar, place)| {
            !place.starts_with('{') || !scalar.contains([' ', ','])
        })
        .prop_map(|(scalar, place)| place.replace('@', &scalar));
    let alike = compare_with_symfony(&batch::generate(files, scaled(6000)));
    assert!(alike > scaled(4000), "{alike}");
}

/// What follows the colon of a name, in lines. `*a` and `*b` are mappings.
fn after_colon() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        "[a-z]{1,6}( [a-zé]{1,4})?",
        "-?[1-9][0-9]{0,3}(_000)?(\\.[0-9]{1,2})?",
        "'([a-z :#\",]|''){0,6}'",
        "\"([a-z :#',]|\\\\[nt\"\\\\]|\\\\u00e9){0,6}\"",
        "true|false|null|~|yes|Off|\\*a|\\*b|\\[\\]|\\{\\}|http://h:80/a#b",
    ]
    .boxed();
    let leaf = prop_oneof![
        6 => ("[ \t]{1,2}", scalar.clone(), "( # note)?").prop_map(|(gap, value, note)| gap + &value + &note),
        1 => Just(String::new()),
        1 => vec(scalar.clone(), 1..4).prop_map(|items| format!(" [{}]", items.join(", "))),
        1 => vec(scalar.clone(), 1..4).prop_map(|items| format!(" [\n  {},\n  ]", items.join(",\n  "))),
        1 => ("(<<: \\*a, |<<: \\[\\*b, \\*a\\], )?[p-s]", scalar).prop_map(|(name, value)| format!(" {{{name}: {value}}}")),
        1 => " [|>]-?(\n  [a-z][a-z :#]{0,6}[a-z]){1,3}",
    ];
    leaf.prop_recursive(3, 20, 4, |inner| {
        prop_oneof![
            3 => mapping(inner.clone()).prop_map(|lines| format!("\n{lines}").replace('\n', "\n  ")),
            1 => vec(inner, 1..4).prop_map(|items| {
                items.iter().map(|item| format!("\n-{item}").replace('\n', "\n  ")).collect::<String>()
            }),
        ]
    })
}

fn mapping(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let names = Just(vec!["p", "q", "r", "s", "'t u'", "404", "<<"]).prop_shuffle();
    let merge = select(vec![
        " *a",
        " *b",
        " [*a, *b]",
        " [*b, {p: 7}]",
        " {s: 8, q: 9}",
        "\n  - *b\n  - *a",
        "\n  r: 6",
    ]);
    (names, vec((value, merge), 1..5)).prop_map(|(names, values)| {
        let line = |(name, (value, merge)): (&&str, &(String, &str))| match *name {
            "<<" => format!("<<:{merge}"),
            _ => format!("{name}:{value}"),
        };
        names.iter().zip(&values).map(line).collect::<Vec<_>>().join("\n")
    })
}

#[test]
fn ordinary_files_are_read_as_in_symfony() {
    // With other combinations, Symfony miscounts lines and may drop the last line end of a block scalar.
    let frame = select(vec![("", ""), ("", "\n\n"), ("# note\n", "\n"), ("---\n", "\n")]);
    let files = (frame, mapping(after_colon())).prop_map(|((head, end), body)| {
        format!("{head}a: &a {{p: 1, q: ~}}\nb: &b\n  r: [3]\n  <<: *a\n  q: 4\n\n{body}{end}")
    });
    let files = batch::generate(files, scaled(1000));
    for file in &files {
        Format::Yaml.parse(file.as_bytes()).expect(file);
    }
    let alike = compare_with_symfony(&files);
    assert!(alike > scaled(900), "{alike}");
}

fn value() -> impl Strategy<Value = Value> {
    let text = prop_oneof![
        "[a-z_/][a-z0-9_./@-]{0,5}",
        "[ -~]{0,8}",
        "[\\x00-\\x1f\\x7f-\\xa0\u{2028}\u{2029}\u{202e}\u{feff}\u{ffff}é🙂]{1,3}",
        "[-\\\\'\": #a\n]{1,6}",
        "yes|No|ON|y|~|nULL|1:30|1e3|1_0|010|0x1F|\\.inf|2024-01-01|=|<<|---|404|0|!!str a|[*&]a",
    ]
    .boxed();
    let number = "-?(0|[1-9][0-9]{0,19})(\\.[0-9]{1,3})?([eE][+-]?[0-9]{1,2})?";
    let leaf = prop_oneof![
        1 => select(vec![Value::Null, Value::Bool(true), Value::Bool(false)]),
        2 => number.prop_map(|text| Value::Number(Number::of_json(&text).unwrap())),
        4 => text.clone().prop_map(Value::String),
    ];
    leaf.prop_recursive(4, 20, 4, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::Array),
            prop::collection::btree_map(text.clone(), inner, 0..4)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

#[test]
fn printed_yaml_reads_back_in_symfony_and_pyyaml() {
    let mut values = batch::generate(value(), scaled(1500));
    values.extend([1024, 1025].map(|length| Value::Object(vec![("n".repeat(length), Value::Null)])));
    let printed = values
        .into_iter()
        .filter_map(|value| match Format::Yaml.print(&value) {
            Ok(file) => Some((value, file)),
            Err(error) => {
                assert!(error.message.ends_with("use JSON"), "{error}");
                None
            }
        });
    let (values, files): (Vec<_>, Vec<_>) = printed.unzip();
    assert!(files.len() > scaled(1350), "{}", files.len());
    let mut wrong = Vec::new();
    for (reader, readings) in [("Symfony", symfony(&files)), ("PyYAML", pyyaml(&files))] {
        for ((value, file), theirs) in values.iter().zip(&files).zip(readings) {
            assert_eq!(Format::Yaml.parse(file.as_bytes()).as_ref(), Ok(value), "{file}");
            if !theirs.as_ref().is_ok_and(|theirs| is_alike(value, theirs)) {
                wrong.push(format!(
                    "{reader}: {file:?}: {:?}",
                    theirs.map(|value| value.to_json())
                ));
            }
        }
    }
    assert_none(&wrong);
}

#[test]
fn json_is_read_as_by_json_decode() {
    let slip = "|[\\[\\]{},:\"'\\\\ \t\n\u{a0}0.eE+-]|//|True|NaN|\\\\ud83d|\\\\ud83d\\\\ude00|\\\\u00";
    let files = (
        value(),
        any::<bool>(),
        any::<prop::sample::Index>(),
        0..2_usize,
        slip,
    )
        .prop_map(|(value, is_damaged, at, removed, slip)| {
            let mut file: Vec<char> = Format::Json.print(&value).unwrap().chars().collect();
            if is_damaged {
                let at = at.index(file.len());
                file.splice(at..at + removed, slip.chars());
            }
            String::from_iter(file)
        });
    let files = batch::generate(files, scaled(3000));
    let readings = batch::php(
        "return json_decode($text, true, 513, JSON_THROW_ON_ERROR);",
        &files,
    );
    let mut alike = 0;
    let mut refused = 0;
    for (file, theirs) in files.iter().zip(readings) {
        match (Format::Json.parse(file.as_bytes()), theirs) {
            (Ok(ours), Ok(theirs)) if is_alike(&ours, &theirs) => alike += 1,
            (Err(error), Err(_)) if error.column > 0 || file.trim().is_empty() => refused += 1,
            (Err(error), Ok(_)) if error.message.contains("twice") => {}
            (ours, theirs) => panic!("{file:?}: {ours:?} and {theirs:?}"),
        }
    }
    assert!(
        alike > scaled(1500) && refused > scaled(500),
        "{alike} and {refused}"
    );
}
