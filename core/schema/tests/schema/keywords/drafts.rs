//! Tests the points at which the drafts differ.

use cfgstore_schema::{MAX_SCHEMA_BYTES, Schema};

use crate::keywords::{Row, check, validate};

pub const DRAFT4: &str = "http://json-schema.org/draft-04/schema#";
pub const DRAFT6: &str = "http://json-schema.org/draft-06/schema#";
pub const DRAFT7: &str = "http://json-schema.org/draft-07/schema#";
pub const DRAFT2019: &str = "https://json-schema.org/draft/2019-09/schema";
pub const DRAFT2020: &str = "https://json-schema.org/draft/2020-12/schema";

pub fn in_draft(draft: &str, members: &str) -> String {
    format!(r#"{{"$schema": "{draft}", {members}}}"#)
}

fn check_in(drafts: &[&str], (members, valid, invalid): Row<'_>) {
    for draft in drafts {
        check(&[(&in_draft(draft, members), valid, invalid)]);
    }
}

fn refusal(schema: &str) -> String {
    Schema::compile(schema.as_bytes()).expect_err(schema).to_string()
}

#[test]
fn draft4_has_its_own_numbers() {
    check_in(
        &[DRAFT4],
        (
            r#""type": "integer""#,
            &["1", "-7", "100000000000000000000000"],
            &["1.0", "1e2"],
        ),
    );
    check_in(&[DRAFT6, DRAFT7], (r#""type": "integer""#, &["1.0"], &["1.5"]));
    let bounds = r#""minimum": 1, "exclusiveMinimum": true, "maximum": 3, "exclusiveMaximum": false"#;
    check_in(&[DRAFT4], (bounds, &["1.5", "3"], &["1", "4"]));
    assert!(refusal(&in_draft(DRAFT7, bounds)).contains("need draft-04"));
    assert!(refusal(&in_draft(DRAFT4, r#""exclusiveMinimum": 1"#)).contains("a later draft"));
}

#[test]
fn a_keyword_works_only_in_its_drafts() {
    let all = [DRAFT4, DRAFT6, DRAFT7, DRAFT2019, DRAFT2020];
    for (members, violating, drafts) in [
        (r#""const": 1"#, "2", 1..5),
        (r#""contains": {"type": "null"}"#, "[1]", 1..5),
        (r#""if": {}, "then": {"type": "null"}"#, "1", 2..5),
        (r#""dependencies": {"a": ["b"]}"#, r#"{"a": 1}"#, 0..3),
        (
            r#""dependencies": {"a": {"required": ["b"]}}"#,
            r#"{"a": 1}"#,
            0..3,
        ),
        (r#""dependentRequired": {"a": ["b"]}"#, r#"{"a": 1}"#, 3..5),
        (r#""unevaluatedProperties": false"#, r#"{"a": 1}"#, 3..5),
        (r#""prefixItems": [{"type": "null"}]"#, "[1]", 4..5),
        (
            r##""$ref": "#/definitions/a", "definitions": {"a": {}}, "maximum": 0"##,
            "1",
            3..5,
        ),
    ] {
        for (at, draft) in all.iter().enumerate() {
            let schema = in_draft(draft, members);
            let works = drafts.contains(&at);
            assert_eq!(!validate(&schema, violating).is_empty(), works, "{schema}");
            let is_warned = !Schema::compile(schema.as_bytes()).unwrap().warnings().is_empty();
            assert_eq!(is_warned, !works, "{schema}");
        }
    }
    let violations = validate(
        &in_draft(DRAFT7, r#""dependencies": {"a": ["b"]}"#),
        r#"{"a": 1}"#,
    );
    assert_eq!(violations.list[0].schema_path, "/dependencies");
}

#[test]
fn a_list_of_items_is_a_tuple() {
    let older = [DRAFT4, DRAFT6, DRAFT7, DRAFT2019];
    let tuple = r#""items": [{"type": "string"}], "additionalItems": false"#;
    check_in(&older, (tuple, &["[]", r#"["a"]"#], &["[1]", r#"["a", "b"]"#]));
    check_in(
        &older,
        (r#""items": {}, "additionalItems": false"#, &["[1, 2]"], &[]),
    );
    assert!(refusal(&in_draft(DRAFT2020, tuple)).contains("prefixItems"));
    let contains = r#""contains": {}, "unevaluatedItems": false"#;
    check_in(&[DRAFT2019], (contains, &[], &["[1]"]));
    check_in(&[DRAFT2020], (contains, &["[1]"], &[]));
}

#[test]
fn an_id_may_be_an_anchor() {
    let anchored = r##""items": {"$ref": "#a"}, "definitions": {"x": {"$id": "#a", "type": "null"}}"##;
    check_in(&[DRAFT6, DRAFT7], (anchored, &["[null]"], &["[1]"]));
    check_in(&[DRAFT4], (&anchored.replace("$id", "id"), &["[null]"], &["[1]"]));
    for id in ["#a", "a.json"] {
        let twice =
            format!(r#""properties": {{"x": {{"$id": "{id}"}}, "y": {{"$id": "{id}", "type": "null"}}}}"#);
        check_in(&[DRAFT7], (&twice, &[r#"{"x": 1}"#], &[r#"{"y": 1}"#]));
        let used = in_draft(DRAFT7, &format!(r#"{twice}, "items": {{"$ref": "{id}"}}"#));
        assert!(refusal(&used).contains("several subschemas"));
    }
}

#[test]
fn a_recursive_reference_reaches_the_outermost_anchor() {
    let tree = r##""$id": "urn:strict", "$recursiveAnchor": true, "$ref": "urn:tree", "maxItems": 1,
        "$defs": {"tree": {"$id": "urn:tree", "$recursiveAnchor": true, "items": {"$recursiveRef": "#"}}}"##;
    check_in(&[DRAFT2019], (tree, &["[[1]]"], &["[[1, 2]]"]));
    check_in(
        &[DRAFT2019],
        (&tree.replacen("true", "false", 1), &["[[1, 2]]"], &["[1, 2]"]),
    );
    let endless = in_draft(DRAFT2019, r##""$recursiveAnchor": true, "$recursiveRef": "#""##);
    assert!(refusal(&endless).contains("endless"));
}

#[test]
fn an_embedded_schema_has_its_own_draft() {
    let inner = in_draft(DRAFT4, r#""id": "urn:old", "type": "integer""#);
    let outer = format!(
        r#""prefixItems": [{{"$ref": "urn:old"}}, {{"type": "integer"}}], "$defs": {{"a": {inner}}}"#
    );
    check_in(&[DRAFT2020], (&outer, &["[1, 1.0]"], &["[1.0, 1]"]));
}

#[test]
fn a_draft_has_many_spellings() {
    let draft7 = [
        "https://json-schema.org/draft-07/schema",
        "http://json-schema.org/draft-07/schema",
        "https://json-schema.org/draft/draft-07/schema#",
        "https://www.json-schema.org/draft-7/schema.json",
        "http://json-schema.org/draft-07/hyper-schema#",
        "http://json-schema.org/schema#",
    ];
    let members = r#""if": {}, "then": {"dependencies": {"a": ["b"]}}"#;
    check_in(&draft7, (members, &["{}"], &[r#"{"a": 1}"#]));
    for unknown in [
        "http://json-schema.org/draft-03/schema#",
        "http://json-schema.org/draft-00/schema#",
        "https://example.com/draft-07/schema",
    ] {
        let message = refusal(&in_draft(unknown, members));
        assert!(
            message.contains("name the draft") && !message.contains("leave"),
            "{message}"
        );
    }
}

#[test]
fn a_reference_to_a_meta_schema_checks_schemas() {
    for draft in [DRAFT4, DRAFT6, DRAFT7, DRAFT2019, DRAFT2020] {
        let invalid = [
            r#"{"type": "int"}"#,
            r#"{"properties": {"a": {"minLength": -1}}}"#,
            "1",
        ];
        check(&[(
            &format!(r#"{{"$ref": "{draft}"}}"#),
            &[r#"{"not": {"type": ["null"]}}"#],
            &invalid,
        )]);
    }
    let count = format!(r#""$ref": "{DRAFT4}/definitions/positiveInteger""#);
    check_in(&[DRAFT4], (&count, &["0"], &["-1"]));
}

#[test]
fn common_patterns_are_rewritten() {
    for (pattern, valid, invalid) in [
        (
            r"^(?!a|b)(?=.*\\d).+$",
            &[r#""c1""#][..],
            &[r#""a1""#, r#""b1""#, r#""c""#][..],
        ),
        (r"^(?![)|])(a|b)", &[r#""b""#], &[r#"")""#]),
        (r"^\\${{.{1,2}}}$", &[r#""${{ab}}""#], &[r#""${{abc}}""#]),
        (r"^[\\w-.]+$", &[r#""a-b.c""#], &[r#""a/b""#]),
    ] {
        check_in(
            &[DRAFT7, DRAFT2020],
            (&format!(r#""pattern": "{pattern}""#), valid, invalid),
        );
    }
    for pattern in ["^(?!a)b|c", "^a(?!b)", "(?!a)b", "^(?!a)?b", "^(?!a"] {
        let message = refusal(&in_draft(DRAFT7, &format!(r#""pattern": "{pattern}""#)));
        assert!(message.contains("look-around"), "{message}");
    }
}

#[test]
fn annotations_do_not_count_towards_the_size() {
    let text = "x".repeat(MAX_SCHEMA_BYTES);
    let schema =
        format!(r#"{{"properties": {{"title": {{"description": "{text}", "const": {{"title": 1}}}}}}}}"#);
    check(&[(&schema, &[r#"{"title": {"title": 1}}"#], &[r#"{"title": {}}"#])]);
}

/// Stores hold such schemas.
#[test]
fn a_schema_of_2020_12_ignores_the_keywords_of_other_drafts() {
    let hidden = in_draft(DRAFT4, r#""type": "integer", "const": 1"#);
    let hidden = format!(r##"{{"$ref": "#/dependencies/a", "dependencies": {{"a": {hidden}}}}}"##);
    let table: &[Row<'_>] = &[
        (&hidden, &["1.0"], &["2"]),
        (
            r#"{"dependencies": {"a": ["b"]}, "id": 1, "$recursiveRef": 1}"#,
            &[r#"{"a": 1}"#],
            &[],
        ),
        (
            r#"{"prefixItems": [{}], "additionalItems": {"$schema": 1, "type": "null"}}"#,
            &["[1, 2]"],
            &[],
        ),
        (
            &in_draft(&format!("{DRAFT2020}#"), r#""pattern": "^[\\w-_]$""#),
            &[r#""_""#],
            &[r#""-""#],
        ),
        (
            r#"{"$id": "http://json-schema.org/draft-07/schema", "maxItems": 1, "items": {"$ref": "schema"}}"#,
            &["[1]"],
            &["[[1, 2]]"],
        ),
    ];
    check(table);
}
