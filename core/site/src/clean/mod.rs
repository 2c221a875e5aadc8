//! Removes the lines that a link has replaced from a site's dotenv files (`cfgctl env clean`), and puts them back
//! (`cfgctl env unlink --restore-files`).

mod containers;
mod git;
mod known;
mod site;

mod files;

mod cleaning;
mod restoring;

pub use cleaning::{CleanFinding, Cleaning, DependentPrograms};
pub use files::{DotenvFile, KeptBecause, SkipReason};
pub(crate) use restoring::RestoreError;
pub use restoring::{Restored, RestoredFile, Restoring};
pub use site::MovedSite;
