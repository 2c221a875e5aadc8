//! A member on a simulated disk: full, failing, without power.

use std::sync::Mutex as StdMutex;
use std::time::Instant;

use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Compact, Put, Retention, SetRetention};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::disk::sim::{SimDisk, Survival};
use crate::fatal::FatalHook;
use crate::raft::applier::requests;

const SEGMENT_BYTES: usize = 256 << 10;

fn config(dir: &tempfile::TempDir) -> MemberConfig {
    let mut config = MemberConfig::new(dir.path().join("data"));
    config.max_request_bytes = 32 << 10;
    config.max_batch_bytes = 16 << 10;
    config.segment_size_bytes = SEGMENT_BYTES as u64;
    // Checkpoints are disabled, because sled uses the real disk.
    config.checkpoint_log_entries = u64::MAX;
    config.snapshot_log_bytes = u64::MAX;
    std::fs::create_dir_all(&config.data_dir).unwrap();
    config
}

fn put(key: String, value: Vec<u8>) -> Command {
    Command::Put(Put {
        key: key.into(),
        value: value.into(),
        ..Put::default()
    })
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(
            started.elapsed() < cfgstore_test_support::TIMEOUT,
            "timed out waiting until {what}"
        );
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Writes until the disk is full. Returns the number of successful writes and the error.
async fn fill(member: &Member, disk: &SimDisk) -> (usize, ProposeError) {
    for written in 0..100 {
        if !disk.has_spare() {
            // Another thread prepares the next segment and detects the full disk.
            wait_until("the full disk is noticed", || member.status().no_space).await;
        }
        let command = put(format!("{written}"), vec![1; 20_000]);
        match member.propose(Caller::default(), command).await {
            Ok(applied) => drop(applied.result.unwrap()),
            Err(error) => return (written, error),
        }
    }
    panic!("the full disk accepted more than two segments of writes");
}

#[tokio::test]
async fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::default();
    let member = Member::open_on(Arc::new(disk.clone()), config(&dir))
        .await
        .unwrap();
    wait_until("the spare segment is there", || disk.has_spare()).await;
    disk.set_capacity(Some(disk.used()));
    let (written, error) = fill(&member, &disk).await;
    assert_eq!(error, ProposeError::NoSpace);
    assert!(!error.maybe_committed());
    assert!(written >= 10, "two segments hold more than {written}");
    assert!(member.status().no_space);
    member.read_barrier().await.unwrap();
    assert_eq!(member.state().key_count(), written);
    disk.set_capacity(None);
    wait_until("space is noticed", || !member.status().no_space).await;
    member
        .propose(Caller::default(), put("again".into(), vec![1; 20_000]))
        .await
        .unwrap()
        .result
        .unwrap();
    member.shutdown().await.unwrap();
}

/// Returns a member that keeps one change of each key, on a disk of 5 MB.
async fn on_a_small_disk(dir: &tempfile::TempDir) -> (Member, SimDisk, MemberConfig) {
    let disk = SimDisk::default();
    disk.set_capacity(Some(5_000_000));
    let mut config = config(dir);
    config.snapshot_log_bytes = 64 << 20;
    let member = Member::open_on(Arc::new(disk.clone()), config.clone())
        .await
        .unwrap();
    let retention = Some(Retention {
        count: 1,
        max_age_secs: 0,
        floor_revision: 0,
    });
    let prefix = Default::default();
    let rule = Command::SetRetention(SetRetention { prefix, retention });
    member
        .propose(Caller::default(), rule)
        .await
        .unwrap()
        .result
        .unwrap();
    (member, disk, config)
}

/// Overwrites ten keys.
async fn rewrite(member: &Member, round: u8) -> Result<(), ProposeError> {
    for key in 0..10 {
        let command = put(format!("{key}"), vec![round; 20_000]);
        member.propose(Caller::default(), command).await?.result.unwrap();
    }
    Ok(())
}

async fn compact(member: &Member) {
    let revision = member.state().revision();
    let compact = Command::Compact(Compact { revision });
    let applied = member.propose(Caller::default(), compact).await.unwrap();
    applied.result.unwrap();
}

#[tokio::test]
async fn a_small_state_can_be_overwritten_indefinitely_on_a_small_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (member, _, _) = on_a_small_disk(&dir).await;
    for round in 0..80 {
        // Writes may be refused until the member has freed space, which it must always manage.
        let started = Instant::now();
        while rewrite(&member, round).await.is_err() {
            assert!(
                started.elapsed() < Duration::from_secs(60),
                "stuck in round {round}"
            );
        }
        compact(&member).await;
    }
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_disk_filled_with_history_serves_reads_after_a_restart_and_is_emptied_by_a_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let (member, disk, config) = on_a_small_disk(&dir).await;
    let mut round = 0;
    while rewrite(&member, round).await.is_ok() {
        round += 1;
    }
    assert!(round >= 5, "filled after {round} rounds");
    let revision = member.state().revision();
    member.shutdown().await.unwrap();

    let member = Member::open_on(Arc::new(disk), config).await.unwrap();
    member.read_barrier().await.unwrap();
    assert_eq!(member.state().revision(), revision);
    // The spare segment survived the restart, but there is no space for another one.
    while rewrite(&member, round).await.is_ok() {}
    compact(&member).await;
    wait_until("the member has freed space", || !member.status().no_space).await;
    rewrite(&member, 0).await.unwrap();
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_compaction_right_after_a_snapshot_frees_a_tight_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (member, disk, _) = on_a_small_disk(&dir).await;
    let snapshot_bytes = || member.status().disk_usage.snapshot_bytes;
    disk.set_capacity(None);
    for round in 0..10 {
        rewrite(&member, round).await.unwrap();
    }
    // Space is tight, but a snapshot with the 2 MB of history fits, so the member writes one at once.
    wait_until("a snapshot has the history", || {
        disk.set_capacity(Some(disk.used() + 3_600_000));
        snapshot_bytes() > 1_700_000
    })
    .await;
    compact(&member).await;

    // That is enough for the compacted state, but less than the log's reserve.
    wait_until("a smaller snapshot has replaced that one", || {
        disk.set_capacity(Some(disk.used() + 1_000_000));
        snapshot_bytes() < 1_000_000
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn no_checkpoint_is_built_beside_a_damaged_one_unless_there_is_ample_space() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config(&dir);
    config.checkpoint_log_entries = 1;
    let checkpoint = config.data_dir.join("checkpoint");
    std::fs::create_dir(&checkpoint).unwrap();
    std::fs::write(checkpoint.join("db"), "damaged").unwrap();
    let disk = SimDisk::default();
    disk.set_capacity(Some(5_000_000));
    let member = Member::open_on(Arc::new(disk), config).await.unwrap();
    for n in 0..20 {
        let applied = member
            .propose(Caller::default(), put(format!("{n}"), vec![1]))
            .await;
        applied.unwrap().result.unwrap();
    }
    member.shutdown().await.unwrap();
    assert!(!dir.path().join("data/checkpoint.damaged").exists());
}

#[tokio::test]
async fn writes_refused_by_a_space_alarm_are_not_logged() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::open(config(&dir)).await.unwrap();
    for kind in [AlarmKind::NoSpace, AlarmKind::DiskFull] {
        let alarm = Alarm { kind, member_id: 1 };
        let set = |raised| {
            let command = Command::Alarm(AlarmChange { alarm, raised });
            member.propose(Caller::default(), command)
        };
        set(true).await.unwrap().result.unwrap();
        // The leader also appends entries of its own, to record the time. Logged writes would add one each.
        let (raised_at, writes) = (member.status().applied_index, 20);
        for _ in 0..writes {
            let error = member.propose(Caller::default(), put("a".into(), vec![])).await;
            assert_eq!(error.unwrap_err(), ProposeError::NoSpace);
        }
        set(false).await.unwrap().result.unwrap();
        assert!(member.status().applied_index < raised_at + writes);
    }
    member
        .propose(Caller::default(), put("a".into(), vec![]))
        .await
        .unwrap()
        .result
        .unwrap();
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_member_on_a_full_disk_shuts_down_cleanly() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::default();
    let member = Member::open_on(Arc::new(disk.clone()), config(&dir))
        .await
        .unwrap();
    wait_until("the spare segment is there", || disk.has_spare()).await;
    disk.set_capacity(Some(disk.used()));
    assert_eq!(fill(&member, &disk).await.1, ProposeError::NoSpace);
    let revision = member.state().revision();
    member.shutdown().await.unwrap();
    disk.set_capacity(None);
    let member = Member::open_on(Arc::new(disk), config(&dir)).await.unwrap();
    assert_eq!(member.state().revision(), revision);
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_failed_sync_is_fatal_and_the_outcome_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::default();
    let fatal = Arc::new(StdMutex::new(Vec::new()));
    let mut config = config(&dir);
    config.fatal = FatalHook::new({
        let fatal = fatal.clone();
        move |message| fatal.lock().unwrap().push(message.to_owned())
    });
    let member = Member::open_on(Arc::new(disk.clone()), config).await.unwrap();
    wait_until("the spare segment is there", || disk.has_spare()).await;
    // The write succeeds, the sync fails. The progress file may take a fault first, which is only logged.
    let mut attempts = 0;
    let error = loop {
        disk.fail_at(disk.operations() + 2);
        match member
            .propose(Caller::default(), put(format!("a{attempts}"), vec![]))
            .await
        {
            Err(error) => break error,
            Ok(_) => attempts += 1,
        }
        assert!(attempts < 5, "the writes succeed although their syncs fail");
    };
    assert!(error.maybe_committed(), "{error}");
    wait_until("the hook is called", || !fatal.lock().unwrap().is_empty()).await;
    assert!(
        member
            .propose(Caller::default(), put("b".into(), vec![]))
            .await
            .is_err()
    );
    assert!(
        member.state().get(format!("a{attempts}").as_bytes()).is_none(),
        "nothing is applied that is not durable"
    );
    let _ = member.shutdown().await;
}

#[tokio::test]
async fn a_panic_while_applying_is_fatal() {
    let dir = tempfile::tempdir().unwrap();
    let fatal = Arc::new(StdMutex::new(Vec::new()));
    let mut config = config(&dir);
    config.fatal = FatalHook::new({
        let fatal = fatal.clone();
        move |message| fatal.lock().unwrap().push(message.to_owned())
    });
    let member = Member::open_on(Arc::new(SimDisk::default()), config)
        .await
        .unwrap();
    let caller = Caller {
        client: Some(requests::BREAK.into()),
        ..Caller::default()
    };
    let error = member.propose(caller, put("a".into(), vec![])).await.unwrap_err();
    assert!(error.maybe_committed(), "{error}");
    assert!(fatal.lock().unwrap()[0].contains("panicked"), "{fatal:?}");
    wait_until("Raft's end is noticed", || fatal.lock().unwrap().len() == 2).await;
    let _ = member.shutdown().await;
}

/// Repeatedly cuts the power at a random operation while the member writes.
#[tokio::test]
async fn nothing_acknowledged_is_lost_by_power_cuts() {
    let dir = tempfile::tempdir().unwrap();
    for seed in 0..12 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut disk = SimDisk::default();
        let mut acknowledged = 0;
        let _ = std::fs::remove_dir_all(dir.path().join("data"));
        for run in 0..6 {
            let mut config = config(&dir);
            config.fatal = FatalHook::new(|_| {});
            let context = format!("seed {seed}, run {run}");
            let member = Member::open_on(Arc::new(disk.clone()), config).await;
            let member = member.unwrap_or_else(|error| panic!("{context}: {error}"));
            let state = member.state();
            assert!(
                state.revision() > acknowledged,
                "{context}: {} of {acknowledged}",
                state.revision()
            );
            assert!(
                (1..=acknowledged).all(|n| state.get(format!("{n}").as_bytes()).is_some()),
                "{context}"
            );
            acknowledged = state.revision() - 1;
            disk.cut_at(disk.operations() + rng.random_range(1..40));
            for n in acknowledged + 1.. {
                let value = vec![n as u8; rng.random_range(0..20_000)];
                match member
                    .propose(Caller::default(), put(format!("{n}"), value))
                    .await
                {
                    Ok(applied) => drop(applied.result.unwrap()),
                    Err(_) => break,
                }
                acknowledged = n;
            }
            // After a power cut, this only stops threads and tasks.
            let _ = member.shutdown().await;
            let survival = Survival::ALL;
            disk = disk.crash(survival[rng.random_range(0..4)], &mut rng);
            // The final checkpoint went to the real disk, which power loss does not reach here.
            let _ = std::fs::remove_dir_all(dir.path().join("data/checkpoint"));
        }
    }
}

#[tokio::test]
async fn a_checkpoint_that_is_no_longer_updated_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config(&dir);
    config.checkpoint_max_bytes = 10_000;
    config.checkpoint_log_entries = 1;
    config.snapshot_log_bytes = 1;
    let checkpoint = config.data_dir.join("checkpoint");
    Member::open(config.clone())
        .await
        .unwrap()
        .shutdown()
        .await
        .unwrap();
    assert!(checkpoint.exists());
    let member = Member::open(config).await.unwrap();
    while checkpoint.exists() {
        assert!(member.stats().snapshot_save.read().count() < 6);
        let command = put("key".to_owned(), vec![1; 20_000]);
        member.propose(Caller::default(), command).await.unwrap();
    }
    member.shutdown().await.unwrap();
}
