//! Charges the buffers of a connection to a memory budget.

use std::sync::Arc;

use cfgstore_host::net::budget::{MemoryBudget, Share};

use super::end::End;

/// Buffers up to this size need no budget, so small requests work while other clients exhaust it.
const FREE_BYTES: usize = 8 << 10;

/// The part of a budget that one buffer uses. A small buffer has no share, so it touches no other memory.
pub(super) struct Charge {
    budget: MemoryBudget,
    share: Option<Arc<Share>>,
}

impl Charge {
    pub fn new(budget: &MemoryBudget) -> Charge {
        Charge {
            budget: budget.clone(),
            share: None,
        }
    }

    /// Notes the size of the buffer. Only growth can fail.
    pub fn set(&mut self, size_bytes: usize) -> Result<(), End> {
        if size_bytes <= FREE_BYTES {
            self.release();
            return Ok(());
        }
        let share = self
            .share
            .get_or_insert_with(|| self.budget.share(Arc::default()));
        share.hold(size_bytes - FREE_BYTES).map_err(|_| End::Memory)
    }

    pub fn release(&mut self) {
        self.share = None;
    }

    pub fn held_bytes(&self) -> usize {
        self.share.as_ref().map_or(0, |share| share.held())
    }
}
