//! Cached values and their lifetime.
//!
//! The engine does not count references to an immutable value (see `c/value.c`), so it is unknown when the
//! last variable releases it. An outdated value is therefore *retired*, and freed at the start of a later
//! request, when the variables that saw it are gone. It also gets a grace period, because another extension
//! may keep an interned string for longer than a request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::mem::MaybeUninit;
use std::rc::Rc;

use ext_php_rs::types::Zval;

use super::segment::{Segment, SharedValueSlot};
use super::{CompiledFlag, now_ms};
use crate::engine::immutable::ValueLayout;
use crate::engine::zval::{self, Shared};
use crate::engine::{json, protect, sys};
use crate::failure::{Failure, Result};
use crate::module::globals;

const GRACE_MS: u64 = 60_000;
/// Above this total size, new values are refcounted.
const MAX_RETIRED_BYTES: usize = 64 << 20;
/// Above this total size, the grace period does not apply. That leaves a request room for a [sweep](super::cache).
const MAX_GRACE_BYTES: usize = 48 << 20;
/// The allocator is asked to return its free memory if this much is freed at once.
const MIN_TRIMMED_BYTES: usize = 16 << 20;

/// The memory of an immutable value.
enum Block {
    Private(Box<[MaybeUninit<u64>]>),
    Shared(Rc<Segment>),
}

impl Block {
    fn size_bytes(&self) -> usize {
        match self {
            Block::Private(words) => size_of_val(&**words),
            Block::Shared(segment) => segment.size_bytes,
        }
    }
}

/// A decoded value.
pub struct Value {
    pub zval: Shared,
    /// The memory of an immutable value, and the list to which it is retired.
    block: Option<(Block, Rc<RetiredBlocks>)>,
    /// Set in a scope of flags, where `zval` is null.
    pub flag: Option<Box<CompiledFlag>>,
    pub size_bytes: usize,
}

/// Only a value that `outlives_request` may be immutable, because its memory is not reused for a minute.
fn may_be_immutable(outlives_request: bool) -> bool {
    outlives_request
        && globals().settings.immutable_values.get()
        && globals().registry.retired.bytes.get() < MAX_RETIRED_BYTES
}

impl Value {
    fn new(zval: Shared, block: Option<Block>, size_bytes: usize) -> Value {
        let registry = &globals().registry;
        (registry.decoded_bytes).set(registry.decoded_bytes.get() + size_bytes as u64);
        Value {
            zval,
            block: (block.filter(|_| size_bytes > 0)).map(|block| (block, registry.retired.clone())),
            flag: None,
            size_bytes,
        }
    }

    pub fn of_flag(flag: CompiledFlag) -> Value {
        let mut value = Value::new(Shared::new(Zval::new()), None, 0);
        value.flag = Some(Box::new(flag));
        value
    }

    /// Builds an immutable value, whatever `cfgstore.value_mode` says.
    pub fn of_plan(plan: &ValueLayout) -> Value {
        let mut words = Box::<[u64]>::new_uninit_slice(plan.size_bytes().div_ceil(8));
        // SAFETY: the block has the size, and is retired only when the value is dropped.
        let zval = unsafe { plan.place(words.as_mut_ptr().cast()) };
        Value::new(Shared::new(zval), Some(Block::Private(words)), plan.size_bytes())
    }

    fn of_segment((zval, segment): (Zval, Rc<Segment>)) -> Value {
        let size_bytes = segment.size_bytes;
        Value::new(Shared::new(zval), Some(Block::Shared(segment)), size_bytes)
    }

    /// Keeps an array of other values, which must outlive the result.
    pub fn of_array(array: &Zval, outlives_request: bool) -> Value {
        if may_be_immutable(outlives_request) {
            return Value::of_plan(&ValueLayout::of_value(array));
        }
        Value::new(Shared::copy_of(array), None, 0)
    }

    /// Decodes JSON, or keeps other bytes as a string. With a `place`, other workers may use the same copy.
    pub fn decode(bytes: &[u8], outlives_request: bool, mut place: Option<SharedValueSlot>) -> Result<Value> {
        let decode = || {
            Result::Ok(Shared::new(
                protect(|| json::decode(bytes))?.ok_or(Failure::Pending)?,
            ))
        };
        if !may_be_immutable(outlives_request) {
            let used_bytes = sys::zend_memory_usage(false);
            let zval = decode()?;
            let size_bytes = sys::zend_memory_usage(false).saturating_sub(used_bytes);
            return Ok(Value::new(zval, None, size_bytes));
        }
        if let Some(shared) = place.as_mut().and_then(SharedValueSlot::find) {
            return Ok(Value::of_segment(shared));
        }
        let plan = match ValueLayout::of_json(bytes) {
            Some(plan) => plan,
            // The only immutable parts that the engine's decoder uses are those that the master process has made.
            None => ValueLayout::of_value(&*decode()?),
        };
        let shared = place.and_then(|mut place| place.publish(&plan));
        Ok(shared.map_or_else(|| Value::of_plan(&plan), Value::of_segment))
    }

    pub fn has_request_values(&self) -> bool {
        zval::is_refcounted(&self.zval) || self.flag.as_deref().is_some_and(CompiledFlag::has_request_values)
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
}

/// Blocks that the cache no longer uses, but a PHP variable still may.
#[derive(Default)]
pub struct RetiredBlocks {
    oldest_first: RefCell<VecDeque<Retired>>,
    bytes: Cell<usize>,
}

impl RetiredBlocks {
    fn add(&self, block: Block) {
        self.bytes.set(self.bytes.get() + block.size_bytes());
        self.oldest_first.borrow_mut().push_back(Retired {
            block,
            until_ms: now_ms() + GRACE_MS,
        });
    }

    /// Frees the blocks whose grace period is over. It may be called only between requests.
    #[inline(always)]
    pub fn free_expired(&self) {
        if self.bytes.get() > 0 {
            self.free_expired_at(now_ms());
        }
    }

    /// Frees all blocks. It may be called only between requests.
    pub fn free_all(&self) {
        self.free_expired_at(u64::MAX);
    }

    fn free_expired_at(&self, now_ms: u64) {
        let (mut blocks, bytes_before) = (self.oldest_first.borrow_mut(), self.bytes.get());
        while let Some(oldest) = blocks.front() {
            if now_ms < oldest.until_ms && self.bytes.get() <= MAX_GRACE_BYTES {
                break;
            }
            self.bytes.set(self.bytes.get() - oldest.block.size_bytes());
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
