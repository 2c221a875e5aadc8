//! Feeds the host's mirrors from this member's store.
//!
//! The [`source`] runs on the mirror thread. In a store without peers, the [`shortcut`] publishes small changes without
//! waking that thread.

mod shortcut;
mod source;

pub(crate) use source::start;
