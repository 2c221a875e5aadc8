//! `cfgctl ls`, `tree` and `search`. A member serves them itself, and for etcd the client reads ranges.

mod pages;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use serde_json::json;

use crate::support::*;
use crate::users::{self, with_users, words};

const SEALED: &str = r#"{"$sealed":"v1.k1.needle.needle"}"#;

fn filled(server: Server) -> Server {
    pages::put_all(
        &server,
        [
            (&b"/_cfgstore/lock/x"[..], "needle"),
            (b"/shop", "1"),
            (b"/shop/", "2"),
            (
                b"/shop/a/db",
                r#"{"password":"hunter2","servers":[{},{"host":"DB1.example"}]}"#,
            ),
            (
                b"/shop/a/php",
                r#"{"url":"a\/b","name":"caf\u00e9 \ud83d\ude00"}"#,
            ),
            (b"/shop/b/needle", SEALED),
            (b"/shop/text", "secret=1\nthe \x1b[31m needle\nsecret=2"),
            (b"/shopping/x", "3"),
            (b"bin\xff/\x1bk", "4"),
            (b"plain", "5"),
        ]
        .map(|(key, value)| (key.to_vec(), value.to_owned())),
    );
    server
}

fn lists_and_draws(server: &Server) {
    let ok = |line: &str| server.ok(&words(line));
    assert_eq!(ok("ls"), "/shop\n/shop/\n/shopping/\nbin\\xff/\nplain\n");
    assert_eq!(ok("ls /shop"), "/shop\n/shop/\n/shop/a/\n/shop/b/\n/shop/text\n");
    assert_eq!(ok("ls plain"), "plain\n");
    assert_eq!(ok("ls /_cfgstore"), "/_cfgstore/lock/\n");
    assert_eq!(
        ok("ls -l /"),
        "         1 B  rev 2         /shop\n      5 keys                /shop/\n       1 key                /shopping/\n"
    );
    assert_eq!(
        json(&ok("ls / --json"))["entries"].as_array().unwrap()[..2],
        [
            json!({"key": "/shop", "folder": false, "size_bytes": 1, "revision": 2}),
            json!({"key": "/shop/", "folder": true, "count": 5})
        ]
    );
    let mut binary = server.command(&["ls"]);
    let binary = binary.arg(OsStr::from_bytes(b"bin\xff")).output().unwrap().stdout;
    assert!(
        binary.starts_with(b"bin\\xff/\\") && !binary.contains(&0x1b),
        "{binary:?}"
    );
    for (name, similar) in [("/sho", "/shop"), ("shop/a/", "/shop/a/"), ("/plain", "plain")] {
        let (code, message) = server.fails(&["ls", name]);
        assert!(
            code == 1 && message.contains(&format!("mean \"{similar}\"")),
            "{message}"
        );
    }

    assert_eq!(
        ok("tree /shop"),
        "/shop\n/shop/\n├── .\n├── a/\n│   ├── db\n│   └── php\n├── b/\n│   └── needle\n└── text\n"
    );
    assert_eq!(
        ok("tree --depth 1"),
        "/shop\n/shop/ (5 keys)\n/shopping/ (1 key)\nbin\\xff/ (1 key)\nplain\n"
    );
    assert!(ok("tree --depth 2").contains("/shop/\n├── .\n├── a/ (2 keys)\n├── b/ (1 key)\n└── text\n"));
    assert_eq!(json(&ok("tree --json"))["entries"].as_array().unwrap().len(), 9);
}

fn searches(server: &Server) {
    let ok = |line: &str| server.ok(&words(line));
    assert_eq!(ok("search db1"), "/shop/a/db  servers.1.host: DB1.example\n");
    assert_eq!(ok("search -s DB1"), ok("search db1"));
    assert_eq!(ok("search passw"), "/shop/a/db  password\n");
    assert_eq!(ok("search a/b"), "/shop/a/php  url: a/b\n");
    for text in ["café", "CAFÉ", "😀"] {
        assert_eq!(server.ok(&["search", text]), "/shop/a/php  name: café 😀\n");
    }
    let found = ok("search needle");
    assert!(found.starts_with("/shop/b/needle\n/shop/text  the \\"), "{found}");
    assert!(found.ends_with(" needle\n") && !found.contains('\x1b'), "{found}");
    assert_eq!(ok("search needle --names-only"), "/shop/b/needle\n");
    assert!(ok("search needle --values-only").starts_with("/shop/text "));
    assert_eq!(
        ok("search needle --prefix /_cfgstore/"),
        "/_cfgstore/lock/x  needle\n"
    );
    for absent in ["-s db1", "-s CAFÉ", "v1.k1", "d.1", "db1 --prefix /shop/b"] {
        assert_eq!(
            server.fails(&words(&format!("search {absent}"))),
            (1, String::new())
        );
    }
    for invalid in ["", &"x".repeat(257)] {
        let (code, message) = server.fails(&["search", invalid]);
        assert!(code == 2 && message.contains("1 to 256"), "{message}");
    }
    assert_eq!(server.fails(&["search", &"é/".repeat(85)]).0, 1);

    let limited = server.run(&words("search shop --limit 2"));
    assert_eq!(limited.stdout, b"/shop\n/shop/\n");
    assert!(String::from_utf8_lossy(&limited.stderr).contains("--limit 0"));
    assert_eq!(json(&ok("search shop --limit 6 --json"))["more"], true);
    assert_eq!(
        json(&ok("search db1 --limit 1 --json")),
        json!({"revision": 2, "more": false, "matches": [{"key": "/shop/a/db", "revision": 2, "in_name": false,
            "in_value": true, "path": "servers.1.host", "excerpt": "DB1.example"}]})
    );
}

/// Lets the role `shop` read only three of the keys, with ranges that overlap.
fn restrict(server: &Server) {
    for line in [
        "revoke-permission shop /shop/ --prefix",
        "grant-permission shop read /shop/text",
        "grant-permission shop read /shop/a/ --prefix",
        "grant-permission shop read /shop/a/db",
        "grant-permission shop write /shopping/ --prefix",
    ] {
        server.ok(&words(&format!("--user root:r role {line}")));
    }
}

fn shows_only_readable_keys(ok: impl Fn(&str) -> String) {
    assert_eq!(
        json(&ok("ls --json")),
        json!({"entries": [{"key": "/shop/", "folder": true, "count": 3}]})
    );
    assert_eq!(
        ok("tree /"),
        "/\n└── shop/\n    ├── a/\n    │   ├── db\n    │   └── php\n    └── text\n"
    );
    assert_eq!(ok("search shop"), "/shop/a/db\n/shop/a/php\n/shop/text\n");
}

fn browses(server: Server) -> Server {
    let server = filled(server);
    assert_eq!(server.ok(&["get", "plain"]), "5\n");
    lists_and_draws(&server);
    searches(&server);
    let server = with_users(server);
    restrict(&server);
    shows_only_readable_keys(|line| server.ok(&words(&format!("--user shop:s {line}"))));
    assert_eq!(server.fails(&words("--user shop:s ls /shop/b")).0, 1);
    assert_eq!(server.fails(&["ls"]).0, 5);
    assert_eq!(server.fails(&words("search shop")).0, 5);
    server
}

#[test]
fn etcd_is_browsed() {
    browses(Server::etcd());
}

#[test]
fn a_member_is_browsed_directly_and_under_the_rule_of_an_agent() {
    const NOBODY: u32 = 65534;
    let member = browses(Server::cfgstored_with(&["--bcrypt-cost", "4"]));
    let secrets = tempfile::tempdir().unwrap();
    let password = secrets.path().join("password");
    std::fs::write(&password, "r").unwrap();
    let agent = Server::spawn_with(&words(&format!(
        "--endpoints {} --user root --password-file {} --local-access user:nobody=shop",
        member.endpoint,
        password.display()
    )));
    wait_until("the agent serves", || agent.run(&["ls"]).status.success());
    assert!(agent.ok(&["ls"]).contains("plain"));

    // The other user cannot reach the build directory.
    std::fs::set_permissions(agent.dir.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let program = agent.dir.path().join("cfgctl");
    let copied = Command::new("cp")
        .arg(env!("CARGO_BIN_EXE_cfgctl"))
        .arg(&program)
        .status();
    assert!(copied.unwrap().success());
    shows_only_readable_keys(|line| {
        let mut command = Command::new(&program);
        command.args(words(line)).args(["--endpoints", &agent.endpoint]);
        let output = command.uid(NOBODY).gid(NOBODY).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
}

#[test]
fn an_empty_store_has_an_empty_top_level() {
    let server = users::cfgstored();
    assert_eq!(server.ok(&words("--user root:r ls")), "");
    assert_eq!(
        server.ok(&words("--user root:r tree --json")),
        "{\"entries\":[]}\n"
    );
}
