use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Output, Stdio};

use super::*;

#[test]
fn keys_and_prefixes_are_copied_and_moved() {
    for server in [Server::etcd(), Server::cfgstored()] {
        prepare(
            &server,
            &[
                "put /prod/a 1",
                "put /prod/b/c 2",
                "put /production/a 3",
                "put /new/a 4",
            ],
        );

        refused(&server, "mv --prefix /prod /new", 4, "/new/a");
        refused(&server, "cp /prod/a /new/", 4, "--force");
        refused(&server, "mv /prod/a /prod/a --force", 2, "both source and target");
        refused(&server, "mv --prefix /prod /prod/old", 2, "overlap");
        refused(&server, "cp --prefix / x/", 2, "cfgstore's own keys");
        refused(&server, "cp /prod/a /_cfgstore/a", 2, "cfgstore's own keys");
        refused(&server, "mv /prod /x", 1, "add --prefix");
        refused(
            &server,
            "mv --prefix /none /x",
            1,
            "no key begins with \"/none/\"",
        );

        let listed = "/prod/a → /new/a (replaced)\n/prod/b/c → /new/b/c\n";
        assert_eq!(
            server.ok(&words("mv --prefix /prod /new --force --dry-run")),
            format!("{listed}dry run, nothing is written: 2 moved\n")
        );
        assert_eq!(
            server.ok(&words("mv --prefix /prod /new --force")),
            format!("{listed}revision 6: 2 moved\n")
        );

        prepare(&server, &["cp /new/a /copy", "put /ttl 5 --ttl 600"]);
        let lease = |key| json(&server.ok(&["--json", "get", key]))["lease"].clone();
        let before = lease("/ttl");
        server.ok(&words("mv /ttl /later"));
        assert_eq!(lease("/later"), before);
        assert_eq!(
            server.ok(&words("get --prefix /")),
            "/copy\t1\n/later\t5\n/new/a\t1\n/new/b/c\t2\n/production/a\t3\n"
        );
    }
}

#[test]
fn more_keys_than_one_list_holds_move_in_one_revision() {
    for server in [Server::etcd(), Server::cfgstored()] {
        server.put_all((0..1024).map(|number| (format!("/a/{number}"), "1".to_owned())));
        prepare(&server, &["cp --prefix /a /b", "mv --prefix /b /a/copy"]);
        let moved = json(&server.ok(&words("--json mv --prefix /a /c")));
        assert_eq!(moved["keys"].as_array().unwrap().len(), 2048);
        let found = json(&server.ok(&words("--json get --prefix /")));
        let keys = found["keys"].as_array().unwrap();
        let revisions: BTreeSet<_> = keys.iter().map(|kv| kv["revision"].as_i64()).collect();
        assert_eq!(
            (keys.len(), revisions),
            (2048, [moved["revision"].as_i64()].into())
        );

        for key in ["/big/a", "/big/b"] {
            assert!(
                server
                    .with_input(&["put", key, "-"], &[b'x'; 900_000])
                    .status
                    .success()
            );
        }
        refused(&server, "mv --prefix /big /large", 2, "--max-request-bytes");
    }
}

#[test]
fn schemas_seals_and_comments_apply() {
    let server = Server::cfgstored();
    let keyring = keyring(&server);
    bind_schema(&server, "/checked/*", r#"{"type":"integer"}"#);
    prepare(
        &server,
        &[
            "put /a/x 1",
            "put /a/y true",
            &format!("{keyring} put /secret/a hunter2"),
        ],
    );
    refused(&server, "mv --prefix /a /checked", 2, "/checked/y");
    refused(&server, "mv --prefix /a /checked --dry-run", 2, "/checked/y");
    refused(&server, "mv /secret/a /secret/b", 10, "is sealed");
    refused(
        &server,
        &format!("{keyring} cp /secret/a /plain"),
        10,
        "is sealed",
    );
    server.ok(&[&keyring, "mv", "/secret/a", "/secret/b", "--comment", "tidy up"]);
    assert_eq!(server.ok(&[&keyring, "get", "/secret/b"]), "hunter2\n");
    assert!(server.ok(&words("get /secret/b")).contains("$sealed"));
    assert!(server.ok(&words("history /secret/b")).contains("tidy up"));
    assert_eq!(
        server.ok(&words("get --prefix / --keys-only")),
        "/a/x\n/a/y\n/secret/b\n"
    );
}

/// The value of the keys that [`interrupted`] moves. Of all its requests, only the write contains it.
const MARK: &str = "mark-of-the-write";

/// Runs a command through a relay, which runs another one before it passes the write on.
fn interrupted(server: &Server, line: &str, other: &str) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!(
        "{line} --timeout 60 --endpoints http://{}",
        listener.local_addr().unwrap()
    );
    let mut command = server.command(&words(&line));
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut client = listener.accept().unwrap().0;
    let mut store = TcpStream::connect(server.endpoint.strip_prefix("http://").unwrap()).unwrap();
    let mut responses = (store.try_clone().unwrap(), client.try_clone().unwrap());
    std::thread::spawn(move || io::copy(&mut responses.0, &mut responses.1));
    let mut sent = String::new();
    let mut buffer = [0; 4096];
    let mut other = Some(other);
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        sent += &String::from_utf8_lossy(&buffer[..length]);
        if let Some(other) = other.take_if(|_| sent.contains(MARK)) {
            server.ok(&words(other));
        }
        store.write_all(&buffer[..length]).unwrap();
    }
    assert_eq!(other, None);
    child.wait_with_output().unwrap()
}

#[test]
fn a_concurrent_change_is_never_lost() {
    for server in [Server::etcd(), Server::cfgstored()] {
        let put = format!("put /a/k {MARK}");
        for other in ["put /a/k 1", "put /a/new 1", "del /a/k", "put /b/k 1"] {
            server.ok(&words(&put));
            let moved = interrupted(&server, "mv --prefix /a /b --force", other);
            assert_eq!(moved.status.code(), Some(4), "{other}: {moved:?}");
            assert!(!server.ok(&words("get --prefix /b/")).contains(MARK));
        }
        for round in 0..6 {
            prepare(
                &server,
                &["cp --prefix /a /c", &format!("mv --prefix /c /a/{round}")],
            );
        }
        assert_eq!(
            interrupted(&server, "mv --prefix /a /c", &put).status.code(),
            Some(4)
        );
        // Of these 128 keys, the deleted one is left out.
        let moved = interrupted(&server, "mv --prefix /a /c", "del /a/k");
        let listed = String::from_utf8(moved.stdout).unwrap();
        assert!(
            listed.ends_with(": 127 moved\n") && !listed.contains("/a/k "),
            "{listed}"
        );
        assert_eq!(server.fails(&words("get /c/k")).0, 1);
    }
}
