//! `cfgctl ui`.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use super::browser::Browser;
use super::{PAGE, PUT, PUT_ELSEWHERE, WATCH, cfgctl, enable_users};
use crate::support::*;

/// A program that is killed on drop.
struct Running(Child, BufReader<ChildStdout>);

impl Running {
    fn start(command: &mut Command) -> Running {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Running(child, output)
    }

    /// Reads an address, and returns a browser there and the request that redeems its code.
    fn address(&mut self) -> (Browser, String) {
        let printed = line(&mut self.1);
        let (origin, code) = printed.rsplit(' ').next().unwrap().split_once("/#code=").unwrap();
        (Browser::at(origin), format!(r#"{{"code":"{code}"}}"#))
    }

    fn session(&mut self) -> Browser {
        let (browser, code) = self.address();
        browser.log_in("/console/session", &code)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn command(server: &Server) -> Command {
    let mut command = server.command(&["ui", "--timeout=60"]);
    command.envs([PAGE]);
    command
}

fn ui(server: &Server, options: &[&str]) -> Running {
    Running::start(command(server).arg("--no-open").args(options))
}

#[test]
fn a_code_starts_one_session_that_only_the_own_page_can_use() {
    let server = Server::embedded();
    let mut ui = ui(&server, &[]);
    let (stranger, code) = ui.address();
    assert_eq!(stranger.get("/console/info").field("login"), "code");
    stranger.post("/v3/kv/put", PUT).is(401);
    let with_code = stranger.header(&format!(
        "Authorization: {}",
        json(&code)["code"].as_str().unwrap()
    ));
    with_code.post("/v3/kv/put", PUT).is(401);
    stranger.post("/console/session", r#"{"code":""}"#).is(401);
    stranger
        .header("Origin: null")
        .post("/console/session", &code)
        .is(403);

    let session = stranger.log_in("/console/session", &code);
    stranger.post("/console/session", &code).is(401);
    writeln!(ui.0.stdin.take().unwrap()).unwrap();
    ui.session().assert_guarded();
    session.assert_only_loopback_names();
    session.post("/console/open", PUT).is(404);
}

#[test]
fn requests_and_connections_are_limited() {
    let server = Server::embedded();
    let mut ui = ui(&server, &[]);
    let (browser, code) = ui.address();
    browser.post("/console/session", &format!("{code:1025}")).is(400);
    let session = browser.log_in("/console/session", &code);
    let large = server.dir.path().join("large");
    fs::write(&large, vec![b' '; (16 << 20) + 1]).unwrap();
    session
        .post("/v3/kv/put", &format!("@{}", large.display()))
        .is(413);

    let connect = || TcpStream::connect(&browser.origin["http://".len()..]).unwrap();
    let status = |stream: &mut TcpStream, wait_ms| {
        stream
            .set_read_timeout(Some(Duration::from_millis(wait_ms)))
            .unwrap();
        let mut start = [0; 12];
        stream.read_exact(&mut start).ok().map(|()| start)
    };
    let mut endless = connect();
    let mut head = b"GET / HTTP/1.1\r\nCookie: ".to_vec();
    head.resize(64 << 10, b'a');
    endless.write_all(&head).unwrap();
    assert_eq!(status(&mut endless, 60_000), Some(*b"HTTP/1.1 431"));

    let began = Instant::now();
    let idle: Vec<_> = (0..128).map(|_| connect()).collect();
    let mut waiting = connect();
    waiting
        .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    let early = status(&mut waiting, 200);
    // Idle connections end by themselves after this time.
    assert!(early.is_none() || began.elapsed() >= Duration::from_secs(30));
    drop(idle);
    assert_eq!(
        early.or_else(|| status(&mut waiting, 60_000)),
        Some(*b"HTTP/1.1 200")
    );
}

#[test]
fn a_session_has_the_callers_rights_and_outlives_tokens_and_servers() {
    let mut server = Server::cfgstored_with(&["--bcrypt-cost", "4"]);
    enable_users(&server);
    let refused = command(&server)
        .args(["--no-open", "--user=shop:wrong"])
        .output()
        .unwrap();
    assert_eq!(refused.status.code(), Some(5), "{refused:?}");
    let mut ui = ui(&server, &["--user=shop:s"]);
    let session = ui.session();
    session.post("/v3/kv/put", PUT_ELSEWHERE).is(403);

    // Setting the password again invalidates the user's tokens.
    let end_tokens = || {
        let passwd = ["--user=root:r", "--timeout=60", "user", "passwd", "shop"];
        assert!(server.with_input(&passwd, b"s\n").status.success());
    };
    end_tokens();
    session.post("/v3/kv/put", PUT).is(200);
    end_tokens();
    let mut watch = Running::start(&mut session.with("--data", WATCH).command("/v3/watch"));
    assert_eq!(json(&line(&mut watch.1))["result"]["created"], true);
    session
        .header("Cfgstore-Comment: a%20reason")
        .post("/v3/kv/put", PUT)
        .is(200);
    assert!(line(&mut watch.1).contains("events"));
    assert!(cfgctl(&server, "--user=shop:s history /shop/a").contains("a reason"));

    server.kill();
    assert!(line(&mut watch.1).contains("error"));
    let range = session.with("--data", r#"{"key":"L3Nob3AvYQ=="}"#);
    let mut read = Running::start(&mut range.command("/v3/kv/range"));
    let mut restart = Command::new(cfgstored_program());
    restart
        .current_dir(&server.dir)
        .args(["--data-dir=store", "--listen-client-urls", &server.endpoint]);
    server.child = restart
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let response = json(&line(&mut read.1));
    assert_eq!(response["kvs"][0]["value"], "MQ==", "{response}");
}

#[test]
fn values_are_sealed_and_opened_only_for_a_session() {
    let server = Server::embedded();
    let keyring = format!("--keyring={}", server.dir.path().join("keys.json").display());
    server.ok(&[&keyring, "keys", "new", "--pattern=/shop/*"]);
    let mut ui = ui(&server, &[&keyring]);
    let session = ui.session();
    assert_eq!(json(&session.get("/console/info").body)["keyring"], true);
    assert_eq!(
        session.post("/console/seal", PUT_ELSEWHERE).field("value"),
        "MQ=="
    );
    let sealed = session.post("/console/seal", PUT).field("value");
    assert_ne!(sealed, "MQ==");
    let entry = PUT.replace("MQ==", &sealed);
    session.post("/v3/kv/put", &entry).is(200);
    assert_eq!(server.ok(&[&keyring, "--timeout=60", "get", "/shop/a"]), "1\n");
    let read = session.post("/v3/kv/range", r#"{"key":"L3Nob3AvYQ=="}"#);
    assert_eq!(json(&read.body)["kvs"][0]["value"], sealed);

    assert_eq!(session.post("/console/open", &entry).field("value"), "MQ==");
    Browser::at(&session.origin).post("/console/open", &entry).is(401);
    for bad in [
        &PUT_ELSEWHERE.replace("MQ==", &sealed),
        r#"{"key":"?"}"#,
        "[]",
        "{",
    ] {
        session.post("/console/open", bad).is(400);
    }
}

#[test]
fn the_browser_gets_its_code_in_a_private_file() {
    let server = Server::embedded();
    let [script, program, arguments] =
        ["script", "browser", "browser.out"].map(|name| server.dir.path().join(name));
    fs::write(
        &script,
        "#!/bin/sh\nprintf %s \"$*\" >\"$0.new\" && mv \"$0.new\" \"$0.out\"\n",
    )
    .unwrap();
    // A file that this process has written may be open in another test's fork, and could then not be run.
    assert!(
        Command::new("install")
            .args([&script, &program])
            .status()
            .unwrap()
            .success()
    );
    let mut ui = Running::start(command(&server).env("BROWSER", &program));
    let browser = Browser::at(&ui.session().origin);
    wait_until("the browser starts", || arguments.exists());
    let link = fs::read_to_string(arguments).unwrap();
    assert_eq!(fs::metadata(&link).unwrap().permissions().mode() & 0o777, 0o600);
    let page = fs::read_to_string(&link).unwrap();
    let code = page.split_once("#code=").unwrap().1.split('"').next().unwrap();
    browser.log_in("/console/session", &format!(r#"{{"code":"{code}"}}"#));
    signal("-INT", &ui.0);
    assert!(ui.0.wait().unwrap().success());
    assert!(!fs::exists(link).unwrap());
}
