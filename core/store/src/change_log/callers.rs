//! Lets the commits of one connection share their caller, which is about as large as a typical change.

use std::sync::Arc;

use crate::caller::Caller;

/// Maximum number of cached callers. It is a prime, so that every character of an address affects its slot.
const SLOTS: usize = 4_093;

/// The most recent caller of each address. Addresses with the same slot displace each other, which only costs
/// memory.
#[derive(Default)]
pub(super) struct RecentCallers(Vec<Option<Arc<Caller>>>);

impl RecentCallers {
    /// Returns [`Caller::logged`] in a shared allocation.
    pub fn logged(&mut self, caller: &Caller) -> Arc<Caller> {
        let address = caller.address.as_deref().unwrap_or_default().bytes();
        let slot = address.fold(0_usize, |hash, byte| {
            hash.wrapping_mul(10).wrapping_add(byte.into())
        }) % SLOTS;
        if slot >= self.0.len() {
            self.0.resize(slot + 1, None);
        }
        match &mut self.0[slot] {
            Some(recent) if caller.is_logged_as(recent) => recent.clone(),
            other => other.insert(Arc::new(caller.logged())).clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: usize) -> Caller {
        Caller {
            address: Some(format!("10.0.0.1:{port}")),
            ..Caller::default()
        }
    }

    #[test]
    fn alternating_connections_keep_their_allocations() {
        let mut callers = RecentCallers::default();
        let first = callers.logged(&at(1));
        callers.logged(&at(2));
        assert!(Arc::ptr_eq(&first, &callers.logged(&at(1))));
    }

    #[test]
    fn callers_with_the_same_slot_stay_distinct() {
        let mut callers = RecentCallers::default();
        for port in 0..2 * SLOTS {
            assert_eq!(*callers.logged(&at(port)), at(port));
        }
    }
}
