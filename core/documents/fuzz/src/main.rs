//! The fuzzer of the document parsers and of feature flags. It parses each input in the format that `$FORMAT` names,
//! and checks what must hold for any bytes.

#![no_main]

mod flag;

use std::sync::LazyLock;

use cfgstore_common::printable_lines;
use cfgstore_documents::{Budget, Format, MAX_DOCUMENT_BYTES, Value};

/// The format under test. It is `None` for `FORMAT=flag`, which tests feature flags.
static FORMAT: LazyLock<Option<Format>> = LazyLock::new(|| {
    let name = std::env::var("FORMAT").expect("$FORMAT is set");
    (name != "flag").then(|| Format::of_extension(&name).expect("$FORMAT names a format"))
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some(format) = *FORMAT else {
        return flag::check(bytes);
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
