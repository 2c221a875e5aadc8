//! Runs `cfgctl` against a cfgstore member, the embedded store and etcd.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::*;

/// Generates one test per case and server.
macro_rules! on_each_server {
    ($($case:ident)*) => {
        on_each_server!(etcd: $($case)*);
        on_each_server!(cfgstored: $($case)*);
        on_each_server!(embedded: $($case)*);
    };
    ($server:ident: $($case:ident)*) => {
        mod $server {
            $(#[test]
            fn $case() {
                super::$case(&super::Server::$server());
            })*
        }
    };
}

on_each_server! {
    values_round_trip_unchanged
    json_output_is_structured
    status_describes_the_server
    each_failure_has_its_exit_code
    a_watch_streams_changes_until_a_signal_or_its_limit
    a_closed_stdout_is_not_a_failure
    a_program_runs_under_a_lock
    a_program_is_stopped_when_its_lock_is_lost
    a_program_is_stopped_when_the_server_of_its_lock_stalls
    a_lock_without_a_program_is_held_until_the_input_ends
}

fn values_round_trip_unchanged(server: &Server) {
    assert_eq!(server.ok(&["put", "a", "{\"x\": 1.10}"]), "revision 2\n");
    assert_eq!(server.ok(&["get", "a"]), "{\"x\": 1.10}\n");
    assert!(
        server
            .with_input(&["put", "b", "-"], b"\0\xff\n")
            .status
            .success()
    );
    assert_eq!(server.run(&["get", "b"]).stdout, b"\0\xff\n\n");
    let file = server.dir.path().join("value");
    fs::write(&file, "from a file").unwrap();
    server.ok(&["put", "c", &format!("@{}", file.display())]);
    assert_eq!(server.ok(&["get", "c"]), "from a file\n");
    server.ok(&["put", "d", "-5"]);
    assert_eq!(
        server.ok(&["get", "--prefix", ""]),
        "a\t{\"x\":1.10}\nb\tbase64:AP8K\nc\tfrom a file\nd\t-5\n"
    );
    assert_eq!(
        server.ok(&["get", "--prefix", "", "--keys-only", "--limit", "2"]),
        "a\nb\n"
    );
    server.ok(&["put", "a", "2", "--type=integer"]);
    assert_eq!(server.ok(&["get", "a", "--rev", "2"]), "{\"x\": 1.10}\n");
    assert_eq!(server.ok(&["del", "a"]), "revision 7\n");
}

fn json_output_is_structured(server: &Server) {
    assert_eq!(
        server.ok(&["put", "a", "{\"x\": [1, 12345678901234567890123]}", "--json"]),
        "{\"revision\":2}\n"
    );
    assert_eq!(
        server.ok(&["--json", "get", "a"]),
        "{\"key\":\"a\",\"value\":{\"x\":[1,12345678901234567890123]},\"revision\":2,\"create_revision\":2,\
         \"version\":1,\"lease\":0}\n"
    );
    server.ok(&["put", "b", "no json"]);
    server.with_input(&["put", "c", "-"], b"\xff");
    let all = json(&server.ok(&["get", "--prefix", "", "--json"]));
    assert_eq!(
        (&all["revision"], &all["count"], &all["more"]),
        (&4.into(), &3.into(), &false.into())
    );
    assert_eq!(
        (&all["keys"][1]["value"], &all["keys"][1]["encoding"]),
        (&"no json".into(), &"text".into())
    );
    assert_eq!(
        (&all["keys"][2]["value"], &all["keys"][2]["encoding"]),
        (&"/w==".into(), &"base64".into())
    );
    let only = json(&server.ok(&["get", "--prefix", "", "--json", "--keys-only", "--limit", "1"]));
    assert_eq!(
        (&only["more"], only["keys"][0].get("value")),
        (&true.into(), None)
    );
    let status = json(&server.ok(&["status", "--json"]));
    assert_eq!(
        (&status["revision"], &status["leader_id"]),
        (&4.into(), &status["member_id"])
    );
    let (code, text) = server.fails(&["get", "none", "--json"]);
    assert_eq!((code, &json(&text)["error"]), (1, &"NotFound".into()));
    assert_eq!(server.ok(&["del", "a", "--json"]), "{\"revision\":5}\n");
}

fn status_describes_the_server(server: &Server) {
    server.ok(&["put", "a", "1"]);
    let text = server.ok(&["status"]);
    let first = format!("endpoint   {}\nmember     ", server.endpoint);
    assert!(text.starts_with(&first), "{text}");
    assert!(text.contains("\nleader     this member (term "), "{text}");
    assert!(text.contains("\nrevision   2\n"), "{text}");
    // Only the unix socket is served by an agent.
    let is_host = server.endpoint.starts_with("unix:");
    assert_eq!(text.contains("\nagent      cfgstored "), is_host, "{text}");
    let status = json(&server.ok(&["status", "--json"]));
    assert_eq!(status["endpoint"], *server.endpoint);
    let data_dir = server.dir.path().join("store");
    assert_eq!(
        status["agent"]["data_dir"].as_str(),
        is_host.then_some(data_dir.to_str().unwrap())
    );
}

fn each_failure_has_its_exit_code(server: &Server) {
    server.ok(&["put", "k", "1"]);
    let (code, text) = server.fails(&["get", "none"]);
    assert_eq!(
        (code, text.as_str()),
        (1, "cfgctl: key \"none\" does not exist\n")
    );
    assert_eq!(server.fails(&["del", "none"]).0, 1);
    assert_eq!(server.fails(&["get", ""]).0, 2);
    assert_eq!(server.fails(&["get"]).0, 2);
    assert_eq!(server.fails(&["put", "k", "@/nonexistent"]).0, 2);
    assert_eq!(server.fails(&["put", "k", "1", "--if-revision", "0"]).0, 2);
    assert_eq!(server.fails(&["--endpoints", "ftp://x", "get", "k"]).0, 2);
    assert_eq!(server.fails(&["get", "k", "--timeout", "-1"]).0, 2);
    let (code, text) = server.fails(&["put", "k", "2", "--if-absent"]);
    assert_eq!(code, 4);
    assert!(text.contains("already exists (revision 2)"), "{text}");
    assert_eq!(server.fails(&["del", "k", "--if-revision", "9"]).0, 4);
    assert_eq!(
        server.ok(&["put", "k", "2", "--if-revision", "2"]),
        "revision 3\n"
    );
    let (code, text) = server.fails(&[
        "--endpoints",
        "http://127.0.0.1:1",
        "--timeout",
        "0.3",
        "get",
        "k",
    ]);
    assert_eq!(code, 3);
    assert!(
        text.contains("cannot reach cfgstored at http://127.0.0.1:1"),
        "{text}"
    );
}

#[test]
fn status_and_no_start_start_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let fake = directory.path().join("cfgstored");
    fs::write(&fake, "#!/bin/sh\necho started >> \"$2/starts\"\n").unwrap();
    fs::set_permissions(&fake, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let run = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_cfgctl"))
            .args(["--data-dir"])
            .arg(directory.path())
            .args(arguments)
            .env("CFGSTORE_CFGSTORED", &fake)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for command in ["status", "hosts", "metrics"] {
        assert!(run(&[command]).contains("start cfgstored"));
    }
    run(&["get", "k", "--no-start", "--timeout", "0.3"]);
    assert!(!directory.path().join("starts").exists());
    assert!(run(&["get", "k", "--timeout", "60"]).contains("did not start"));
    assert!(directory.path().join("starts").exists());
}

fn a_watch_streams_changes_until_a_signal_or_its_limit(server: &Server) {
    server.ok(&["put", "app/a", "{ \"v\": 1 }"]);
    let (mut watch, mut output) =
        server.start_reading(&["watch", "--prefix", "app/", "--from-revision", "2"]);
    assert_eq!(line(&mut output), "2 put app/a {\"v\":1}");
    server.ok(&["put", "app/b", "two\nlines"]);
    assert_eq!(line(&mut output), "3 put app/b two\\nlines");
    server.ok(&["del", "app/a"]);
    assert_eq!(line(&mut output), "4 delete app/a");
    signal("-TERM", &watch);
    assert!(!watch.wait().unwrap().success());

    let seen = server.ok(&[
        "watch",
        "app/a",
        "--from-revision",
        "1",
        "--max-changes",
        "2",
        "--json",
    ]);
    let changes: Vec<_> = seen.lines().map(json).collect();
    assert_eq!(
        (&changes[0]["change"], &changes[0]["value"]["v"]),
        (&"put".into(), &1.into())
    );
    assert_eq!(
        (&changes[1]["change"], &changes[1]["revision"]),
        (&"delete".into(), &4.into())
    );
    assert_eq!(changes[1].get("value"), None);
}

fn a_closed_stdout_is_not_a_failure(server: &Server) {
    for n in 0..3 {
        server.with_input(&["put", "k", "-"], &vec![b'x'; 200_000 + n]);
    }
    let (mut watch, output) = server.start_reading(&["watch", "k", "--from-revision", "1"]);
    drop(output);
    assert!(watch.wait().unwrap().success());
}

fn a_program_runs_under_a_lock(server: &Server) {
    let script = "echo $CFGSTORE_LOCK_TOKEN $CFGSTORE_LOCK_KEY; read x; exit 7";
    let (mut first, mut output) = server.start_reading(&["lock", "deploy", "--", "sh", "-c", script]);
    let text = line(&mut output);
    let (token, key) = text.split_once(' ').unwrap();
    assert!(key.starts_with("/_cfgstore/lock/deploy/"), "{key}");

    let (code, text) = server.fails(&["lock", "deploy", "--", "echo", "never"]);
    assert_eq!(code, 7);
    assert!(text.contains("held by another"), "{text}");
    let (mut second, mut waiting) = server.start_reading(&[
        "lock",
        "deploy",
        "--wait",
        "20",
        "--",
        "sh",
        "-c",
        "echo $CFGSTORE_LOCK_TOKEN",
    ]);
    drop(first.stdin.take());
    assert_eq!(first.wait().unwrap().code(), Some(7));
    let next: i64 = line(&mut waiting).parse().unwrap();
    assert!(next > token.parse().unwrap());
    assert!(second.wait().unwrap().success());
    assert_eq!(server.fails(&["lock", "deploy", "--", "/nonexistent"]).0, 2);
    assert_eq!(
        server
            .fails(&["lock", "deploy", "--", "sh", "-c", "kill -9 $$"])
            .0,
        137
    );
}

fn a_program_is_stopped_when_its_lock_is_lost(server: &Server) {
    let flag = server.dir.path().join("ended");
    let script = format!(
        "trap 'touch {}; exit 0' TERM; echo ready; while :; do sleep 0.05; done",
        flag.display()
    );
    // Revoking the lease makes the holder lose the lock.
    let (mut holder, mut output) =
        server.start_reading(&["lock", "l", "--ttl", "5", "--", "sh", "-c", &script]);
    assert_eq!(line(&mut output), "ready");
    let key = json(&server.ok(&["get", "--prefix", "/_cfgstore/", "--json"]))["keys"][0].clone();
    let revoked = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args([
            "--endpoints",
            &server.endpoint,
            "lease",
            "revoke",
            &format!("{:x}", key["lease"].as_i64().unwrap()),
        ])
        .output()
        .unwrap();
    assert!(revoked.status.success(), "{revoked:?}");
    assert_eq!(holder.wait().unwrap().code(), Some(7));
    assert!(!flag.exists(), "the lock is free, so the program gets no time");

    // SIGTERM is forwarded to the program, and the lock is released after it exits.
    let (mut holder, mut output) = server.start_reading(&["lock", "l", "--", "sh", "-c", &script]);
    assert_eq!(line(&mut output), "ready");
    signal("-TERM", &holder);
    assert_eq!(holder.wait().unwrap().code(), Some(0));
    assert!(flag.exists());

    // Even SIGKILL does not leave the program running without its lock.
    let (mut holder, mut output) =
        server.start_reading(&["lock", "l", "--wait", "15", "--", "sh", "-c", &script]);
    assert_eq!(line(&mut output), "ready");
    holder.kill().unwrap();
    holder.wait().unwrap();
    assert_eq!(
        std::io::read_to_string(output).unwrap(),
        "",
        "the output ends with the program"
    );
}

fn a_program_is_stopped_when_the_server_of_its_lock_stalls(server: &Server) {
    let script = "sleep 60 >&- & trap 'echo ended; kill $!; exit 0' TERM; echo ready; wait; echo finished";
    let (mut holder, mut output) =
        server.start_reading(&["lock", "l", "--ttl", "5", "--", "sh", "-c", script]);
    assert_eq!(line(&mut output), "ready");
    signal("-STOP", &server.child);
    let last = line(&mut output);
    signal("-CONT", &server.child);
    assert_eq!(last, "ended");
    assert_eq!(holder.wait().unwrap().code(), Some(7));
}

fn a_lock_without_a_program_is_held_until_the_input_ends(server: &Server) {
    let (mut holder, mut output) = server.start_reading(&["lock", "l"]);
    assert!(line(&mut output).starts_with("held: token "));
    assert_eq!(server.fails(&["lock", "l", "--", "true"]).0, 7);
    drop(holder.stdin.take());
    assert!(holder.wait().unwrap().success());
    server.ok(&["lock", "l", "--", "true"]);

    let (mut holder, mut output) = server.start_reading(&["lock", "l", "--json"]);
    let held = json(&line(&mut output));
    assert!(
        held["key"].as_str().unwrap().starts_with("/_cfgstore/lock/l/"),
        "{held}"
    );
    assert!(held["token"].as_i64().unwrap() > 1, "{held}");
    drop(holder.stdin.take());
    assert!(holder.wait().unwrap().success());
}

#[test]
fn broken_json_is_stored_only_as_raw_bytes() {
    let server = Server::etcd();
    for value in ["{\"a\": ", " [1,"] {
        let (code, message) = server.fails(&["put", "k", value]);
        assert!(code == 2 && message.contains("not valid JSON"), "{message}");
        server.ok(&["put", "k", value, "--format=raw"]);
        assert_eq!(server.ok(&["get", "k"]), format!("{value}\n"));
    }
}

fn sources(dir: &Path) -> String {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let text = |path: std::path::PathBuf| match path.is_dir() {
        true => sources(&path),
        false => fs::read_to_string(path).unwrap(),
    };
    paths.map(text).collect()
}

/// A message may name a command alone. If it gives any argument, it must give the required options.
#[test]
fn familiar_commands_work() {
    let server = Server::embedded();
    assert_eq!(server.ok(&["version"]), server.ok(&["--version"]));
    server.ok(&["put", "k", "1", "--ttl", "5m"]);
    let leases = json(&server.ok(&["lease", "ls", "--json"]));
    let lease = server.ok(&["lease", "ttl", leases["leases"][0].as_str().unwrap()]);
    assert!(lease.contains("TTL(300s)"), "{lease}");
    server.ok(&["rm", "k"]);
    assert_eq!(server.fails(&["get", "k"]).0, 1);
}

#[test]
fn every_command_that_a_message_advises_is_accepted() {
    let core = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let text = [
        "cli/src",
        "site/src",
        "client/src",
        "daemon/src",
        "server-base/src",
        "host/src",
        "server/src",
    ]
    .map(|dir| sources(&core.join(dir)))
    .concat();
    let code = text.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    let code = Vec::from_iter(code.map(|line| line.trim_end_matches('\\'))).join(" ");
    let advised = code
        .split("`cfgctl ")
        .skip(1)
        .flat_map(|rest| rest.split('`').next().unwrap().split(" | cfgctl "));
    let advised = std::collections::BTreeSet::from_iter(advised);
    assert!(advised.len() > 30, "{advised:?}");
    for command in advised {
        let filled = command.split_whitespace().map(|word| match word {
            "FORMAT" => "json",
            _ if word.starts_with(|c: char| c == '{' || c.is_ascii_uppercase()) => "1",
            _ => word,
        });
        // What follows `--` is another program's command line, which would also take the --help.
        let words = Vec::from_iter(filled.take_while(|word| *word != "--"));
        let help = Command::new(env!("CARGO_BIN_EXE_cfgctl"))
            .args(&words)
            .arg("--help")
            .output()
            .unwrap();
        assert!(help.status.success(), "{command}: {help:?}");
        let help = String::from_utf8(help.stdout).unwrap();
        let usage = help
            .lines()
            .find(|line| line.starts_with("Usage:"))
            .unwrap_or_default();
        let mut required = usage.split(' ').skip(2).filter(|word| !word.starts_with('['));
        let is_alone = words
            .iter()
            .all(|word| usage.split(' ').any(|name| name == *word));
        let lacks_option =
            |word: &str| word.starts_with("--") && !words.contains(&word) && !words.contains(&&word[1..3]);
        assert!(is_alone || !required.any(lacks_option), "{command}: {usage}");
    }
}
