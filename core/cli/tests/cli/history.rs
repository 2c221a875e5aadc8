//! Tests the history commands.

use crate::support::*;

/// Replaces times and ports with placeholders.
fn normalize(text: &str) -> String {
    let word = |word: &str| {
        let is_time = word.len() == 20 && word.ends_with('Z') && word.as_bytes()[10] == b'T';
        match word.strip_prefix("127.0.0.1:") {
            _ if is_time => "TIME".to_owned(),
            Some(port) if port.parse::<u16>().is_ok() => "127.0.0.1:PORT".to_owned(),
            _ => word.to_owned(),
        }
    };
    let line = |line: &str| line.split(' ').map(word).collect::<Vec<_>>().join(" ") + "\n";
    text.lines().map(line).collect()
}

/// Starts a server with sample changes at revisions 2 to 7.
fn sample_server() -> Server {
    let server = Server::cfgstored();
    for arguments in [
        &[
            "put",
            "/shop/db",
            "{\"host\":\"db1\",\"port\":5432}",
            "--comment",
            "first: 100 %",
        ][..],
        &["put", "/shop/old", "1"],
        &[
            "put",
            "/shop/db",
            "{\"host\":\"db2\",\"port\":5432,\"pool\":{\"max\":[8]}}",
            "--comment",
            "größer",
        ],
        &["del", "/shop/old"],
        &["put", "/shop/new", "true"],
        &["put", "other", "1"],
    ] {
        server.ok(arguments);
    }
    server
}

#[test]
fn history_and_log_show_author_time_comment_and_difference() {
    let server = sample_server();
    let newest = "revision 4  TIME  cfgctl (unverified)  127.0.0.1:PORT  größer\n\
                  ~ /shop/db\n    ~ host: \"db1\" → \"db2\"\n    + pool: {\"max\":[8]}\n";
    let first = "revision 2  TIME  cfgctl (unverified)  127.0.0.1:PORT  first: 100 %\n\
                 + /shop/db: {\"host\":\"db1\",\"port\":5432}\n";
    let history = |more: &[&str]| server.ok(&[&["history", "/shop/db"], more].concat());
    assert_eq!(normalize(&history(&[])), format!("{newest}{first}"));
    for more in [
        &["--limit", "1"][..],
        &["--since", "3"],
        &["--since", "1h", "--author", "cfgctl", "--limit", "1"],
    ] {
        assert_eq!(normalize(&history(more)), newest, "{more:?}");
    }
    assert_eq!(
        history(&["--author", "nobody"]) + &history(&["--since", "2999-01-01"]),
        ""
    );
    assert_eq!(server.fails(&["history", "k", "--since", "yesterday"]).0, 2);
    // A comment that is too long for the history is rejected.
    let (code, text) = server.fails(&["put", "other", "2", "--comment", &"c".repeat(1_025)]);
    assert!(code == 2 && text.contains("1025 bytes"), "{text}");
    server.ok(&["del", "other", "--comment", "tidy"]);
    assert!(
        server
            .ok(&["history", "other", "--limit", "1"])
            .ends_with("  tidy\n- other: 1\n")
    );

    let log = normalize(&server.ok(&["log", "--prefix", "/shop/"]));
    let heads = log.lines().filter(|line| line.starts_with("revision"));
    assert_eq!(heads.map(|line| &line[9..10]).collect::<String>(), "23456");
    assert!(log.contains("\n- /shop/old: 1\n"), "{log}");
    assert_eq!(server.ok(&["log", "--to", "2001-01-01"]), "");
    let lines = server.ok(&["history", "/shop/", "--prefix", "--since", "4", "--json"]);
    let json = json(lines.lines().last().unwrap());
    assert_eq!(
        (
            &json["change"],
            &json["revision"],
            &json["comment"],
            &json["paths"],
            &json["before"]["host"]
        ),
        (
            &"put".into(),
            &4.into(),
            &"größer".into(),
            &vec!["host", "pool"].into(),
            &"db1".into()
        )
    );
    assert_eq!(
        (&json["author"]["name"], &json["author"]["verified"]),
        (&"cfgctl".into(), &false.into())
    );
}

#[test]
fn a_log_is_followed_across_a_restart() {
    let mut server = sample_server();
    let (mut log, mut lines) = server.start_reading(&["log", "--prefix", "/shop/", "--follow", "--json"]);
    let revisions = |lines: &mut std::io::BufReader<_>, count: usize| -> Vec<i64> {
        (0..count)
            .map(|_| json(&line(lines))["revision"].as_i64().unwrap())
            .collect()
    };
    assert_eq!(revisions(&mut lines, 5), [2, 3, 4, 5, 6]);
    server.ok(&["put", "/shop/live", "1"]);
    assert_eq!(revisions(&mut lines, 1), [8]);
    server.restart_cfgstored();
    server.ok(&["put", "other", "2"]);
    server.ok(&["put", "/shop/live", "2"]);
    assert_eq!(revisions(&mut lines, 1), [10]);
    let _ = log.kill();
    let _ = log.wait();
}

#[test]
fn a_difference_late_in_a_long_value_is_shown() {
    let server = Server::cfgstored();
    let long = "é".repeat(200);
    for end in ["1", "2"] {
        server.ok(&["put", "/a/document", &format!(r#"{{"text":"{long}{end}"}}"#)]);
        server.ok(&["put", "/a/text", &format!("{long}\nworkers={end}")]);
    }
    let text = String::from_utf8(server.run(&["diff", "--prefix", "/a/", "3"]).stdout).unwrap();
    for part in [
        "text: …é",
        "é1\" → …é",
        "é2\"\n",
        "workers=1\" → …é",
        "workers=2\"\n",
    ] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn diff_and_blame_compare_revisions() {
    let server = sample_server();
    let diff = |arguments: &[&str]| {
        let output = server.run(&[&["diff"], arguments].concat());
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, text) = diff(&["--prefix", "/shop/", "3"]);
    assert_eq!(
        (code, &text[..]),
        (
            Some(1),
            "~ /shop/db\n    ~ host: \"db1\" → \"db2\"\n    + pool: {\"max\":[8]}\n+ /shop/new: true\n- /shop/old: 1\n"
        )
    );
    assert_eq!(diff(&["/shop/db", "4", "7"]), (Some(0), String::new()));
    let (code, text) = diff(&["/shop/db", "2", "1", "--json"]);
    assert_eq!(
        (code, &json(&text)["changes"][0]["change"]),
        (Some(1), &"deleted".into())
    );

    server.ok(&[
        "put",
        "/shop/db",
        "{\"port\":5433,\"host\":\"db2\",\"pool\":{\"max\":[8,9]}}",
    ]);
    let text = server.ok(&["history", "/shop/db", "--limit", "1", "--json"]);
    assert!(
        text.contains(r#""after":{"port":5433,"host":"db2","#),
        "the stored field order should be kept: {text}"
    );
    assert_eq!(
        normalize(&server.ok(&["blame", "/shop/db"])),
        "8  TIME  cfgctl (unverified)  port: 5433\n\
         4  TIME  cfgctl (unverified)  host: \"db2\"\n\
         4  TIME  cfgctl (unverified)  pool.max.0: 8\n\
         8  TIME  cfgctl (unverified)  pool.max.1: 9\n"
    );
    assert_eq!(server.fails(&["blame", "/shop/old"]).0, 1);
    assert_eq!(server.fails(&["blame", "never"]).0, 1);
    server.ok(&["retention", "set", "/shop/", "--count", "1"]);
    let text = server.ok(&["blame", "/shop/db"]);
    assert!(text.contains("?  no longer kept"), "{text}");
    assert_eq!(
        json(&server.ok(&["blame", "/shop/db", "--json"]))
            .as_array()
            .unwrap()
            .len(),
        4
    );
}

#[test]
fn a_rollback_takes_no_neighbour_along() {
    let server = Server::cfgstored();
    for key in ["other", "/shop/prod", "/shop/prod/db", "/shop/production/db"] {
        server.ok(&["put", key, "1"]);
    }
    server.ok(&["rollback", "--prefix", "/shop/prod", "--to", "2"]);
    assert_eq!(
        server.ok(&["get", "--prefix", "/", "--keys-only"]).trim(),
        "/shop/production/db"
    );
}

#[test]
fn a_prefix_is_rolled_back() {
    let server = sample_server();
    let rollback =
        |more: &[&str]| server.run(&[&["rollback", "--prefix", "/shop/", "--to", "3"], more].concat());
    let dry = rollback(&["--dry-run"]);
    let differs = "~ /shop/db\n    ~ host: \"db2\" → \"db1\"\n    - pool: {\"max\":[8]}\n- /shop/new: true\n+ /shop/old: 1\n";
    assert_eq!(dry.status.code(), Some(1));
    assert_eq!(
        String::from_utf8(dry.stdout).unwrap(),
        format!("{differs}dry run, nothing is written: 1 added, 1 changed, 1 deleted\n")
    );
    let done = rollback(&["--comment", "undone"]);
    assert_eq!(
        String::from_utf8(done.stdout).unwrap(),
        format!("{differs}revision 8: 1 added, 1 changed, 1 deleted\n")
    );
    assert_eq!(
        server.ok(&["get", "--prefix", ""]),
        "/shop/db\t{\"host\":\"db1\",\"port\":5432}\n/shop/old\t1\nother\t1\n"
    );
    assert!(
        server
            .ok(&["history", "/shop/new", "--limit", "1"])
            .contains("  undone\n- /shop/new: true")
    );
    assert_eq!(rollback(&["--dry-run"]).status.code(), Some(0));
    assert!(
        server
            .fails(&["rollback", "--prefix", "/", "--to", "3"])
            .1
            .contains("cfgstore's own")
    );

    // A rollback to a pruned revision fails.
    server.ok(&["compaction", "8"]);
    assert!(
        server
            .fails(&["compaction", "8"])
            .1
            .contains("nothing is left to do")
    );
    server.ok(&["retention", "set", "/shop/", "--count", "1", "--max-age", "90d"]);
    let (code, text) = server.fails(&["rollback", "/shop/db", "--to", "4"]);
    assert!(
        code == 10 && text.contains("at revision 4 is no longer kept"),
        "{text}"
    );
    let listed = server.ok(&["retention", "list"]);
    assert!(
        listed.contains("/shop/: 1 changes of each key, for 90d\n"),
        "{listed}"
    );
    server.ok(&["retention", "remove", "/shop/"]);
    assert!(!server.ok(&["retention", "list"]).contains("/shop/"));
}

#[test]
fn a_short_retention_needs_confirmation() {
    let server = sample_server();
    let before = server.ok(&["log"]);
    for rule in [&["--count", "1000", "--max-age", "3m"][..], &["--count", "0"]] {
        let (code, text) = server.fails(&[&["retention", "set", ""], rule].concat());
        assert!(code == 2 && text.contains("--yes"), "{text}");
    }
    assert_eq!(server.ok(&["log"]), before);
    server.ok(&["retention", "set", "", "--count", "0", "--yes"]);
    assert_eq!(server.ok(&["log"]), "");
}

#[test]
fn a_snapshot_includes_the_history() {
    let server = sample_server();
    let (before, directory) = (server.ok(&["log"]), tempfile::tempdir().unwrap());
    let file = server.dir.path().join("backup.db");
    let file = file.to_str().unwrap();
    server.ok(&["snapshot", "save", file]);
    let data = directory.path().join("store");
    server.ok(&["snapshot", "restore", file, "--data-dir", data.to_str().unwrap()]);
    let restored = Server::cfgstored_in(directory, &free_url());
    assert_eq!(restored.ok(&["log"]), before);
}

#[test]
fn history_commands_are_unsupported_on_etcd() {
    let server = Server::etcd();
    for arguments in [
        &["history", "k"][..],
        &["log", "--follow"],
        &["diff", "k", "1"],
        &["blame", "k"],
        &["rollback", "k", "--to", "1"],
        &["retention", "list"],
    ] {
        let (code, text) = server.fails(arguments);
        assert!(
            code == 10 && text.contains("the server does not offer this"),
            "{arguments:?}: {text}"
        );
    }
}

#[test]
fn an_unknown_key_is_reported() {
    let server = Server::cfgstored();
    server.ok(&["put", "present", "1"]);
    server.ok(&["put", "deleted", "1"]);
    let revision = json(&server.ok(&["del", "deleted", "--json"]))["revision"].to_string();
    for key in ["present", "deleted", "mistyped"] {
        for arguments in [
            ["history", key, "--author", "other"],
            ["rollback", key, "--to", &revision],
        ] {
            let output = server.run(&arguments);
            assert_eq!(
                output.status.code(),
                Some(i32::from(key == "mistyped")),
                "{output:?}"
            );
            let is_named = String::from_utf8_lossy(&output.stderr).contains("no key");
            assert_eq!(is_named, key == "mistyped", "{arguments:?}");
        }
    }
}
