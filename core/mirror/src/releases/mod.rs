//! Gradual releases in a mirror (the host's copy of the store in shared memory): their records, and the *page*, a
//! shared file in which the mirror's readers, the *workers*, count their requests.
//!
//! Each worker locks one slot of the page with a [`WorkerTally`], and is its only writer. The publisher reads the whole
//! [`Page`]. Counters outlive their worker, and the next one continues them, so the publisher never frees a slot.
//! `core/mirror/formats/workers.md` specifies the format.

mod format;
mod host_steps;
mod page;
mod records;
mod responses;
mod tally;
#[cfg(test)]
mod tests;

pub use cfgstore_releases::{Group, StepOnHost};
pub(crate) use format::PAGE_NAME;
pub use format::StepId;
pub use host_steps::HostSteps;
pub use page::Page;
pub use records::is_release_record;
pub(crate) use records::{PREFIXES, belongs_in_mirror};
pub(crate) use responses::RESPONSES_NAME;
pub use tally::WorkerTally;
