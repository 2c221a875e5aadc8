//! The workers page, in which the readers of a mirror count their requests for its publisher.
//!
//! Each worker locks a [`Slot`] and is its only writer. The publisher reads the whole [`Page`].
//! Counters outlive their worker, and the next worker of the same pool continues them, so the publisher
//! neither frees slots nor misses a short-lived process. `core/mirror/formats/workers.md` specifies the format.

mod format;
mod page;
mod slot;
mod storage;
#[cfg(test)]
mod tests;

pub(crate) use format::is_page_name;
pub use format::{Counters, DURATION_BOUNDS_US, EXCEPTIONS, MEMORY_BOUNDS_KIB, Record, counter};
pub use page::Page;
pub(crate) use page::{open_as_reader, open_page, restore_size};
pub use slot::Slot;
