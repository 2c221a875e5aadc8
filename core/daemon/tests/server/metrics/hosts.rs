//! The metrics and health checks of agents and of the embedded store.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::{Command, Output};
use std::time::Duration;

use cfgstore_client::{Client, DeleteOptions, LockOptions};
use cfgstore_server::MirrorUse;
use cfgstore_server_base::config::ListenAddress;

use super::{Page, reports};
use crate::common::{TestServer, eventually};
use crate::http_client::HttpClient;
use crate::members::{Host, Member, Proxy, client, put};

const NOBODY: u32 = 65_534;

async fn curl(arguments: &[&str]) -> String {
    let mut command = Command::new("curl");
    command.args(["--silent", "--noproxy", "*"]).args(arguments);
    String::from_utf8(output_of(command).await.stdout).unwrap()
}

async fn output_of(mut command: Command) -> Output {
    tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap()
}

async fn counts_writes_and_locks(local: &Client, member: &Client) {
    let revision = put(local, "k", "v").await;
    let expected = [
        ("cfgstore_mirror_revision", revision as f64),
        ("cfgstore_mirror_keys", 1.0),
        ("cfgstore_mirror_lag_revisions", 0.0),
        ("cfgstore_mirror_reloads_total", 1.0),
        ("cfgstore_mirror_restored", 0.0),
        ("cfgstore_write_visible_duration_seconds_count", 1.0),
        ("cfgstore_change_lag_seconds_count", 1.0),
        (
            r#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#,
            1.0,
        ),
    ];
    let page = reports(local, &expected).await;
    assert!(
        page.of("cfgstore_mirror_size_bytes") > 0.0 && page.of("cfgstore_change_lag_seconds_sum") < 600.0
    );

    let options = LockOptions {
        ttl: Duration::from_secs(600),
        wait: Duration::ZERO,
    };
    local
        .lock("released", &options)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    let _held = local.lock("held", &options).await.unwrap();
    local.lock("held", &options).await.unwrap_err();
    let lost = local.lock("lost", &options).await.unwrap();
    member
        .delete(lost.key(), &DeleteOptions::default())
        .await
        .unwrap();
    let expected = [
        ("cfgstore_locks_acquired_total", 3.0),
        ("cfgstore_locks_held", 1.0),
        ("cfgstore_locks_timed_out_total", 1.0),
        ("cfgstore_locks_lost_total", 1.0),
        ("cfgstore_lock_wait_duration_seconds_count", 4.0),
    ];
    reports(local, &expected).await;
}

#[tokio::test]
async fn an_agent_counts_writes_and_locks() {
    let member = Member::cfgstored();
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    counts_writes_and_locks(&host.client(), &member.client()).await;
    let socket = host.agent().socket().to_str().unwrap();
    let page = Page::parse(&curl(&["--unix-socket", socket, "http://localhost/metrics"]).await);
    assert_eq!(page.of("cfgstore_upstream_connected"), 1.0);
    assert!(!page.types.keys().any(|name| name.starts_with("etcd_")));
}

#[tokio::test]
async fn a_member_reports_a_mirror_only_once_it_has_one() {
    let server =
        TestServer::start_with(|config| (config.mirror_use, config.mirror_dir) = (MirrorUse::OnDemand, None))
            .await;
    let page = client(&server.server.urls()[0]).metrics().await.unwrap();
    assert!(!page.contains("cfgstore_mirror_"));

    let server = TestServer::start().await;
    let local = client(&format!("unix://{}", server.server.socket().display()));
    counts_writes_and_locks(&local, &client(&server.server.urls()[0])).await;
}

#[tokio::test]
async fn an_agent_without_members_is_unhealthy_but_ready_and_its_mirror_ages() {
    let (member, proxy) = (Member::cfgstored(), Proxy::to(None));
    let listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    let mut host = Host::start_with(&[&proxy], |config| config.listen_metrics = listen).await;
    let mut http = HttpClient::connect_to(&host.agent().listening().of("metrics")[0]).await;
    assert_eq!(http.post("/v3/kv/range", "{}").await.status, 404);
    let mut probes = async |health, ready| {
        eventually("/health follows", async || {
            http.get("/health").await.status == health
        })
        .await;
        assert_eq!(http.get("/readyz").await.status, ready);
        assert_eq!(http.get("/livez").await.status, 200);
    };
    probes(503, 503).await;
    let local = host.client();
    for reconnects in [0.0, 1.0] {
        proxy.redirect(Some(member.address()));
        let expected = [
            ("cfgstore_upstream_connected", 1.0),
            ("cfgstore_upstream_reconnects_total", reconnects),
        ];
        reports(&local, &expected).await;
        probes(200, 200).await;
        proxy.redirect(None);
        probes(503, 200).await;
        reports(
            &local,
            &[
                ("cfgstore_upstream_connected", 0.0),
                ("cfgstore_mirror_failing", 0.0),
            ],
        )
        .await;
    }
    let age = async |host: &Host| {
        reports(&host.client(), &[])
            .await
            .of("cfgstore_mirror_age_seconds")
    };
    eventually("the mirror ages", async || age(&host).await > 2.5).await;
    host.stop().await;
    host.restart(&[&proxy]).await;
    let seen_by_readers = host.reader().heartbeat_age().unwrap();
    assert!(
        age(&host).await >= seen_by_readers.as_secs_f64() - 0.001,
        "a restart resets the age"
    );
}

#[tokio::test]
async fn a_process_with_a_rule_gets_metrics_only_at_the_addresses_for_them() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("metrics.sock");
    let host = Host::start_with(&[&Proxy::to(None)], |config| {
        config.local_access = vec![format!("user:{NOBODY}=shop")];
        config.listen_metrics = ListenAddress::parse("https://127.0.0.1:0").unwrap();
        config.listen_metrics.push(ListenAddress::Unix(socket.clone()));
        config.client_tls.self_signed_years = Some(1);
    })
    .await;
    host.client().metrics().await.unwrap();
    set_permissions(host.dir.path(), Permissions::from_mode(0o711)).unwrap();
    let mut confined = Command::new("curl");
    confined
        .uid(NOBODY)
        .gid(NOBODY)
        .args(["--noproxy", "*", "http://localhost/metrics", "--unix-socket"]);
    confined.arg(host.agent().socket());
    let output = output_of(confined).await;
    assert!(
        output.stdout.starts_with(b"this host has --local-access rules"),
        "{output:?}"
    );
    assert_eq!(socket.metadata().unwrap().mode() & 0o777, 0o666);
    let url = format!("{}/metrics", host.agent().listening().of("metrics")[0]);
    assert!(url.starts_with("https://") && curl(&["--insecure", &url]).await.contains(r#"role="agent""#));
}
