//! `cfgctl release`, and what releases mean to the other commands.

use std::io::{BufRead, Read};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use cfgstore_client::fleet::ReportStream;
use cfgstore_client::{Address, Client, Options};
use cfgstore_proto::cfgstore::v1::{HostReport, ReleaseCounts, RequestCounts};
use cfgstore_test_support::HttpSink;

use super::sets::{outcome, prints, propose};
use super::*;

/// Reports, as the agent of a host would, that 100 requests have used release 1 in a step, and 900 have not.
fn report(server: &Server, step: u32, failed: u64) {
    let counts = |requests, failed| {
        Some(RequestCounts {
            requests,
            failed,
            slow: 0,
        })
    };
    let report = HostReport {
        instance: 7,
        identity: 7,
        name: "web".into(),
        uptime_ms: step.into(),
        labels: vec!["ring=0".into(), "zone=a".into()],
        releases: vec![ReleaseCounts {
            id: 1,
            step,
            stable: counts(900, 0),
            canary: counts(100, failed),
            ..ReleaseCounts::default()
        }],
        ..HostReport::default()
    };
    let options = Options {
        address: Address::parse(&server.endpoint).unwrap(),
        autostart: false,
        ..Options::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let client = Client::new(options).unwrap();
        ReportStream::open(&client, || report.clone()).await.unwrap();
    });
}

/// A command that follows a release. It is killed on drop.
struct Following(Child);

impl Following {
    fn start(server: &Server, line: &str) -> (Following, impl BufRead + use<>) {
        let mut command = server.command(&words(&format!("{line} --follow")));
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let output = std::io::BufReader::new(child.stdout.take().unwrap());
        (Following(child), output)
    }

    #[track_caller]
    fn ends(mut self, code: i32, part: &str) {
        wait_until("the command ends", || self.0.try_wait().unwrap().is_some());
        let actual = self.0.wait().unwrap().code();
        let mut errors = String::new();
        self.0.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
        assert!(
            actual == Some(code) && errors.contains(part),
            "{actual:?}: {errors}"
        );
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[track_caller]
fn next_has(output: &mut impl BufRead, part: &str) {
    let line = line(output);
    assert!(line.contains(part), "expected {part:?}: {line}");
}

#[test]
fn a_release_is_steered_by_hand_and_each_step_is_notified() {
    let server = &Server::embedded();
    let sink = HttpSink::start();
    let kinds = "released,advanced,paused,resumed,withdrawn,published";
    let notify = format!(
        "notify set steps --prefix /p/ --kinds {kinds} --webhook {}",
        sink.url("/")
    );
    prepare(
        server,
        &[
            "put /p/a 1",
            "protect set /p/ --approvals 0 --require-release",
            &notify,
        ],
    );
    prints(server, "protect list", "/p/ needs a release, but no approval");
    prints(server, "protect list --json", r#""require_release":true"#);
    propose(server, "put /p/a 2");
    propose(server, "put /p/a 3");
    refused(server, "change publish 1", 9, "`cfgctl release start ID`");
    let idle = server.command(&words("release status")).output().unwrap();
    assert!(idle.status.success() && idle.stdout.is_empty());
    assert!(String::from_utf8_lossy(&idle.stderr).contains("no release is running"));

    let start =
        "release start 1 --steps label:ring=0,10%,100% --manual --every 1d --slow 250ms --max-errors 0.5%";
    for _ in 0..2 {
        prints(
            server,
            start,
            "release 1: step 1 of 3 (label:ring=0), waiting for traffic",
        );
    }
    for line in [
        "put /p/a 4",
        "release start 2",
        "change publish 2 --emergency now",
    ] {
        refused(server, line, 9, "`cfgctl release status 1 --follow`");
    }
    prints(server, "change list", "1  releasing, step 1 of 3");
    prints(server, "release pause 1", "(label:ring=0), paused");
    assert!(!prints(server, "release resume 1", "step 1").contains("paused"));
    prints(server, "release advance 1", "step 2 of 3 (10%)");
    prints(server, "release advance 1 --step 1", "step 2 of 3 (10%)");
    refused(server, "release advance 1 --step 3", 2, "has not reached step 3");

    report(server, 2, 1);
    prints(server, "hosts", "ring=0,zone=a");
    prints(server, "hosts --json", r#""labels":["ring=0","zone=a"]"#);
    prints(
        server,
        "release status",
        "1  step 2 of 3 (10%), waiting for time  /p/a  why",
    );
    let shown = prints(
        server,
        "release status 1",
        "100 requests, 1 failed, 0 slow  900 requests",
    );
    assert!(shown.ends_with("--every 1d --min-requests 100 --slow 250ms --max-errors 0.5% --manual\n"));
    let release = &json(&server.ok(&words("release status --json")))["releases"][0]["release"];
    assert_eq!(release["verdict"], "waiting_for_time");
    assert_eq!(release["steps"][1]["canary"]["failed"], 1);

    prints(server, "release advance 1", "step 3 of 3");
    assert_eq!(server.ok(&words("get /p/a")), "1\n");
    prints(server, "release advance 1", "published as revision");
    assert_eq!(server.ok(&words("get /p/a")), "2\n");
    refused(server, "release withdraw 1", 2, "was published");
    let (code, output) = outcome(server, "release start 2");
    assert!(code == 4 && output.starts_with("conflict in /p/a"), "{output}");
    for kind in [
        "released",
        "paused",
        "resumed",
        "advanced",
        "advanced",
        "published",
    ] {
        assert_eq!(
            json(str::from_utf8(&sink.next().body).unwrap())["event"]["kind"],
            kind
        );
    }
}

#[test]
fn a_follower_exits_with_0_when_the_judge_publishes() {
    let server = &Server::embedded();
    propose(server, "put /a 1");
    let (following, mut output) = Following::start(server, "release start 1 --steps 10%,50% --every 0");
    next_has(&mut output, ": 10%, 50%");
    next_has(
        &mut output,
        "step 1 of 2 (10%): Waiting for traffic: 0 of the 100",
    );
    for step in 1..=2 {
        // The judge waits for a report from after the step had its requests.
        let deadline = Instant::now() + Duration::from_secs(90);
        let waiting = format!("release 1: step {step} of 2");
        while server.ok(&words("release status 1")).starts_with(&waiting) {
            assert!(Instant::now() < deadline, "step {step} has not passed");
            report(server, step, 0);
        }
        let mut lines = output.by_ref().lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains(" by the canary analysis: The step has passed: 0 of 100")));
    }
    next_has(&mut output, "release 1: published as revision");
    following.ends(0, "");
    assert_eq!(outcome(server, "release status 1 --follow").0, 0);
}

#[test]
fn a_follower_exits_with_11_when_the_judge_withdraws() {
    let server = &Server::embedded();
    let sink = HttpSink::start();
    let notify = format!(
        "notify set bad --prefix / --kinds withdrawn --slack {}",
        sink.url("/")
    );
    prepare(server, &[&notify]);
    propose(server, "put /a 1");
    let (following, mut output) = Following::start(server, "release start 1 --json");
    assert_eq!(json(&line(&mut output))["state"], "releasing");
    // Nobody reads its output, which must not look like a publication.
    let (unread, _) = Following::start(server, "release status 1");
    report(server, 1, 30);

    let reason = "30 of 100 requests with the change failed, and 0 of 900 without it";
    following.ends(11, r#"{"error":"Withdrawn""#);
    unread.ends(11, &format!("release 1 was withdrawn: {reason}"));
    assert_eq!(
        json(&output.lines().last().unwrap().unwrap())["state"],
        "withdrawn"
    );
    let message = String::from_utf8(sink.next().body).unwrap();
    for part in ["release 1 withdrawn", "by the canary analysis", reason] {
        assert!(message.contains(part), "{message}");
    }
    prints(server, "change show 1", "the canary analysis  ");
    prints(server, "release status 1", "withdrawn at step 1 of 4 (1%)");
    assert_eq!(server.ok(&words("change list")), "");
}

#[test]
fn a_follower_outlasts_a_restart_and_leaves_the_release_running() {
    let mut server = Server::cfgstored();
    propose(&server, "put /a 1");
    prepare(&server, &["release start 1 --manual"]);
    let [interrupted, impatient, patient] = ["", " --give-up-after 0", ""].map(|option| {
        let (following, mut output) = Following::start(&server, &format!("release status 1{option}"));
        next_has(&mut output, "released by");
        next_has(&mut output, "step 1 of 4");
        (following, output)
    });
    signal("-INT", &interrupted.0.0);
    interrupted.0.ends(130, "release 1 continues");

    let (mut patient, output) = patient;
    server.while_stopped(|_| {
        impatient.0.ends(3, "release 1 may still run");
        let mut errors = std::io::BufReader::new(patient.0.stderr.as_mut().unwrap());
        next_has(&mut errors, "trying again");
    });
    server.ok(&["release", "withdraw", "1", "--reason", "wrong prices"]);
    let rest = Vec::from_iter(output.lines().map(Result::unwrap)).join("\n");
    assert!(
        rest.contains("withdrawn by") && !rest.contains("wrong prices"),
        "{rest}"
    );
    patient.ends(11, "wrong prices");
}

#[test]
fn wrong_requests_change_nothing() {
    let server = &Server::embedded();
    propose(server, "put /a 1");
    for (line, code, cause) in [
        ("start 1 --steps 10", 2, "\"10\" is not a step"),
        ("start 1 --steps 10%,5%", 2, "cannot follow 10%"),
        ("start 1 --every 5", 2, "is not a duration"),
        ("start 1 --every 31d", 2, "at most 30 days"),
        ("start 1 --max-errors 0.05", 2, "such as 5%"),
        ("start 1 --min-requests 0", 2, "at least 1 request"),
        ("start 1 --give-up-after 1s", 2, "--follow"),
        ("start 2 --follow", 1, "no change set 2"),
        ("status --follow", 2, "<ID>"),
        ("status 1 --follow", 2, "has no release"),
        ("advance 1", 2, "has no release"),
        ("advance 1 --step 0", 2, "--step"),
    ] {
        refused(server, &format!("release {line}"), code, cause);
    }
    prints(server, "change show 1", "change set 1: open");

    let etcd = &Server::etcd();
    refused(etcd, "release start 1", 10, "etcd lacks cfgstore's extensions");
    refused(
        etcd,
        "protect set /p/ --approvals 0 --require-release",
        10,
        "etcd lacks cfgstore's extensions",
    );
}

#[test]
fn a_key_of_the_keyring_stays_while_a_release_needs_it() {
    let server = &Server::embedded();
    let keyring = format!("--keyring={}", server.dir.path().join("keys.json").display());
    let with = |line: &str| format!("{keyring} {line}");
    // The pattern also matches the keys of the candidate and of the change set.
    prepare(server, &[&with("keys new --id old --pattern *")]);
    propose(server, &with("put /a 1"));
    prepare(server, &["release start 1", &with("keys rotate --id new")]);
    refused(
        server,
        &with("keys drop old"),
        10,
        "wait until its release ends, or withdraw it",
    );
    let (code, output) = outcome(server, &with("keys reseal"));
    assert!(
        code == 10
            && ["change set 1", "/a", "key old"]
                .iter()
                .all(|fact| output.contains(fact)),
        "{output}"
    );
    prepare(
        server,
        &["release withdraw 1", &with("keys reseal"), &with("keys drop old")],
    );
}

#[test]
fn completion_offers_the_ids_that_fit() {
    let server = &Server::embedded();
    for key in ["/a", "/b", "/c"] {
        propose(server, &format!("put {key} 1"));
    }
    prepare(server, &["release start 2", "change discard 3"]);
    for (line, expected) in [
        ("release start ", "1\twhy\n"),
        ("release withdraw ", "2\twhy\n"),
        ("change show ", "2\twhy\n1\twhy\n"),
        ("change show 1", "1\twhy\n"),
        ("change erase ", "3\twhy\n"),
    ] {
        // Completion gives up early, which it may do on a busy machine.
        wait_until(line, || {
            server.ok(&["--complete", "fish", &format!("cfgctl {line}"), ""]) == expected
        });
    }
}
