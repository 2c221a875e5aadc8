//! The files from which a host's linked sites get their variables without a server, as after a reboot during an outage.
//!
//! Sites normally read a *mirror*, a copy of the store in shared memory. These files are in the data directory:
//!
//! ```text
//! saved/mirror/shop+prod               for the readers of the main mirror
//! saved/mirror-of-user-33/shop+prod    for those of the mirror with this link
//! private-copies/mirror/shop+prod      in a container, only for its server
//! */*/shop+prod@before-restore         beside each of these, only for the server's user
//! overrides/shop+prod                  for whoever has the environment's keys
//! ```
//!
//! The server writes each [`SavedEnvironment`] and what a restore has [displaced](DisplacedValues), and `cfgctl` the
//! [`Overrides`]. `cfgstore-local` decides when a program reads them.

mod copy;
mod displaced;
mod exported;
mod file;
mod folder;
mod overrides;

pub use copy::{FallbackReason, SavedEnvironment, digest};
pub use displaced::DisplacedValues;
pub use exported::ExportedCopy;
pub use folder::{AllowedReaders, SavedFolder};
pub use overrides::{Overrides, SealedOverrides};
