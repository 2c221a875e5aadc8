//! The audit log of a real process.

use serde_json::Value;
use tonic::transport::Endpoint;

use super::session::*;
use crate::binary::{Process, command};

#[tokio::test]
async fn each_event_is_one_line_without_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let flags = [
        "--listen-client-urls=http://127.0.0.1:0",
        "--bcrypt-cost=4",
        "--log-format=json",
        "--log-level=debug",
    ];
    let (mut command, log) = (command(&dir, &flags), dir.path().join("log"));
    command.stderr(std::fs::File::create(&log).unwrap());
    let process = Process::of(command);
    let anonymous = Session::new(Endpoint::new(process.url().to_owned()).unwrap().connect_lazy());
    anonymous.enable_auth().await;
    let token = anonymous.token("a").await;
    let a = anonymous.with("token", &token);
    a.ok("KV/Put", "'key':<a/k>,'value':<secret-value>").await;
    a.expect("KV/Put", "'key':<b/k>,'value':<secret-value>", DENIED)
        .await;
    a.expect("Watch/Watch", "'create_request':{'key':<b/k>}", DENIED)
        .await;
    a.with("token", "secret-token")
        .expect("Auth/UserList", "", BAD_TOKEN)
        .await;
    a.call("Auth/Authenticate", r"'name':'x\ny','password':'secret-x'")
        .await
        .unwrap_err();
    let root = anonymous.log_in("root").await;
    root.expect(
        "Auth/UserChangePassword",
        "'name':'x','password':'secret-x'",
        NO_SUCH_USER,
    )
    .await;

    let log = std::fs::read_to_string(log).unwrap();
    assert!(
        ["secret-", "$2a$", &token]
            .iter()
            .all(|secret| !log.contains(secret)),
        "{log}"
    );
    let lines = log
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let summary = |line: Value| {
        assert!(line["address"].as_str().unwrap().starts_with("127.0.0.1:"));
        let fields =
            ["event", "user", "call", "object", "result"].map(|name| line[name].as_str().unwrap_or(""));
        fields.join("|").replace("/etcdserverpb.", "")
    };
    let events: Vec<_> = lines
        .filter(|line| line["event"].is_string())
        .map(summary)
        .collect();
    let expected = [
        "admin||Auth/RoleGrantPermission|role b, ReadWrite on [b/, b0)|ok",
        "admin||Auth/AuthEnable||ok",
        "login|a|Auth/Authenticate||ok",
        "refusal|a|KV/Put|b/k|permission denied",
        "refusal|a|Watch/Watch|b/k|permission denied",
        "refusal||Auth/UserList||invalid auth token",
        "login|x\ny|Auth/Authenticate||authentication failed, invalid user ID or password",
        "login|root|Auth/Authenticate||ok",
        "admin|root|Auth/UserChangePassword|user x|user name not found",
    ];
    assert_eq!(events[11..], expected);
}
