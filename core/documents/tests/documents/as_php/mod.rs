//! Compares the INI and PHP formats with PHP's own parsers: a file gives the same value, or is refused.

use std::io::Write;
use std::process::{Command, Stdio};

use cfgstore_documents::{Format, Number, Value};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::scaled;

mod generated;
mod settings;

const PHP: &str = r#"
ini_set('serialize_precision', -1);
$flags = JSON_PRESERVE_ZERO_FRACTION | JSON_THROW_ON_ERROR;
set_error_handler(fn ($level, $message) => throw new ErrorException($message), E_WARNING);
error_reporting(E_ERROR | E_COMPILE_ERROR);
define('APP', true);
function run(string $text) { return eval(substr($text, strlen('<?php'))); }
foreach (json_decode(stream_get_contents(STDIN), true, 512, JSON_THROW_ON_ERROR) as [$format, $text]) {
    try {
        $value = $format === 'ini' ? parse_ini_string($text, true, INI_SCANNER_TYPED) : run($text);
        $parsed[] = ['value' => json_encode($value, $flags)];
    } catch (Throwable $e) {
        $parsed[] = ['error' => $e->getMessage()];
    }
}
echo json_encode($parsed, $flags);
"#;

/// Parses the files with PHP. Returns each result as JSON.
fn php(files: &[(Format, String)]) -> Vec<Result<String, String>> {
    let mut child = Command::new("php")
        .args(["-n", "-r", PHP])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("install Debian's php-cli");
    let files: Vec<(&str, &str)> = files
        .iter()
        .map(|(format, text)| (format.extension(), &text[..]))
        .collect();
    let mut stdin = child.stdin.take().unwrap();
    stdin
        .write_all(serde_json::to_string(&files).unwrap().as_bytes())
        .unwrap();
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    let parsed: Vec<serde_json::Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    parsed
        .iter()
        .map(|parsed| {
            parsed["value"]
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| parsed["error"].to_string())
        })
        .collect()
}

/// Compares values, allowing for PHP's lack of big integers and of empty objects in INI.
fn agree(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Number(a), Value::Number(b)) => match [a, b].map(|number| number.as_str().parse::<i64>()) {
            [Ok(a), Ok(b)] => a == b,
            [Err(_), Err(_)] => a.as_str().parse().map(f64::to_bits) == b.as_str().parse().map(f64::to_bits),
            _ => a.as_str() == "-0" && b.as_str() == "-0.0",
        },
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| agree(a, b)),
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|((k, a), (l, b))| k == l && agree(a, b))
        }
        (Value::Object(a), Value::Array(b)) => a.is_empty() && b.is_empty(),
        (a, b) => a == b,
    }
}

/// Asserts that PHP gives the same value for each file that is not refused, and returns their number.
fn compare(files: Vec<(Format, String)>) -> usize {
    let read = |file: (Format, String)| Some((file.0.parse(file.1.as_bytes()).ok()?, file));
    let (values, files): (Vec<_>, Vec<_>) = files.into_iter().filter_map(read).unzip();
    let mut differences = Vec::new();
    for ((ours, (format, text)), theirs) in values.iter().zip(&files).zip(php(&files)) {
        // PHP fails on some # comments, and on a comment in place of a value in a last line without its end.
        let has_such_comment = text
            .lines()
            .any(|line| line.trim_start().starts_with(['#', '[']) && line.contains('#'))
            || !text.ends_with('\n') && text.contains(';');
        if *format == Format::Ini && theirs.is_err() && has_such_comment {
            continue;
        }
        if !theirs
            .as_ref()
            .is_ok_and(|json| agree(ours, &Format::Json.parse(json.as_bytes()).unwrap()))
        {
            differences.push(format!(
                "{text:?}\n  ours:   {}\n  theirs: {theirs:?}",
                ours.to_json()
            ));
        }
    }
    differences.sort_by_key(String::len);
    differences.dedup();
    differences.truncate(12);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    files.len()
}

fn scalar() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        "-?(0|[1-9][0-9]{0,20})(\\.[0-9]{1,9})?([eE][+-]?[0-9])?"
            .prop_map(|text| Value::Number(Number::of_json(&text).unwrap())),
        "[a-z0-9 \\\\'\"$;{}#=\\[\\]\n\r\t\u{e9}-]{0,10}".prop_map(Value::String),
        "(E_ALL|PHP_EOL|yes|null|\\$\\{x\\}|\\{\\$x|\\?>|['\"\n\\\\\x00\x01\x1b\x7f\u{85}\u{feff}]){1,4}"
            .prop_map(Value::String),
        "-0|-0\\.0|-?922337203685477580[789]".prop_map(|text| Value::Number(Number::of_json(&text).unwrap())),
    ]
}

#[test]
fn php_agrees_on_printed_files() {
    let name = "[a-z][a-z.]{0,3}|[a-z]{2}|[a-z]{3}|[a-z]{4}|(E_ALL|null|[a5 #'\"\\]$+-]){1,2}";
    let list = prop::collection::vec(scalar(), 1..4).prop_map(Value::Array);
    let map = prop::collection::btree_map(name, scalar(), 1..3)
        .prop_map(|members| Value::Object(members.into_iter().collect()));
    let member = prop_oneof![4 => scalar(), 1 => list, 1 => map];
    let section = prop::collection::btree_map(name, member.clone(), 0..5)
        .prop_map(|members| Value::Object(members.into_iter().collect()));
    let document =
        prop::collection::btree_map(name, prop_oneof![member, section], 0..6).prop_map(|members| {
            let (sections, plain): (Vec<_>, Vec<_>) = members
                .into_iter()
                .partition(|(_, value)| matches!(value, Value::Object(_)));
            Value::Object(plain.into_iter().chain(sections).collect())
        });
    let mut runner = TestRunner::deterministic();
    let mut files = Vec::new();
    for _ in 0..scaled(1000) {
        let value = document.new_tree(&mut runner).unwrap().current();
        for format in [Format::Ini, Format::Php] {
            if let Ok(file) = format.print(&value) {
                assert_eq!(format.parse(file.as_bytes()).as_ref(), Ok(&value), "{file}");
                files.push((format, file));
            }
        }
    }
    let printed = files.len();
    assert!(printed > scaled(1200), "{printed}");
    assert_eq!(compare(files), printed);
}

#[test]
fn php_agrees_on_accepted_files() {
    let ini = [
        "a =",
        "a = b=c",
        "a = 5",
        "a = -5",
        "a = +5",
        "a = 5.5",
        "a = -5.5",
        "a = .5",
        "a = -.5",
        "a = 5.",
        "a = 1e5",
        "a = 99999999999999999999",
        "a = 0x1A",
        "a = yes",
        "a = None",
        "a = NULL",
        "a = \"yes\"",
        "a = 'yes'",
        "a = \"x\\\"y\"",
        "a = \"x\\\\y\"",
        "a = \"x\\ny\"",
        "a = \"a\\$b\"",
        "a = \"a$b\"",
        "a = 'a\"b'",
        "a = \"it's\"",
        "a = x ; c",
        "a = x;c",
        "a = 'x\ny'",
        "a = \"x\ny\"",
        "a = it's",
        "a = a b  c",
        "a = http://x/y?z",
        "a = a&b",
        "a = #x",
        "# x",
        "a",
        "a[] = 1\na[] = 2",
        "a[x]=1\na[y]=2",
        "a[0]=1\na[1]=2",
        "a[5]=1\na[]=2",
        "a[-5]=1\na[]=2",
        "[s]\na=1\n[t.u]\nb=2",
        "a.b = 1",
        "a b = 1",
        "5 = 1",
        "0 = 1",
        "yes = 1",
        "a = \"b\" ; c",
        "a = \"\\\\\"",
        "a = \"x\\z\"",
        "a = user@host",
        "a = 1.2.3",
        "a = 12abc",
        "a = true;x",
        "a = 'x' y",
        "a[b][c] = 1",
        "[ s ]\na = 1",
        "a = \\x",
        "a = 'x\\'",
        "a = 'x\\y'",
        "a = 'x\\\\y'\nb = 'z'",
        "a = -",
        "a = -0",
        "a = 1 2",
        "a = \"\"",
        "a = ''",
        "a = [1]",
        "a = x*y+z,%",
        "a = 0.10",
        "a-b = 1",
        "\u{e4} = \u{fc}",
        "a:b=1",
        "a/b=1",
        "a = \"x\\'y\"",
        "a = 9223372036854775807",
        "a = 9223372036854775808",
        "[5]\na=1",
        "[s]\n0=a\n1=b",
        "[s]\n",
        "a = \"x\\\ny\"",
        "a=?",
        "a=a?b",
        "a = x\r\nb = y\r\n",
        "  a = 1\n",
        "a=a:b,c",
        "a = <x>",
        "a = a\tb",
        "a[]=",
        "a = @x",
        "a = `x`",
        "a = ,",
        "a = 5 ;",
        "a = 12345678901234567890.5",
        "a = 1.12345678901234567890123",
        "a = on;",
        "a[x y] = 1",
        "a[x.y] = 1",
        "a [x] = 1",
        "a[05] = 1\na[] = 2",
    ];
    let php = [
        "['a' => 1, 'b' => [true, null, 1.50]]",
        "array(1, 2, 'x' => 3, 4)",
        "[5 => 'a', 'b']",
        "['5' => 'a', 'b']",
        "['05' => 'a', 'b']",
        "[-0 => 1]",
        "0x1F",
        "0b11",
        "017",
        "0o17",
        "1_000.5",
        ".5",
        "6.",
        "1e3",
        "'a\\'b\\\\c\\n'",
        "\"a\\n\\t\\r\\v\\e\\f\\\\\\$\\\"\\x41\\101\\u{1F600}\\q{x} $5 \\377\\x\"",
        "(object) ['a', 'b']",
        "/* c */ [1, // c\n 2, # c\n]",
        "-9223372036854775807",
        "[[], (object) []]",
        "+5",
        "- 5",
        "--5",
        "TRUE",
        "\"\\07\"",
        "\"\\8\"",
        "\"\\xg\"",
        "1__0",
        "0777777777777777777777",
        "00.5",
        "01.5",
        "08",
        "1E+3",
        "array ()",
        "[[1,],]",
        "['a' . 'b']",
    ];
    let files = ini.map(|text| (Format::Ini, text.to_owned())).into_iter();
    let files = files.chain(php.map(|code| (Format::Php, format!("<?php\nreturn {code};\n"))));
    assert!(compare(files.collect()) > 90);
}

#[test]
fn the_advised_command_prints_the_settings_or_fails() {
    let file = std::env::temp_dir().join(format!("cfgstore-advice-{}.php", std::process::id()));
    for (code, printed) in [
        ("if (PHP_VERSION_ID < 1) exit;\n$c['a'] = 1;", Some(r#"{"a":1}"#)),
        (
            "$p = abs(-1); return ['a' => $p, 'f' => 1.0];",
            Some(r#"{"a":1,"f":1.0}"#),
        ),
        ("$r = abs(-1);\n$v = ['a' => 2];", Some(r#"{"r":1,"v":{"a":2}}"#)),
        ("function f() {\nreturn 2;\n}\n$c = [f()];", Some("[2]")),
        ("defined('APP') or exit('no');\n$c = [abs(-1)];", Some("[1]")),
        ("if (!defined('APP')) { exit; }\nreturn [abs(-1)];", Some("[1]")),
        ("defined('APP') or define('APP', 5);\nreturn [APP];", Some("[5]")),
        ("if (true) define('A', 1);", Some(r#"{"A":1}"#)),
        ("return ['a' => abs(1), 'f' => fn () => 1];", None),
        ("return [chr(255)];", None),
    ] {
        let text = format!("<?php {code}");
        let message = Format::Php.parse(text.as_bytes()).unwrap_err().message;
        let command = message
            .rsplit('`')
            .nth(1)
            .unwrap()
            .replace("FILE", file.to_str().unwrap());
        std::fs::write(&file, text).unwrap();
        let output = Command::new("sh").args(["-c", &command]).output().unwrap();
        std::fs::remove_file(&file).unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            output.status.success().then_some(&*stdout),
            printed,
            "{code}: {stdout}"
        );
        assert_eq!(
            Format::Json.parse(stdout.as_bytes()).is_ok(),
            printed.is_some(),
            "{code}"
        );
    }
}
