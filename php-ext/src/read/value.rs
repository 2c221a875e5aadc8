//! Cached values and their lifetime.
//!
//! The engine does not count references to an immutable value (see `c/value.c`), so it is unknown when the
//! last variable releases it. An outdated value is therefore *retired*, and freed at the start of a later
//! request, when the variables that saw it are gone. It also gets a grace period, because another extension
//! may keep an interned string for longer than a request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use ext_php_rs::types::Zval;

use super::{CompiledFlag, now_ms};
use crate::engine::sys::{self, Block};
use crate::engine::zval::{self, Shared};
use crate::engine::{json, protect};
use crate::failure::{Failure, Result};
use crate::module::globals;

const GRACE_MS: u64 = 60_000;
const GRACE_VIEWS: u64 = 2;
/// Above this total size, new values are refcounted.
const MAX_RETIRED_BYTES: usize = 64 << 20;
/// Above this total size, the grace period does not apply. That leaves a request room for a [sweep](super::sweep).
const MAX_GRACE_BYTES: usize = 48 << 20;
/// The allocator is asked to return its free memory if this much is freed at once.
const MIN_TRIMMED_BYTES: usize = 16 << 20;

/// A decoded value, or an undefined one if the key does not exist.
pub struct Value {
    pub zval: Shared,
    /// The memory of an immutable value, and the list to which it is retired.
    block: Option<(Block, Rc<RetiredBlocks>)>,
    /// Set in a scope of flags, where `zval` is null.
    pub flag: Option<Box<CompiledFlag>>,
}

impl Value {
    pub fn absent() -> Value {
        Value {
            zval: Shared::new(zval::undefined()),
            block: None,
            flag: None,
        }
    }

    /// Returns a value inside a document. It must not be read after the view in which the document is current.
    pub fn part(value: &Zval) -> Value {
        Value {
            zval: Shared::copy_of(value),
            block: None,
            flag: None,
        }
    }

    pub fn of_flag(flag: CompiledFlag) -> Value {
        Value {
            zval: Shared::new(Zval::new()),
            block: None,
            flag: Some(Box::new(flag)),
        }
    }

    pub fn has_request_values(&self) -> bool {
        zval::is_refcounted(&self.zval) || self.flag.as_deref().is_some_and(CompiledFlag::has_request_values)
    }

    /// Only a value that `outlives_request` may be immutable, because its memory is not reused for a minute.
    pub fn decode(bytes: &[u8], outlives_request: bool) -> Result<Value> {
        let registry = &globals().registry;
        let immutable = outlives_request
            && globals().settings.immutable_values.get()
            && registry.retired.bytes.get() < MAX_RETIRED_BYTES;
        let mut block = Block {
            memory: std::ptr::null_mut(),
            size: 0,
        };
        let used_bytes = sys::zend_memory_usage(false);
        let value = protect(|| json::decode(bytes, immutable.then_some(&mut block)))?;
        let size_bytes = block.size + sys::zend_memory_usage(false).saturating_sub(used_bytes);
        let decoded_bytes = &registry.decoded_bytes;
        decoded_bytes.set(decoded_bytes.get() + size_bytes as u64);
        Ok(Value {
            zval: Shared::new(value.ok_or(Failure::Pending)?),
            block: (block.size > 0).then(|| (block, registry.retired.clone())),
            flag: None,
        })
    }
}

impl Drop for Value {
    fn drop(&mut self) {
        if let Some((block, retired)) = self.block.take() {
            retired.add(block);
        }
    }
}

struct Retired {
    block: Block,
    until_ms: u64,
    until_views: u64,
}

/// Blocks that the cache no longer uses, but a PHP variable still may.
#[derive(Default)]
pub struct RetiredBlocks {
    oldest_first: RefCell<VecDeque<Retired>>,
    bytes: Cell<usize>,
    /// Number of views that all stores have taken.
    views: Cell<u64>,
}

impl RetiredBlocks {
    fn add(&self, block: Block) {
        self.bytes.set(self.bytes.get() + block.size);
        self.oldest_first.borrow_mut().push_back(Retired {
            block,
            until_ms: now_ms() + GRACE_MS,
            until_views: self.views.get() + GRACE_VIEWS,
        });
    }

    pub fn count_view(&self) {
        self.views.set(self.views.get() + 1);
    }

    /// Frees the blocks whose grace period is over. It may be called only between requests.
    #[inline(always)]
    pub fn free_expired(&self) {
        if self.bytes.get() > 0 {
            self.free_expired_at(now_ms(), self.views.get());
        }
    }

    /// Frees all blocks. It may be called only between requests.
    pub fn free_all(&self) {
        self.free_expired_at(u64::MAX, u64::MAX);
    }

    fn free_expired_at(&self, now_ms: u64, views: u64) {
        let (mut blocks, bytes_before) = (self.oldest_first.borrow_mut(), self.bytes.get());
        while let Some(oldest) = blocks.front() {
            let expired = now_ms >= oldest.until_ms && views >= oldest.until_views;
            if !expired && self.bytes.get() <= MAX_GRACE_BYTES {
                break;
            }
            self.bytes.set(self.bytes.get() - oldest.block.size);
            blocks.pop_front();
        }
        if bytes_before - self.bytes.get() >= MIN_TRIMMED_BYTES {
            // By itself, glibc returns only the end of its heap, and the oldest blocks are at the start.
            #[cfg(target_env = "gnu")]
            // SAFETY: the call has no precondition.
            unsafe {
                libc::malloc_trim(0);
            }
        }
    }
}
