//! Removes the lines that a link has replaced from a site's files.

mod git;
mod known;

mod files;

mod cleaning;

pub use cleaning::{CleanFinding, Cleaning, Dependants, MovedSite};
pub use files::{Dotenv, Kept, Spared};
