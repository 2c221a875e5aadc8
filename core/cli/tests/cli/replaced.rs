//! Tests that following commands fail, instead of missing changes, when the store is replaced.

use std::io::{BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStdout, Command};

use crate::support::*;

/// Running instances of all `cfgctl` commands that follow a server.
struct Followers {
    running: Vec<(&'static str, Child)>,
    /// Target of the migration.
    _target: Server,
    /// Kept open, because a command exits when its stdout is closed.
    _outputs: Vec<BufReader<ChildStdout>>,
}

impl Followers {
    /// Starts the commands and waits until each has received a live change.
    fn of(server: &Server) -> Followers {
        let target = Server::cfgstored();
        let follow = |of: &Server, arguments: &[&str]| {
            let mut command = of.command(arguments);
            let mut child = command
                .stdout(std::process::Stdio::piped())
                .stderr(std::process::Stdio::piped())
                .spawn()
                .unwrap();
            let output = BufReader::new(child.stdout.take().unwrap());
            (child, output)
        };
        let (mut watch, mut seen) = follow(server, &["watch", "--prefix", "", "--from-revision", "1"]);
        let (log, mut logged) = follow(server, &["log", "--follow", "--json"]);
        let (migrate, mut migrated) = follow(
            &target,
            &["migrate", "--from", &server.endpoint, "--follow", "--json"],
        );
        // Once the existing key has been printed, later writes can only arrive through the streams.
        line(&mut logged);
        line(&mut migrated);
        let mut marks = 0;
        wait_until("the migration follows", || {
            marks += 1;
            server.ok(&["put", "mark", &marks.to_string()]);
            target.run(&["get", "mark"]).stdout != b""
        });
        while !line(&mut seen).contains(" put mark ") {
            assert!(watch.try_wait().unwrap().is_none(), "the watch exited");
        }
        while json(&line(&mut logged))["key"] != "mark" {}
        Followers {
            running: vec![("watch", watch), ("log", log), ("migrate", migrate)],
            _target: target,
            _outputs: vec![seen, logged, migrated],
        }
    }

    fn assert_all_fail(self) {
        for (name, mut child) in self.running {
            wait_until(name, || child.try_wait().unwrap().is_some());
            let mut message = String::new();
            child.stderr.take().unwrap().read_to_string(&mut message).unwrap();
            assert!(
                message.contains("cannot continue from revision"),
                "{name}: {message}"
            );
            assert!(!child.wait().unwrap().success());
        }
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().unwrap();
    assert!(copied.success());
}

/// The restore uses the same token, so the Raft group keeps its id.
#[test]
fn followers_fail_when_a_cluster_is_restored_from_a_backup() {
    let peer = free_url();
    let cluster = ["--name", "m", "--initial-cluster", &format!("m={peer}")];
    let flags = [
        &cluster[..],
        &[
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ],
    ]
    .concat();
    let mut server = Server::cfgstored_with(&flags);
    server.ok(&["put", "k", "saved"]);
    let file = server.dir.path().join("backup.db");
    let backup = file.to_str().unwrap();
    server.ok(&["snapshot", "save", backup]);
    let followers = Followers::of(&server);
    let cfgctl = server.command(&[]).get_program().to_owned();
    server.while_stopped(|store| {
        std::fs::remove_dir_all(store).unwrap();
        let restored = Command::new(cfgctl)
            .args(["snapshot", "restore", backup, "--data-dir"])
            .arg(store)
            .args(cluster)
            .args(["--bump-revision=1", "--mark-compacted"])
            .status();
        assert!(restored.unwrap().success());
    });
    // Advance the restored store beyond the old store's revision.
    for n in 0..30 {
        server.ok(&["put", &format!("new/{n}"), "v"]);
    }
    followers.assert_all_fail();
}

/// This happens, for example, when a virtual machine is reverted to a snapshot.
#[test]
fn followers_fail_when_a_data_directory_is_replaced_by_an_older_copy() {
    let mut server = Server::cfgstored();
    server.ok(&["put", "k", "saved"]);
    let directory = tempfile::tempdir().unwrap();
    let older = directory.path().join("older");
    server.while_stopped(|store| copy(store, &older));
    let followers = Followers::of(&server);
    server.while_stopped(|store| {
        std::fs::remove_dir_all(store).unwrap();
        copy(&older, store);
    });
    followers.assert_all_fail();
}

#[test]
fn a_cluster_is_not_migrated_to_itself() {
    let server = Server::cfgstored();
    server.ok(&["put", "k", "v"]);
    let (code, message) = server.fails(&["migrate", "--from", &server.endpoint, "--force", "--follow"]);
    assert!(
        code == 2 && message.contains("is a member of the target cluster"),
        "{code} {message}"
    );

    // Two separate clusters with the same settings have the same id, but can be migrated.
    let advertised = free_url();
    let cluster = format!("m={advertised}");
    let start = || {
        let listen = free_url();
        let flags = [
            "--name",
            "m",
            "--initial-cluster",
            &cluster,
            "--listen-peer-urls",
            &listen,
        ];
        Server::cfgstored_with(&[&flags[..], &["--initial-advertise-peer-urls", &advertised]].concat())
    };
    let (from, to) = (start(), start());
    from.ok(&["put", "k", "v"]);
    let id = |server: &Server| json(&server.ok(&["member", "list", "--json"]))["cluster_id"].clone();
    assert_eq!(id(&from), id(&to));
    to.ok(&["migrate", "--from", &from.endpoint]);
    assert_eq!(to.ok(&["get", "k"]), "v\n");
}
