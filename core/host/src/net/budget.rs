//! A memory budget that many calls share. One connection may use at most half of it, so it cannot starve the
//! others.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_server_base::errors;
use tonic::Status;

/// A handle to a budget. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Account>);

#[derive(Debug)]
struct Account {
    taken: AtomicUsize,
    limit: usize,
    allowance: usize,
}

/// The bytes of a budget that one connection uses.
#[derive(Debug, Default)]
pub struct ConnectionBytes(AtomicUsize);

/// The bytes of a budget that one call uses. They are released on drop.
#[derive(Debug)]
pub struct Share {
    budget: MemoryBudget,
    connection: Arc<ConnectionBytes>,
    bytes: AtomicUsize,
}

impl MemoryBudget {
    /// Creates a budget of `limit` bytes.
    pub fn new(limit: usize) -> MemoryBudget {
        MemoryBudget::with_allowance(limit, 0)
    }

    /// Creates a budget that never refuses a call of at most `allowance` bytes. The limits on streams bound the
    /// number of such calls.
    pub fn with_allowance(limit: usize, allowance: usize) -> MemoryBudget {
        MemoryBudget(Arc::new(Account {
            taken: AtomicUsize::new(0),
            limit,
            allowance,
        }))
    }

    /// Returns the limit for one connection.
    pub fn half(&self) -> usize {
        self.0.limit / 2
    }

    /// Returns an empty share for a new call.
    #[inline]
    pub fn share(&self, connection: Arc<ConnectionBytes>) -> Arc<Share> {
        Arc::new(Share {
            budget: self.clone(),
            connection,
            bytes: AtomicUsize::new(0),
        })
    }
}

impl Share {
    /// Sets the number of bytes that the call uses. Must not be called concurrently on one share.
    ///
    /// # Errors
    /// Returns `ResourceExhausted` if the budget is exceeded. The bytes are still charged until the share is
    /// dropped.
    pub fn hold(&self, bytes: usize) -> Result<(), Status> {
        let before = self.bytes.swap(bytes, Relaxed);
        let Account {
            taken,
            limit,
            allowance,
        } = &*self.budget.0;
        if bytes <= before {
            taken.fetch_sub(before - bytes, Relaxed);
            self.connection.0.fetch_sub(before - bytes, Relaxed);
            return Ok(());
        }
        let more = bytes - before;
        let of_all = taken.fetch_add(more, Relaxed) + more;
        let of_connection = self.connection.0.fetch_add(more, Relaxed) + more;
        if bytes > *allowance && (of_all > *limit || of_connection > self.budget.half()) {
            return Err(errors::too_many_requests());
        }
        Ok(())
    }

    /// Returns the number of bytes that the share holds.
    pub fn held(&self) -> usize {
        self.bytes.load(Relaxed)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        // Releasing bytes never fails.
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
