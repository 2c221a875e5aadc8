//! The only code that opens a site's files, writes them, looks at its processes or starts a program.

#![expect(clippy::disallowed_methods, reason = "the other modules use this one instead")]

#[expect(unsafe_code, reason = "the standard library lacks these calls")]
mod sys;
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
pub use reader::{Refusal, SiteFile, SiteReader, target_of};
pub use sys::{glob, set_variables};
pub use trust::{is_controlled_by_root, is_fixed_by_root, is_safe_to_use};

use std::sync::mpsc;

/// Runs `work` in a thread that nothing waits for, so that the caller can give it up.
pub fn thread_with_result<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> mpsc::Receiver<T> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(work()).is_ok());
    receiver
}
