//! `cfgctl hosts`, and `--wait`.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::*;
use crate::users::{self, words};

/// Returns the exit code and stderr of a command.
fn outcome(server: &Server, line: &str) -> (i32, String) {
    let output = server.run(&words(line));
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

#[track_caller]
fn expect(server: &Server, line: &str, code: i32, text: &str) {
    let found = outcome(server, line);
    assert!(found.0 == code && found.1.contains(text), "{line}: {found:?}");
}

fn directory(host: &Server) -> String {
    host.dir.path().join("store").display().to_string()
}

fn wait_for_state(server: &Server, login: &str, host: &Server, state: &str) {
    wait_until(&format!("the host is {state}"), || {
        let output = server.run(&words(&format!("hosts --json{login}")));
        let list: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut hosts = list["hosts"].as_array().into_iter().flatten();
        hosts.any(|listed| listed["data_dir"] == directory(host) && listed["state"] == state)
    });
}

fn mirrored_revision(host: &Server) -> i64 {
    let mut reader = cfgstore_mirror::Reader::open(&host.dir.path().join("store/mirror")).unwrap();
    reader.snapshot().unwrap().revision()
}

#[test]
fn a_write_waits_for_the_hosts_of_all_members() {
    let [urls, peers] = [(); 2].map(|()| [(); 3].map(|()| free_url()));
    let cluster = format!("m0={},m1={},m2={}", peers[0], peers[1], peers[2]);
    let [first, _second, mut third] = [0, 1, 2].map(|index| {
        let (url, peer) = (&urls[index], &peers[index]);
        Server::spawn_with(&words(&format!(
            "--name m{index} --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peer} \
             --initial-advertise-peer-urls {peer} --initial-cluster {cluster}"
        )))
    });
    // By a name that the member list lacks, an agent uses no other member.
    let only_third = urls[2].replace("127.0.0.1", "localhost");
    let [healthy, frozen, cut_off] =
        [&urls[1], &urls[1], &only_third].map(|url| Server::spawn_with(&["--endpoints", url]));
    wait_for_state(&first, "", &cut_off, "current");
    wait_for_state(&first, "", &healthy, "current");
    wait_for_state(&first, "", &frozen, "current");

    signal("-STOP", &frozen.child);
    let warning = format!("({}) is silent: it reported revision 1 ", directory(&frozen));
    expect(&first, "put k 2 --wait --lost-after 10", 0, &warning);
    assert_eq!(mirrored_revision(&healthy), 2);
    expect(&first, "put k 3 --wait --wait-timeout 0.1", 8, &warning);

    signal("-CONT", &frozen.child);
    // The revision also shows that reports do not write to the store.
    expect(&healthy, "put k 4 --wait", 0, "3 of 3 live hosts show revision 4");
    assert_eq!(mirrored_revision(&frozen), 4);

    // The others know the host of a member that is down, and a write succeeds once that host is lost.
    third.kill();
    wait_until("the host of the dead member is named", || {
        let (code, text) = outcome(&first, "put k 4 --wait --wait-timeout 1");
        assert_ne!(code, 0, "{text}");
        code == 8 && text.contains(&directory(&cut_off)) && !text.contains("may be missing")
    });
    expect(&first, "put k 4 --wait --lost-after 10", 0, "2 of 2 live hosts");
    expect(&first, "hosts", 0, "");

    signal("-TERM", &healthy.child);
    wait_for_state(&first, "", &healthy, "stopped");
    expect(
        &first,
        "put k 5 --wait --lost-after 10",
        0,
        &format!("({}) is stopped", directory(&healthy)),
    );

    signal("-TERM", &frozen.child);
    wait_for_state(&first, "", &frozen, "stopped");
    let put = "put k 6 --wait --lost-after 10 --wait-timeout 0.1";
    expect(&first, put, 8, "all known hosts are lost or stopped");
    let printed = String::from_utf8(first.run(&words(&format!("{put} --json"))).stdout).unwrap();
    let result: Value = serde_json::from_str(printed.lines().last().unwrap()).unwrap();
    assert_eq!(result["confirmed"], false);
    let gone = result["not_awaited"].as_array().unwrap();
    assert_eq!(gone.iter().filter(|host| host["state"] == "stopped").count(), 2);
}

#[test]
fn hosts_that_may_read_are_awaited_even_after_a_restart_of_their_member() {
    let mut server = users::cfgstored();
    let password = server.dir.path().join("password");
    std::fs::write(&password, "s").unwrap();
    let flags = format!(
        "--endpoints {} --user shop --password-file {}",
        server.endpoint,
        password.display()
    );
    let agent = Server::spawn_with(&words(&flags));
    wait_for_state(&server, " --user root:r", &agent, "current");
    // An agent that is not saved has only 10 s to log in again, which a busy machine can exceed.
    wait_until("the host is saved", || {
        server.dir.path().join("store/hosts").exists()
    });

    server.ok(&words("auth disable --user root:r"));
    let began = Instant::now();
    server.restart_cfgstored();
    server.ok(&words("auth enable"));
    expect(
        &server,
        "put /shop/k 1 --wait --user shop:s",
        0,
        "live hosts show revision 2",
    );
    assert!(began.elapsed() >= Duration::from_secs(10));
    assert_eq!(mirrored_revision(&agent), 2);
    expect(&server, "hosts --user shop:s", 5, "permission denied");

    // The agent must confirm a revision that changed none of its keys.
    server.ok(&words("put /other 1 --user root:r"));
    let files = tempfile::tempdir().unwrap();
    let apply = format!(
        "apply -f {} --overwrite --wait --user root:r",
        files.path().display()
    );
    expect(&server, &apply, 0, "live hosts show revision 3");
    assert_eq!(mirrored_revision(&agent), 3);

    signal("-STOP", &agent.child);
    expect(&server, "put /other 2 --wait --user root:r", 0, "show revision 4");
    std::fs::write(files.path().join("k.json"), "2").unwrap();
    expect(
        &server,
        &format!("{apply} --prefix /shop/ --wait-timeout 0.1"),
        8,
        &directory(&agent),
    );
}

#[test]
fn a_host_that_was_cut_off_before_a_restart_is_named() {
    let mut server = Server::cfgstored();
    let agent = Server::spawn_with(&["--endpoints", &server.endpoint]);
    wait_until("the host is saved", || {
        server.dir.path().join("store/hosts").exists()
    });
    signal("-STOP", &agent.child);
    server.restart_cfgstored();
    expect(&server, "put k 1 --wait --wait-timeout 2", 8, &directory(&agent));
}

#[test]
fn the_embedded_store_is_its_own_host() {
    let server = Server::embedded();
    expect(
        &server,
        "put k 1 --wait --wait-timeout 5",
        0,
        "1 of 1 live hosts show revision 2",
    );
    wait_for_state(&server, "", &server, "current");
}

#[test]
fn the_embedded_store_gives_private_agents_time_to_report() {
    let began = Instant::now();
    let server = Server::spawn_with(&["--bcrypt-cost", "4"]);
    wait_until("the server serves", || outcome(&server, "put k 1").0 == 0);
    server.ok(&words("user add root:r"));
    server.ok(&words("auth enable"));
    expect(&server, "put k 2 --wait --user root:r", 0, "live hosts show");
    assert!(began.elapsed() >= Duration::from_secs(10));
}

#[test]
fn etcd_is_refused_before_the_write() {
    let server = Server::etcd();
    expect(&server, "hosts", 10, "does not track hosts");
    expect(&server, "put k 1 --wait", 10, "nothing is written");
    expect(&server, "get k", 1, "does not exist");
}
