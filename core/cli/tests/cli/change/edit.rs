use std::fs;
use std::process::{Command, Stdio};

use super::*;

/// Runs a shell command in which `cfgctl` edits with `editor`. Returns its exit code and all its output.
fn with_editor(server: &Server, editor: &str, line: &str) -> (i32, String) {
    let temporary = server.dir.path().join("tmp dir");
    fs::create_dir_all(&temporary).unwrap();
    let programs = cfgstored_program().with_file_name("");
    let output = Command::new("/bin/sh")
        .args(["-c", &format!("{line} 2>&1")])
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
        .envs([("CFGSTORE_ENDPOINTS", &*server.endpoint), ("EDITOR", editor)])
        .env("TMPDIR", temporary)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

fn kept_edits(server: &Server) -> usize {
    fs::read_dir(server.dir.path().join("tmp dir")).unwrap().count()
}

fn resuming(output: &str) -> &str {
    output.split_once("continue with: ").expect(output).1.trim_end()
}

#[test]
fn the_edit_of_a_protected_key_is_kept_and_can_be_proposed() {
    let server = Server::cfgstored();
    prepare(&server, &["put /p/a 1", "protect set /p/ --approvals 0"]);
    let (code, output) = with_editor(&server, "sed -i s/1/2/", "cfgctl edit /p/a");
    assert!(code == 9 && output.contains("add --propose"), "{output}");
    let line = format!("{} --propose --comment two", resuming(&output));
    let (code, output) = with_editor(&server, "true", &line);
    assert!(code == 0 && output.ends_with("change set 1\n"), "{output}");
    assert_eq!(kept_edits(&server), 0);
    server.ok(&words("change publish 1"));
    assert_eq!(server.ok(&words("get /p/a")), "2\n");
}

#[test]
fn values_of_every_kind_are_edited() {
    for server in [Server::etcd(), Server::cfgstored()] {
        for (before, options, editor, after) in [
            (
                r#"{"a":1.10,"b":123456789012345678901234567890}"#,
                "",
                "sed -i s/b/c/",
                r#"{"a":1.10,"c":123456789012345678901234567890}"#,
            ),
            (
                r#"{"a":1.10,"b":"007"}"#,
                "--format yaml",
                "sed -i s/^a:/c:/",
                r#"{"c":1.10,"b":"007"}"#,
            ),
            ("plain text", "", "sed -i s/plain/other/", "other text"),
            ("a\r\nb\r\n", "", "sed -i s/a/c/", "c\r\nb\r\n"),
            (
                r#"{"a": 1,}"#,
                "--format json --yes",
                "sed -i s/,//",
                r#"{"a":1}"#,
            ),
            (r#"{ "a": 1 }"#, "", "true", r#"{ "a": 1 }"#),
            (r#"{ "a": 1 }"#, "", "echo >>", r#"{ "a": 1 }"#),
            ("1", "", "truncate -s 0", "1"),
        ] {
            server.ok(&["put", "k", before, "--format=raw"]);
            let (code, output) = with_editor(&server, editor, &format!("cfgctl edit k {options}"));
            assert_eq!(
                (code, server.ok(&["get", "k"])),
                (0, format!("{after}\n")),
                "{output}"
            );
        }
        assert_eq!(with_editor(&server, "echo '[1]' >", "cfgctl edit new").0, 0);
        assert_eq!(server.ok(&["get", "new"]), "[1]\n");

        server.ok(&words("put ttl 1 --ttl 600"));
        let before = json(&server.ok(&words("--json get ttl")));
        assert_eq!(with_editor(&server, "echo 2 >", "cfgctl edit ttl").0, 0);
        let after = json(&server.ok(&words("--json get ttl")));
        assert_eq!((&after["lease"], &after["value"]), (&before["lease"], &2.into()));

        assert!(
            server
                .with_input(&words("put binary -"), b"\xff")
                .status
                .success()
        );
        assert_eq!(with_editor(&server, "true", "cfgctl edit binary").0, 2);
        assert_eq!(with_editor(&server, "", "cfgctl edit k").0, 2);
        assert_eq!(with_editor(&server, "false", "cfgctl edit k").0, 10);
        assert_eq!(kept_edits(&server), 0);
    }
}

#[test]
fn an_edit_that_is_not_written_can_be_continued() {
    let mut server = Server::cfgstored();
    bind_schema(&server, "it's", r#"{"properties":{"a":{"type":"integer"}}}"#);
    server.ok(&["put", "it's", r#"{"a":1,"b":1}"#]);
    let edit = "cfgctl edit \"it's\" --comment 'a reason' --timeout 60";
    let (code, mut output) = with_editor(&server, "sed -i 's/1,/oops,/'", edit);
    assert!(code == 2 && output.contains("line 2"), "{output}");
    for (editor, expected, cause) in [
        ("sed -i s/oops/true/", 2, "integer"),
        ("f() { sed -i s/true/2/ \"$1\"; false; }; f", 10, "the editor"),
        ("cfgctl set \"it's.b\" 3; true", 4, "both changes"),
        ("cfgctl set \"it's.a\" 4; true", 4, "both versions"),
        ("true", 2, "choose between the two versions"),
    ] {
        let code;
        (code, output) = with_editor(&server, editor, resuming(&output));
        assert!(
            code == expected && output.contains(cause),
            "{editor}: {code}: {output}"
        );
    }
    assert_eq!(server.ok(&["get", "it's"]), "{\"a\":4,\"b\":3}\n");
    let (code, output) = with_editor(&server, "sed -i '/^<<</d; /^===/,/^>>>/d'", resuming(&output));
    assert_eq!((code, kept_edits(&server)), (0, 0), "{output}");
    assert_eq!(server.ok(&["get", "it's"]), "{\"a\":2,\"b\":3}\n");
    assert!(server.ok(&["history", "it's"]).contains("a reason"));

    let editor = format!("kill -9 {}; echo 5 >", server.child.id());
    let (code, output) = with_editor(&server, &editor, "cfgctl edit new");
    assert_eq!(code, 3, "{output}");
    server.restart_cfgstored();
    assert_eq!(with_editor(&server, "true", resuming(&output)).0, 0);
    assert_eq!(server.ok(&["get", "new"]), "5\n");
    assert_eq!(
        with_editor(&server, "true", "cfgctl edit new --resume Cargo.toml").0,
        2
    );
}

#[test]
fn plaintext_stays_on_disk_only_with_a_warning() {
    let server = Server::cfgstored();
    let keyring = keyring(&server);
    server.ok(&[&keyring, "put", "/secret/a", "\"hunter2\""]);
    let (code, output) = with_editor(&server, "true", "cfgctl edit /secret/a");
    assert!(code == 10 && output.contains("is sealed"), "{output}");
    let editor = "f() { stat -c %a \"$1\" \"${1%/*}\"; sed -i.bak s/2/3/ \"$1\"; false; }; f";
    let (_, output) = with_editor(&server, editor, &format!("cfgctl {keyring} edit /secret/a"));
    assert!(
        output.starts_with("600\n700\n") && output.contains("in plaintext"),
        "{output}"
    );
    let (code, output) = with_editor(&server, "true", resuming(&output));
    assert!(
        code == 0 && !output.contains("hunter") && kept_edits(&server) == 0,
        "{output}"
    );
    assert!(server.ok(&["get", "/secret/a"]).contains("$sealed"));
    assert_eq!(server.ok(&[&keyring, "get", "/secret/a"]), "\"hunter3\"\n");

    let editor = "f() { echo 1 >\"$1\"; false; }; f";
    let (_, output) = with_editor(&server, editor, &format!("cfgctl {keyring} edit /secret/new"));
    let without_keyring = resuming(&output).replace(&keyring, "");
    let (code, output) = with_editor(&server, "true", &without_keyring);
    assert!(code == 10 && output.contains("is sealed"), "{output}");
    assert_eq!(
        (server.fails(&words("get /secret/new")).0, kept_edits(&server)),
        (1, 1)
    );
}
