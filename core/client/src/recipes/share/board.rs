//! The keys through which workers share a fixed number of parts of some work, and their parsed form, the [`Board`].
//!
//! Each worker has one key that admits it. Each part has a queue of keys: the oldest belongs to the part's owner, or
//! primary, and the others to its standbys. All keys are on their workers' leases, so they go when a worker ends.
//!
//! ```text
//! state/workers/<lease>                  parts=16 standbys=1
//! state/parts/<part>-<lease>-<revision>  empty, or a request such as "primary 4711 ready"
//! ```

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;

use crate::error::{Error, ErrorKind, Result};
use crate::recipes::keys::Keys;

/// The common prefix of [`WORKERS_PREFIX`] and [`PARTS_PREFIX`], so that one read and one watch cover both.
pub(super) const STATE_PREFIX: &str = "state/";
/// The admitted workers. Each value is the [`ShareConfig`].
pub(super) const WORKERS_PREFIX: &str = "state/workers/";
/// The entries of all queues. A value is empty or a [`RoleRequest`].
const PARTS_PREFIX: &str = "state/parts/";

// These limits are low, because every call reads all keys, and every change wakes all waiting workers.
const MAX_PARTS: i64 = 1024;
const MAX_STANDBYS: i64 = 4;
pub(super) const MAX_WORKERS: usize = 256;

/// The numbers on which all workers must agree.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShareConfig {
    pub parts: usize,
    pub standbys: usize,
}

impl ShareConfig {
    pub fn new(parts: i64, standbys: i64) -> Result<ShareConfig> {
        let checked = |name, number: i64, min, max| {
            let kind = if number < min {
                ErrorKind::InvalidArgument
            } else if number > max {
                ErrorKind::TooLarge
            } else {
                return Ok(number as usize);
            };
            Err(Error::new(
                kind,
                cause!("{name} is {number}").hint(format!("pass {min} to {max}")),
            ))
        };
        Ok(ShareConfig {
            parts: checked("parts", parts, 1, MAX_PARTS)?,
            standbys: checked("standbys", standbys, 0, MAX_STANDBYS)?,
        })
    }

    pub fn text(self) -> String {
        format!("parts={} standbys={}", self.parts, self.standbys)
    }
}

/// A worker's key in the queue of a part.
#[derive(Debug, Clone)]
pub(super) struct QueueEntry {
    pub key: Bytes,
    /// The worker's lease.
    pub worker: i64,
    /// The create revision, which orders the queue and is the owner's fencing token.
    pub token: i64,
    /// The revision of the last write.
    pub mod_revision: i64,
    /// The entry's value. It is `None` if the worker asks for no other role.
    pub request: Option<RoleRequest>,
}

/// The value with which a worker asks the worker of an older entry in the same queue to hand over its role.
/// `primary 4711 ready` asks the owner, whose entry was created at revision 4711, to hand the part over now.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoleRequest {
    /// Whether the role is that of the primary, and not that of a standby.
    pub for_primary: bool,
    /// The token of the entry that is asked.
    pub token: i64,
    /// Whether the asking worker has had the chance to prepare as a standby. The asked worker keeps its role until
    /// then.
    pub is_ready: bool,
}

impl RoleRequest {
    pub fn text(self) -> String {
        let role = if self.for_primary { "primary" } else { "standby" };
        let state = if self.is_ready { "ready" } else { "preparing" };
        format!("{role} {} {state}", self.token)
    }

    fn parse(value: &[u8]) -> Option<RoleRequest> {
        let mut words = std::str::from_utf8(value).ok()?.split(' ');
        Some(RoleRequest {
            for_primary: words.next()? == "primary",
            token: words.next()?.parse().ok()?,
            is_ready: words.next()? == "ready",
        })
    }
}

/// The workers and the queues at one revision.
pub(super) struct Board {
    /// The leases of the workers, oldest worker first.
    pub workers: Vec<i64>,
    /// The entries of each part, oldest first.
    pub queues: Vec<Vec<QueueEntry>>,
    /// The number of standbys that each part should have.
    pub standbys: usize,
}

impl Board {
    /// Reads the keys of [`STATE_PREFIX`].
    pub fn read(keys: &Keys, config: ShareConfig, kvs: &[KeyValue]) -> Board {
        let mut workers: Vec<_> = workers(keys, kvs).collect();
        workers.sort_by_key(|kv| kv.create_revision);

        let mut queues = vec![Vec::new(); config.parts];
        let prefix = keys.entry(PARTS_PREFIX, "");
        for kv in kvs {
            if let Some(queue) = part_of(&kv.key, &prefix).and_then(|part| queues.get_mut(part)) {
                queue.push(QueueEntry {
                    key: kv.key.clone(),
                    worker: kv.lease,
                    token: kv.create_revision,
                    mod_revision: kv.mod_revision,
                    request: RoleRequest::parse(&kv.value),
                });
            }
        }
        for queue in &mut queues {
            queue.sort_by_key(|entry| entry.token);
        }

        Board {
            workers: workers.iter().map(|kv| kv.lease).collect(),
            queues,
            standbys: config.standbys,
        }
    }
}

/// Selects the keys of [`WORKERS_PREFIX`].
pub(super) fn workers<'a>(keys: &Keys, kvs: &'a [KeyValue]) -> impl Iterator<Item = &'a KeyValue> + use<'a> {
    let prefix = keys.entry(WORKERS_PREFIX, "");
    kvs.iter().filter(move |kv| kv.key.starts_with(&prefix))
}

/// Returns the key for a new entry, on which the worker has decided after a read at `revision`. It differs from the
/// worker's earlier keys, so that one transaction can move the worker to the end of a queue.
pub(super) fn new_entry_key(keys: &Keys, part: usize, lease: i64, revision: i64) -> Bytes {
    keys.entry(PARTS_PREFIX, format!("{part}-{lease:x}-{revision}"))
}

/// Returns the number of the part in a key that [`new_entry_key`] has made.
fn part_of(key: &[u8], prefix: &[u8]) -> Option<usize> {
    let name = std::str::from_utf8(key.strip_prefix(prefix)?).ok()?;
    let (part, _) = name.split_once('-')?;
    part.parse().ok()
}

/// Returns the request for all keys of a set, with their values.
pub(super) fn range_with_values(keys: &Keys, set: &str) -> RangeRequest {
    RangeRequest {
        keys_only: false,
        ..keys.all(set)
    }
}
