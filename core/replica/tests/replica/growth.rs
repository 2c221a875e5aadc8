//! Tests that disk usage stays bounded.

use crate::support::{apply, disk_bytes, dump, put, small};
use cfgstore_replica::{Member, MemberConfig};
use cfgstore_store::{Command, Compact, Retention, SetRetention};

#[tokio::test]
async fn endless_overwrites_with_compaction_take_bounded_space() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let member = Member::open(small(&data)).await.unwrap();
    // The change log's default limit is larger than everything this test writes.
    let retention = Some(Retention {
        count: 1,
        max_age_secs: 0,
        floor_revision: 0,
    });
    let prefix = Default::default();
    apply(&member, Command::SetRetention(SetRetention { prefix, retention })).await;
    let mut largest = 0;
    let mut written = 0;
    for round in 0..120_u64 {
        let writers: Vec<_> = (0..20)
            .map(|writer| {
                let member = member.clone();
                tokio::spawn(async move {
                    for n in 0..10 {
                        apply(
                            &member,
                            put(format!("key/{}", writer * 10 + n), vec![round as u8; 2000]),
                        )
                        .await;
                    }
                })
            })
            .collect();
        for writer in writers {
            writer.await.unwrap();
        }
        written += 200 * 2000;
        let revision = member.state().revision();
        apply(&member, Command::Compact(Compact { revision })).await;
        if round >= 10 {
            largest = largest.max(disk_bytes(&data));
        }
    }
    assert_eq!(member.state().record_count(), 200);
    let status = member.status();
    assert!(
        status.purged_index > 0 && status.snapshot_index > status.purged_index,
        "{status:?}"
    );
    // 400 kB are live, and the log alone would be more than this if it were not purged.
    println!("{written} bytes written, at most {largest} on disk");
    assert!(
        largest < 32_000_000,
        "{largest} bytes on disk for 400 kB of live data"
    );
    let expected = dump(&member.state());
    member.shutdown().await.unwrap();
    let member = Member::open(small(&data)).await.unwrap();
    assert!(dump(&member.state()) == expected);
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn only_a_small_state_has_a_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = MemberConfig::new(dir.path().join("data"));
    config.checkpoint_max_bytes = 100_000;
    let mut expected = None;
    for (value_bytes, is_updated) in [(10, true), (200_000, false), (10, false)] {
        // Without the progress file, the start loads the checkpoint, however old it is.
        let _ = std::fs::remove_file(config.data_dir.join("progress"));
        let member = Member::open(config.clone()).await.unwrap();
        assert!(expected.is_none_or(|expected| dump(&member.state()) == expected));
        apply(&member, put("key", vec![0; value_bytes])).await;
        expected = Some(dump(&member.state()));
        member.shutdown().await.unwrap();
        assert_eq!(member.stats().checkpoint.read().count(), u64::from(is_updated));
        assert_eq!(config.data_dir.join("checkpoint").exists(), is_updated);
    }
}
