//! Memory that many calls take together, within a limit. One connection gets no more than half of the room: it can't keep out all others.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tonic::Status;

use crate::errors;

/// The room that there is. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryBudget(Arc<Account>);

#[derive(Debug)]
struct Account {
    taken: AtomicUsize,
    limit: usize,
}

/// What the calls of one connection take of a room.
#[derive(Debug, Default)]
pub(crate) struct ConnectionBytes(AtomicUsize);

/// What one call takes of the room, until this is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    budget: MemoryBudget,
    connection: Arc<ConnectionBytes>,
    bytes: AtomicUsize,
}

impl MemoryBudget {
    pub fn new(limit: usize) -> MemoryBudget {
        MemoryBudget(Arc::new(Account {
            taken: AtomicUsize::new(0),
            limit,
        }))
    }

    /// What one connection may take.
    pub fn half(&self) -> usize {
        self.0.limit / 2
    }

    /// For a call that takes nothing yet.
    pub fn share(&self, connection: Arc<ConnectionBytes>) -> Arc<Share> {
        Arc::new(Share {
            budget: self.clone(),
            connection,
            bytes: AtomicUsize::new(0),
        })
    }
}

impl Share {
    /// Says that the call takes so many bytes now. One at a time says so.
    ///
    /// # Errors
    /// ResourceExhausted if there is no room for them. They count all the same, until this is dropped.
    pub fn hold(&self, bytes: usize) -> Result<(), Status> {
        let before = self.bytes.swap(bytes, Relaxed);
        let Account { taken, limit } = &*self.budget.0;
        if bytes <= before {
            taken.fetch_sub(before - bytes, Relaxed);
            self.connection.0.fetch_sub(before - bytes, Relaxed);
            return Ok(());
        }
        let more = bytes - before;
        let of_all = taken.fetch_add(more, Relaxed) + more;
        let of_connection = self.connection.0.fetch_add(more, Relaxed) + more;
        if of_all > *limit || of_connection > self.budget.half() {
            return Err(errors::too_many_requests());
        }
        Ok(())
    }

    pub fn held(&self) -> usize {
        self.bytes.load(Relaxed)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        // Giving back never fails.
        let _ = self.hold(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_connection_leaves_half_to_the_others() {
        let budget = MemoryBudget::new(20);
        let connection = Arc::<ConnectionBytes>::default();
        let shares = [(); 2].map(|()| budget.share(connection.clone()));
        shares[0].hold(10).unwrap();
        assert!(shares[1].hold(1).is_err());
        budget.share(Arc::default()).hold(9).unwrap();
        shares[0].hold(9).unwrap();
        drop(shares);
        assert_eq!(connection.0.load(Relaxed), 0);
        assert_eq!(budget.0.taken.load(Relaxed), 0);
    }
}
