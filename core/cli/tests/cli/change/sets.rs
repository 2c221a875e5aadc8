//! `cfgctl change`, `cfgctl protect` and `--propose`.

use std::fs;

use super::*;

#[track_caller]
pub fn prints(server: &Server, line: &str, part: &str) -> String {
    let output = server.ok(&words(line));
    assert!(output.contains(part), "{line}: {output}");
    output
}

/// Runs a command with `--propose`, and returns the id.
#[track_caller]
pub fn propose(server: &Server, line: &str) -> i64 {
    let output = server.ok(&words(&format!("{line} --propose --comment why --json")));
    json(&output)["change_set"].as_i64().unwrap()
}

/// Returns the exit code and both outputs.
pub fn outcome(server: &Server, line: &str) -> (i32, String) {
    let output = server.run(&words(line));
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), text.unwrap())
}

#[test]
fn a_second_user_approves() {
    let server = &Server::cfgstored_with(&["--bcrypt-cost", "4"]);
    prepare(
        server,
        &[
            "user add root:r",
            "user add author:a",
            "user add lead:l",
            "role add leads",
            "role grant-permission leads readwrite --prefix /p/",
            "user grant-role author leads",
            "user grant-role lead leads",
            "auth enable",
            "--user root:r protect set /p/ --approvals 1 --role leads",
        ],
    );
    prints(server, "--user lead:l protect list", "/p/ needs 1 approval by");
    refused(server, "--user root:r put /p/a 1", 9, "add --propose");
    let (_, error) = server.fails(&words("--user author:a put /p/a 1 --json"));
    assert_eq!(json(&error)["error"], "Protected");
    assert_eq!(propose(server, "--user author:a put /p/a 1.10 --type float"), 1);
    refused(server, "--user author:a change publish 1", 9, "change approve");
    let (code, output) = outcome(server, "--user author:a change approve 1");
    assert!(code == 5 && output.ends_with("or discard it\n"), "{output}");
    prints(server, "--user lead:l change list", "1  open, needs approval");
    prints(
        server,
        "--user lead:l change approve 1 --comment fine",
        "approved",
    );
    let shown = json(&prints(server, "--user lead:l change show 1 --json", ":1.10,"));
    assert_eq!(shown["requirements"][0]["approved_by"][0], "lead");
    assert_eq!(shown["reviews"][0]["comment"], "fine");
    prints(server, "--user author:a change publish 1", "revision ");
    prints(server, "--user lead:l get /p/a", "1.10");

    for id in 2..=4 {
        assert_eq!(propose(server, "--user author:a del /p/a"), id);
    }
    prints(server, "--user lead:l change reject 2", "2: rejected");
    prints(server, "--user author:a change discard 3", "3: discarded");
    refused(server, "--user root:r change publish 4 --emergency=", 2, "reason");
    prepare(server, &["--user root:r change publish 4 --emergency outage"]);
    prints(server, "--user lead:l change show 4", "root    outage");
    assert_eq!(server.ok(&words("--user lead:l change list")), "");
    let listed = prints(
        server,
        "--user lead:l change list --all --limit 2",
        "3  discarded",
    );
    assert_eq!(listed.lines().count(), 2);
    prepare(
        server,
        &["--user root:r protect remove /p/", "--user author:a put /p/a 2"],
    );
}

#[test]
fn every_write_can_be_proposed() {
    let server = &Server::cfgstored();
    prepare(server, &["put /p/a {\"x\":1}", "protect set /p/ --approvals 0"]);
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("c.yaml"), "z: 3").unwrap();
    let apply = format!(
        "apply -f {} --prefix /p/ --prune --overwrite",
        folder.path().display()
    );
    assert_eq!(outcome(server, &format!("{apply} --dry-run")).0, 1);
    let stored = || {
        server
            .ok(&words("get --prefix /p/"))
            .replace(['"', '\t', '\n'], "")
    };
    let mut before = "/p/a{x:1}";
    for (line, after) in [
        ("set /p/a.y 2", "/p/a{x:1,y:2}"),
        ("unset /p/a.x", "/p/a{y:2}"),
        ("cp /p/a /p/d/b", "/p/a{y:2}/p/d/b{y:2}"),
        ("mv --prefix /p/d /p/e", "/p/a{y:2}/p/e/b{y:2}"),
        ("rollback --prefix /p/ --to 2", "/p/a{x:1}"),
        (&apply, "/p/c{z:3}"),
    ] {
        refused(server, line, 9, "add --propose");
        let id = propose(server, line);
        assert_eq!(stored(), before, "{line}");
        server.ok(&words(&format!("change publish {id}")));
        assert_eq!(stored(), after, "{line}");
        before = after;
    }
    prints(
        server,
        &format!("{apply} --propose --comment x"),
        "nothing differs",
    );
    refused(server, "put /p/a 1 --propose", 2, "--comment");
    for (line, code, cause) in [
        ("put /p/c 1 --if-absent", 4, "/p/c"),
        ("put /p/c 1 --ttl 9", 2, "--ttl"),
        ("del /p/none", 2, "nothing would change"),
        ("cp /p/none /p/b", 1, "does not exist"),
    ] {
        refused(server, &format!("{line} --propose --comment x"), code, cause);
    }

    let target = Server::cfgstored();
    let migrate = format!("migrate --from {} --prefix /_cfgstore/", server.endpoint);
    refused(&target, &migrate, 1, "nothing is copied");
}

#[test]
fn a_reviewer_sees_conflicts_violations_and_whole_values() {
    let server = &Server::cfgstored();
    prepare(server, &[r#"put /db {"host":"db1","same":1}"#]);
    propose(server, "set /db.host db2");
    prepare(server, &[r#"put /db {"host":"db3","same":1,"port":5}"#]);
    let (code, output) = outcome(server, "change publish 1");
    let table = r#"conflict in /db:
    PATH  BASE      CURRENT  PROPOSED
    host  "db1"     "db3"    "db2"
    port  (absent)  5        (absent)
"#;
    assert!(code == 4 && output.starts_with(table), "{output}");
    prints(server, "change show 1 --json", r#""current":{"host":"db3""#);

    bind_schema(server, "/n", r#"{"type":"integer"}"#);
    let long = "x".repeat(500);
    let (code, output) = outcome(
        server,
        &format!("put /n \"{long}\" --propose --comment a\x1b[2J\napproved"),
    );
    assert!(code == 0 && output.contains("violation in /n"), "{output}");
    let shown = prints(server, "change show 2", &long);
    assert!(
        !shown.contains('\x1b') && !shown.contains("\napproved"),
        "{shown}"
    );
    refused(server, "change publish 2", 2, "schema");
    refused(server, "change erase 2", 2, "is open");
    prepare(server, &["change discard 2", "change erase 2"]);
    refused(server, "change show 2", 1, "no change set 2");
}

#[test]
fn sealed_values_stay_hidden_and_survive_a_rotation() {
    let server = &Server::cfgstored();
    let keyring = keyring(server);
    let with = |line: &str| format!("{keyring} {line}");
    for line in [
        "keys rotate --id old",
        "put /secret/a 1",
        "protect set /secret/p/ --approvals 0",
    ] {
        server.ok(&words(&with(line)));
    }
    propose(server, &with("put /secret/p/b hidden-text"));
    propose(server, &with("mv /secret/a /secret/c"));
    assert!(!prints(server, &with("change show 1"), "<sealed>").contains("hidden-text"));
    assert!(!prints(server, &with("change show 1 --json"), "$sealed").contains("hidden-text"));
    prints(server, &with("change show 1 --reveal"), "hidden-text");

    let (code, output) = outcome(server, &with("keys rotate --id new --reseal"));
    assert!(
        code == 10 && output.contains("change set 2 in conflict"),
        "{output}"
    );
    refused(
        server,
        &with("keys drop old --prefix /secret/p/"),
        10,
        "change set 1",
    );
    prepare(server, &["change publish 1", "change publish 2"]);
    let (code, output) = outcome(server, &with("keys reseal"));
    assert!(
        code == 10 && output.contains("/secret/p/b is protected"),
        "{output}"
    );
    prints(server, &with("keys reseal --propose --comment x"), "change set 3");
    prepare(server, &["change publish 3", &with("keys drop old")]);
    prints(
        server,
        &with("get --prefix /secret/"),
        "/secret/c\t1\n/secret/p/b\thidden-text",
    );
}

#[test]
fn etcd_is_named_as_the_cause() {
    let server = &Server::etcd();
    for line in ["change list", "protect list", "put a 1 --propose --comment x"] {
        refused(server, line, 10, "etcd lacks cfgstore's extensions");
    }
    refused(server, "get a", 1, "does not exist");

    // No change set can need an old encryption key.
    let keyring = keyring(server);
    let rotate = |id| format!("{keyring} keys rotate --id {id}");
    prepare(
        server,
        &[&rotate("a"), &rotate("b"), &format!("{keyring} keys drop a")],
    );
}

#[test]
fn a_reviewer_sees_what_only_looks_sealed_or_unchanged() {
    let server = &Server::cfgstored_with(&[]);
    let padded = format!(r#"{{"$sealed":"v1.{}","host":"other"}}"#, "x".repeat(200));
    for (before, after, shown) in [
        ("text", padded.as_str(), "other"),
        (
            r#"{"a":1,"b":2,"c":3}"#,
            r#"{"b":2,"a":1,"c":4}"#,
            r#"{"b":2,"a":1,"#,
        ),
        ("{}", r#"{"roles":{"$sealed":"admin"}}"#, "admin"),
        ("{}", "{,}", "is not JSON"),
        ("db1", r#""db1""#, r#"db1 → "db1""#),
    ] {
        server.ok(&["put", "/a", before, "--format=raw"]);
        let id = propose(server, &format!("put /a {after} --format=raw"));
        prints(server, &format!("change show {id}"), shown);
    }
}

#[test]
fn a_move_onto_an_equal_value_conflicts_with_a_later_write() {
    let server = &Server::cfgstored();
    let long = "x".repeat(200);
    prepare(server, &[&format!("put /a {long}1"), &format!("put /b {long}1")]);
    propose(server, "mv /a /b --force");
    prints(server, "change show 1", "the value stays the same");
    prepare(server, &[&format!("put /b {long}2")]);
    let (code, output) = outcome(server, "change publish 1");
    assert!(code == 4 && output.starts_with("conflict in /b"), "{output}");
    assert!(output.contains("--json prints the whole values"), "{output}");
    prints(server, "get /a", "x1");
}

#[test]
fn resealing_proposes_one_change_set_for_each_rule_and_names_the_plaintext() {
    let server = &Server::cfgstored();
    prepare(
        server,
        &["put /secret/a/1 1", "put /secret/a/2 2", "put /secret/b/1 3"],
    );
    prepare(
        server,
        &[
            "protect set /secret/a/ --approvals 0",
            "protect set /secret/b/ --approvals 0",
        ],
    );
    let (_, output) = outcome(
        server,
        &format!("{} keys reseal --propose --comment x", keyring(server)),
    );
    assert!(output.contains("`cfgctl change erase 2`"), "{output}");
    prints(server, "change list", "/secret/a/* (2 keys)");
    prints(server, "change list", "/secret/b/1");
}

#[test]
fn a_publication_waits_for_the_hosts_and_a_proposal_cannot() {
    let server = &Server::cfgstored();
    refused(
        server,
        "put /a 1 --wait --propose --comment x",
        2,
        "cannot be used with",
    );
    propose(server, "put /a 1");
    let (code, output) = outcome(server, "change publish 1 --wait");
    assert!(code == 0 && output.contains("show revision 3"), "{output}");
}

#[test]
fn a_rule_for_a_field_names_the_document() {
    let server = &Server::cfgstored();
    prepare(
        server,
        &[
            r#"put /pay {"limit":5,"card":{"pin":1}}"#,
            "put /page.html 1",
            "put /page {}",
            "role add r",
        ],
    );

    for rule in [
        "protect set NAME --approvals 0",
        "schema bind NAME* --sealed",
        "role grant-permission r read --prefix NAME",
        "notify set n --prefix NAME --dogstatsd",
        "retention set NAME --count 5",
    ] {
        let naming = |name| rule.replace("NAME", name);
        for field in ["/pay.limit", "/pay.card.pin", "/pay.card.", "/pay."] {
            if rule.starts_with("protect") || rule.ends_with("--sealed") {
                refused(server, &naming(field), 2, "is a path in the document /pay,");
            } else {
                let (code, output) = outcome(server, &naming(field));
                assert!(code == 0 && output.contains("such as /pay,"), "{rule}: {output}");
            }
        }
        // The server cannot tell a later field from a later key.
        for (name, warning) in [("/pay.fee", "such as /pay,"), ("/new.fee", "such as /new,")] {
            let (_, output) = outcome(server, &naming(name));
            assert!(output.contains(warning), "{rule}: {output}");
        }
        assert!(!outcome(server, &naming("/page.html")).1.contains("whole keys"));
    }

    prepare(
        server,
        &[
            r#"put /pay {"limit":5,"fee":1}"#,
            "protect set /pay.fee --approvals 0",
        ],
    );
    let bound = server.with_input(&words("schema bind /pay.limit - --json"), b"{}");
    assert!(String::from_utf8(bound.stdout).unwrap().contains("name /pay,"));
}

#[test]
fn a_keyring_pattern_for_a_field_stores_no_plaintext() {
    let server = &Server::cfgstored();
    let keyring = format!("--keyring={}", server.dir.path().join("keys.json").display());
    let (code, output) = outcome(server, &format!("{keyring} keys new --pattern /db.password"));
    assert!(code == 0 && output.contains("such as /db,"), "{output}");
    server.ok(&[&keyring, "put", "/db", r#"{"password":null}"#]);
    for write in [
        r#"put /db {"password":"x"}"#,
        "set /db.password x",
        "set /db.password x --propose --comment c",
    ] {
        refused(
            server,
            &format!("{keyring} {write}"),
            10,
            "add the pattern \"/db\"",
        );
    }
    prints(server, "get /db", "null");
}

#[test]
fn a_key_that_hides_a_field_is_named_to_its_author_and_its_reviewer() {
    const WARNING: &str = "the key /s/db also has a value at port";
    let server = &Server::cfgstored();
    prepare(server, &[r#"put /s/db {"port":1}"#, "put /other 2"]);
    let warnings = |line: &str| outcome(server, line).1.matches(WARNING).count();
    prepare(server, &["put /t/db.port 2", "put /u/db.host 2"]);
    assert_eq!(warnings("cp --prefix /t/ /s/ --propose --comment d --yes"), 1);
    assert_eq!(warnings("put /s/db.port 2 --propose --comment c"), 0);
    prints(server, "change show 1", WARNING);
    prints(server, "change show 1 --json", WARNING);
    assert_eq!(warnings("cp --prefix /t/ /s/ --yes"), 1);
    assert_eq!(warnings("del /s/db.port --propose --comment e"), 0);
    assert!(
        server
            .with_input(&words("schema bind /s/db -"), b"{}")
            .status
            .success()
    );
    assert!(
        outcome(server, "cp --prefix /u/ /s/")
            .1
            .contains("the key /s/db may get a value at host")
    );

    // The document arrives together with the key.
    prepare(server, &["del /s/db", "del /s/db.port"]);
    let folder = server.dir.path().join("config");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("db.json"), r#"{"port":1}"#).unwrap();
    fs::write(folder.join("db.port.json"), "2").unwrap();
    for option in [" --propose --comment f", " --dry-run", ""] {
        assert_eq!(
            warnings(&format!(
                "apply -f {} --prefix /s/ --yes{option}",
                folder.display()
            )),
            1
        );
    }
}
