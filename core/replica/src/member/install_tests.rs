//! Cuts the power at every disk operation while a follower installs a snapshot. The member must restart with
//! its old or new state (the new one if it acknowledged the snapshot) and continue to follow the log.

use std::path::Path;

use cfgstore_store::{Put, Store};
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::Notify;
use tonic::Status;

use super::*;
use crate::bootstrap::InitialCluster;
use crate::disk::sim::{SimDisk, Survival};
use crate::fatal::FatalHook;
use crate::identity::Identity;
use crate::peer::link::Peers;
use crate::position::Position;
use crate::raft::codec::{BatchBuilder, decode_batch, for_each_command, merge};
use crate::raft::types::{
    Batch, BatchOrigin, Entry, Membership, StoredMembership, from_wal_id, from_wal_vote, new_entry,
};
use crate::snapshot::SnapshotDir;
use crate::snapshot::transfer;
use crate::wal::format::{LogId, Vote};
use crate::{Bootstrap, InitialMember};

/// Last entry that the follower has applied. Its log also has uncommitted entries of a former leader.
const OLD: u64 = 10;
const UNCOMMITTED: u64 = 14;

/// Much longer than any step of these tests takes.
const TIMEOUT: Duration = Duration::from_secs(30);

fn url(name: &str) -> String {
    format!("http://{name}.test:2380")
}

/// Returns the settings of the only running member of three. Its election timeout is longer than any test.
fn config(dir: &Path) -> MemberConfig {
    let mut config = MemberConfig::new(dir);
    let member = |name: &str| InitialMember {
        name: name.to_owned(),
        peer_urls: vec![url(name)],
    };
    config.name = "a".to_owned();
    config.peer_urls = vec![url("a")];
    config.listen_peers = vec![([127, 0, 0, 1], 0).into()];
    config.bootstrap = Bootstrap::New {
        members: ["a", "b", "c"].map(member).into(),
        token: "test".to_owned(),
    };
    config.reach = ["b", "c"]
        .map(|name| (url(name), "http://127.0.0.1:1".to_owned()))
        .into();
    config.election_timeout_min_ms = 600_000;
    config.election_timeout_max_ms = 900_000;
    // Small files keep the number of disk operations low.
    config.max_request_bytes = 4 << 10;
    config.max_batch_bytes = 4 << 10;
    config.segment_size_bytes = 128 << 10;
    config.snapshot_log_bytes = u64::MAX;
    config
}

fn log_id(term: u64, leader: u64, index: u64) -> LogId {
    LogId { term, leader, index }
}

fn batch(index: u64) -> Batch {
    let origin = BatchOrigin {
        member: 0,
        session: 0,
        sequence: index,
    };
    let command = Command::Put(Put {
        key: format!("k{index}").into(),
        value: vec![index as u8; 100].into(),
        ..Put::default()
    });
    let mut builder = BatchBuilder::new();
    builder
        .push(&Caller::default(), &[command], usize::MAX)
        .expect("the command is within the limit");
    decode_batch(builder.finish(0, origin)).unwrap()
}

/// Returns the state at entry `last`. Every entry except the first writes its own key.
fn position(member: &Member, last: LogId) -> Position {
    let mut store = Store::new();
    for index in 1..=last.index {
        for_each_command(&batch(index), |caller, command| {
            store.apply(0, caller, command).unwrap();
        });
    }
    Position {
        log_id: Some(last),
        membership: member.0.published.position().membership,
        state: Arc::new(store.state()),
    }
}

/// The leader that the test impersonates.
struct Leader {
    id: u64,
    term: u64,
    /// Whether its snapshots are from before the follower was added, when it was the only member.
    was_alone: bool,
}

impl Leader {
    fn vote(&self) -> crate::raft::types::Vote {
        from_wal_vote(Vote {
            term: self.term,
            member: self.id,
            committed: true,
        })
    }

    fn log_id(&self, index: u64) -> LogId {
        log_id(self.term, self.id, index)
    }

    fn entry(&self, index: u64) -> Entry {
        new_entry(
            self.log_id(index),
            EntryPayload::Normal(merge(vec![batch(index)])),
        )
    }

    async fn append(
        &self,
        member: &Member,
        previous: LogId,
        entries: std::ops::RangeInclusive<u64>,
        committed: LogId,
    ) -> AppendResult<crate::raft::types::TypeConfig> {
        let request = AppendEntriesRequest {
            vote: self.vote(),
            prev_log_id: Some(from_wal_id(previous)),
            entries: entries.map(|index| self.entry(index)).collect(),
            leader_commit: Some(from_wal_id(committed)),
        };
        member.0.raft.append_entries(request).await.unwrap()
    }

    /// Sends the state up to this entry, over a connection, as a leader does.
    async fn send(&self, member: &Member, last: LogId) -> Result<(), Status> {
        let disk = Arc::new(SimDisk::default());
        let group_id = member.0.owner.group_id;
        let snapshots = SnapshotDir::open(disk, "/leader".into(), group_id).unwrap();
        let mut position = position(member, last);
        if self.was_alone {
            let stored = &position.membership;
            let node = stored.membership().get_node(&self.id).unwrap().clone();
            let nodes = std::collections::BTreeMap::from([(self.id, node)]);
            let alone = Membership::new(vec![[self.id].into()], nodes).unwrap();
            position.membership = Arc::new(StoredMembership::new(*stored.log_id(), alone));
        }
        snapshots.write(&position).unwrap();
        let snapshot = snapshots.open_newest().unwrap().unwrap().file;
        let identity = Identity {
            owner: Owner {
                group_id,
                member_id: self.id,
            },
            incarnation: 1,
            since: 0,
        };
        let mut config = member.0.config.clone();
        let address = member.peer_addresses()[0];
        config.reach = [(url("a"), format!("http://{address}"))].into();
        let published = member.0.published.clone();
        let (refused, _refusals) = tokio::sync::mpsc::unbounded_channel();
        let peers = Peers::new(&config, identity, published.clone(), Arc::default(), refused);
        let sender = transfer::Sender {
            peers: peers.clone(),
            snapshots,
            published,
        };
        let receiver = peers.peer(member.0.owner.member_id, None);
        sender
            .send(&receiver, &self.vote(), &from_wal_id(last), &snapshot)
            .await
            .map(drop)
    }
}

/// Opens the follower. The `Notify` fires when the process would have aborted.
async fn open(disk: &SimDisk, dir: &Path, context: &str) -> (Member, Arc<Notify>) {
    let ended = Arc::new(Notify::new());
    let mut config = config(dir);
    config.fatal = FatalHook::new({
        let ended = ended.clone();
        move |_| ended.notify_one()
    });
    let member = Member::open_on(Arc::new(disk.clone()), config).await;
    (member.unwrap_or_else(|error| panic!("{context}: {error}")), ended)
}

async fn applied(member: &Member, index: u64) {
    let mut applied = member.0.published.applied_index();
    let applied = applied.wait_for(|applied| *applied >= index);
    let applied = tokio::time::timeout(TIMEOUT, applied).await;
    applied
        .unwrap_or_else(|_| panic!("timed out waiting for entry {index}"))
        .unwrap();
}

/// Returns the applied index, after checking that the state contains exactly those entries.
fn reached(member: &Member, context: &str) -> u64 {
    let position = member.0.published.position();
    let (index, state) = (position.index(), position.state);
    assert_eq!(state.key_count() as u64, index, "{context}");
    for n in 1..=index {
        let record = state.get(format!("k{n}").as_bytes());
        assert_eq!(record.unwrap().value(), [n as u8; 100], "{context}");
    }
    index
}

/// Copies a directory recursively.
fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The saved files of a follower, from which each attempt starts.
struct Follower {
    disk: SimDisk,
    /// Contains the checkpoint, which simulated power cuts do not affect.
    dir: tempfile::TempDir,
    /// Location of the data directory, which is the same in every attempt.
    scratch: tempfile::TempDir,
    leader: Leader,
}

impl Follower {
    async fn new(was_alone: bool) -> Follower {
        let (disk, scratch) = (SimDisk::default(), tempfile::tempdir().unwrap());
        let data = scratch.path().join("data");
        std::fs::create_dir_all(&data).unwrap();
        let (member, _) = open(&disk, &data, "the first start").await;
        // The member does not report the membership before it has a leader.
        let first = match &member.0.config.bootstrap {
            Bootstrap::New { members, token } => {
                InitialCluster::new(&member.0.config, members, token).unwrap()
            }
            _ => unreachable!("it is one of the first members"),
        };
        let id = |name: &str| {
            let mut members = first.members.iter();
            *members.find(|(_, node)| node.name == name).unwrap().0
        };
        // The member has campaigned for the first terms itself.
        let former = Leader {
            id: id("c"),
            term: 5,
            was_alone: false,
        };
        let committed = former.log_id(OLD);
        let first_entry = log_id(0, member.0.owner.member_id, 0);
        for (previous, entries) in [(first_entry, 1..=OLD), (committed, OLD + 1..=UNCOMMITTED)] {
            let response = former.append(&member, previous, entries, committed).await;
            assert!(response.is_ok(), "{response:?}");
        }
        applied(&member, OLD).await;
        for index in [5, 8] {
            let position = position(&member, former.log_id(index));
            let group_id = member.0.owner.group_id;
            let snapshots = SnapshotDir::open(Arc::new(disk.clone()), data.join("snapshot"), group_id);
            snapshots.unwrap().write(&position).unwrap();
        }
        member.shutdown().await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        copy_directory(&data, dir.path());
        Follower {
            disk,
            dir,
            scratch,
            leader: Leader {
                id: id("b"),
                term: 6,
                was_alone,
            },
        }
    }

    /// Resets the data directory, with or without the checkpoint.
    fn data(&self, with_checkpoint: bool) -> std::path::PathBuf {
        let data = self.scratch.path().join("data");
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::create_dir_all(&data).unwrap();
        if with_checkpoint {
            copy_directory(self.dir.path(), &data);
        }
        data
    }

    /// Cuts the power before operation `cut` of the installation and checks the recovery. Returns whether the
    /// installation had that many operations.
    async fn crash_and_recover(&self, new: u64, cut: u64, survival: Survival) -> bool {
        let context = format!("a snapshot up to {new}, cut before operation {cut}, {survival:?} survives");
        let mut rng = StdRng::seed_from_u64(cut);
        let disk = self.disk.kill();
        let with_checkpoint = cut.is_multiple_of(2);
        let data = self.data(with_checkpoint);
        let last = self.leader.log_id(new);

        let (member, ended) = open(&disk, &data, &context).await;
        assert_eq!(reached(&member, &context), OLD);
        disk.cut_at(disk.operations() + cut);
        let installed = tokio::select! {
            sent = self.leader.send(&member, last) => sent.is_ok(),
            () = ended.notified() => false,
            () = tokio::time::sleep(TIMEOUT) => panic!("{context}: the installation hangs"),
        };
        let was_cut = disk.is_cut();
        assert!(installed || was_cut, "{context}: it failed with the power on");
        // After a power cut, this only stops threads and tasks.
        let _ = member.shutdown().await;
        let was_cut = was_cut || disk.is_cut();

        let data = self.data(with_checkpoint);
        let disk = disk.crash(survival, &mut rng);
        let (member, _) = open(&disk, &data, &context).await;
        let found = reached(&member, &context);
        assert!(
            found == new || (found == OLD && !installed),
            "{context}: {found} found, installed: {installed}"
        );
        assert!(!installed || member.term() == self.leader.term, "{context}");

        // The leader continues with the log, and resends the snapshot if necessary.
        let next = self.leader.log_id(new + 1);
        let mut response = self.leader.append(&member, last, new + 1..=new + 1, next).await;
        if response.is_err() {
            assert_eq!(found, OLD, "{context}: {response:?}");
            let sent = self.leader.send(&member, last).await;
            sent.unwrap_or_else(|status| panic!("{context}: {status}"));
            response = self.leader.append(&member, last, new + 1..=new + 1, next).await;
        }
        assert!(response.is_ok(), "{context}: {response:?}");
        applied(&member, new + 1).await;
        assert_eq!(reached(&member, &context), new + 1);
        let _ = member.shutdown().await;

        // Everything that was acknowledged must survive another power cut.
        let disk = disk.crash(Survival::Nothing, &mut rng);
        let (member, _) = open(&disk, &self.data(false), &context).await;
        let status = member.status();
        assert_eq!(status.last_log_index, new + 1, "{context}");
        assert!(reached(&member, &context) >= new, "{context}");
        member.shutdown().await.unwrap();
        was_cut
    }
}

async fn cut_everywhere(new: u64, was_alone: bool) {
    let follower = Follower::new(was_alone).await;
    for survival in Survival::ALL {
        let mut cut = 1;
        while follower.crash_and_recover(new, cut, survival).await {
            cut += 1;
        }
        assert!(cut > 8, "an installation has more than {cut} operations");
    }
}

#[tokio::test]
async fn power_may_fail_while_a_snapshot_beyond_the_log_is_installed() {
    cut_everywhere(20, false).await;
}

/// The log has conflicting uncommitted entries at and after the snapshot's last index.
#[tokio::test]
async fn power_may_fail_while_a_snapshot_that_contradicts_the_log_is_installed() {
    cut_everywhere(12, false).await;
}

#[tokio::test]
async fn power_may_fail_while_a_snapshot_from_before_the_member_was_added_is_installed() {
    cut_everywhere(20, true).await;
}
