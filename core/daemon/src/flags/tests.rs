//! Tests that turn command lines, environments and configuration files into settings.

use std::time::Duration;

use cfgstore_replica::Bootstrap;

use super::*;

fn config_with(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Config, String> {
    let all = ["cfgstored", "--data-dir=/d"]
        .iter()
        .chain(arguments)
        .map(Into::into);
    let environment = environment
        .iter()
        .map(|(name, value)| (name.into(), value.into()));
    Flags::read(all.collect(), environment.collect())
        .map_err(|error| error.to_string())?
        .into_config()
        .map_err(|error| error.to_string())
}

fn config(arguments: &[&str]) -> Result<Config, String> {
    config_with(arguments, &[])
}

#[test]
fn without_flags_only_the_socket_is_served() {
    let config = config(&[]).unwrap();
    assert!(config.listen.is_empty());
    assert_eq!(config.socket_path(), PathBuf::from("/d/cfgstore.sock"));
}

#[test]
fn the_ttl_of_tokens_is_seconds_or_a_duration() {
    let of = |ttl: &str| config(&["--auth-token-ttl", ttl]).map(|it| it.auth.simple_token_ttl.as_secs());
    assert_eq!([of("600"), of("10m"), of("0")], [Ok(600), Ok(600), Ok(300)]);
    assert!(of("500ms").is_err() && of("soon").is_err());
}

#[test]
fn history_is_bounded_by_default_for_this_host_alone() {
    let of = |arguments: &[&str]| config(arguments).unwrap().auto_compaction;
    assert_eq!(of(&[]), AutoCompaction::Bounded);
    assert_eq!(of(&["--quota-backend-bytes=100000000"]), AutoCompaction::Bounded);
    assert_eq!(of(&["--auto-compaction-retention=0"]), AutoCompaction::Off);
    let five = ["--auto-compaction-mode=revision", "--auto-compaction-retention=5"];
    assert_eq!(of(&five), AutoCompaction::Revisions(5));
    for etcds in [
        "--listen-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:2380",
    ] {
        assert_eq!(of(&[etcds]), AutoCompaction::BoundedWithZooKeeper, "{etcds}");
    }
}

#[test]
fn a_unit_file_of_a_single_etcd_is_accepted() {
    let config = config(&[
        "--name=default",
        "--listen-client-urls=http://127.0.0.1:2379,http://127.0.0.2:2379",
        "--advertise-client-urls=http://a:2379",
        "--initial-cluster=default=http://localhost:2380",
        "--initial-cluster-state=new",
        "--initial-cluster-token=tkn",
        "--initial-advertise-peer-urls=http://localhost:2380",
        "--listen-peer-urls=http://localhost:2380",
        "--quota-backend-bytes=0",
        "--experimental-watch-progress-notify-interval=1s",
        "--logger=zap",
        "--log-outputs=stderr",
    ])
    .unwrap();
    assert_eq!(config.listen.len(), 2);
    assert!(config.listen_peers.iter().all(|address| address.port() == 2380));
    assert_eq!(config.peer_urls, ["http://localhost:2380"]);
    assert_eq!(config.advertise_client_urls, ["http://a:2379"]);
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(1));
}

#[test]
fn invalid_values_are_rejected_with_the_flag_name() {
    for (argument, text) in [
        ("--listen-client-urls=https://127.0.0.1:1", "TLS"),
        ("--auto-compaction-mode=x", "--auto-compaction-retention"),
        ("--watch-progress-notify-interval=1", "not a duration"),
        ("--max-txn-ops=many", "--max-txn-ops"),
        ("--metrics=all", "basic or extensive"),
        ("--dogstatsd-url=localhost:8125", "udp://HOST:PORT"),
        ("--metrics-tags=env:prod", "NAME=VALUE"),
        ("--metrics-tags=a=1,a=2", "twice"),
        ("--metrics-prefixes=a,a", "twice"),
        (
            "--metrics-prefixes=a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q,r,s,t,u",
            "the limit is 20",
        ),
        ("--metrics-push-interval=1ms", "at least 100ms"),
        ("--listen-metrics-urls=x", "--listen-metrics-urls"),
        ("--frobnicate", "--frobnicate"),
    ] {
        let error = config(&[argument]).unwrap_err();
        assert!(error.contains(text), "{argument}: {error}");
    }
}

const THREE: &str = "--initial-cluster=a=http://10.0.0.1:2380,b=http://b:2380/,c=http://c:2380";

#[test]
fn members_of_a_new_cluster() {
    let peers = "--listen-peer-urls=http://0.0.0.0:2380";
    let config = config(&["--name=b", THREE, peers, "--allow-anonymous"]).unwrap();
    assert!(!config.force_new_cluster);
    assert_eq!(config.listen_peers, ["0.0.0.0:2380".parse().unwrap()]);
    assert_eq!(config.peer_urls, ["http://b:2380"]);
    assert_eq!(config.listen, ListenAddress::parse(DEFAULT_CLIENT_URL).unwrap());
    let Bootstrap::New { members, token } = config.bootstrap else {
        panic!()
    };
    assert_eq!(token, "etcd-cluster");
    let urls: Vec<_> = members.iter().flat_map(|member| &member.peer_urls).collect();
    assert_eq!(urls, ["http://10.0.0.1:2380", "http://b:2380", "http://c:2380"]);
}

#[test]
fn force_new_cluster_is_accepted() {
    for flag in ["--force-new-cluster", "--force-new-cluster=true"] {
        assert!(config(&["--name=b", THREE, flag]).unwrap().force_new_cluster);
    }
}

#[test]
fn a_member_that_joins_and_one_with_two_addresses() {
    let list = "--initial-cluster=a=http://a:1,a=http://a:2,b=http://b:1";
    let config = config(&[
        "--name=a",
        list,
        "--initial-cluster-state=existing",
        "--initial-advertise-peer-urls=http://a:2,http://a:1",
    ])
    .unwrap();
    let Bootstrap::Existing { members } = config.bootstrap else {
        panic!()
    };
    assert_eq!(members.len(), 2);
    assert_eq!(members[0].peer_urls, ["http://a:1", "http://a:2"]);
}

#[test]
fn members_of_one_host_may_use_unix_sockets() {
    let config = config(&[
        "--name=a",
        "--initial-cluster=a=unix://localhost:1,b=unix:///run/b",
        "--listen-peer-urls=unix://localhost:1",
    ])
    .unwrap();
    let here = std::env::current_dir().unwrap();
    assert_eq!(config.listen_peer_sockets, [here.join("localhost:1")]);
    assert!(config.listen_peers.is_empty());
    assert_eq!(config.peer_urls, ["unix://localhost:1"]);
}

#[test]
fn members_that_find_each_other() {
    let store = "--discovery-endpoints=http://a:1,http://b:1";
    let config = config(&["--name=b", "--discovery-token=t", store]).unwrap();
    assert!(matches!(config.bootstrap, Bootstrap::Discovered(_)), "{config:?}");
    assert_eq!(config.peer_urls, ["http://localhost:2380"]);
}

#[test]
fn contradictory_cluster_flags_are_rejected() {
    for (arguments, text) in [
        (&["--name=d", THREE][..], "does not name this member, \"d\""),
        (
            &["--name=a", THREE, "--initial-advertise-peer-urls=http://x:1"],
            "both must be the same",
        ),
        (
            &["--name=a", THREE, "--initial-cluster-state=old"],
            "use new or existing",
        ),
        (&["--initial-cluster-state=existing"], "names the members to ask"),
        (&["--initial-cluster=default"], "name=url"),
        (&["--initial-cluster=default=https://a:1"], "TLS"),
        (&["--initial-cluster=default=http://a"], "http://host:port"),
        (&["--initial-cluster=default=http://a:1,b=http://a:1"], "twice"),
        (&["--listen-peer-urls=unix://"], "not an address"),
        (&["--initial-cluster=default=unix://"], "unix://path"),
        (
            &["--initial-advertise-peer-urls=http://a:1/x"],
            "http://host:port",
        ),
        (&["--max-learners=x"], "--max-learners"),
        (&["--discovery-token=t"], "--discovery-endpoints: is missing"),
        (
            &["--discovery-endpoints=http://d:1"],
            "--discovery-token: is missing",
        ),
        (
            &[
                "--discovery-token=t",
                "--discovery-endpoints=https://d:1",
                "--discovery-user=u",
            ],
            "without a password",
        ),
        (
            &["--discovery-token=t", "--discovery-endpoints=unix:///d"],
            "names no store",
        ),
        (
            &["--discovery-token=t", "--discovery-endpoints=http://d:1", THREE],
            "that are not listed",
        ),
    ] {
        let error = config(arguments).unwrap_err();
        assert!(error.contains(text), "{arguments:?}: {error}");
    }
}

#[test]
fn harmless_etcd_flags_are_accepted_and_unsupported_ones_rejected() {
    config(&[
        "-name=x",
        "--enable-v2=false",
        "--auth-token=simple",
        "--cert-file=",
        "--pre-vote",
        "--proxy=off",
        "--enable-grpc-gateway",
        "--max-wals=5",
        "--force-new-cluster=false",
        "--strict-reconfig-check=false",
        "--experimental-initial-corrupt-check",
        "--corrupt-check-time=1h",
        "-v",
    ])
    .unwrap();
    for (argument, text) in [
        ("--wal-dir=/w", "data directory"),
        ("--pre-vote=false", "pre-vote"),
        ("--unsafe-no-fsync", "synced"),
        ("--discovery=http://d/t", "--discovery-endpoints"),
        ("--discovery-srv=d", "--initial-cluster"),
        ("--enable-grpc-gateway=false", "--listen-client-http-urls"),
    ] {
        let error = config(&[argument]).unwrap_err();
        assert!(error.contains(text), "{argument}: {error}");
    }
}

/// The flags of etcd 3.4 to 3.7, the older ones without `experimental-`.
const ETCDS: &str = "
    advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
    backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
    bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname client-cert-auth
    client-cert-file client-crl-file client-key-file cluster-active-size cluster-remove-delay
    cluster-sync-interval compact-hash-check-enabled compact-hash-check-time compaction-batch-limit
    compaction-sleep-interval config config-file corrupt-check-time cors data-dir debug disable-log-sampling
    discovery discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
    discovery-keepalive-timeout discovery-key discovery-password discovery-proxy discovery-request-timeout
    discovery-srv discovery-srv-name discovery-token discovery-user distributed-tracing-address
    distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
    downgrade-check-time election-timeout enable-distributed-tracing enable-grpc-gateway enable-lease-checkpoint
    enable-lease-checkpoint-persist enable-log-rotation enable-pprof enable-v2 enable-v2v3 feature-gates force
    force-new-cluster grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval
    host-whitelist initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token
    initial-corrupt-check initial-election-tick-advance key-file listen-client-http-urls listen-client-urls
    listen-metrics-urls listen-peer-urls log-format log-level log-outputs log-package-levels
    log-rotation-config-json logger max-concurrent-streams max-learners max-request-bytes max-result-buffer
    max-retry-attempts max-snapshots max-txn-ops max-wals memory-mlock metrics name peer-auto-tls
    peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file peer-client-cert-auth peer-client-cert-file
    peer-client-key-file peer-crl-file peer-election-timeout peer-heartbeat-interval peer-key-file
    peer-skip-client-san-verification peer-trusted-ca-file pre-vote proxy proxy-dial-timeout proxy-failure-wait
    proxy-read-timeout proxy-refresh-interval proxy-write-timeout quota-backend-bytes raft-read-timeout
    raft-write-timeout retry-interval self-signed-cert-validity snapshot snapshot-catchup-entries snapshot-count
    socket-reuse-address socket-reuse-port stop-grpc-service-on-defrag strict-reconfig-check tls-max-version
    tls-min-version trusted-ca-file txn-mode-write-with-shared-buffer unsafe-no-fsync v v2-deprecation version vv
    wal-dir warning-apply-duration warning-unary-request-duration watch-progress-notify-interval";

#[test]
fn every_flag_of_etcd_is_known() {
    for name in ETCDS.split_whitespace() {
        for prefix in ["", "experimental-"] {
            let argument = format!("--{prefix}{name}=?");
            let error = config(&[&argument]).err().unwrap_or_default();
            assert!(!error.contains("unexpected argument"), "{argument}: {error}");
        }
    }
}

#[test]
fn logs() {
    let logging = |arguments: &[&str]| {
        let all = [&["cfgstored"], arguments].concat();
        let flags = Flags::read(all.iter().map(Into::into).collect(), Vec::new()).unwrap();
        flags.logging().map_err(|error| error.to_string())
    };
    let default = logging(&[]).unwrap();
    assert!(!default.json && !default.stdout);
    let asked = logging(&["--log-format=json", "--log-outputs=stdout", "--log-level=fatal"]).unwrap();
    assert!(asked.json && asked.stdout);
    assert_eq!(asked.filter, "error");
    assert_eq!(logging(&["--log-level=warning"]).unwrap().filter, "warn");
    for (argument, flag) in [
        ("--log-outputs=/var/log/x", "--log-outputs"),
        ("--logger=capnslog", "--logger"),
    ] {
        let error = logging(&[argument]).unwrap_err();
        assert!(error.contains(flag), "{argument}: {error}");
    }
}

#[test]
fn an_agent_refuses_the_addresses_of_members() {
    for flag in ["--listen-client-http-urls", "--listen-client-urls"] {
        let arguments = [
            "cfgstored",
            "--endpoints=http://a:1",
            &format!("{flag}=http://127.0.0.1:0"),
        ];
        let flags = Flags::read(arguments.map(Into::into).to_vec(), Vec::new()).unwrap();
        let error = flags.agent_config().unwrap_err().to_string();
        assert!(error.contains(flag), "{error}");
    }
}

#[test]
fn the_environment_supplies_missing_flags() {
    let environment = [
        ("ETCD_INITIAL_CLUSTER", "m=http://m:1"),
        ("ETCD_NAME", "m"),
        ("ETCD_HEARTBEAT_INTERVAL", "120"),
        ("ETCD_ENDPOINTS", "http://other:1"),
    ];
    let config = config_with(&["--heartbeat-interval=120"], &environment).unwrap();
    assert_eq!((config.name.as_str(), config.heartbeat_interval_ms), ("m", 120));
    let error = config_with(&["--heartbeat-interval=150"], &environment).unwrap_err();
    assert!(
        error.contains("ETCD_HEARTBEAT_INTERVAL conflicts with --heartbeat-interval"),
        "{error}"
    );
    let error = config_with(&[], &[("ETCD_MAX_TXN_OPS", "many")]).unwrap_err();
    assert!(error.contains("--max-txn-ops"), "{error}");
}

#[test]
fn labels_come_from_every_source_and_are_checked() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.conf.yml");
    std::fs::write(&path, "label: [ring=0, zone=a]\n").unwrap();
    for given in [
        config(&["--label", "ring=0", "--label=zone=a"]),
        config(&[&format!("--config-file={}", path.display())]),
        config_with(&[], &[("ETCD_LABEL", "ring=0, zone=a")]),
    ] {
        assert_eq!(given.unwrap().labels, ["ring=0", "zone=a"]);
    }
    let agent = ["cfgstored", "--endpoints=http://127.0.0.1:1", "--label=ring=0"].map(Into::into);
    let agent = Flags::read(agent.into(), Vec::new()).unwrap().agent_config();
    assert_eq!(agent.unwrap().unwrap().labels, ["ring=0"]);
    config(&["--label=a=b"; 32]).unwrap();
    for (arguments, part) in [
        (&["--label=ring"][..], "\"ring\" is not a label"),
        (&["--label=a=b"; 33], "at most 32"),
    ] {
        let error = config(arguments).unwrap_err();
        assert!(error.starts_with("--label") && error.contains(part), "{error}");
    }
}

#[test]
fn a_config_file_overrides_all_other_sources() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.conf.yml");
    let file = format!("--config-file={}", path.display());
    std::fs::write(
        &path,
        "name: f\ninitial-cluster: f=http://f:1\nsnapshot-count: 5\n",
    )
    .unwrap();
    let config = config_with(&[&file, "--name=line"], &[("ETCD_NAME", "env")]).unwrap();
    assert_eq!((config.name.as_str(), config.snapshot_count), ("f", 5));
    for (text, reason) in [
        ("names: f", "--names"),
        ("a: [", "not YAML"),
        ("max-txn-ops: x", "--max-txn-ops"),
    ] {
        std::fs::write(&path, text).unwrap();
        let error = config_with(&[&file], &[]).unwrap_err();
        assert!(
            error.contains(reason) && error.contains("etcd.conf.yml"),
            "{text}: {error}"
        );
    }
    let error = config_with(&["--config-file=/nowhere/x"], &[]).unwrap_err();
    assert!(error.contains("/nowhere/x"), "{error}");
}

#[test]
fn a_list_in_a_file_repeats_a_single_valued_flag() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.conf.yml");
    std::fs::write(&path, "on-change: ['a/=x 1,2', 'b/=y']\ncors: [c, d]\n").unwrap();
    let file = format!("--config-file={}", path.display());
    let flags = Flags::read(vec!["cfgstored".into(), file.into()], Vec::new()).unwrap();
    let hooks = flags.hooks().unwrap();
    let hooks: Vec<_> = hooks
        .iter()
        .map(|hook| (hook.prefix.as_str(), hook.command.join(" ")))
        .collect();
    assert_eq!(hooks, [("a/", "x 1,2".to_owned()), ("b/", "y".to_owned())]);
    assert_eq!(flags.cors, ["c", "d"]);
}

/// The settings in etcd's sample configuration file.
const SAMPLE: &str = r#"
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security: {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false}
peer-transport-security: {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false}
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"#;

#[test]
fn etcds_sample_file_is_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.conf.yml");
    std::fs::write(&path, SAMPLE).unwrap();
    let config = config(&[&format!("--config-file={}", path.display())]).unwrap();
    assert_eq!(config.peer_urls, ["http://localhost:2380"]);
    assert_eq!(config.heartbeat_interval_ms, 100);
    assert_eq!(
        config.auto_compaction,
        AutoCompaction::Periodic(Duration::from_secs(3600))
    );
    assert!(!config.strict_reconfig_check);
}

#[test]
fn addresses_for_http_and_metrics() {
    let config = config(&[
        "--listen-metrics-urls=http://127.0.0.1:1,unix:///m",
        "--listen-client-http-urls=http://127.0.0.1:2",
        "--cors=http://a,http://b",
        "--host-whitelist=a",
        "--metrics=extensive",
    ])
    .unwrap();
    assert_eq!((config.listen_metrics.len(), config.listen_http.len()), (2, 1));
    assert_eq!(config.cors, ["http://a", "http://b"]);
    assert_eq!(config.host_whitelist, ["a"]);
    assert!(config.metrics.extensive);
}

#[test]
fn tls_flags_that_would_not_protect_are_rejected() {
    let clients = "--listen-client-urls=https://127.0.0.1:1 --auto-tls";
    let peers = "--listen-peer-urls=https://127.0.0.1:2 --peer-auto-tls";
    let read = |line: &str| config(&line.split_whitespace().collect::<Vec<_>>());
    read(&format!(
        "{clients} {peers} --tls-max-version= --cipher-suites= --client-cert-auth=false"
    ))
    .unwrap();
    for (base, flags, text) in [
        ("", "--cert-file=/c", "must be set together"),
        (
            "",
            "--listen-metrics-urls=https://127.0.0.1:1",
            "for metrics secure url",
        ),
        ("", "--listen-peer-urls=https://127.0.0.1:1", "--peer-cert-file"),
        ("", "--tls-min-version=TLS1.1", "unexpected TLS version"),
        (
            "",
            "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
            "greater than",
        ),
        ("", "--cipher-suites=X", "unexpected TLS cipher suite"),
        (clients, "--client-cert-auth", "--trusted-ca-file"),
        (clients, "--client-crl-file=/r", "--trusted-ca-file"),
        (clients, "--self-signed-cert-validity=0", "at least 1"),
        (peers, "--peer-cert-allowed-cn=a", "--peer-trusted-ca-file"),
        (peers, "--peer-trusted-ca-file=/a", "cannot verify"),
        (
            peers,
            "--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b",
            "exclusive",
        ),
    ] {
        let error = read(&format!("{base} {flags}")).unwrap_err();
        assert!(error.contains(text), "{flags}: {error}");
    }
}

#[test]
fn a_negative_quota_disables_the_quota() {
    assert_eq!(
        config(&["--quota-backend-bytes=-1"]).unwrap().quota_backend_bytes,
        u64::MAX
    );
}

#[test]
fn invalid_zookeeper_settings_name_their_flag() {
    let listen = "--listen-zookeeper-urls=http://127.0.0.1:2181";
    let small = config(&[listen, "--max-request-bytes=5000", "--zookeeper-prefix="]).unwrap();
    assert_eq!(small.zookeeper.max_packet_bytes, 5_000);
    for (flag, value) in [
        ("--listen-zookeeper-urls", "127.0.0.1:2181"),
        ("--listen-zookeeper-urls", "https://127.0.0.1:2281"),
        ("--zookeeper-prefix", "/zk"),
        ("--zookeeper-prefix", "/_cfgstore/zk/"),
        ("--zookeeper-min-session-timeout", "0"),
        ("--zookeeper-min-session-timeout", "41s"),
        ("--zookeeper-max-session-timeout", "600h"),
        ("--zookeeper-super-digest", "super:password"),
        ("--zookeeper-reap-interval", "0"),
        ("--zookeeper-max-packet-bytes", "2000000"),
    ] {
        let error = config(&[listen, flag, value]).unwrap_err();
        assert!(error.starts_with(flag), "{error}");
    }
}
