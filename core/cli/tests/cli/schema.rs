//! `cfgctl schema`.

use crate::support::*;

#[test]
fn a_schema_is_bound_checked_listed_and_unbound() {
    let server = Server::cfgstored();
    let file = |name: &str, text: &str| {
        let path = server.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let schema = file("schema.json", r#"{ "required": ["password"] }"#);
    let good = file("good.json", r#"{"password": "x"}"#);
    let bad = file("bad.json", "{}");

    server.ok(&["put", "db/old", "{}"]);
    let (code, message) = server.fails(&["schema", "bind", "db/*", &schema, "--dry-run"]);
    assert!(
        code == 2 && message.contains("db/old: /password is required"),
        "{code} {message}"
    );
    server.ok(&["put", "db/old", r#"{"password": "x"}"#]);
    assert_eq!(
        server.ok(&["schema", "bind", "db/*", &schema, "--dry-run"]),
        "db/* can be bound: no existing value violates it\n"
    );
    assert_eq!(server.ok(&["schema", "list"]), "");
    assert_eq!(server.ok(&["schema", "bind", "db/*", &schema]), "bound to db/*\n");
    assert_eq!(
        server.ok(&["schema", "bind", "s/*", "--sealed"]),
        "bound to s/*\n"
    );
    assert_eq!(
        server.ok(&["schema", "list"]),
        "db/*\t{\"required\":[\"password\"]}\ns/*\tsealed values only\n"
    );
    let listed = json(&server.ok(&["schema", "list", "--json"]));
    assert_eq!(listed["schemas"][0]["schema"]["required"][0], "password");

    assert_eq!(server.ok(&["schema", "check", "db/new", &good]), "valid\n");
    let (code, message) = server.fails(&["schema", "check", "db/new", &bad]);
    assert!(
        code == 2 && message.contains("/password is required (schema of db/* at \"/required\")"),
        "{message}"
    );
    let (code, message) = server.fails(&["put", "db/new", "{}"]);
    assert!(
        code == 2 && message.contains("db/new: /password is required"),
        "{message}"
    );
    let (code, message) = server.fails(&["schema", "bind", "x", &good[..good.len() - 1]]);
    assert!(code == 2 && message.contains("cannot read"), "{message}");

    assert_eq!(server.ok(&["schema", "unbind", "db/*"]), "unbound from db/*\n");
    server.ok(&["put", "db/new", "{}"]);
    let (code, message) = server.fails(&["schema", "unbind", "db/*"]);
    assert!(
        code == 1 && message.contains("there is no schema"),
        "{code} {message}"
    );
}

fn write(server: &Server, name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = server.dir.path().join(name);
    std::fs::write(&path, bytes).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn files_are_read_as_people_save_them() {
    let server = Server::cfgstored();
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let good = write(&server, "good.YML", "port: 1\n");
    let bad = write(&server, "bad.json", utf16("\u{feff}{}\r\n"));
    for schema in [
        write(&server, "marked.json", "\u{feff}{\"required\": [\"port\"]}\r\n"),
        write(&server, "wide.json", utf16("\u{feff}{\"required\": [\"port\"]}")),
        write(&server, "schema.yaml", "# The database\nrequired: [port]\n"),
    ] {
        server.ok(&["schema", "bind", "db", &schema]);
        assert_eq!(server.ok(&["schema", "list"]), "db\t{\"required\":[\"port\"]}\n");
    }
    let emptied = write(&server, "emptied.yaml", "# required: [port]\n");
    assert!(
        server
            .fails(&["schema", "bind", "db", &emptied])
            .1
            .contains("no schema")
    );
    assert_eq!(server.ok(&["schema", "check", "db", &good]), "valid\n");
    assert!(
        server
            .fails(&["schema", "check", "db", &bad])
            .1
            .contains("/port is required")
    );
    let piped = server.with_input(
        &["schema", "check", "db", "-"],
        "\u{feff}{\"port\": 1}".as_bytes(),
    );
    assert!(piped.status.success(), "{piped:?}");

    let broken = write(&server, "broken.json", "{\n\"a\": 1\n\"b\": 2}");
    for command in ["bind", "check"] {
        let (code, message) = server.fails(&["schema", command, "db", &broken]);
        assert!(code == 2 && message.contains("broken.json: line 2"), "{message}");
    }
    assert_eq!(server.fails(&["schema", "check", "free", &broken]).0, 1);
    server.ok(&["put", "free", "1"]);
    assert_eq!(server.ok(&["schema", "check", "free", &broken]), "valid\n");
}

#[test]
fn binding_refuses_keywords_that_check_nothing() {
    let server = Server::cfgstored();
    let other_draft = write(
        &server,
        "schema.json",
        r#"{"dependencies": {"user": ["password"]}}"#,
    );
    for flags in [&["--dry-run"][..], &[]] {
        let (code, message) = server.fails(&[&["schema", "bind", "db", &other_draft], flags].concat());
        assert!(code == 2 && message.contains("dependentRequired"), "{message}");
    }
    assert_eq!(server.ok(&["schema", "list"]), "");

    let annotated = write(&server, "annotated.json", r#"{"format": "email"}"#);
    let printed = json(&server.ok(&["schema", "bind", "db", &annotated, "--json"]));
    assert!(printed["warnings"][0].as_str().unwrap().contains("/format"));
}

#[test]
fn an_earlier_draft_is_enforced_after_a_restart() {
    let mut server = Server::cfgstored();
    let schema = r#"{"$schema": "http://json-schema.org/draft-04/schema#", "type": "integer"}"#;
    let schema = write(&server, "schema.json", schema);
    let printed = json(&server.ok(&["schema", "bind", "n", &schema, "--json"]));
    assert_eq!(printed, serde_json::json!({ "pattern": "n", "bound": true }));
    server.restart_cfgstored();
    assert!(
        server
            .fails(&["put", "n", "1.0", "--type=json"])
            .1
            .contains("draft-04")
    );
    server.ok(&["put", "n", "1"]);
}

#[test]
fn no_violation_or_schema_controls_the_terminal() {
    let server = Server::cfgstored();
    let schema = "{\"additionalProperties\": {\"const\": \"\u{9b}\", \"pattern\": \"\\u001b\"}}";
    server.ok(&["schema", "bind", "k", &write(&server, "schema.json", schema)]);
    let value = r#"{"a\u001b[31m\n": ""}"#;
    let checked = server
        .fails(&["schema", "check", "k", &write(&server, "value.json", value)])
        .1;
    let refused = server.fails(&["put", "k", value]).1;
    assert!(checked.contains(r"/a\u001b[31m\n") && refused.contains(r"/a\u001b[31m\n"));
    for text in [checked, refused, server.ok(&["schema", "list"])] {
        assert!(!text.contains(['\u{1b}', '\u{9b}']), "{text:?}");
    }
}

#[test]
fn a_long_schema_loses_its_white_space_or_is_refused_with_the_limit() {
    let server = Server::cfgstored();
    let spaced = format!(r#"{{"const":{}"a b"}}"#, " ".repeat(3 << 20));
    server.ok(&["schema", "bind", "k", &write(&server, "spaced.json", spaced)]);
    assert_eq!(server.ok(&["schema", "list"]), "k\t{\"const\":\"a b\"}\n");
    // The first fits into a request, and the second does not.
    for size in [1 << 20, 3 << 20] {
        let long = format!(r#"{{"description":"{}"}}"#, "x".repeat(size));
        let (_, message) = server.fails(&["schema", "bind", "k", &write(&server, "long.json", long)]);
        assert!(
            message.contains("the limit is 1048576") && message.contains("narrower patterns"),
            "{message}"
        );
    }
}
