//! Tests that every keyword that checks nothing is named.

use cfgstore_schema::{MAX_WARNINGS, Schema};

use crate::keywords::drafts::{DRAFT4, DRAFT6, DRAFT7, DRAFT2019, DRAFT2020, in_draft};

fn warnings(draft: &str, members: &str) -> Vec<String> {
    Schema::compile(in_draft(draft, members).as_bytes())
        .unwrap()
        .warnings()
        .to_vec()
}

#[test]
fn a_warning_has_the_place_and_the_remedy() {
    for (draft, members, place, remedy) in [
        (
            DRAFT2020,
            r#""dependencies": {}"#,
            "/dependencies",
            "dependentRequired",
        ),
        (
            DRAFT2020,
            r#""additionalItems": false"#,
            "/additionalItems",
            "2019-09",
        ),
        (DRAFT4, r#""const": 1"#, "/const", "draft-06"),
        (
            DRAFT4,
            r#""exclusiveMinimum": true"#,
            "/exclusiveMinimum",
            "without \"minimum\"",
        ),
        (
            DRAFT7,
            r##""items": {"$ref": "#", "minItems": 1}"##,
            "/items/minItems",
            "allOf",
        ),
        (
            DRAFT7,
            r##""items": {"$ref": "#", "required": true}"##,
            "/items/required",
            "allOf",
        ),
        (
            DRAFT7,
            r#""additionalItems": false"#,
            "/additionalItems",
            "a list in \"items\"",
        ),
        (
            DRAFT7,
            r#""type": "array", "minLength": 1"#,
            "/minLength",
            "only to strings",
        ),
        (
            DRAFT4,
            r#""type": ["string", "null"], "maximum": 9"#,
            "/maximum",
            "only to numbers",
        ),
        (
            DRAFT2020,
            r#""type": "array", "required": ["a"]"#,
            "/required",
            "only to objects",
        ),
        (
            DRAFT2020,
            r#""type": "object", "items": {}"#,
            "/items",
            "only to arrays",
        ),
        (DRAFT7, r#""then": {}"#, "/then", "without \"if\""),
        (
            DRAFT7,
            r#""requried": []"#,
            "/requried",
            "did you mean \"required\"",
        ),
        (
            DRAFT7,
            r#""not": {"maxlength": 1}"#,
            "/not/maxlength",
            "did you mean \"maxLength\"",
        ),
        (DRAFT7, r#""format": "email""#, "/format", "pattern"),
        (
            DRAFT4,
            r#""contentEncoding": "base64""#,
            "/contentEncoding",
            "pattern",
        ),
        (DRAFT7, r#""nullable": true"#, "/nullable", "OpenAPI"),
        (
            DRAFT7,
            r#""host": {"type": "string"}"#,
            "/host",
            "under \"properties\"",
        ),
        (
            DRAFT7,
            r##""$ref": "#/parts/a", "parts": {"a": {"tpye": 1}}"##,
            "/parts/a/tpye",
            "\"type\"",
        ),
        (
            DRAFT7,
            r##""$ref": "#/a", "a": {"$schema": "urn:other"}"##,
            "/a/$schema",
            "draft-07 applies",
        ),
        (DRAFT7, r#""a\u001b": 1"#, "/a\\u{1b}", "not a keyword"),
        (
            "http://json-schema.org/schema#",
            r#""title": """#,
            "/$schema",
            "draft-07 applies",
        ),
    ] {
        let found = warnings(draft, members);
        let start = format!("at \"{place}\": ");
        assert!(
            found.len() == 1 && found[0].starts_with(&start) && found[0].contains(remedy),
            "{found:?}"
        );
    }
    let error = Schema::compile(br#"{"properties": {"a": {"required": true}}}"#)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("/properties/a/required") && error.contains("draft-03"),
        "{error}"
    );
}

#[test]
fn annotations_and_data_cause_no_warning() {
    let members = r##""x-owner": 1, "$comment": "", "type": ["integer", "object"], "minimum": 1,
        "default": {"format": 1}, "enum": [{"nullable": 1}],
        "properties": {"format": {"$ref": "#/$defs/a", "description": ""}}, "$defs": {"a": {}}"##;
    assert_eq!(warnings(DRAFT4, members), [""; 0]);
}

#[test]
fn warnings_are_grouped_and_bounded() {
    let unknown: Vec<String> = (0..150)
        .map(|number| format!(r#""unknown{number}": 1"#))
        .collect();
    let formats = [r#"{"format": "uri"}"#; 5].join(",");
    let found = warnings(DRAFT7, &format!(r#"{}, "allOf": [{formats}]"#, unknown.join(",")));
    assert_eq!(found.len(), MAX_WARNINGS + 1);
    assert!(
        found[0].contains(r#""/allOf/2/format" and 2 more"#),
        "{}",
        found[0]
    );
    assert_eq!(found[MAX_WARNINGS], "51 more keywords check nothing");
}

#[test]
fn the_built_in_meta_schemas_cause_no_warning() {
    for draft in [DRAFT4, DRAFT6, DRAFT7, DRAFT2019, DRAFT2020] {
        assert_eq!(warnings(DRAFT2020, &format!(r#""$ref": "{draft}""#)), [""; 0]);
    }
}
