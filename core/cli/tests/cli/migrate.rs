//! Tests migration from etcd and from snapshot files.

use crate::support::*;

fn keys(etcd: &Server, prefix: &str) -> String {
    etcd.ok(&["get", "--prefix", prefix])
}

fn grant(etcd: &Server, ttl: &str) -> String {
    let granted = etcd.etcdctl(&["lease", "grant", ttl]);
    granted.split_whitespace().nth(1).unwrap().to_owned()
}

/// Writes more than a page of keys under `app/`, some with a lease, and one key outside it. Returns the
/// lease.
fn fill(etcd: &Server) -> String {
    let lease = grant(etcd, "5000");
    let (leased, plain): (Vec<_>, Vec<_>) = (0..450).partition(|number| number % 100 == 7);
    for number in leased {
        etcd.etcdctl(&["put", &format!("app/{number:03}"), "leased", "--lease", &lease]);
    }
    let entry = |number| (format!("app/{number:03}"), format!("value {number}"));
    etcd.put_all(plain.into_iter().map(entry));
    etcd.etcdctl(&["put", "other", "o"]);
    lease
}

fn run_txn(etcd: &Server, txn: &str) {
    use std::io::Write;
    let mut child = std::process::Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", &etcd.endpoint, "txn"])
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(txn.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
}

#[test]
fn keys_and_leases_are_copied_and_copying_again_changes_nothing() {
    let (from, to) = (Server::etcd(), Server::etcd());
    let lease = fill(&from);
    let migrate = ["migrate", "--from", &from.endpoint, "--prefix", "app/", "--json"];

    let dry = json(&to.ok(&[&migrate[..], &["--dry-run"]].concat()));
    assert_eq!(
        (&dry["copied"], &dry["leases"], &dry["dry_run"]),
        (&450.into(), &1.into(), &true.into())
    );
    assert_eq!(keys(&to, ""), "");

    to.ok(&["put", "mine", "m"]);
    let done = json(&to.ok(&migrate));
    assert_eq!((&done["copied"], &done["leases"]), (&450.into(), &1.into()));
    assert_eq!(keys(&to, "app/"), keys(&from, "app/"));
    assert_eq!(to.fails(&["get", "other"]).0, 1);
    let left = to.ok(&["lease", "timetolive", &lease, "--keys"]);
    assert!(left.contains("app/007 app/107 app/207 app/307 app/407"), "{left}");

    let (code, message) = to.fails(&["migrate", "--from", &from.endpoint, "--prefix", "app/"]);
    assert!(code == 2 && message.contains("--force"), "{code} {message}");
    from.ok(&["put", "app/new", "n"]);
    from.ok(&["put", "app/001", "changed"]);
    to.ok(&["put", "app/mine", "kept"]);
    let revision = json(&to.ok(&["endpoint", "status", "--json"]))["revision"]
        .as_i64()
        .unwrap();
    let again = json(&to.ok(&[&migrate[..], &["--force"]].concat()));
    let counts = [
        "copied",
        "unchanged",
        "only_at_target",
        "leases",
        "leases_with_another_id",
    ];
    assert_eq!(
        counts.map(|count| again[count].as_i64().unwrap()),
        [2, 449, 1, 1, 0]
    );
    let now = json(&to.ok(&["endpoint", "status", "--json"]))["revision"]
        .as_i64()
        .unwrap();
    assert_eq!(now, revision + 1, "unchanged keys should not be rewritten");
    assert_eq!(to.ok(&["get", "app/mine"]), "kept\n");
}

#[test]
fn a_lease_whose_id_is_taken_gets_another() {
    let (from, to) = (Server::etcd(), Server::etcd());
    let lease = grant(&from, "5000");
    from.etcdctl(&["put", "k", "v", "--lease", &lease]);
    let id = i64::from_str_radix(&lease, 16).unwrap();
    let request = format!("{{\"ID\":\"{id}\",\"TTL\":\"70\"}}");
    let taken = std::process::Command::new("curl")
        .args(["-sf", "-d", &request, &format!("{}/v3/lease/grant", to.endpoint)])
        .output()
        .unwrap();
    assert!(taken.status.success(), "{taken:?}");
    let done = json(&to.ok(&["migrate", "--from", &from.endpoint, "--json"]));
    assert_eq!(done["leases_with_another_id"], 1);
    assert!(
        to.ok(&["lease", "timetolive", &lease, "--keys"])
            .ends_with("attached keys([])\n")
    );
    assert_eq!(to.ok(&["lease", "list"]).lines().next(), Some("found 2 leases"));
}

#[test]
fn a_snapshot_file_is_copied_into_a_running_server() {
    let (from, to) = (Server::etcd(), Server::etcd());
    let lease = fill(&from);
    let file = from.dir.path().join("backup.db");
    let path = file.to_str().unwrap();
    from.ok(&["snapshot", "save", path]);
    let done = json(&to.ok(&["migrate", "--from", path, "--json"]));
    assert_eq!((&done["copied"], &done["leases"]), (&451.into(), &1.into()));
    assert_eq!(keys(&to, ""), keys(&from, ""));
    assert!(
        to.ok(&["lease", "timetolive", &lease])
            .contains("granted with TTL(5000s)")
    );
    let (code, message) = to.fails(&["migrate", "--from", path, "--force", "--follow"]);
    assert!(code == 2 && message.contains("not a file"), "{code} {message}");
}

#[test]
fn changes_are_followed_until_a_signal() {
    let (from, to) = (Server::etcd(), Server::etcd());
    // The lease would expire during the test unless it is renewed.
    let lease = grant(&from, "5");
    let (mut keeper, mut renewals) = from.start_reading(&["lease", "keep-alive", &lease]);
    line(&mut renewals);
    from.etcdctl(&["put", "app/leased", "v", "--lease", &lease]);
    from.ok(&["put", "app/old", "v"]);
    let (mut follower, mut lines) =
        to.start_reading(&["migrate", "--from", &from.endpoint, "--follow", "--json"]);
    assert_eq!(json(&line(&mut lines))["copied"], 2);

    from.ok(&["put", "app/new", "n"]);
    from.ok(&["del", "app/old"]);
    wait_until("the changes are copied", || {
        keys(&to, "app/") == keys(&from, "app/")
    });
    // Wait for longer than the time to live, to prove that the target's lease is renewed too.
    let renewals_wanted = 6;
    for _ in 0..renewals_wanted {
        line(&mut renewals);
    }
    assert_eq!(to.ok(&["get", "app/leased"]), "v\n");
    from.ok(&["lease", "revoke", &lease]);
    keeper.wait().unwrap();
    wait_until("the revocation is copied", || {
        to.run(&["get", "app/leased"]).status.code() == Some(1)
    });

    signal("-TERM", &follower);
    assert!(follower.wait().unwrap().success());
    let summary = json(&line(&mut lines));
    assert_eq!(summary["followed"], 3);
}

#[test]
fn invalid_sources_are_rejected() {
    let to = Server::etcd();
    let (code, message) = to.fails(&["migrate", "--from", "/missing.db"]);
    assert!(
        code == 2 && message.contains("cannot read /missing.db"),
        "{code} {message}"
    );
    let unreachable = free_url();
    assert_eq!(
        to.fails(&["migrate", "--from", &unreachable, "--timeout", "0.3"])
            .0,
        3
    );
}

#[test]
fn leases_outlive_a_slow_copy() {
    let (from, to) = (Server::etcd(), Server::etcd());
    for batch in 0..16 {
        let puts: String = (0..100)
            .map(|key| format!("put k/{batch}/{key} value-{key:02}\n"))
            .collect();
        run_txn(&from, &format!("\n{puts}\n\n"));
    }
    let lease = grant(&from, "6");
    let (mut keeper, mut renewals) = from.start_reading(&["lease", "keep-alive", &lease]);
    line(&mut renewals);
    for key in ["a", "z"] {
        from.etcdctl(&["put", key, "v", "--lease", &lease]);
    }
    // At least 8 seconds pass between the first key and the last.
    let slow = cfgstore_test_support::Proxy::start(to.endpoint.rsplit_once(':').unwrap().1.parse().unwrap());
    slow.delay_requests(b"value-50", std::time::Duration::from_millis(500));
    let target = format!("http://127.0.0.1:{}", slow.port());
    let output = to.run(&["--endpoints", &target, "migrate", "--from", &from.endpoint]);
    keeper.kill().unwrap();
    keeper.wait().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        output.stdout.starts_with(b"copied 1602 keys and 1 leases"),
        "{output:?}"
    );
}
