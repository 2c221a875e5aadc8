//! Tests `cfgctl apply` and `cfgctl export` against cfgstore and etcd.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::support::*;

/// Creates a directory with these files, replacing any existing one.
pub fn create_dir(server: &Server, name: &str, files: &[(&str, &str)]) -> String {
    let directory = server.dir.path().join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).unwrap();
    for (path, text) in files {
        let file = directory.join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    directory.to_str().unwrap().to_owned()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found.sort();
    found
}

const FILES: &[(&str, &str)] = &[
    (
        "database.json",
        "{\"host\": \"db1\", \"port\": 5432, \"pool\": {\"a.b\": [1, 1.10]}}",
    ),
    ("payment/limits.yaml", "max: 2000\ncurrencies: [EUR, USD]\n"),
    ("cache.ini", "[redis]\nttl = 60\n"),
    (".env", "TOKEN='x y'\n"),
    ("features.php", "<?php\nreturn ['gift_cards' => true];\n"),
    ("README.md", "no document"),
    (".git/config.json", "not read"),
];

fn a_directory_is_applied_in_one_revision(server: &Server) {
    let config = create_dir(server, "config", FILES);
    let command = ["apply", "-f", &config, "--prefix", "/shop/", "--overwrite"];
    let apply = |more: &[&str]| server.run(&[&command, more].concat());
    server.ok(&["put", "/shop/old", "1"]);
    server.ok(&[
        "put",
        "/shop/database",
        " {\"host\": \"db0\", \"port\": 5432, \"user\": \"shop\"}",
    ]);
    server.ok(&["put", "/other", "1"]);

    let dry = apply(&["--prune", "--dry-run"]);
    assert_eq!(dry.status.code(), Some(1), "{dry:?}");
    assert_eq!(
        String::from_utf8(dry.stdout).unwrap(),
        "+ /shop/cache: {\"redis\":{\"ttl\":60}}\n\
         ~ /shop/database\n    ~ host: \"db0\" → \"db1\"\n    - user: \"shop\"\n    + pool: {\"a.b\":[1,1.10]}\n\
         + /shop/env: {\"TOKEN\":\"<hidden>\"}\n\
         + /shop/features: {\"gift_cards\":true}\n\
         - /shop/old: 1\n\
         + /shop/payment/limits: {\"max\":2000,\"currencies\":[\"EUR\",\"USD\"]}\n\
         dry run, nothing is written: 4 added, 1 changed, 1 deleted\n"
    );
    let skipped = String::from_utf8(dry.stderr).unwrap();
    assert!(
        skipped.contains("README.md") && !skipped.contains(".git"),
        "{skipped}"
    );
    assert_eq!(
        server.ok(&["get", "--prefix", "/shop/", "--keys-only"]),
        "/shop/database\n/shop/old\n"
    );

    // Without --prune, keys that have no file are kept.
    let first = apply(&["--comment", "the first: 100 % größer"]);
    assert!(first.status.success(), "{first:?}");
    let revision = json(&server.ok(&["get", "/shop/features", "--json"]))["revision"].clone();
    let all = json(&server.ok(&["get", "--prefix", "/shop/", "--json"]));
    let at_revision = all["keys"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|key| key["revision"] == revision)
        .count();
    assert_eq!(
        (at_revision, all["keys"].as_array().unwrap().len()),
        (5, 6),
        "{all}"
    );
    assert_eq!(
        server.ok(&["get", "/shop/database"]),
        "{\"host\":\"db1\",\"port\":5432,\"pool\":{\"a.b\":[1,1.10]}}\n"
    );
    let pruned = apply(&["--prune", "--json"]);
    let pruned = json(&String::from_utf8(pruned.stdout).unwrap());
    assert_eq!(pruned["changes"].as_array().unwrap().len(), 1, "{pruned}");
    assert_eq!(
        (&pruned["changes"][0]["change"], &pruned["changes"][0]["key"]),
        (&"deleted".into(), &"/shop/old".into())
    );
    assert_eq!(
        server.ok(&["get", "--prefix", "", "--keys-only"]).lines().count(),
        6
    );

    // A second run finds no differences.
    let again = apply(&["--prune"]);
    assert!(
        String::from_utf8(again.stdout)
            .unwrap()
            .starts_with("nothing differs")
    );
    assert_eq!(json(&server.ok(&["get", "/other", "--json"]))["revision"], 4);
    assert_eq!(apply(&["--prune", "--dry-run"]).status.code(), Some(0));
}

fn applying_an_export_changes_nothing(server: &Server) {
    let values = [
        (
            "a",
            "{ \"x\": 1.10, \"y\": [{}, [], {\"0\": null}, \"\\u0085 '\\\"$x\\n\"], \"\": {\"k\": 123456789012345678901234567890} }",
        ),
        ("b/c", "no JSON: a text"),
        ("b/d.e", "\"yes\""),
        ("sealed", "{\"$sealed\":{\"key\":\"k1\",\"data\":\"AAAA\"}}"),
        ("t", " true"),
    ];
    for (key, value) in values {
        server.ok(&["put", &format!("/app/{key}"), value]);
    }
    for format in ["json", "php", "yaml"] {
        let target = server.dir.path().join(format);
        let target = target.to_str().unwrap();
        if format == "yaml" {
            let (_, message) =
                server.fails(&["export", "-o", target, "--prefix", "/app/", "--format", format]);
            assert!(message.contains("an integer beyond 64 bits"), "{message}");
            server.ok(&["put", "/app/a", &values[0].1.replace("12345678901234567890", "")]);
        }
        server.ok(&["export", "-o", target, "--prefix", "/app/", "--format", format]);
        assert_eq!(files(Path::new(target)).len(), values.len());
        let applied = server.ok(&["apply", "-f", target, "--prefix", "/app/", "--prune", "--dry-run"]);
        assert!(
            applied.starts_with("nothing differs: 5 keys"),
            "{format}: {applied}"
        );
        // Applying it under another prefix creates the same documents.
        server.ok(&["apply", "-f", target, "--prefix", &format!("/{format}/")]);
        assert_eq!(
            server.ok(&["get", &format!("/{format}/sealed")]).trim_end(),
            values[3].1
        );
    }
    let past = server.dir.path().join("past");
    server.ok(&["put", "/app/t", "false"]);
    let revision = json(&server.ok(&["get", "/app/t", "--json"]))["revision"]
        .as_i64()
        .unwrap()
        - 1;
    server.ok(&[
        "export",
        "-o",
        past.to_str().unwrap(),
        "--prefix",
        "/app/",
        "--revision",
        &revision.to_string(),
    ]);
    assert_eq!(fs::read_to_string(past.join("t.json")).unwrap(), "true\n");

    // A second export needs --force, and never writes through a link.
    let past = past.to_str().unwrap();
    let export = ["export", "-o", past, "--prefix", "/app/"];
    assert_eq!(server.fails(&export).0, 2);
    server.ok(&[&export[..], &["--force"]].concat());
    assert_eq!(fs::read_to_string(format!("{past}/t.json")).unwrap(), "false\n");
    let outside = create_dir(server, "outside", &[]);
    fs::remove_dir_all(format!("{past}/b")).unwrap();
    symlink(&outside, format!("{past}/b")).unwrap();
    let (code, message) = server.fails(&[&export[..], &["--force"]].concat());
    assert!(code == 2 && message.contains("is not a directory"), "{message}");
    assert_eq!(files(Path::new(&outside)), [""; 0].map(PathBuf::from));
}

fn export_errors_name_the_key(server: &Server) {
    let target = server.dir.path().join("target");
    let export = |more: &[&str]| server.fails(&[&["export", "-o", target.to_str().unwrap()], more].concat());
    for (key, value, more) in [
        ("x/../y", "1", &[][..]),
        ("/x", "1", &[]),
        ("x//y", "1", &[]),
        (".x", "1", &[]),
        ("x", "{\"a\":1,\"a\":2}", &[]),
        ("x", "[1]", &["--format", "env"]),
        ("x", "{\"a\":[[1]]}", &["--format", "ini"]),
    ] {
        server.ok(&["put", key, value]);
        let (code, message) = export(more);
        assert!(code == 2 && message.contains(key), "{key}: {message}");
        assert!(!target.exists());
        server.ok(&["del", key]);
    }
    server.ok(&["put", "a/X", "1"]);
    server.ok(&["put", "A/x", "1"]);
    assert!(export(&[]).1.contains("clash"));
}

fn an_invalid_directory_changes_nothing(server: &Server) {
    let refused = |files: &[(&str, &str)], what: &str| {
        let config = create_dir(server, "config", &[files, &[("good.json", "1")]].concat());
        let (code, message) = server.fails(&["apply", "-f", &config]);
        assert!(code == 2 && message.contains(what), "{files:?}: {message}");
    };
    refused(
        &[("a.json", "1"), ("a.yaml", "1")],
        "a.json also maps to the key \"a\"",
    );
    refused(&[("a/b.json", "{\n\"x\": 1,\n}")], "a/b.json: line 2");
    refused(
        &[("a.php", "<?php return getenv('X');")],
        "getenv() needs execution",
    );
    refused(&[("a.yaml", "&a [*a]")], "a.yaml: line 1");

    let config = create_dir(server, "config", &[("good.json", "1")]);
    let config = Path::new(&config);
    fs::write(server.dir.path().join("secret.json"), "1").unwrap();
    symlink("../secret.json", config.join("link.json")).unwrap();
    let apply = |more: &[&str]| server.fails(&[&["apply", "-f", config.to_str().unwrap()], more].concat());
    assert!(apply(&[]).1.contains("link.json: the link leads out"));
    fs::remove_file(config.join("link.json")).unwrap();
    symlink(".", config.join("loop")).unwrap();
    assert!(apply(&[]).1.contains("loop: a link to a directory"));
    fs::remove_file(config.join("loop")).unwrap();
    assert_eq!(server.fails(&["apply", "-f", "/nowhere"]).0, 2);
    for prefix in ["", "/", "/_cfgstore/"] {
        assert!(
            apply(&["--prefix", prefix, "--prune"])
                .1
                .contains("cfgstore's own"),
            "{prefix}"
        );
    }
    assert_eq!(server.ok(&["get", "--prefix", ""]), "");
    // Kubernetes mounts a ConfigMap as links into a hidden directory.
    fs::create_dir(config.join("..data")).unwrap();
    fs::write(config.join("..data/linked.json"), "2").unwrap();
    symlink("..data/linked.json", config.join("linked.json")).unwrap();
    server.ok(&["apply", "-f", config.to_str().unwrap()]);
    assert_eq!(server.ok(&["get", "--prefix", ""]), "good\t1\nlinked\t2\n");
}

/// This guards against a wrong directory, or one left empty by a failed checkout or mount.
fn pruning_all_keys_needs_confirmation(server: &Server) {
    let config = create_dir(server, "config", &[("a.json", "1"), ("b.json", "2")]);
    let apply = ["apply", "-f", &config, "--prefix", "/shop/", "--prune"];
    server.ok(&apply);
    for files in [&[][..], &[("README.md", "")]] {
        create_dir(server, "config", files);
        let (code, message) = server.fails(&[&apply[..], &["--yes"]].concat());
        assert!(code == 2 && message.contains("--overwrite"), "{message}");
    }
    create_dir(server, "config", &[("shop/a.json", "1")]);
    let (code, message) = server.fails(&apply);
    assert!(
        code == 2 && message.contains("deletes 2 keys") && message.contains("--yes"),
        "{message}"
    );
    let dry = server.run(&[&apply[..], &["--dry-run"]].concat());
    assert_eq!(dry.status.code(), Some(1));
    assert!(String::from_utf8(dry.stderr).unwrap().contains("--yes"));
    assert_eq!(
        server.ok(&["get", "--prefix", "/shop/"]),
        "/shop/a\t1\n/shop/b\t2\n"
    );
    create_dir(server, "config", &[]);
    server.ok(&[&apply[..], &["--overwrite"]].concat());
    assert_eq!(server.ok(&["get", "--prefix", "/shop/"]), "");
}

macro_rules! on_each_server {
    ($($server:ident: $($case:ident)*;)*) => {
        $(mod $server {
            $(#[test]
            fn $case() {
                super::$case(&super::Server::$server());
            })*
        })*
    };
}

on_each_server! {
    cfgstored: a_directory_is_applied_in_one_revision applying_an_export_changes_nothing export_errors_name_the_key
        an_invalid_directory_changes_nothing pruning_all_keys_needs_confirmation;
    etcd: a_directory_is_applied_in_one_revision applying_an_export_changes_nothing;
}

#[test]
fn apply_on_etcd_is_limited_to_one_transaction() {
    let server = Server::etcd();
    let files: Vec<(String, String)> = (0..129).map(|i| (format!("{i}.json"), i.to_string())).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (&path[..], &text[..])).collect();
    let config = create_dir(&server, "config", &files);
    let (code, message) = server.fails(&["apply", "-f", &config]);
    assert!(
        code == 2 && message.contains("129 keys differ, more than this etcd accepts"),
        "{message}"
    );
    assert_eq!(server.ok(&["get", "--prefix", ""]), "");
    fs::remove_file(Path::new(&config).join("0.json")).unwrap();
    assert!(
        server
            .ok(&["apply", "-f", &config])
            .ends_with("revision 2: 128 added, 0 changed, 0 deleted\n")
    );
}

#[test]
fn a_large_apply_on_cfgstored_is_one_revision_with_its_comment() {
    let server = Server::cfgstored();
    server.ok(&["put", "/shop/old", "1"]);
    let files: Vec<(String, String)> = (0..300).map(|i| (format!("{i}.json"), i.to_string())).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (&path[..], &text[..])).collect();
    let config = create_dir(&server, "config", &files);
    let apply = [
        "apply",
        "-f",
        &config,
        "--prefix",
        "/shop/",
        "--prune",
        "--overwrite",
    ];
    let message = server.ok(&[&apply[..], &["--comment", "100 % größer"]].concat());
    assert!(
        message.ends_with("revision 3: 300 added, 0 changed, 1 deleted\n"),
        "{message}"
    );
    let log = server.ok(&["log", "--prefix", "/shop/", "--json"]);
    let changes: Vec<serde_json::Value> = log.lines().skip(1).map(json).collect();
    assert_eq!(changes.len(), 301);
    for change in changes {
        assert_eq!(
            (&change["revision"], &change["comment"], &change["author"]["name"]),
            (&3.into(), &"100 % größer".into(), &"cfgctl".into())
        );
    }
}
