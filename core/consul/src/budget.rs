//! A limit on the memory that the HTTP bodies of all connections take together, so that slow clients cannot exhaust it.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::response::ApiError;

/// A body up to this size is always accepted, so that large ones cannot stop heartbeats. The limit on connections
/// bounds the memory of such small ones.
const MAX_UNCOUNTED_BYTES: usize = 4 << 10;

/// A number of bytes that bodies can reserve. Clones share the limit.
#[derive(Clone)]
pub(crate) struct MemoryBudget {
    bytes: Arc<Semaphore>,
    total_bytes: usize,
}

/// A body that returns its share of the budget when it is dropped.
struct ReservedBody {
    body: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl MemoryBudget {
    pub fn new(total_bytes: usize) -> MemoryBudget {
        MemoryBudget {
            bytes: Arc::new(Semaphore::new(total_bytes)),
            total_bytes,
        }
    }

    /// Reserves room until the permit is dropped. A small body needs no permit, and gets `None`. A body above half of
    /// the total counts as half, so that it can be sent at all.
    pub fn reserve(&self, size_bytes: usize) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        if size_bytes <= MAX_UNCOUNTED_BYTES {
            return Ok(None);
        }
        let share = u32::try_from(size_bytes.min(self.total_bytes / 2)).unwrap_or(u32::MAX);
        self.bytes
            .clone()
            .try_acquire_many_owned(share)
            .map(Some)
            .map_err(|_| {
                let total = self.total_bytes >> 20;
                ApiError::too_many_requests(format!(
                    "the {total} MiB for bodies in transit are in use; try again later"
                ))
            })
    }

    /// Returns the same bytes, which count until their last clone is dropped.
    pub fn track_body(&self, body: Bytes) -> Result<Bytes, ApiError> {
        Ok(match self.reserve(body.len())? {
            Some(_permit) => Bytes::from_owner(ReservedBody { body, _permit }),
            None => body,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_counts_until_its_last_clone_is_gone() {
        let budget = MemoryBudget::new(1 << 20);
        let body = Bytes::from(vec![0; 3 << 20]);
        let first = budget.track_body(body.clone()).unwrap();
        let _second = budget.track_body(body.clone()).unwrap();
        let rest = first.slice(9..);
        drop(first);
        assert_eq!(budget.track_body(body.clone()).unwrap_err().status, 429);
        budget.track_body(body.slice(..MAX_UNCOUNTED_BYTES)).unwrap();
        drop(rest);
        budget.track_body(body).unwrap();
    }
}
