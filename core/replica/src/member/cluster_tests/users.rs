//! Users and roles through snapshots and crashes.

use std::sync::Arc;

use cfgstore_store::{
    AuthCommand, AuthError, Caller, Command, Compact, FeatureLevel, LeaseGrant, ROOT, Secret,
};

use super::support::{Cluster, put, read, wait_for};
use crate::position::items;
use crate::{Member, MemberConfig};

async fn apply(member: &Member, command: Command) -> i64 {
    let applied = member.propose(Caller::internal(), command).await.unwrap();
    applied.result.unwrap();
    applied.revision
}

fn add_root() -> Command {
    Command::Auth(AuthCommand::UserAdd {
        name: ROOT.into(),
        password_hash: Some(Secret::new(b"hash")),
    })
}

/// Enables authentication in a store that has the root user.
async fn enable(member: &Member) {
    let (name, role) = (ROOT.into(), ROOT.into());
    apply(member, Command::Auth(AuthCommand::UserGrantRole { name, role })).await;
    apply(member, Command::Auth(AuthCommand::Enable)).await;
}

async fn let_a_lease_expire(member: &Member) {
    apply(member, Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 1 })).await;
    wait_for("the lease to expire", || async {
        member.state().lease(1).is_none().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_member_that_was_away_gets_the_users_from_a_snapshot() {
    let small = |config: &mut MemberConfig| {
        config.segment_size_bytes = 256 << 10;
        config.snapshot_log_bytes = 64 << 10;
        config.max_log_bytes_for_followers = 64 << 10;
    };
    let (mut cluster, _disks) = Cluster::on_disks(small).await;
    let leader = cluster.leader().await;
    let (away, leader) = ((leader + 1) % 3, cluster.member(leader).clone());
    cluster.member(away).ready().await;
    let config = cluster.member(away).0.config.clone();
    cluster.end(away).await;
    apply(&leader, add_root()).await;
    enable(&leader).await;
    let secret = Secret::new(b"key");
    apply(&leader, Command::Auth(AuthCommand::InitTokenSecret { secret })).await;

    let enabled_at = leader.status().applied_index;
    wait_for("the log to be purged", || async {
        let revision = apply(&leader, put("k", &"v".repeat(20_000))).await;
        apply(&leader, Command::Compact(Compact { revision })).await;
        let is_purged = |(_, member): (usize, &Member)| member.status().purged_index > enabled_at;
        cluster.running().all(is_purged).then_some(())
    })
    .await;
    cluster.open_with(away, config).await;
    let lagging = cluster.member(away);
    lagging
        .auth_changes()
        .wait_for(|auth| auth.is_enabled())
        .await
        .unwrap();
    cluster.agree().await;
    assert!(items(&lagging.state()) == items(&leader.state()));
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_member_that_restarts_alone_remembers_that_authentication_is_enabled() {
    let (cluster, disks) = Cluster::on_disks(|_| {}).await;
    for (_, member) in cluster.running() {
        member.ready().await;
    }
    let member = cluster.member(0);
    let revisions = member.applied();
    apply(member, add_root()).await;
    assert!(revisions.has_changed().unwrap());
    enable(member).await;
    let (disk, config) = (disks[0].kill(), member.0.config.clone());
    let data_dir = config.data_dir.clone();
    // This also removes the checkpoint, which is on the real disk.
    cluster.shutdown().await;
    let member = Member::open_on(Arc::new(disk), config).await.unwrap();
    assert!(member.state().auth().is_enabled());
    member.shutdown().await.unwrap();
    let _ = std::fs::remove_dir_all(data_dir);
}

#[tokio::test]
async fn a_lease_expires_although_anonymous_callers_are_refused() {
    let cluster = Cluster::start(1).await;
    let member = cluster.member(0);
    apply(member, add_root()).await;
    enable(member).await;
    let anonymous = member.propose(Caller::default(), put("k", "v")).await.unwrap();
    assert_eq!(anonymous.result, Err(AuthError::UserEmpty.into()));
    let_a_lease_expire(member).await;
    cluster.shutdown().await;
}

pub(super) fn unpack(name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = format!("{}/src/member/cluster_tests/{name}", env!("CARGO_MANIFEST_DIR"));
    let mut tar = std::process::Command::new("tar");
    assert!(
        tar.args(["-xzof", &archive])
            .current_dir(&dir)
            .status()
            .unwrap()
            .success()
    );
    dir
}

/// The archive is the data directory of a program that supported only level 0. That program restored a backup
/// with the key `in-snapshot` and then wrote the key `in-log`.
#[tokio::test]
async fn a_data_directory_of_level_0_gains_users() {
    let dir = unpack("level-0.tar.gz");
    let config = MemberConfig::new(dir.path().join("data"));

    let member = Member::open(config.clone()).await.unwrap();
    assert!(read(&member, "in-snapshot").is_some() && read(&member, "in-log").is_some());
    assert_eq!(member.state().feature_level(), FeatureLevel::BASELINE);
    let checkpoint = std::fs::metadata(config.data_dir.join("checkpoint")).unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&checkpoint) & 0o777, 0o700);
    apply(&member, add_root()).await;
    enable(&member).await;
    member.shutdown().await.unwrap();
    let expected = items(&member.state());

    // Without this file, the member starts from its checkpoint.
    std::fs::remove_file(config.data_dir.join("progress")).unwrap();
    let member = Member::open(config).await.unwrap();
    assert!(member.state().auth().is_enabled() && items(&member.state()) == expected);
    member.shutdown().await.unwrap();
}
