//! The fuzzer of the document parsers, of feature flags, of frames and of the mirror's journal. It parses each input in
//! the format that `$FORMAT` names, and checks what must hold for any bytes.

#![no_main]

mod flag;
mod frames;
mod journal;

use std::sync::LazyLock;

use cfgstore_common::printable_lines;
use cfgstore_documents::{Budget, Format, MAX_DOCUMENT_BYTES, Value};

/// The name of the format under test.
static FORMAT: LazyLock<String> = LazyLock::new(|| std::env::var("FORMAT").expect("$FORMAT is set"));

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let format = match FORMAT.as_str() {
        "flag" => return flag::check(bytes),
        "frames" => return frames::check(bytes),
        "journal" => return journal::check(bytes),
        name => Format::of_extension(name).expect("$FORMAT names a format"),
    };
    match format.parse_skipping_code(bytes, &mut Budget::default()) {
        Ok((value, _)) => check_exports(&value),
        Err(error) => {
            let described = error.describe(bytes);
            assert_eq!(
                printable_lines(&described),
                described,
                "a control character in a message"
            );
            assert!(described.len() < 2000, "a long message: {described}");
        }
    }
});

/// A value must be stored unchanged, and each export must be refused or read back unchanged.
fn check_exports(value: &Value) {
    let json = value.to_json();
    // Aliases can expand to megabytes, which would only slow the search.
    if json.len() > 1 << 16 {
        return;
    }
    assert_eq!(
        Value::of_stored(json.as_bytes()).as_ref(),
        Ok(value),
        "stored as {json}"
    );
    for format in Format::ALL {
        if let Ok(text) = format.print(value)
            && text.len() <= MAX_DOCUMENT_BYTES
        {
            assert_eq!(
                format.parse(text.as_bytes()).as_ref(),
                Ok(value),
                "{format:?}: {text:?}"
            );
        }
    }
}
