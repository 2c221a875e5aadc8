//! Tests the administration commands, comparing their output with etcdctl's on the same etcd.

use cfgstore_test_support::HttpSink;

use crate::support::*;

#[test]
fn members_are_listed_added_updated_and_removed() {
    let etcd = Server::etcd();
    assert_eq!(etcd.ok(&["member", "list"]), etcd.etcdctl(&["member", "list"]));
    let listed = json(&etcd.ok(&["member", "list", "--json"]));
    let id = listed["members"][0]["id"].as_str().unwrap().to_owned();
    assert_eq!(listed["members"][0]["status"], "started");

    let (first, second) = (free_url(), free_url());
    let updated = etcd.ok(&["member", "update", &id, "--peer-urls", &first]);
    assert!(
        updated.starts_with(&format!("Member {id:>16} updated in cluster ")),
        "{updated}"
    );
    assert!(etcd.etcdctl(&["member", "list"]).contains(&first));

    let added = etcd.ok(&["member", "add", "n", "--peer-urls", &second, "--learner"]);
    let (sentence, settings) = added.split_once("\n\n").unwrap();
    let words: Vec<&str> = sentence.split_whitespace().collect();
    assert_eq!(words[2..5], ["added", "to", "cluster"]);
    let learner = words[1];
    assert_eq!(
        settings,
        format!(
            "ETCD_NAME=\"n\"\nETCD_INITIAL_CLUSTER=\"{}\"\nETCD_INITIAL_ADVERTISE_PEER_URLS=\"{second}\"\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
            if settings.contains(&format!("\"m={first},n={second}\"")) {
                format!("m={first},n={second}")
            } else {
                format!("n={second},m={first}")
            }
        )
    );
    assert_eq!(etcd.ok(&["member", "list"]), etcd.etcdctl(&["member", "list"]));
    let (code, message) = etcd.fails(&["member", "promote", learner]);
    assert_eq!(code, 2);
    assert!(message.contains("in sync with leader"), "{message}");

    let removed = etcd.ok(&["member", "remove", learner]);
    assert!(
        removed.starts_with(&format!("Member {learner:>16} removed from cluster ")),
        "{removed}"
    );
    assert_eq!(
        json(&etcd.ok(&["member", "list", "--json"]))["members"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    let (code, message) = etcd.fails(&["member", "remove", learner]);
    assert!(
        code == 1 && message.contains("member not found"),
        "{code} {message}"
    );
    assert_eq!(etcd.fails(&["member", "remove", "m"]).0, 2);
}

#[test]
fn a_single_member_adds_another_at_once_and_goes_on_writing() {
    let peer = free_url();
    let server = Server::cfgstored_with(&[
        "--listen-peer-urls",
        &peer,
        "--initial-advertise-peer-urls",
        &peer,
    ]);
    server.ok(&["member", "add", "n", "--peer-urls", &free_url()]);
    server.ok(&["put", "a", "1"]);
    assert_eq!(server.ok(&["member", "list"]).lines().count(), 2);
}

#[test]
fn endpoints_report_status_hash_and_health() {
    let etcd = Server::etcd();
    etcd.ok(&["put", "k", "v"]);
    for arguments in [
        &["endpoint", "status"][..],
        &["endpoint", "hashkv"],
        &["endpoint", "status", "--cluster"],
    ] {
        // etcd writes its database in the background, so the size may change between two calls.
        wait_until("etcd reports the same before and after cfgctl", || {
            let expected = etcd.etcdctl(arguments);
            let actual = etcd.ok(arguments);
            if etcd.etcdctl(arguments) != expected {
                return false;
            }
            assert_eq!(actual.trim_end(), expected.trim_end(), "{arguments:?}");
            true
        });
    }
    let health = etcd.ok(&["endpoint", "health"]);
    let expected = format!(
        "{} is healthy: successfully committed proposal: took = ",
        etcd.endpoint
    );
    assert!(health.starts_with(&expected), "{health}");
    let status = json(&etcd.ok(&["endpoint", "status", "--json"]));
    assert_eq!(
        (&status["revision"], &status["is_leader"]),
        (&2.into(), &true.into())
    );

    // An unreachable endpoint is reported, and the others are still checked.
    let both = format!("{},{}", free_url(), etcd.endpoint);
    let output = etcd.run(&["--endpoints", &both, "--timeout", "5", "endpoint", "health"]);
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8(output.stdout).unwrap().starts_with(&expected));
    assert!(
        String::from_utf8(output.stderr)
            .unwrap()
            .contains("is unhealthy: failed to commit proposal")
    );
}

#[test]
fn alarms_are_listed_and_cleared() {
    let etcd = Server::etcd();
    assert_eq!(etcd.ok(&["alarm", "list"]), "");
    raise_no_space(&etcd);
    assert_eq!(
        etcd.ok(&["alarm", "list"]),
        etcd.etcdctl(&["alarm", "list"]).replace(" \n", "\n")
    );
    let (code, message) = etcd.fails(&["endpoint", "health"]);
    assert!(
        code == 3 && message.contains("active alarm(s): NOSPACE"),
        "{code} {message}"
    );
    assert_eq!(
        json(&etcd.ok(&["alarm", "disarm", "--json"]))[0]["alarm"],
        "NOSPACE"
    );
    assert_eq!(etcd.ok(&["alarm", "list"]), "");
}

/// Uses the JSON gateway, because neither etcdctl nor cfgctl can raise an alarm.
fn raise_no_space(etcd: &Server) {
    let members = json(&etcd.ok(&["member", "list", "--json"]));
    let id = u64::from_str_radix(members["members"][0]["id"].as_str().unwrap(), 16).unwrap();
    let request = format!("{{\"action\":\"ACTIVATE\",\"memberID\":\"{id}\",\"alarm\":\"NOSPACE\"}}");
    let output = std::process::Command::new("curl")
        .args([
            "-sf",
            "-d",
            &request,
            &format!("{}/v3/maintenance/alarm", etcd.endpoint),
        ])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn compaction_and_defragmentation_succeed() {
    let etcd = Server::etcd();
    for value in ["1", "2", "3"] {
        etcd.ok(&["put", "k", value]);
    }
    assert_eq!(
        etcd.ok(&["compaction", "3", "--physical"]),
        "compacted revision 3\n"
    );
    let (code, message) = etcd.fails(&["get", "k", "--rev", "2"]);
    assert!(code == 10 && message.contains("compacted"), "{code} {message}");
    assert_eq!(etcd.fails(&["compaction", "100"]).0, 2);
    let defragmented = format!("Finished defragmenting etcd member[{}]\n", etcd.endpoint);
    assert_eq!(etcd.ok(&["defrag"]), defragmented);
    assert_eq!(etcd.ok(&["defrag", "--cluster"]), defragmented);
}

#[test]
fn leadership_moves_only_to_a_member() {
    let etcd = Server::etcd();
    let members = json(&etcd.ok(&["member", "list", "--json"]));
    let id = members["members"][0]["id"].as_str().unwrap();
    // A transfer to the current leader succeeds without effect.
    assert_eq!(
        etcd.ok(&["move-leader", id]),
        format!("Leadership transferred from {id} to {id}\n")
    );
    let (code, message) = etcd.fails(&["move-leader", "1234"]);
    assert!(
        code == 2 && message.contains("bad leader transferee"),
        "{code} {message}"
    );
}

#[test]
fn leases_live_as_long_as_they_are_kept_alive() {
    let etcd = Server::etcd();
    let granted = etcd.ok(&["lease", "grant", "500"]);
    let id = granted.split_whitespace().nth(1).unwrap();
    assert_eq!(granted, format!("lease {id} granted with TTL(500s)\n"));
    etcd.etcdctl(&["put", "leased", "v", "--lease", id]);
    assert_eq!(etcd.ok(&["lease", "list"]), etcd.etcdctl(&["lease", "list"]));
    let left = etcd.ok(&["lease", "timetolive", id, "--keys"]);
    assert!(
        left.starts_with(&format!("lease {id} granted with TTL(500s), remaining(")),
        "{left}"
    );
    assert!(left.ends_with("s), attached keys([leased])\n"), "{left}");
    let renewed = format!("lease {id} keepalived with TTL(500)\n");
    assert_eq!(etcd.ok(&["lease", "keep-alive", id, "--once"]), renewed);

    let short = json(&etcd.ok(&["lease", "grant", "5", "--json"]))["lease"]
        .as_str()
        .unwrap()
        .to_owned();
    let (mut keeper, mut lines) = etcd.start_reading(&["lease", "keep-alive", &short]);
    for _ in 0..3 {
        assert!(line(&mut lines).starts_with(&format!("lease {short} keepalived with TTL(")));
    }
    etcd.ok(&["lease", "revoke", &short]);
    assert_eq!(keeper.wait().unwrap().code(), Some(1));

    assert_eq!(etcd.ok(&["lease", "revoke", id]), format!("lease {id} revoked\n"));
    assert_eq!(etcd.fails(&["get", "leased"]).0, 1);
    assert_eq!(etcd.fails(&["lease", "timetolive", id]).0, 1);
    assert_eq!(etcd.fails(&["lease", "revoke", id]).0, 1);
    assert_eq!(etcd.fails(&["lease", "keep-alive", id]).0, 1);
}

#[test]
fn user_and_password_are_the_mail_login_if_the_password_is_a_reference() {
    let server = Server::cfgstored_with(&["--bcrypt-cost", "4"]);
    let stored_login = |login: &str| {
        let line =
            format!("notify set m --prefix a --smtp smtp://127.0.0.1:1 --from a@b.c --to a@b.c {login}");
        server.ok(&line.split(' ').collect::<Vec<_>>());
        let listed = json(&server.ok(&["notify", "list", "--json", "--user", "root:secret"]));
        let email = &listed["notifications"][0]["target"]["email"];
        ["user", "password"].map(|field| email[field].as_str().unwrap_or("").to_owned())
    };
    for reference in ["file:smtp", "env:CFGSTORE_SECRET_SMTP"] {
        let login = format!("--user mailer --password {reference}");
        assert_eq!(stored_login(&login), ["mailer", reference]);
    }

    server.ok(&["notify", "remove", "m"]);
    server.ok(&["user", "add", "root:secret"]);
    server.ok(&["user", "grant-role", "root", "root"]);
    server.ok(&["auth", "enable"]);
    assert_eq!(stored_login("--user root --password secret"), ["", ""]);
    let both = "--user root --password secret --smtp-user mailer --smtp-password file:smtp";
    assert_eq!(stored_login(both), ["mailer", "file:smtp"]);
}

#[test]
fn notifications_are_set_listed_retried_and_removed() {
    let server = Server::cfgstored_with(&["--notify-give-up-after", "0"]);
    // The webhook fails twice.
    let mut responses = ["500 Oops", "500 Oops"].into_iter();
    let sink = HttpSink::answering(0, move |_| responses.next().unwrap_or("200 OK").to_owned());
    let hook = sink.url("/?token=hunter2");
    let set = [
        "notify",
        "set",
        "ops",
        "--prefix",
        "app/",
        "--kinds",
        "put",
        "--values",
        "--webhook",
    ];
    assert_eq!(
        server.ok(&[&set[..], &[&hook]].concat()),
        "notification ops set\n"
    );
    let mail = [
        "notify",
        "set",
        "mail",
        "--prefix",
        "never/",
        "--smtp",
        "smtp://127.0.0.1:1",
    ];
    let addresses = ["--from", "a@example.com", "--to", "b@example.com,c@example.com"];
    server.ok(&[&mail[..], &addresses].concat());
    let listed = server.ok(&["notify", "list"]);
    for line in [
        format!("ops: prefix \"app/\" to webhook http://127.0.0.1:{}/?…, not signed; done through revision ", sink.port()),
        " dead letters; kinds put".to_owned(),
        "mail: prefix \"never/\" to e-mail to b@example.com, c@example.com by smtp://127.0.0.1:1; done through".to_owned(),
    ] {
        assert!(listed.contains(&line), "{listed}");
    }
    let listed = json(&server.ok(&["notify", "list", "--json"]));
    let rules = listed["notifications"].as_array().unwrap();
    let ops = rules.iter().find(|rule| rule["name"] == "ops").unwrap();
    assert_eq!((&ops["kinds"][0], &ops["values"]), (&"put".into(), &true.into()));
    assert_eq!(ops["last_error"], "");

    server.ok(&["put", "app/a", "1"]);
    server.ok(&["put", "app/b", "1"]);
    server.ok(&["del", "app/a"]);
    server.ok(&["put", "app/c", "1"]);
    let revision = |posted: cfgstore_test_support::Posted| {
        json(std::str::from_utf8(&posted.body).unwrap())["revision"].as_i64()
    };
    assert_eq!(
        [(); 3].map(|()| revision(sink.next())),
        [Some(2), Some(3), Some(5)]
    );
    let letters = server.ok(&["notify", "dead-letters", "ops"]);
    let first = letters.lines().next().unwrap();
    assert!(
        first.starts_with("ops ")
            && first.ends_with(": revision 2: abandoned after 1 attempts: 127.0.0.1 returned 500"),
        "{letters}"
    );
    assert_eq!(letters.lines().count(), 2, "{letters}");
    let ids: Vec<String> = server
        .ok(&["notify", "dead-letters", "--json"])
        .lines()
        .map(|line| json(line)["id"].to_string())
        .collect();
    assert_eq!(
        server.ok(&["notify", "retry", "ops", &ids[1]]),
        "1 delivered, 1 dead letters left\n"
    );
    assert_eq!(revision(sink.next()), Some(3));
    let forgotten = json(&server.ok(&["notify", "retry", "ops", "--forget", "--json"]));
    assert_eq!(forgotten["left"], 0);
    assert_eq!(server.ok(&["notify", "dead-letters", "ops"]), "");
    assert!(sink.try_next().is_none());

    assert_eq!(
        server.ok(&["notify", "remove", "ops"]),
        "notification ops removed\n"
    );
    assert!(!server.ok(&["notify", "list"]).contains("ops"));
    let set = |target: &[&str], code: i32, why: &str| {
        let (exit_code, message) = server.fails(&[&["notify", "set", "x", "--prefix", ""], target].concat());
        assert!(
            exit_code == code && message.contains(why),
            "{target:?}: {exit_code} {message}"
        );
    };
    set(&[], 2, "required");
    set(&["--webhook", "ftp://x"], 2, "http");
    set(&["--slack", "https://h/x", "--secret", "env:X"], 2, "--secret");
    set(
        &["--webhook", "https://h/x", "--smtp-password", "env:X"],
        2,
        "--smtp-password",
    );
    set(&["--smtp", "smtps://h", "--from", "a@example.com"], 2, "--to");
    assert_eq!(server.fails(&["notify", "remove", "ops"]).0, 1);
    assert_eq!(server.fails(&["notify", "retry", "ops"]).0, 1);
    let (code, message) = Server::etcd().fails(&["notify", "list"]);
    assert!(code == 10 && message.contains("does not offer this"), "{message}");
}
