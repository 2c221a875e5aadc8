//! cfgstore's own calls with `curl`, on a member and through an agent.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::session::*;
use crate::common::eventually;

/// How `curl` reaches a server.
#[derive(Clone, Debug)]
struct Curl {
    url: String,
    options: Vec<String>,
    uid: Option<u32>,
}

impl Curl {
    fn at(url: &str) -> Curl {
        Curl {
            url: url.to_owned(),
            options: Vec::new(),
            uid: None,
        }
    }

    fn at_socket(socket: &Path) -> Curl {
        Curl::at("http://localhost").with(&["--unix-socket", socket.to_str().unwrap()])
    }

    fn with(&self, options: &[&str]) -> Curl {
        let mut curl = self.clone();
        curl.options.extend(options.iter().map(ToString::to_string));
        curl
    }

    /// Returns the HTTP status and the body. The options may add headers to it.
    async fn post(&self, path: &str, fields: &str) -> (u16, String) {
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "-w",
            "%{http_code}",
            "-d",
            &json(fields),
        ]);
        curl.args(&self.options).arg(format!("{}/v3/{path}", self.url));
        if let Some(uid) = self.uid {
            curl.uid(uid).gid(uid);
        }
        let output = tokio::task::spawn_blocking(move || curl.output().unwrap())
            .await
            .unwrap();
        assert!(output.status.success(), "{self:?} {path}: {output:?}");
        let mut body = String::from_utf8(output.stdout).unwrap();
        (body.split_off(body.len() - 3).parse().unwrap(), body)
    }

    /// Returns the first JSON value of a successful response.
    async fn ok(&self, path: &str, fields: &str) -> Value {
        let (status, body) = self.post(path, fields).await;
        assert_eq!(status, 200, "{self:?} {path}: {body}");
        serde_json::from_str(body.lines().next().unwrap()).unwrap()
    }

    async fn newest_change(&self, key: &str) -> Value {
        let fields = format!("'key':<{key}>,'descending':true,'limit':1");
        self.ok("history/changes", &fields).await["result"]["changes"][0].take()
    }
}

#[tokio::test]
async fn curl_reads_history_checks_a_schema_and_lists_hosts() {
    let (server, anonymous) = start(|_| {}).await;
    let host = start_agent(&server, "b", &[]).await;
    let token = anonymous.token("root").await;
    let root = anonymous.with("token", &token);
    let token = format!("Token: {token}");
    let schema = r#"'schema':{'pattern':'a/port','schema':<{"type":"integer"}>}"#;
    root.ok("Schemas/Bind", schema).await;
    let agent_dir = host.agent().data_dir().to_str().unwrap();
    let servers = [
        Curl::at(&server.server.urls()[0]),
        Curl::at_socket(host.agent().socket()),
    ];
    for (index, server) in servers.iter().enumerate() {
        for version in ["--http1.1", "--http2-prior-knowledge"] {
            let curl = server.with(&[version, "-H", &token]);
            let comment = format!("server {index}, {version}");
            let writer = curl.with(&[
                "-H",
                &format!("Cfgstore-Comment: {comment}"),
                "-H",
                "Cfgstore-Client-Name: deploy",
            ]);
            writer.ok("kv/put", "'key':<a/port>,'value':<80>").await;
            let change = curl.newest_change("a/port").await;
            assert_eq!([&change["value"], &change["comment"]], ["ODA=", &comment]);
            assert_eq!(
                [&change["author"]["user"], &change["author"]["client"]],
                ["root", "deploy"]
            );

            let invalid = "'key':<a/port>,'value':<true>";
            assert_eq!(
                curl.ok("schemas/check", invalid).await["violations"]["count"],
                "1"
            );
            let (status, response) = curl.with(&["-i"]).post("kv/put", invalid).await;
            assert!(
                status == 400 && response.contains("\ncfgstore-violations-bin: "),
                "{response}"
            );

            eventually("the agent is listed", async || {
                let hosts = curl.ok("hosts/list", "").await;
                let mut hosts = hosts["hosts"].as_array().into_iter().flatten();
                hosts.any(|host| host["report"]["data_dir"] == agent_dir && host["user"] == "b")
            })
            .await;

            for path in ["history/rollback", "history/changes"] {
                let (status, error) = curl.post(path, "'key':<a/port>,'dryrun':true").await;
                assert!(status == 400 && error.contains("dryrun"), "{path}: {error}");
            }
            let page = curl.with(&["-H", "Origin: http://localhost"]);
            assert_eq!(page.post("hosts/list", "").await.0, 403);
        }
    }
}

#[tokio::test]
async fn local_access_rules_apply_at_the_socket_of_an_agent() {
    let (server, _) = start(|_| {}).await;
    let host = start_agent(&server, "root", &["user:65534=a"]).await;
    set_permissions(host.dir.path(), Permissions::from_mode(0o711)).unwrap();
    for version in ["--http1.1", "--http2-prior-knowledge"] {
        let owner = Curl::at_socket(host.agent().socket()).with(&[version]);
        let confined = Curl {
            uid: Some(65_534),
            ..owner.clone()
        };
        owner.ok("hosts/list", "").await;
        // The agent replaces what a process says about its own roles and name.
        let confined = confined.with(&[
            "-H",
            "Cfgstore-Roles: root",
            "-H",
            "Grpc-Metadata-Cfgstore-Local-User: other",
        ]);
        confined.ok("kv/put", "'key':<a/k>").await;
        let author = confined.newest_change("a/k").await["author"]["user"].to_string();
        assert!(author.contains("65534") && !author.contains("other"), "{author}");
        assert_eq!(confined.post("history/changes", "'key':<b/k>").await.0, 403);
        assert_eq!(confined.post("hosts/list", "").await.0, 403);
    }
}
