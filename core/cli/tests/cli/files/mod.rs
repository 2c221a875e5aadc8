//! Tests files as people save them, and the messages about bad ones.

use std::fs;

use crate::documents::create_dir;
use crate::support::*;

fn stderr(output: &std::process::Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// Returns a text as editors of several systems save it.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    vec![
        text.replace('\n', "\r").into_bytes(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
    ]
}

#[test]
fn every_format_reads_the_same_however_it_was_saved() {
    let server = Server::embedded();
    let config = create_dir(&server, "config", &[]);
    let files = [
        ("JSON", "{\n\"a\": \"é\",\n\"b\": \"x\\ny\"\n}\n"),
        ("yml", "# c\na: é\nb: |-\n  x\n  y\n"),
        ("ini", "; c\na = é\nb = \"x\ny\"\n"),
        ("env", "# c\na=é\nb=\"x\ny\"\n"),
        ("php", "<?php\n// c\nreturn ['a' => 'é', 'b' => 'x\ny'];\n"),
        ("toml", "# c\na = 'é'\nb = '''\nx\ny'''\n"),
        ("properties", "# c\na=é\nb=x\\n\\\n  y\n"),
    ];
    for (extension, text) in files {
        for (number, bytes) in saved_forms(text).iter().enumerate() {
            fs::write(format!("{config}/{extension}{number}.{extension}"), bytes).unwrap();
        }
    }
    server.ok(&["apply", "-f", &config]);
    let stored = server.ok(&["get", "--prefix", ""]);
    assert_eq!(stored.lines().count(), files.len() * 4);
    for line in stored.lines() {
        assert!(line.ends_with("\t{\"a\":\"é\",\"b\":\"x\\ny\"}"), "{line}");
    }
}

#[test]
fn put_stores_a_document_or_says_why_not() {
    let server = Server::embedded();
    let put = |name: &str, bytes: &[u8], more: &[&str]| {
        let file = server.dir.path().join(name);
        fs::write(&file, bytes).unwrap();
        let output = server.run(&[&["put", "k", &format!("@{}", file.display())], more].concat());
        assert!(output.status.success(), "{output:?}");
        let mut stored = server.run(&["get", "k"]).stdout;
        stored.pop();
        (stored, stderr(&output))
    };

    for bytes in &saved_forms("{\"a\": 1}\n")[1..] {
        assert_eq!(put("d.json", bytes, &[]), (b"{\"a\": 1}\n".into(), String::new()));
        assert!(server.with_input(&["put", "piped", "-"], bytes).status.success());
        assert_eq!(server.ok(&["get", "piped"]), "{\"a\": 1}\n\n");
        server.ok(&["put", "k", "{}"]);
        assert!(server.with_input(&["set", "k.b", "-"], bytes).status.success());
        assert_eq!(json(&server.ok(&["get", "k"])), json("{\"b\":{\"a\":1}}"));
    }

    for (name, bytes, warning) in [
        ("d.yaml", &b"a: 1\n"[..], "--format yaml"),
        ("d.conf", b"{\"a\": 1,}", "comma"),
        ("d.conf", b"{\"a\": \"caf\xe9\"}", "not UTF-8"),
        ("d.txt", b"\xef\xbb\xbfx", "byte order mark"),
        ("d.txt", b"x\r\n", "CR"),
        (".env.production", b"A=1", "--format env"),
    ] {
        let (stored, said) = put(name, bytes, &["--yes"]);
        assert!(stored == bytes && said.contains(warning), "{name}: {said}");
        assert_eq!(
            put(name, bytes, &["--format", "raw"]),
            (bytes.into(), String::new())
        );
    }

    let unmarked_utf16 = b"[\x001\0]\0";
    for name in ["wide.json", "wide"] {
        let file = server.dir.path().join(name);
        fs::write(&file, unmarked_utf16).unwrap();
        let (code, message) = server.fails(&["put", "k", &format!("@{}", file.display())]);
        assert!(
            code == 2 && message.contains("without a byte order mark"),
            "{message}"
        );
    }
    assert_eq!(
        put("wide.json", unmarked_utf16, &["--format", "raw"]).0,
        unmarked_utf16
    );

    let binary = b"\x89PNG\r\n\x1a\n\0";
    assert_eq!(put("d.png", binary, &[]), (binary.into(), String::new()));
    assert_eq!(
        put("d.yaml", b"a: 1\n", &["--format", "yaml", "--yes"]).0,
        b"{\"a\":1}"
    );
    assert_eq!(
        put("d.txt", b"\xef\xbb\xbfx\r\n", &["--format", "text"]).0,
        b"x\n"
    );

    let (code, message) = server.fails(&["put", "k", "a: [", "--format", "yaml"]);
    assert!(code == 2 && message.contains("line"), "{message}");
}

#[test]
fn a_keyring_reads_the_same_however_it_was_saved() {
    let server = Server::embedded();
    let file = server.dir.path().join("keys.json");
    let keyring = ["--keyring", file.to_str().unwrap()];
    server.ok(&[&keyring[..], &["keys", "new", "--pattern", "s*"]].concat());
    server.ok(&[&keyring[..], &["put", "secret", "7"]].concat());
    for bytes in saved_forms(&fs::read_to_string(&file).unwrap()) {
        fs::write(&file, bytes).unwrap();
        assert_eq!(server.ok(&[&keyring[..], &["get", "secret"]].concat()), "7\n");
    }
}

#[test]
fn one_run_reports_every_bad_file_without_its_secrets() {
    let server = Server::embedded();
    let files = [
        ("a.json", "{\n\"password\": hunter2\n}"),
        ("b.yaml", "x: 1\npassword: \"hunter2\\q\"\n"),
        ("c/d.env", "X=1\nPASSWORD=hunter2#hunter2\n"),
        ("e.ini", "x = 1\npassword = hunter2(hunter2\n"),
        ("f.php", "<?php\nreturn ['password' => 'hunter2' 'hunter2'];"),
        ("g.toml", "x = 1\npassword = hunter2\n"),
        ("h\u{1b}[2J\n.properties", "x=1\npassword=hunter2\\uhunter2\n"),
        ("good.json", "1"),
    ];
    let config = create_dir(&server, "config", &files);
    let (code, message) = server.fails(&["apply", "-f", &config]);
    assert!(code == 2 && message.contains("7 files have errors"), "{message}");
    for name in [
        "a.json",
        "b.yaml",
        "c/d.env",
        "e.ini",
        "f.php",
        "g.toml",
        "h\\u001b[2J\\n.properties",
    ] {
        assert!(
            message.contains(&format!("/{name}: line 2: ")),
            "{name}: {message}"
        );
    }
    assert_eq!(message.matches("^\n").count(), 7, "{message}");
    assert!(
        !message.contains("hunter") && !message.contains('\u{1b}'),
        "{message}"
    );
    assert_eq!(server.ok(&["get", "--prefix", ""]), "");
}

#[test]
fn prune_keeps_the_keys_of_skipped_files_and_of_leases() {
    let server = Server::embedded();
    for key in [
        ".hidden/x",
        "a",
        "db",
        "env.production",
        "old",
        "production",
        "sub/cache",
    ] {
        server.ok(&["put", &format!("/p/{key}"), "1"]);
    }
    server.ok(&["put", "/p/expiring", "1", "--ttl", "3600"]);
    let files = [
        ("a.json", "2"),
        ("a.toml", "not read"),
        ("db.json.txt", "2"),
        (".env.production", "A=1"),
        ("sub/cache.xml", ""),
        (".gitignore", ""),
        (".hidden/x.json", "2"),
    ];
    let config = create_dir(&server, "config", &files);
    let apply = [
        "apply",
        "-f",
        &config,
        "--prefix",
        "/p/",
        "--prune",
        "--overwrite",
    ];
    let said = stderr(&server.run(&apply));
    for (name, _) in &files[1..] {
        assert_eq!(
            said.contains(name),
            ![".gitignore", ".hidden/x.json"].contains(name),
            "{name}: {said}"
        );
    }
    assert_eq!(
        server.ok(&["get", "--prefix", "/p/"]),
        "/p/.hidden/x\t1\n/p/a\t2\n/p/db\t1\n/p/env.production\t1\n/p/expiring\t1\n/p/production\t1\n/p/sub/cache\t1\n"
    );
    assert!(server.ok(&apply).starts_with("nothing differs"));
}

#[test]
fn a_prefix_without_its_slash_prunes_no_neighbour() {
    let server = Server::embedded();
    server.ok(&["put", "/shop/production/db", "1"]);
    let config = create_dir(&server, "config", &[("db.json", "2")]);
    let apply = |more: &[&str]| server.run(&[&["apply", "-f", &config, "--prefix"], more].concat());
    assert_eq!(stderr(&apply(&["/shop/prod", "--prune", "--overwrite"])), "");
    assert_eq!(
        server.ok(&["get", "--prefix", ""]),
        "/shop/prod/db\t2\n/shop/production/db\t1\n"
    );
    assert_eq!(stderr(&apply(&["shop."])), "");
    assert!(
        apply(&["/shop/prod", "--prune", "--overwrite", "--exact-prefix"])
            .status
            .success()
    );
    assert_eq!(
        server.ok(&["get", "--prefix", ""]),
        "/shop/proddb\t2\nshop.db\t2\n"
    );
}

#[test]
fn one_file_or_an_export_of_consul_is_applied() {
    let server = Server::embedded();
    let export = r#"[{"key": "web/", "flags": 0, "value": ""}, {"key": "web/host", "flags": 0, "value": "ZGIx"},
        {"key": "web/db", "flags": 7, "value": "eyAiYSI6IDEgfQ=="}, {"key": "web/raw", "flags": 0, "value": "/wA="}]"#;
    let config = create_dir(
        &server,
        "config",
        &[("db.yaml", "a: 1"), ("kv.json", export), ("notes", "")],
    );
    fs::write(format!("{config}/.env.production"), "A=1").unwrap();
    server.ok(&[
        "apply",
        "-f",
        &format!("{config}/.env.production"),
        "--prefix",
        "/e/",
    ]);
    assert_eq!(server.ok(&["get", "/e/env", "--format", "env"]), "A='1'\n");
    let (_, message) = server.fails(&["export", "-o", &format!("{config}/out"), "--prefix", "/e/env"]);
    assert!(message.contains("cfgctl get"), "{message}");
    let single = ["apply", "-f", &format!("{config}/db.yaml"), "--prefix", "/c/"];
    server.ok(&single);
    assert_eq!(server.ok(&["get", "/c/db"]), "{\"a\":1}\n");
    assert!(
        server
            .fails(&[&single[..], &["--prune", "--yes"]].concat())
            .1
            .contains("needs a directory")
    );
    assert!(
        server
            .fails(&["apply", "-f", &format!("{config}/notes")])
            .1
            .contains("cfgctl put")
    );

    let applied = server.run(&[
        "apply",
        "-f",
        &format!("{config}/kv.json"),
        "--prefix",
        "/c/",
        "--prune",
        "--overwrite",
    ]);
    assert!(stderr(&applied).contains("flags are not stored"), "{applied:?}");
    assert_eq!(
        server.ok(&["get", "--prefix", "/c/"]),
        "/c/web/db\t{\"a\":1}\n/c/web/host\tdb1\n/c/web/raw\tbase64:/wA=\n"
    );
    let piped = server.with_input(&["apply", "-f", "-", "--prefix", "/c/"], export.as_bytes());
    assert!(piped.stdout.starts_with(b"nothing differs: 3 keys"), "{piped:?}");
    assert!(stderr(&server.run(&["apply", "-f", &config, "--dry-run"])).contains("consul kv export"));
}

#[test]
fn a_folder_beyond_the_request_limit_is_refused_with_a_limit_that_works() {
    let text = format!("\"{}\"", "x".repeat(900_000));
    let files = [
        ("a.json", &text[..]),
        ("b.json", &text),
        ("c.json", &format!("[{text}]")),
    ];
    let small = Server::cfgstored();
    let config = create_dir(&small, "config", &files);
    let apply = [
        "apply",
        "-f",
        &config,
        "--prefix",
        "/p/",
        "--prune",
        "--timeout",
        "60",
    ];
    let (code, message) = small.fails(&apply);
    assert!(code == 2 && message.contains("c.json"), "{message}");
    let limit = message
        .split("--max-request-bytes ")
        .nth(1)
        .unwrap()
        .split(',')
        .next()
        .unwrap();
    Server::cfgstored_with(&["--max-request-bytes", limit]).ok(&apply);

    // Once the keys are stored, a small change needs no large request.
    for (name, _) in files {
        small.ok(&["apply", "-f", &format!("{config}/{name}"), "--prefix", "/p/"]);
    }
    fs::write(format!("{config}/d.json"), "1").unwrap();
    assert!(small.ok(&apply).ends_with("1 added, 0 changed, 0 deleted\n"));
}

#[test]
fn apply_takes_up_to_100_000_keys_in_one_revision() {
    // A member's time limit for a write grows with the election timeout, and the machine may be busy.
    let server = Server::cfgstored_with(&["--max-request-bytes", "8000000", "--election-timeout", "50000"]);
    let apply = |keys: usize| {
        let entries = (0..keys).map(|i| format!(r#"{{"key":"k/{i}","flags":0,"value":"MQ=="}}"#));
        let export = format!("[{}]", entries.collect::<Vec<_>>().join(","));
        let config = create_dir(&server, "config", &[("kv.json", &export)]);
        server.run(&["apply", "-f", &format!("{config}/kv.json"), "--timeout", "120"])
    };
    let refused = stderr(&apply(100_001));
    assert!(
        refused.contains("at most 100000 entries") && refused.contains("subfolder"),
        "{refused}"
    );

    let keys = ci_or_long(5_000, 100_000);
    let summary = format!("revision 2: {keys} added, 0 changed, 0 deleted\n");
    assert!(apply(keys).stdout.ends_with(summary.as_bytes()));
}

#[test]
fn no_key_or_value_puts_a_control_character_in_the_output() {
    let server = Server::embedded();
    let key = "k\u{1b}]0;\u{9b}";
    let value = "{\"\u{9b}2J\":\"\u{7f}\\u001b\u{202e}\"}";
    server.ok(&["put", key, value]);
    let config = create_dir(&server, "config", &[("a.json", value), ("\u{9b}.txt", "")]);
    for command in [
        &["get", "--prefix", ""][..],
        &["log", "--prefix", "k"],
        &["history", key],
        &["blame", key],
        &[
            "watch",
            "--prefix",
            "",
            "--from-revision",
            "1",
            "--max-changes",
            "1",
        ],
        &["apply", "-f", &config, "--dry-run"],
        &["export", "-o", &config, "--force"],
    ] {
        for json in [&[][..], &["--json"]] {
            let output = server.run(&[command, json].concat());
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(text.contains("9b"), "{command:?}: {text}");
            assert!(
                !text.contains(['\u{1b}', '\u{7f}', '\u{9b}', '\u{202e}']),
                "{command:?}: {text:?}"
            );
        }
    }
    let listed = json(&server.ok(&["get", key, "--json"]));
    assert_eq!((&listed["key"], &listed["value"]), (&key.into(), &json(value)));
}

#[test]
fn export_writes_no_file_that_is_too_large_for_apply() {
    let server = Server::embedded();
    let deep = format!("{}{}1{}", "[".repeat(400), "1,".repeat(25_000), "]".repeat(400));
    server.ok(&["put", "deep", &deep]);
    let out = create_dir(&server, "out", &[]);
    let (code, message) = server.fails(&["export", "-o", &out, "--format", "yaml"]);
    assert!(code == 2 && message.contains("--format json"), "{message}");
    server.ok(&["export", "-o", &out]);
    assert!(server.ok(&["apply", "-f", &out]).starts_with("nothing differs"));
}

#[test]
fn an_override_of_comments_leaves_the_base_or_warns() {
    let server = Server::embedded();
    let files = [
        ("a.yaml", "# pool: 20\n"),
        ("b.yml", ""),
        ("c.env", "# pool=20\n"),
        ("d.ini", "; pool = 20\n"),
        ("e.toml", "\n"),
        ("f.properties", "! pool=20\n"),
        ("g.php", "<?php return [\n// 'pool' => 20,\n];"),
        ("h.yaml", "db:\n  # pool: 20\n"),
    ];
    let config = create_dir(&server, "config", &files);
    let apply = ["apply", "-f", &config, "--prefix", "/prod/"];
    let said = stderr(&server.run(&apply));
    for (name, _) in files {
        assert!(said.contains(name), "{name}: {said}");
    }
    assert_eq!(
        stderr(&server.run(&apply)),
        "",
        "only a change is worth a warning"
    );
    server.ok(&["put", "/base/a", "{\"pool\":5}"]);
    let merged = server.ok(&["get", "a", "--layers", "/prod/,/base/", "--merge"]);
    assert_eq!(json(&merged), json("{\"pool\":5}"));
    let file = format!("{config}/a.yaml");
    for arguments in [
        &["put", "k", &format!("@{file}"), "--format", "yaml"][..],
        &["apply", "-f", &file],
    ] {
        assert!(stderr(&server.run(arguments)).contains("a.yaml: it has no settings"));
    }
}

#[test]
fn a_markdown_fence_is_named_in_every_format() {
    let server = Server::embedded();
    for (format, text) in [
        ("json", "{}"),
        ("yaml", "a: 1"),
        ("ini", "a = 1"),
        ("env", "a=1"),
        ("php", "<?php return 1;"),
        ("toml", "a = 1"),
    ] {
        for (pasted, line) in [
            (format!("```{format}\n{text}\n```\n"), 1),
            (format!("\n  ~~~\n  {text}\n  ~~~"), 2),
            (format!("{text}\n```\n"), 2),
        ] {
            let (_, said) = server.fails(&["put", "k", &pasted, "--format", format]);
            assert!(
                said.contains(&format!("line {line}: a Markdown fence")),
                "{pasted}: {said}"
            );
        }
    }

    for (format, text) in [
        ("yaml", "a: |\n  ```\n  x\n  ```\n"),
        ("toml", "a = \'\'\'\n```\nx\n```\n\'\'\'\n"),
    ] {
        server.ok(&["put", "k", text, "--format", format]);
        let (_, said) = server.fails(&["put", "k", &format!("{text}b"), "--format", format]);
        assert!(!said.contains("fence"), "{said}");
    }
    let (_, said) = server.fails(&["put", "k", "a: 010\nb: |\n  ```\n", "--format", "yaml"]);
    assert!(!said.contains("fence"), "{said}");

    for (text, value, warns) in [
        ("a=\\\n```\\\n  x\\\n  ```\n", r#"{"a":"```x```"}"#, false),
        ("a=1\n~~~\n", r#"{"a":"1","~~~":""}"#, true),
    ] {
        let said = stderr(&server.run(&["put", "k", text, "--format", "properties"]));
        assert_eq!(said.contains("a Markdown fence"), warns, "{said}");
        assert_eq!(json(&server.ok(&["get", "k"])), json(value));
    }
}

#[test]
fn no_copy_makes_an_expiring_key_permanent_in_silence() {
    let server = Server::embedded();
    let run = |line: &str| {
        let output = server.run(&Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}: {output:?}");
        stderr(&output)
    };
    let expires = |key: &str| json(&server.ok(&["--json", "get", "--prefix", key]))["keys"][0]["lease"] != 0;
    let revision = &json(&server.ok(&["--json", "put", "/p/old", "1"]))["revision"];
    for key in ["old", "same", "other"] {
        run(&format!("put /p/{key} 2 --ttl 3600"));
    }
    let exported = create_dir(&server, "exported", &[]);
    assert!(
        run(&format!("export --prefix /p/ -o {exported}"))
            .contains("not exported: /p/old, /p/other, /p/same")
    );
    assert_eq!(fs::read_dir(exported).unwrap().count(), 0);

    run("cp /p/same /q/copy");
    run("mv /q/copy /q/moved");
    assert!(expires("/q/moved"));
    assert!(
        server
            .fails(&["cp", "/p/same", "/q/new", "--propose", "--comment=a"])
            .1
            .contains("would expire")
    );

    let config = create_dir(&server, "config", &[("same.json", "2"), ("other.json", "3")]);
    let apply = format!("apply -f {config} --prefix /p/ --prune --overwrite");
    let rollback = format!("rollback /p/old --to {revision}");
    for more in [" --propose --comment=a", ""] {
        let said = run(&format!("{apply}{more}"));
        assert!(
            said.contains("permanent: /p/other\n") && said.contains("will expire: /p/same\n"),
            "{said}"
        );
        assert!(run(&format!("{rollback}{more}")).contains("permanent: /p/old\n"));
    }
    assert_eq!(
        ["/p/old", "/p/other", "/p/same"].map(expires),
        [false, false, true]
    );
    assert!(run(&format!("rollback /p/same --to {revision}")).contains("no history"));
}
