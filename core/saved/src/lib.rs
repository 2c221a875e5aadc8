//! The files with which a host's linked sites work without a server.
//!
//! ```text
//! saved/mirror/shop+prod               for the readers of the main mirror
//! saved/mirror-of-user-33/shop+prod    for those of the mirror with this link
//! overrides/shop+prod                  for whoever has the environment's keys
//! ```
//!
//! The server writes each [`SavedCopy`], and `cfgctl` the [`Overrides`]. `cfgstore-local` decides when a program reads them.

mod copy;
mod exported;
mod file;
mod folder;
mod overrides;

pub use copy::{Lack, SavedCopy, digest};
pub use exported::ExportedCopy;
pub use folder::{Folder, Readers};
pub use overrides::{Overrides, SealedOverrides};
