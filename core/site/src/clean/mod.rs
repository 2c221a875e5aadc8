//! Removes the lines that a link has replaced from a site's files, and puts them back.

mod containers;
mod git;
mod known;
mod site;

mod files;

mod cleaning;
mod restoring;

pub use cleaning::{CleanFinding, Cleaning, Dependants};
pub use files::{Dotenv, Kept, Spared};
pub use restoring::{Restored, RestoredFile, Restoring};
pub use site::MovedSite;
