//! Compares `.properties` files with the JDK.

use std::process::Command;

use cfgstore_documents::{Format, Value};
use proptest::prelude::*;

use crate::peers::batch::{self, Reading, generate, pieces};
use crate::scaled;

const PIECES: &[&str] = &[
    "a",
    "b.c",
    "n",
    "u",
    "00e9",
    "é",
    "🙂",
    "=",
    "=",
    ":",
    " ",
    " ",
    "\t",
    "\x0c",
    "\n",
    "\n",
    "\r\n",
    "\r",
    "#",
    "!",
    "\\",
    "\\\\",
    "\\\n",
    "\\\r\n",
    "\\t",
    "\\f",
    "\\u00E9",
    "\\ud83d\\ude42",
    "\\u0000",
    "\"",
    "${a}",
    "\u{a0}",
    "\u{85}",
];

fn java(files: &[String]) -> Vec<Reading> {
    let program = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/documents/peers/ReadProperties.java"
    );
    let mut command = Command::new("java");
    command.args([
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-XX:-UsePerfData",
        program,
    ]);
    batch::readings(&mut command, files.join("\0").as_bytes(), files.len())
}

/// This is one test because Java starts slowly.
#[test]
fn files_and_exports_are_read_as_java_does() {
    // If a file ends with a lone backslash, Java adds an empty name, but not if the line ends with CR LF.
    let file = pieces(PIECES, 14).prop_filter("no lone backslash at the end", |file| {
        let last = file.trim_end_matches(['\r', '\n']).rsplit(['\r', '\n']).next();
        last.is_none_or(|line| line.trim_start() != "\\")
    });
    let mut files = generate(file, scaled(4200));
    let text = || prop_oneof![3 => pieces(PIECES, 5), 1 => any::<String>()];
    let members = prop::collection::btree_map(text(), text().prop_map(Value::String), 0..4);
    for members in generate(members, scaled(500)) {
        let value = Value::Object(members.into_iter().rev().collect());
        let file = Format::Properties.print(&value).unwrap();
        assert!(file.is_ascii(), "{file:?}");
        assert_eq!(Format::Properties.parse(file.as_bytes()), Ok(value), "{file:?}");
        files.push(file);
    }
    let mut read = 0;
    for (file, theirs) in files.iter().zip(java(&files)) {
        // To Java, CR CR LF is two line ends. To us it is one that was converted twice.
        if !file.contains("\r\r\n") {
            match Format::Properties.parse(file.as_bytes()) {
                Err(error) if error.message.contains("an invisible character") => {
                    assert!(file.contains(|c: char| !c.is_ascii() && c.is_whitespace()))
                }
                ours => {
                    read += usize::from(ours.is_ok());
                    assert_eq!(ours.ok(), theirs.ok(), "{file:?}");
                }
            }
        }
    }
    assert!(read > scaled(3300), "{read}");
}
