//! Metrics and events over DogStatsD.

use std::time::Duration;

use cfgstore_client::{NotificationRule, NotificationTarget};
use tokio::net::{UdpSocket, UnixDatagram};

use super::reports;
use crate::common::{TestServer, eventually, soon};
use crate::members::{Host, Proxy, client};

async fn line_with(socket: &UdpSocket, start: &str) -> String {
    let mut buffer = [0; 10_000];
    loop {
        let size = soon(socket.recv(&mut buffer)).await.unwrap();
        assert!(size <= 1_432);
        let mut lines = str::from_utf8(&buffer[..size]).unwrap().lines();
        if let Some(line) = lines.find(|line| line.starts_with(start)) {
            return line.to_owned();
        }
    }
}

#[tokio::test]
async fn a_member_sends_events_and_pushes_at_shutdown() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let server = TestServer::start_with(|config| {
        config.metrics.dogstatsd = format!("udp://{}", socket.local_addr().unwrap()).parse().ok();
        config.metrics.tags = vec![("env".into(), "test".into())];
        config.metrics.push_interval = Some(Duration::from_secs(3600));
    })
    .await;
    let client = client(&server.server.urls()[0]);
    let rule = NotificationRule {
        name: "graphs".into(),
        prefix: "app/".into(),
        kinds: Vec::new(),
        target: NotificationTarget::from_json(&serde_json::json!({"dogstatsd": []})).unwrap(),
        values: false,
    };
    client.set_notification(&rule).await.unwrap();
    assert_eq!(client.notifications().await.unwrap()[0].rule, Some(rule));
    server.put("app/a", "1").await;
    let event = line_with(&socket, "_e{21,").await;
    assert!(
        event.contains(", revision 2|") && event.ends_with("rule:graphs,env:test,change"),
        "{event}"
    );

    server.server.shutdown();
    assert_eq!(
        line_with(&socket, "cfgstore.store.revision").await,
        "cfgstore.store.revision:2|g|#env:test"
    );
}

#[tokio::test]
async fn an_agent_counts_what_it_drops_until_the_socket_exists() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("dsd.socket");
    let host = Host::start_with(&[&Proxy::to(None)], |config| {
        config.metrics.dogstatsd = format!("unix://{}", path.display()).parse().ok();
        config.metrics.push_interval = Some(Duration::from_millis(100));
    })
    .await;
    let dropped = r#"cfgstore_export_dropped_total{to="dogstatsd"}"#;
    eventually(dropped, async || {
        reports(&host.client(), &[]).await.of(dropped) > 0.0
    })
    .await;
    let (socket, mut datagram) = (UnixDatagram::bind(&path).unwrap(), Vec::with_capacity(8_192));
    soon(socket.recv_buf(&mut datagram)).await.unwrap();
    assert!(
        String::from_utf8(datagram)
            .unwrap()
            .contains("cfgstore.upstream.connected:0|g\n")
    );
}
