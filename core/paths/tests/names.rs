//! Fields with dots or numbers as names, trees that lose nothing, and layers that spell one name differently.

use cfgstore_paths::edit::{EditError, remove, set};
use cfgstore_paths::field::MAX_JOINED_SEGMENTS;
use cfgstore_paths::{Decision, Layers, Place, TreePlaces, json, tree};

fn text(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8(bytes.as_ref().to_vec()).unwrap()
}

fn find(document: &str, path: &str) -> Option<String> {
    json::find(document.as_bytes(), path.as_bytes()).map(text)
}

#[test]
fn a_name_with_dots_needs_no_escape() {
    for (document, path, removed) in [
        (r#"{"ini":{"a.b":1}}"#, "ini.a.b", r#"{"ini":{}}"#),
        (r#"{"a.b":{"c.d":[1]}}"#, "a.b.c.d.0", r#"{"a.b":{"c.d":[]}}"#),
        (r#"{"a.b":2,"a":{"b":1}}"#, "a.b", r#"{"a.b":2,"a":{}}"#),
        (r#"{"a":{"c":2},"a.b":1}"#, "a.b", r#"{"a":{"c":2}}"#),
        (r#"{"a":2,"a.b":1}"#, "a.b", r#"{"a":2}"#),
        (
            r#"{"a.b":{"c":2},"a":{"b.c":1}}"#,
            "a.b.c",
            r#"{"a.b":{"c":2},"a":{}}"#,
        ),
        (r#"{"10.0.0.2":1}"#, "10.0.0.2", "{}"),
    ] {
        assert_eq!(find(document, path).unwrap(), "1", "{document}");
        let changed = set(document.as_bytes(), path.as_bytes(), b"7").unwrap();
        assert_eq!(text(changed), document.replace(":1", ":7").replace("[1", "[7"));
        assert_eq!(
            text(remove(document.as_bytes(), path.as_bytes()).unwrap()),
            removed
        );
    }
    assert_eq!(find(r#"{"a":{"b":1}}"#, r"a\.b"), None);
    assert_eq!(find(r#"{"a.b":1}"#, "a"), None);
}

#[test]
fn a_new_field_goes_into_the_innermost_value_that_exists() {
    for (document, path, expected) in [
        (r#"{"a":{},"a.b":{}}"#, "a.b.c", r#"{"a":{},"a.b":{"c":7}}"#),
        (r#"{"a.b":1}"#, "a.c", r#"{"a.b":1,"a":{"c":7}}"#),
        (r#"{"ids":[]}"#, "ids.42", r#"{"ids":{"42":7}}"#),
        ("{}", "ids.42.x", r#"{"ids":{"42":{"x":7}}}"#),
    ] {
        assert_eq!(
            text(set(document.as_bytes(), path.as_bytes(), b"7").unwrap()),
            expected
        );
    }
    assert_eq!(
        set(br#"{"a.b":1}"#, b"a.b.c", b"7"),
        Err(EditError::Scalar("c".into()))
    );
}

#[test]
fn the_segments_of_one_name_are_limited() {
    let found = |count| {
        let name = vec!["a"; count].join(".");
        find(&format!(r#"{{"{name}":1}}"#), &name).is_some()
    };
    assert!(found(MAX_JOINED_SEGMENTS) && !found(MAX_JOINED_SEGMENTS + 1));
}

#[test]
fn a_tree_loses_nothing() {
    let tree = |entries: &[(&str, &str)]| {
        tree::to_json(
            entries
                .iter()
                .map(|(key, value)| (key.as_bytes(), value.as_bytes())),
        )
        .unwrap()
    };
    assert_eq!(tree(&[("a", "text"), ("a/b", "2")]), r#"{"a":{"":"text","b":2}}"#);
    assert_eq!(
        tree(&[("a", r#"{"b":1}"#), ("a/b/c", "2")]),
        r#"{"a":{"b":{"":1,"c":2}}}"#
    );
    assert_eq!(
        tree(&[("a", "1"), ("a/", "2"), ("a//b", "3"), ("a/b", "4")]),
        r#"{"a":{"":1,"b":4},"a/":2,"a//b":3}"#
    );
    assert_eq!(tree(&[("", "1"), ("/", "2")]), r#"{"":1,"/":2}"#);
    assert_eq!(tree(&[("", r#"{"a":1}"#), ("b", "2")]), r#"{"a":1,"b":2}"#);
    assert_eq!(
        tree(&[("-1", "0"), ("10", "0"), ("9", "0")]),
        r#"{"-1":0,"9":0,"10":0}"#
    );
    assert_eq!(
        tree(&[("10", "0"), ("9", "0"), ("x", "0")]),
        r#"{"10":0,"9":0,"x":0}"#
    );
    assert_eq!(
        tree(&[("l", r#"{"2":0}"#), ("l/1", "0")]),
        r#"{"l":{"1":0,"2":0}}"#
    );
}

/// Decides between layers, each of which is written as `key=value key=value`.
fn decide<'a>(merge: bool, contents: &[&str], places: &[Place<'a>]) -> Option<Decision<'a>> {
    let prefixes = (0..contents.len()).map(|layer| format!("/{layer}/").into_bytes());
    let read = |layer: usize, place: &Place| {
        let mut entries = contents[layer]
            .split(' ')
            .filter_map(|entry| entry.split_once('='));
        let entry = entries.find(|(key, _)| key.as_bytes() == place.key);
        Ok::<_, ()>(entry.map(|(_, value)| value))
    };
    Layers::new(prefixes.collect(), merge)
        .unwrap()
        .decide(places, read)
        .unwrap()
}

#[test]
fn the_first_layer_that_has_the_value_decides() {
    for (contents, unmerged, merged) in [
        (&[r#"a={"b":1}"#, "a.b=2"][..], Some("1"), Some("1")),
        (&["a.b=1", r#"a={"b":2}"#], Some("1"), Some("1")),
        (&[r#"a={"b":2} a.b=1"#, ""], Some("1"), Some("1")),
        (&["a={}", "a.b=2"], Some("2"), Some("2")),
        (&["a=5", "a.b=2"], Some("2"), Some("2")),
        (&["a={}", r#"a={"b":2}"#, "a.b=3"], Some("3"), Some("2")),
        (&["a=[]", r#"a={"b":2}"#, "a.b=3"], Some("3"), Some("3")),
        (&[r#"a={"b":null}"#, "a={} a.b=2"], Some("null"), None),
        (
            &[
                r#"a={"b":{"x":1}}"#,
                r#"a.b={"x":2,"y":2}"#,
                r#"a={"b":{"y":3,"z":3}}"#,
            ],
            Some(r#"{"x":1}"#),
            Some(r#"{"y":2,"z":3,"x":1}"#),
        ),
    ] {
        let value = |merge| decide(merge, contents, &Place::of_name(b"a.b")).map(|found| text(found.value));
        assert_eq!(value(false).as_deref(), unmerged, "{contents:?}");
        assert_eq!(value(true).as_deref(), merged, "{contents:?}");
    }
}

#[test]
fn a_document_of_an_earlier_layer_keeps_its_place_in_a_tree() {
    let keys = [&b"app/q"[..], b"app/q/a/b"];
    let places = TreePlaces::new(keys, 4, false).of_key(keys[1]);
    let is_shown = |contents| decide(false, contents, &places).unwrap().is_shown_by_other_key;
    assert!(is_shown(&[r#"app/q={"a":{"b":1}}"#, "app/q/a/b=2"]));
    assert!(!is_shown(&[r#"app/q={"a.b":1}"#, "app/q/a/b=2"]));
    assert!(!is_shown(&["", r#"app/q={"a":{"b":1}} app/q/a/b=2"#]));
}
