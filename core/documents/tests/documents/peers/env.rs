//! Compares `.env` files with phpdotenv, Symfony Dotenv and `sh`.

use std::process::Command;

use cfgstore_documents::{Format, Value};
use proptest::prelude::*;
use proptest::sample::select;

use crate::peers::batch::{self, Reading, generate, pieces};
use crate::scaled;

const PHPDOTENV: &str = "require_once 'Dotenv/autoload.php'; return (object) Dotenv\\Dotenv::parse($text);";

/// Without its autoloader, Symfony does not find the component with which it would run a `$(command)`.
/// It warns without end about a file that ends with `$(`, so a warning counts as a refusal.
const SYMFONY: &str = r"
    set_error_handler(fn ($level, $message) => throw new ErrorException($message), E_WARNING);
    foreach (['Exception/ExceptionInterface', 'Exception/FormatException', 'Exception/FormatExceptionContext', 'Dotenv'] as $file) {
        require_once 'Symfony/Component/Dotenv/' . $file . '.php';
    }
    return (object) (new Symfony\Component\Dotenv\Dotenv())->parse($text);";

const ODD: &[&str] = &[
    "a", "n", "r", "t", "A", "_", "1", "é", "Ł", " ", " ", "\t", "\n", "#", " #", "=", "'", "\"", "\\", "\\",
    "\\\\", "\\\"", "\\n", "\\$", "$", "${A}", "${A}", "${B}", "${", "{", "}", "(", ")", "(a)", ":-", "`",
    "=\"", "\u{a0}",
];
const ORDINARY: &[&str] = &[
    "shop", "42", "/", ":", "@", ".", "-", "_", "=", "?", "&", "%", "+", ",", "é", "!", "*", "${A}",
];

fn php_readers(files: &[String]) -> impl Iterator<Item = [Reading; 2]> {
    let both = batch::php(PHPDOTENV, files)
        .into_iter()
        .zip(batch::php(SYMFONY, files));
    both.map(<[Reading; 2]>::from)
}

/// Returns how many files we read, and how many we refuse although both readers agree on them.
fn compare(files: &[String]) -> (usize, usize) {
    let mut read = 0;
    let mut needless = 0;
    for (file, theirs) in files.iter().zip(php_readers(files)) {
        match Format::Env.parse(file.as_bytes()) {
            Ok(ours) => {
                read += 1;
                for theirs in theirs.iter().flatten() {
                    assert_eq!(&ours, theirs, "{file:?}");
                }
            }
            Err(error) => {
                assert!(error.line > 0 && error.column > 0, "{file:?}: {error}");
                needless += usize::from(theirs[0].is_ok() && theirs[0] == theirs[1]);
            }
        }
    }
    (read, needless)
}

#[test]
fn odd_files_are_read_alike_or_refused() {
    let value = (select(&["", "'", "\"", "\""][..]), pieces(ODD, 5))
        .prop_map(|(quote, text)| format!("{quote}{text}{quote}"));
    let first = prop_oneof![2 => Just("x".to_owned()), 1 => value.clone()];
    let start = select(&["B=", "B=", "B=", "B=", "A=", "export BB=", "B = ", "b.c=", "# B="][..]);
    let end = prop_oneof![4 => Just(String::new()), 1 => pieces(ODD, 2)];
    let file = (
        first,
        start,
        value,
        end,
        select(&["", "\n", "\nC='z'\n", "\r\nC=\"z\"", "\n# z\"\nC=z"][..]),
    )
        .prop_map(|(first, start, value, end, last)| format!("A={first}\n{start}{value}{end}{last}"));
    let (read, needless) = compare(&generate(file, scaled(6000)));
    // Those refusals are for undefined names, no-break spaces and the like, which both readers pass over.
    assert!(
        read > scaled(3000) && needless < scaled(100),
        "{read} read, {needless} refused needlessly"
    );
}

#[test]
fn ordinary_files_are_read() {
    let value = prop_oneof![
        pieces(ORDINARY, 6),
        (
            pieces(ORDINARY, 4),
            select(&[" ", " # ", "'", "\\\"", "\\n", "\\$x", "\n"][..])
        )
            .prop_map(|(text, more)| format!("\"{text}{more}z\"")),
        (pieces(ORDINARY, 4), select(&[" ", "#", "\"", "\\", "$x"][..]))
            .prop_map(|(text, more)| format!("'{text}z{more}'")),
    ];
    let line = (
        select(&["", "", "export ", "  ", "# ", "\n"][..]),
        "[A-C]_[A-C]",
        value,
        select(&["", " ", " # note"][..]),
    )
        .prop_filter("a comment has one line", |(start, _, value, _)| {
            *start != "# " || !value.contains('\n')
        })
        .prop_map(|(start, name, value, end)| format!("{start}{name}={value}{end}\n"));
    let file =
        prop::collection::vec(line, 0..8).prop_map(|lines| format!("A=\"Corner Shop\"\n{}", lines.concat()));
    assert_eq!(compare(&generate(file, 300)), (300, 0));
}

#[test]
fn the_forms_in_the_frameworks_own_files_are_read() {
    let file = r#"APP_NAME=Shop
APP_KEY=base64:c2hvcA+/==
# DB_HOST=127.0.0.1
CACHE_PREFIX=
REDIS_PASSWORD=null
MAIL_FROM_ADDRESS="shop@example.com"
VITE_APP_NAME="${APP_NAME}"

###> shop/database ###
# DATABASE_URL="sqlite:///%kernel.project_dir%/var/shop.db"
DATABASE_URL="postgresql://shop:!secret!@127.0.0.1:5432/shop?serverVersion=16&charset=utf8"
QUEUE_DSN=doctrine://default?auto_setup=0
ALLOWED_ORIGIN='^https?://(localhost|127\.0\.0\.1)(:[0-9]+)?$'
KEY_FILE=%kernel.project_dir%/config/key.pem
###< shop/database ###
"#;
    assert_eq!(compare(&[file.to_owned()]), (1, 0));
}

#[test]
fn exports_are_read_back_by_every_reader() {
    let of = |text: String| {
        let members = [
            ("A", "first".to_owned()),
            ("B", text),
            ("C", "it's last".to_owned()),
        ];
        Value::Object(
            members
                .map(|(name, text)| (name.to_owned(), Value::String(text)))
                .into(),
        )
    };
    let (values, files): (Vec<Value>, Vec<String>) = generate(pieces(ODD, 7).prop_map(of), scaled(2000))
        .into_iter()
        .filter_map(|value| match Format::Env.print(&value) {
            Ok(file) => Some((value, file)),
            Err(error) => {
                assert_eq!(error.path, "B", "{error}");
                None
            }
        })
        .unzip();
    assert!(files.len() > scaled(1850), "{}", files.len());

    // With -e and no programs to find, anything that the shell tried to run would end it.
    let script: String = files
        .iter()
        .map(|file| format!("unset A B C\n{file}printf '%s\\0' \"$A$C$B\"\n"))
        .collect();
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("PATH", "/nonexistent").arg("-eu");
    let output = String::from_utf8(batch::run(&mut shell, script.as_bytes())).unwrap();
    let mut by_shell = output.split('\0');

    for ((value, file), theirs) in values.into_iter().zip(&files).zip(php_readers(&files)) {
        let text = by_shell
            .next()
            .and_then(|text| text.strip_prefix("firstit's last"));
        assert_eq!(
            text.map(|text| of(text.to_owned())).as_ref(),
            Some(&value),
            "sh: {file:?}"
        );
        assert_eq!(
            Format::Env.parse(file.as_bytes()).as_ref(),
            Ok(&value),
            "{file:?}"
        );
        assert_eq!(theirs, [Ok(value.clone()), Ok(value)], "{file:?}");
    }
}
