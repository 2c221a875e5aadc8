//! The files from which a host's linked sites get their variables without a server, as after a reboot during an outage.
//!
//! These files are in the data directory:
//!
//! ```text
//! saved/mirror/shop+prod               for the readers of the main mirror
//! saved/mirror-of-user-33/shop+prod    for those of the mirror with this link
//! private-copies/mirror/shop+prod      in a container, only for its server
//! */*/shop+prod@before-restore         beside the main one, only for the server's user
//! overrides/shop+prod                  for whoever has the environment's keys
//! ```
//!
//! Apart from the [`Overrides`], each is a [`DiskCopy`] with a [`Purpose`], and so is the file that `cfgctl` exports for
//! a new container. Two pure functions decide about copies: [`source::choose_source`] which one serves, and
//! [`survival::choose_survivor`] which ones stay on disk.

mod copy;
mod displaced;
mod file;
mod folder;
mod format;
mod overrides;
mod purpose;
pub mod source;
pub mod survival;
#[cfg(test)]
mod tests;

pub use copy::{DiskCopy, FallbackReason, Loan, PlainVariable, digest};
pub use displaced::{DISPLACED_RETENTION_DAYS, RestoredEnvironment};
pub use folder::{AllowedReaders, SavedFolder};
pub use overrides::{Overrides, SealedOverrides};
pub use purpose::Purpose;
