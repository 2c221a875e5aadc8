//! Keeps each member's copy of the deadlines of expiring keys, so that a new leader continues their countdowns.
//!
//! An expiring key has a lease that nobody renews. If each new leader restarted the lease's full TTL, frequent
//! elections would keep the key forever. So each member asks the leader for the remaining times, and keeps them in
//! memory and in a file.
//!
//! No wall clock is used: a copy ages only while its member runs. If a member saves "40 s left" and is down for an
//! hour, it restarts with 40 s left. A key may therefore expire late, but never early.
//!
//! An outdated record is thus still correct. The file is overwritten in place and never synced, and each record has its own
//! checksum. `core/replica/formats/checkpoint.md` describes the format.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf, BufMut};
use cfgstore_os::data_dir::DEADLINES;
use tokio::time::Instant;

use crate::disk::{Disk, read_file};
use crate::lease::lessor::Lessor;
use crate::lease::requests::{LeaseOperation, LeaseRequests};
use crate::platform;
use crate::raft::state_machine::Published;
use crate::snapshot::SnapshotDir;

/// A record has the lease's id (8 bytes), its remaining seconds (4) and a checksum (4).
const RECORD_BYTES: usize = 16;
/// The magic, and the format version 1.
const HEADER: &[u8; RECORD_BYTES] = b"CFGSEND\x1a\x01\0\0\0\0\0\0\0";
/// The most leases in one request to the leader. It bounds how long the renewals of locks wait behind such a request.
const MAX_LEASES_PER_REQUEST: usize = 1_024;
/// The pause between two rounds is one second, and grows by another second for each multiple of this many leases.
const LEASES_PER_EXTRA_SECOND: usize = 10_000;

/// The remaining seconds of a lease, and when the leader has reported them.
#[derive(Clone, Copy)]
struct TimeLeft {
    lease: i64,
    secs: u32,
    reported: Instant,
}

impl TimeLeft {
    /// Returns the lease with the time at which it ends.
    fn deadline(self) -> (i64, Instant) {
        (self.lease, self.reported + Duration::from_secs(self.secs.into()))
    }
}

/// Copies the deadlines periodically into the `lessor`, which expires leases, and into the file. `published` provides
/// the store's current state, and `files` the member's disk. Runs until the task is aborted.
pub(crate) async fn copy_deadlines_periodically(
    lessor: Lessor,
    published: Published,
    requests: LeaseRequests,
    files: SnapshotDir,
    data_dir: PathBuf,
) {
    let mut previous_count = 0;
    loop {
        tokio::time::sleep(Duration::from_secs(
            1 + (previous_count / LEASES_PER_EXTRA_SECOND) as u64,
        ))
        .await;
        let Some(remaining_times) = fetch_remaining_times(&published, &requests).await else {
            continue;
        };
        // A store without expiring keys does not touch the disk.
        if previous_count == 0 && remaining_times.is_empty() {
            continue;
        }
        previous_count = remaining_times.len();

        let lessor = lessor.clone();
        let files = files.clone();
        let data_dir = data_dir.clone();
        let save = move || {
            lessor.keep_copies(remaining_times.iter().copied().map(TimeLeft::deadline).collect());
            write_deadlines(files.disk(), &data_dir, &remaining_times)
        };
        if let Ok(Err(error)) = platform::blocking(save).await {
            tracing::debug!(%error, "the deadlines of expiring keys were not saved");
        }
    }
}

/// Asks the leader for the remaining time of all leases of expiring keys, in batches. It waits while there is no
/// leader, and returns `None` if a request fails.
async fn fetch_remaining_times(published: &Published, requests: &LeaseRequests) -> Option<Vec<TimeLeft>> {
    let mut remaining_times = Vec::new();
    // The id of the last lease of the previous batch.
    let mut after = 0;
    loop {
        // Hold no state across an `await`, because a state keeps the records alive that a compaction has discarded.
        let ids: Vec<i64> = published
            .state()
            .key_leases(after)
            .take(MAX_LEASES_PER_REQUEST)
            .collect();
        let Some(&last) = ids.last() else {
            return Some(remaining_times);
        };
        after = last;
        let pending = requests.request(LeaseOperation::Times, ids.clone()).ok()?;
        let response = pending.await.ok()?;
        let times = response.ok()?;
        let now = Instant::now();
        // The leader reports -1 for a lease that has ended. The conversion to `u32` fails then, which drops the lease.
        let to_time_left = |(lease, secs)| {
            Some(TimeLeft {
                lease,
                secs: u32::try_from(secs).ok()?,
                reported: now,
            })
        };
        remaining_times.extend(ids.into_iter().zip(times).filter_map(to_time_left));
    }
}

/// Overwrites the file without truncating it, or removes it if there are no deadlines.
fn write_deadlines(disk: &dyn Disk, data_dir: &Path, remaining_times: &[TimeLeft]) -> io::Result<()> {
    let path = data_dir.join(DEADLINES);
    if remaining_times.is_empty() {
        return disk.remove_if_exists(&path);
    }
    let mut out = HEADER.to_vec();
    for &TimeLeft { lease, secs, .. } in remaining_times {
        let start = out.len();
        out.put_i64_le(lease);
        out.put_u32_le(secs);
        let crc = crc32c::crc32c(&out[start..]);
        out.put_u32_le(crc);
    }
    let file = disk.open(&path).or_else(|_| disk.create(&path))?;
    file.write_all_at(&out, 0)
}

/// Reads the saved deadlines, by lease id. A lease whose record is missing or damaged restarts with its full TTL.
pub(crate) fn read_deadlines(disk: &dyn Disk, data_dir: &Path) -> HashMap<i64, Instant> {
    let file = disk.open(&data_dir.join(DEADLINES));
    let bytes = file.and_then(|file| read_file(&*file)).unwrap_or_default();
    let records = bytes.strip_prefix(HEADER).unwrap_or_default();
    let now = Instant::now();
    let decode = |mut record: &[u8]| {
        let crc = crc32c::crc32c(&record[..RECORD_BYTES - 4]);
        let time_left = TimeLeft {
            lease: record.get_i64_le(),
            secs: record.get_u32_le(),
            reported: now,
        };
        let is_intact = record.get_u32_le() == crc;
        is_intact.then(|| time_left.deadline())
    };
    // The file is never truncated, so its end may hold stale records of an earlier, longer copy. The first record of a
    // lease must therefore win. A map keeps the last value that is inserted, hence the reverse order.
    records
        .chunks_exact(RECORD_BYTES)
        .rev()
        .filter_map(decode)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    fn remaining(dir: &Path) -> Vec<(i64, u64)> {
        let deadlines = read_deadlines(&RealDisk, dir).into_iter();
        let mut found: Vec<_> = deadlines
            .map(|(id, at)| (id, (at - Instant::now()).as_secs()))
            .collect();
        found.sort_unstable();
        found
    }

    #[tokio::test(start_paused = true)]
    async fn a_shorter_copy_and_a_damaged_record_leave_the_others_correct() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let reported = Instant::now();
        let left = |lease, secs| TimeLeft {
            lease,
            secs,
            reported,
        };
        assert_eq!(remaining(dir), []);
        write_deadlines(&RealDisk, dir, &[left(1, 10), left(2, 20), left(3, 30)]).unwrap();
        write_deadlines(&RealDisk, dir, &[left(2, 15), left(3, 25)]).unwrap();
        assert_eq!(remaining(dir), [(2, 15), (3, 25)]);

        let mut bytes = std::fs::read(dir.join(DEADLINES)).unwrap();
        bytes[RECORD_BYTES + 8] = 0;
        bytes.pop();
        std::fs::write(dir.join(DEADLINES), bytes).unwrap();
        assert_eq!(remaining(dir), [(3, 25)]);

        write_deadlines(&RealDisk, dir, &[]).unwrap();
        assert!(!dir.join(DEADLINES).exists());
    }

    #[tokio::test(start_paused = true)]
    async fn a_file_of_version_1_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = b"CFGSEND\x1a\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\xc0\x7e\x80\x3a\x09\0\x05\xd9\x2c\x63";
        std::fs::write(dir.path().join(DEADLINES), file).unwrap();
        assert_eq!(remaining(dir.path()), [(0x7ec0_0000_0000_0007, 604_800)]);
    }
}
