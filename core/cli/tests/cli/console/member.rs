//! `cfgstored --listen-console-urls`.

use std::io::BufReader;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::browser::Browser;
use super::{PAGE, PUT, PUT_ELSEWHERE, WATCH, cfgctl, enable_users};
use crate::support::*;

const AUTHENTICATE: &str = "/v3/auth/authenticate";
const SHOP: &str = r#"{"name":"shop","password":"s"}"#;

fn command(dir: &TempDir, urls_and_flags: &str) -> Command {
    let mut command = Command::new(cfgstored_program());
    let line = format!("--data-dir=store --bcrypt-cost=4 --listen-console-urls={urls_and_flags}");
    command
        .current_dir(dir)
        .env_clear()
        .envs([PAGE])
        .args(line.split(' '));
    command
}

fn start(dir: TempDir, urls_and_flags: &str) -> (Server, Browser) {
    let mut server = Server {
        child: command(&dir, urls_and_flags)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
        endpoint: format!("unix://{}", dir.path().join("store/cfgstore.sock").display()),
        dir,
    };
    let ready = line(&mut BufReader::new(server.child.stdout.take().unwrap()));
    (server, Browser::at(ready.split_once(" console=").unwrap().1))
}

#[test]
fn calls_need_authentication_and_have_only_the_rights_of_their_token() {
    let (server, stranger) = start(
        TempDir::new().unwrap(),
        "http://127.0.0.1:0 --host-whitelist=proxy.example,*",
    );
    let forger = stranger.header("Authorization: forged");
    assert!(
        forger
            .post("/v3/kv/put", PUT)
            .is(400)
            .body
            .contains("auth enable")
    );

    enable_users(&server);
    assert_eq!(stranger.get("/console/info").field("login"), "password");
    for (path, body) in [
        ("/v3/kv/put", PUT),
        ("/v3/watch", WATCH),
        ("/v3/agent/status", "{}"),
        ("/console/session", "{}"),
    ] {
        stranger.post(path, body).is(401);
        forger.post(path, body).is(401);
    }
    let shop = stranger.log_in(AUTHENTICATE, SHOP);
    shop.assert_guarded();
    shop.assert_only_loopback_names();
    let proxied = shop
        .header("Host: proxy.example")
        .header("Origin: https://proxy.example");
    proxied.post("/v3/kv/put", PUT).is(200);
    shop.post("/v3/kv/put", PUT_ELSEWHERE).is(403);
    shop.post("/console/open", PUT).is(404);

    cfgctl(&server, "auth disable");
    shop.post("/v3/kv/put", PUT_ELSEWHERE).is(400);
}

#[test]
fn a_client_certificate_is_neither_needed_nor_a_login() {
    let dir = TempDir::new().unwrap();
    let mut init = Command::new(env!("CARGO_BIN_EXE_cfgctl"));
    init.current_dir(&dir)
        .args("tls init --member a=127.0.0.1 --client root".split(' '));
    assert!(init.output().unwrap().status.success());
    let flags = "--cert-file=tls/a.crt --key-file=tls/a.key --trusted-ca-file=tls/ca.crt --client-cert-auth";
    let (server, browser) = start(dir, &format!("https://127.0.0.1:0 {flags}"));
    enable_users(&server);
    let file = |name| format!("{}/tls/{name}", server.dir.path().display());
    let browser = browser.with("--cacert", &file("ca.crt"));
    let shop = browser.log_in(AUTHENTICATE, SHOP);
    shop.assert_guarded();
    let without_tls = format!("Origin: {}", shop.origin.replace("https", "http"));
    shop.header(&without_tls).post("/v3/kv/put", PUT).is(403);
    for (browser, status) in [(browser, 401), (shop, 403)] {
        let certified = browser
            .with("--cert", &file("root.crt"))
            .with("--key", &file("root.key"));
        certified.post("/v3/kv/put", PUT_ELSEWHERE).is(status);
    }
}

#[test]
fn unsafe_addresses_are_refused_at_the_start() {
    let dir = TempDir::new().unwrap();
    for (flags, reason) in [
        ("http://0.0.0.0:0", "plain text"),
        ("unix://console.sock", "browser"),
        ("https://127.0.0.1:0", "--cert-file"),
        (
            &format!("http://127.0.0.1:0 --endpoints={}", free_url()),
            "only to members",
        ),
    ] {
        let output = command(&dir, flags).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains("--listen-console-urls") && message.contains(reason),
            "{output:?}"
        );
    }
}
