//! Removes the lines that a link has replaced from a site's dotenv files (`cfgctl env clean`), and puts them back
//! (`cfgctl env unlink --restore-files`).

mod containers;
mod git;
mod known;
mod site;

mod files;
mod hand_edits;

mod cleaning;
mod restoring;

pub use cleaning::{CleanFinding, CleanPlan, DependentPrograms};
pub use files::{DotenvFile, KeepReason, SkipReason};
pub use hand_edits::find_hand_edits;
pub(crate) use restoring::RestoreError;
pub use restoring::{FileRestorer, RestoredFile, RestoredFiles};
pub use site::LinkedSite;
