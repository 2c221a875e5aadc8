//! The rules on examples, and against a decoder. `tests/conformance` has the cases for the languages.

use cfgstore_paths::edit::{EditError, remove, set};
use cfgstore_paths::{Layers, LayersError, json, path, tree};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Map, Value};

fn text(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8(bytes.as_ref().to_vec()).unwrap()
}

fn layers(merge: bool) -> Layers {
    Layers::new(vec![b"/a/".to_vec(), b"/b/".to_vec(), b"/c/".to_vec()], merge).unwrap()
}

#[test]
fn a_name_is_split_at_its_unescaped_dots() {
    let documents = path::documents(br"a.b\.c.d\\.e").map(|(key, path)| [key, path].map(text));
    let expected = [[r"a.b\.c.d\\", "e"], [r"a.b\.c", r"d\\.e"], ["a", r"b\.c.d\\.e"]];
    assert_eq!(documents.collect::<Vec<_>>(), expected);
    let segments: Vec<_> = path::segments(br"b\.c.d\\..\e").map(text).collect();
    assert_eq!(segments, ["b.c", r"d\", "", r"\e"]);
    assert_eq!(path::documents(&b"a.".repeat(40)).count(), path::MAX_CANDIDATES);
}

#[test]
fn set_leaves_every_other_byte_alone() {
    for (document, path, expected) in [
        (
            r#" {"o":{},"big":12345678901234567890,"n" : 1.50,"e":"\u00e9"}"#,
            "n",
            r#" {"o":{},"big":12345678901234567890,"n" : 7,"e":"\u00e9"}"#,
        ),
        (
            "{\r\n  \"a\": 1\r\n}\r\n",
            "b",
            "{\r\n  \"a\": 1,\r\n  \"b\": 7\r\n}\r\n",
        ),
        ("{ }", "0.b.c", r#"{"0":{"b":{"c":7}} }"#),
        (r#"{"a":[]}"#, "a.b", r#"{"a":{"b":7}}"#),
        (r#"{"a":[]}"#, "a.0", r#"{"a":[7]}"#),
        ("[1, 2]", "2", "[1, 2, 7]"),
        ("[1, 2]", "0", "[7, 2]"),
        (r#"{"a":1,"\u0061":2}"#, "a", r#"{"a":1,"\u0061":7}"#),
        (r#"{"a.b":1}"#, r"a\.b", r#"{"a.b":7}"#),
        ("{}", "\"\n", r#"{"\"\n":7}"#),
    ] {
        assert_eq!(
            text(set(document.as_bytes(), path.as_bytes(), b"7\n").unwrap()),
            expected
        );
    }
}

#[test]
fn remove_takes_one_item_and_its_comma() {
    for (document, path, expected) in [
        ("{\n \"a\": 1,\n \"b\": 2\n}", "a", "{\n \"b\": 2\n}"),
        ("{\n \"a\": 1,\n \"b\": 2\n}", "b", "{\n \"a\": 1\n}"),
        (r#"{"l":[1, 2,3],"m":{}}"#, "l.1", r#"{"l":[1,3],"m":{}}"#),
        (r#"{"a":1,"b":2,"a":3}"#, "a", r#"{"b":2}"#),
        (r#"{"a":{"b":1}}"#, "a.b", r#"{"a":{}}"#),
    ] {
        assert_eq!(
            text(remove(document.as_bytes(), path.as_bytes()).unwrap()),
            expected
        );
    }
}

#[test]
fn a_wrong_path_is_an_error() {
    let document = br#"{"n":null,"l":[1],"e":[]}"#;
    assert_eq!(set(document, b"n.x", b"1"), Err(EditError::Scalar("x".into())));
    assert_eq!(set(document, b"x.0.y", b"1"), Err(EditError::NoList("0".into())));
    for path in ["l.2", "l.x", "l.01", "l.-1"] {
        let refused = set(document, path.as_bytes(), b"1");
        assert!(matches!(refused, Err(EditError::OutsideList { .. })), "{path}");
    }
    for path in [&b""[..], b"a..b", b"a.", b"\xff"] {
        assert_eq!(set(document, path, b"1"), Err(EditError::BadSegment));
    }
    for path in ["x", "n.x", "l.1", "x.y"] {
        assert_eq!(remove(document, path.as_bytes()), Err(EditError::Missing));
    }
    assert_eq!(set(b"{} x", b"a", b"1"), Err(EditError::NotJson));
    assert_eq!(set(b"{}", b"a", b"1,\"b\":2"), Err(EditError::ValueNotJson));
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(set(b"{}", b"a", nested(511).as_bytes()).is_ok());
    assert_eq!(set(b"{}", b"a", nested(512).as_bytes()), Err(EditError::TooDeep));
}

#[test]
fn layers_hide_or_patch_later_ones() {
    let combine = |merge, values: &[&str]| {
        let combined = layers(merge).combine(values.iter().map(|value| value.as_bytes()));
        combined.map(text)
    };
    let top = r#"{"a":{"x":null,"y":2}, "l":[1]}"#;
    let base = r#"{"l":[2,3],"a":{"x":1,"z":1.0},"k":null}"#;
    assert_eq!(combine(false, &[top, base]).unwrap(), top);
    assert_eq!(combine(true, &[top]).unwrap(), top);
    assert_eq!(
        combine(true, &[top, base]).unwrap(),
        r#"{"l":[1],"a":{"z":1.0,"y":2},"k":null}"#
    );
    assert_eq!(combine(true, &["bytes", base]).unwrap(), "bytes");
    assert_eq!(
        combine(true, &[r#"{"a":1}"#, "bytes", base]).unwrap(),
        r#"{"a":1}"#
    );
    assert_eq!(combine(true, &[]), None);
    assert_eq!(
        combine(
            true,
            &[
                r#" { "a\"{" : { "é" : "}:,\\" } } "#,
                r#"{"a\"{":{"l":[{"x":"]"},{}]},"e":{}}"#
            ]
        )
        .unwrap(),
        r#"{"a\"{":{"l":[{"x":"]"},{}],"é":"}:,\\"},"e":{}}"#
    );
    let deep = r#"{"a":"#.repeat(100_000) + "1" + &"}".repeat(100_000);
    assert_eq!(combine(true, &[&deep, &deep]).unwrap(), deep);
}

#[test]
fn layers_must_lie_side_by_side() {
    let new = |prefixes: &[&str]| Layers::new(prefixes.iter().map(|&prefix| prefix.into()).collect(), false);
    for nested in [["/a/b/", "/a/"], ["/a/", "/a/b/"], ["/a/", "/a/"], ["", "/a/"]] {
        assert!(matches!(new(&nested), Err(LayersError::Nested { .. })));
    }
    assert!(matches!(new(&["/a/", "/b"]), Err(LayersError::Prefix(_))));
    assert_eq!(new(&[]), Err(LayersError::Count(0)));
    assert_eq!(new(&["/a/"; 9]), Err(LayersError::Count(9)));
}

#[test]
fn a_longer_key_replaces_its_place_in_the_tree() {
    let entries = [
        ("", "0"),
        ("mail", r#"{"from":"a","smtp":{"host":"x","port":25}}"#),
        ("mail/smtp/host", r#""y""#),
        ("n", "1"),
        ("n//raw/", "not JSON"),
    ];
    let tree = tree::to_json(entries.map(|(key, value)| (key.as_bytes(), value.as_bytes())));
    let expected = r#"{"":0,"mail":{"from":"a","smtp":{"host":"y","port":25}},"n":{"":1,"raw":"not JSON"}}"#;
    assert_eq!(tree.unwrap(), expected);
    assert_eq!(tree::to_json([]).unwrap(), "{}");
    assert!(tree::to_json([(&b"a/".repeat(65)[..], &b"1"[..])]).is_err());
}

fn value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Null),
        (0..9).prop_map(Value::from),
        "[]\"{\\\\,]{0,2}".prop_map(Value::from)
    ];
    scalar.prop_recursive(4, 24, 3, |inner| {
        prop_oneof![
            1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            3 => prop::collection::btree_map("[ab0]", inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

fn patched(target: Value, patch: Value) -> Value {
    let Value::Object(changes) = patch else {
        return patch;
    };
    let mut members = if let Value::Object(members) = target {
        members
    } else {
        Map::new()
    };
    for (name, change) in changes {
        let old = members.remove(&name).unwrap_or_default();
        if !change.is_null() {
            members.insert(name, patched(old, change));
        }
    }
    members.into()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), ..ProptestConfig::default() })]

    #[test]
    fn merging_agrees_with_decoded_documents(documents in [value(), value(), value()]) {
        let texts = documents.each_ref().map(|document| serde_json::to_vec_pretty(document).unwrap());
        let merged = layers(true).combine(texts.iter().map(Vec::as_slice)).unwrap();
        let [top, middle, base] = documents;
        prop_assert_eq!(serde_json::from_slice::<Value>(&merged).unwrap(), patched(patched(base, middle), top));
    }

    #[test]
    fn edits_agree_with_decoded_documents(document in value(), path in "[ab0](\\.[ab0]){0,2}", new in value()) {
        let before = serde_json::to_vec_pretty(&document).unwrap();
        let new_text = new.to_string();
        let pointer = format!("/{}", path.replace('.', "/"));
        let found = json::find(&before, path.as_bytes()).map(|found| serde_json::from_slice::<Value>(found).unwrap());
        prop_assert_eq!(found.as_ref(), document.pointer(&pointer));
        if let Ok(after) = set(&before, path.as_bytes(), new_text.as_bytes()) {
            let mut decoded: Value = serde_json::from_slice(&after).unwrap();
            prop_assert_eq!(decoded.pointer(&pointer), Some(&new));
            if let Some(old) = found.clone() {
                *decoded.pointer_mut(&pointer).unwrap() = old;
                prop_assert_eq!(decoded, document);
            }
        }
        let removed = remove(&before, path.as_bytes()).map(|after| serde_json::from_slice::<Value>(&after).unwrap());
        prop_assert_eq!(removed.is_ok(), found.is_some());
    }
}
