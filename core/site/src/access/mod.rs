//! The only code that opens a site's files, writes them, looks at its processes or starts a program.

#![expect(clippy::disallowed_methods, reason = "the other modules use this one instead")]

#[expect(unsafe_code, reason = "the standard library lacks these calls")]
mod sys;
mod thread;
mod trust;

mod account;
mod process;

pub mod host_files;
mod launcher;
mod reader;

pub mod writer;

pub use account::{Account, owner_of};
pub use launcher::{
    Launch, LaunchError, Launcher, Scratch, check_search_path, client_variables, find_program, own_variables,
};
pub use process::Process;
pub use reader::{Refusal, SiteFile, SiteReader, is_in_other_site, target_of};
pub use sys::{glob, set_variables};
pub use thread::thread_with_result;
pub use trust::{is_controlled_by_root, is_fixed_by_root, is_safe_to_use};
