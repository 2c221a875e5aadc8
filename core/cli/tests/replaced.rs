//! Another store takes the place of the one that is followed: whoever follows it says so, instead of missing changes.

mod support;

use std::io::{BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStdout, Command};

use support::*;

/// Everything of `cfgctl` that follows a server.
struct Followers {
    running: Vec<(&'static str, Child)>,
    /// Where keys are migrated to.
    _target: Server,
    /// What is not read of is not written to.
    _outputs: Vec<BufReader<ChildStdout>>,
}

impl Followers {
    /// Started, and seen to follow.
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
        let (watch, mut seen) = follow(server, &["watch", "--prefix", ""]);
        let (log, mut logged) = follow(server, &["log", "--follow", "--json"]);
        let (migrate, mut migrated) = follow(
            &target,
            &["migrate", "--from", &server.endpoint, "--follow", "--json"],
        );
        line(&mut migrated);
        let mut marks = 0;
        wait_until("the migration follows", || {
            marks += 1;
            server.ok(&["put", "mark", &marks.to_string()]);
            target.run(&["get", "mark"]).stdout != b""
        });
        line(&mut seen);
        while json(&line(&mut logged))["key"] != "mark" {}
        Followers {
            running: vec![("watch", watch), ("log", log), ("migrate", migrate)],
            _target: target,
            _outputs: vec![seen, logged, migrated],
        }
    }

    fn end_with_an_error(self) {
        for (name, mut child) in self.running {
            wait_until(name, || child.try_wait().unwrap().is_some());
            let mut said = String::new();
            child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
            assert!(said.contains("cannot continue from revision"), "{name}: {said}");
            assert!(!child.wait().unwrap().success());
        }
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().unwrap();
    assert!(copied.success());
}

/// With the same token, so that the members think of themselves as the same cluster.
#[test]
fn followers_end_when_a_cluster_is_restored_from_a_backup() {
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
    let file = server.folder.path().join("backup.db");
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
            .status();
        assert!(restored.unwrap().success());
    });
    // More than were missing, as fast as possible.
    for n in 0..30 {
        server.ok(&["put", &format!("new/{n}"), "v"]);
    }
    followers.end_with_an_error();
}

/// A virtual machine that was set back to an earlier state, for example.
#[test]
fn followers_end_when_a_data_folder_is_replaced_by_an_older_copy() {
    let mut server = Server::cfgstored();
    server.ok(&["put", "k", "saved"]);
    let folder = tempfile::tempdir().unwrap();
    let older = folder.path().join("older");
    server.while_stopped(|store| copy(store, &older));
    let followers = Followers::of(&server);
    server.while_stopped(|store| {
        std::fs::remove_dir_all(store).unwrap();
        copy(&older, store);
    });
    followers.end_with_an_error();
}

#[test]
fn a_cluster_is_not_migrated_to_itself() {
    let server = Server::cfgstored();
    server.ok(&["put", "k", "v"]);
    let (code, said) = server.fails(&["migrate", "--from", &server.endpoint, "--force", "--follow"]);
    assert!(
        code == 2 && said.contains("is a member of the cluster that would be copied to"),
        "{code} {said}"
    );

    // Two clusters of one member that were given the same settings have the same id, and are two all the same.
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
