//! Users and roles through the loss of a leader, a restore and the addition of a member.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use cfgstore_tests::{Calls, Cluster, Kind, build_dir, etcdctl_command, wait_for, wait_until};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

pub fn call<T>(url: &str, call: impl AsyncFnOnce(Channel) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async { call(Calls::new(url, Duration::from_secs(20)).channel()).await })
}

/// Returns the result of a call, or `None` if the cluster was unavailable or the connection broke.
pub fn decided<T>(result: Result<T, Status>) -> Option<Result<T, Code>> {
    match result.map_err(|status| status.code()) {
        Err(Code::Unavailable | Code::Unknown | Code::Cancelled) => None,
        result => Some(result),
    }
}

fn login(url: &str, password: &str) -> Result<String, Code> {
    wait_for("a login", || {
        let request = AuthenticateRequest {
            name: "alice".into(),
            password: password.into(),
        };
        let response = call(url, async |channel| {
            AuthClient::new(channel).authenticate(request).await
        });
        decided(response.map(|response| response.into_inner().token))
    })
}

fn read(url: &str, token: Option<&str>, key: &'static str) -> Result<(), Code> {
    wait_for("a read", || {
        let mut request = Request::new(RangeRequest {
            key: key.into(),
            ..RangeRequest::default()
        });
        if let Some(token) = token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        decided(call(url, async |channel| KvClient::new(channel).range(request).await).map(drop))
    })
}

/// Checks that a member accepts the token for exactly the rights of its user.
#[track_caller]
fn assert_rights(url: &str, token: &str) {
    assert_eq!(read(url, Some(token), "shop/a"), Ok(()));
    assert_eq!(read(url, Some(token), "blog/a"), Err(Code::PermissionDenied));
    assert_eq!(read(url, None, "shop/a"), Err(Code::InvalidArgument));
}

/// Repeats an etcdctl command until it succeeds.
fn as_root(url: &str, arguments: &[&str]) {
    wait_until(&format!("etcdctl {arguments:?}"), || {
        let mut etcdctl = etcdctl_command(url);
        etcdctl
            .args(["--user=root:pw", "--command-timeout=20s"])
            .args(arguments);
        etcdctl.output().unwrap().status.success()
    });
}

/// Kills the leader while a client keeps logging in at `url`, and returns the tokens.
fn kill_during_logins(cluster: &mut Cluster, leader: usize, url: &str) -> Vec<String> {
    let (count, last) = (AtomicUsize::new(0), AtomicUsize::new(usize::MAX));
    std::thread::scope(|scope| {
        let logins = scope.spawn(|| {
            let next =
                || (count.fetch_add(1, Relaxed) < last.load(Relaxed)).then(|| login(url, "pw").unwrap());
            std::iter::from_fn(next).collect()
        });
        wait_until("the first logins", || {
            count.load(Relaxed) > 3 || logins.is_finished()
        });
        cluster.kill(leader);
        last.store(count.load(Relaxed) + 3, Relaxed);
        logins.join().unwrap()
    })
}

#[test]
fn users_survive_a_lost_leader_a_restore_and_a_new_member() {
    let mut cluster = Cluster::with_flags(3, Kind::Cfgstored, &["--bcrypt-cost=4"]);
    let leader = cluster.leader();
    let urls = cluster.endpoints();
    let (follower, other) = (&urls[(leader + 1) % 3], &urls[(leader + 2) % 3]);
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add alice:pw",
        "role add shop",
        "role grant-permission shop read shop/ --prefix",
        "user grant-role alice shop",
        "auth enable",
    ] {
        cluster.etcdctl(&line.split(' ').collect::<Vec<_>>());
    }
    let tokens = kill_during_logins(&mut cluster, leader, follower);
    for token in &tokens {
        assert_rights(other, token);
    }
    let backup = cluster.directory().join("backup.db");
    as_root(follower, &["snapshot", "save", backup.to_str().unwrap()]);

    // A member does not honour a right that was withdrawn while it was down.
    as_root(follower, &["user", "revoke-role", "alice", "shop"]);
    cluster.start_member(leader);
    assert_eq!(
        read(&urls[leader], Some(&tokens[0]), "shop/a"),
        Err(Code::PermissionDenied)
    );

    let mut restored = Cluster::not_started(1, Kind::Cfgstored, &[], None);
    let first = restored.member(0);
    let url = first.client_url().to_owned();
    let restore = Command::new(build_dir().join("cfgctl"))
        .args([
            "snapshot",
            "restore",
            backup.to_str().unwrap(),
            "--name",
            first.name(),
        ])
        .args(["--initial-cluster", &restored.peers()])
        .args(["--initial-cluster-token", restored.token()])
        .args(["--initial-advertise-peer-urls", first.peer_url(), "--data-dir"])
        .arg(first.data_dir())
        .output()
        .unwrap();
    assert!(restore.status.success(), "{restore:?}");
    drop(cluster);
    restored.start_member(0);
    assert_eq!(login(&url, "wrong"), Err(Code::InvalidArgument));
    let token = login(&url, "pw").unwrap();
    assert_rights(&url, &token);
    assert_eq!(read(&url, Some(&tokens[0]), "shop/a"), Err(Code::Unauthenticated));

    // The log of a restored cluster has no users, so the new member gets them from a snapshot.
    let added = restored.new_member();
    let (name, peer_url) = (restored.member(added).name(), restored.member(added).peer_url());
    as_root(&url, &["member", "add", name, "--peer-urls", peer_url]);
    let peers = format!("{},{name}={peer_url}", restored.peers());
    restored.run(added, restored.command_with(added, &peers, "existing"));
    let url = restored.member(added).client_url();
    assert_rights(url, &token);
    assert_rights(url, &login(url, "pw").unwrap());
}
