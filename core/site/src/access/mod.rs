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

mod output;
pub mod writer;

pub use account::{Account, owner_of};
pub use cfgstore_os::glob;
pub use launcher::{
    CommandSpec, LaunchError, Launcher, ScratchDir, check_search_path, current_client_variables,
    filter_client_variables, find_program,
};
pub use output::OutputFolder;
pub(crate) use output::check_target_writable;
pub use process::Process;
pub use reader::{ReadDenied, SiteFile, SiteReader, is_in_other_site, resolve_path};
pub use sys::set_variables;
pub use thread::spawn_with_result;
pub use trust::{can_only_root_redirect, is_controlled_by_root, is_safe_to_use};
