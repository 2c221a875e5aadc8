//! Decides which PHP programs get the variables of a linked environment, and says why.
//!
//! An *environment* is an application's set of variables in the store, with its secrets. A [`Link`] gives it to the
//! PHP scripts in one directory of a host.
//!
//! [`decide_link`] has the rules for a program that starts, and [`OpenedFiles`] those for the files that a command
//! opens later. The PHP extension, `cfgctl env explain`, `env links`, `doctor` and the entrypoint only collect
//! [`ProgramFacts`] and obey the result. [`resolve`] says where a site's symbolic links may lead. The crate reads
//! directories and `/proc`, but no store, and it runs no code of an application.
//!
//! Some rules guess from names, as that a script in `tests/` is a test. Users rely on these heuristics, so they stay.
//! Do not add another: correct a wrong result with a [`Reason`], or with an option in the link.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

pub mod app_env;
mod command;

pub mod frameworks;

mod link;

pub mod file;
pub mod mark;
pub mod process;
pub mod site_users;

pub mod web_users;

pub mod deployment;
pub mod dotenv;
mod nested;
pub mod resolve;
mod switched;

mod place;
mod reason;
mod role;
mod sites;
pub mod tools;

mod decision;
mod loads;
mod wording;

pub use command::{PhpCommand, PhpInvocation};
pub use decision::{Decision, Program, ProgramFacts, Request, decide_link};
pub use link::{
    CACHE_CONFIG, CACHE_FILE_PREFIX, KEEP_CONFIG_CACHE, Link, NO_CHILDREN, NO_RESTART, POOL_PREFIX, SYMLINK,
    TOOL_PREFIX, UNKNOWN_FILE, USER_PREFIX, WRITER_PREFIX,
};
pub use loads::{CommandState, FileVerdict, OpenedFiles};
pub use nested::{document_roots, is_application};
pub use place::{LinkedPath, Links};
pub use process::{ProcessEnv, SWITCH_VARIABLE, Switch};
pub use reason::{LinkOutcome, Reason};
pub use role::Role;
pub use switched::path_after_switch;
pub use wording::{ENV_RUN_EXPLANATION, describe_unlisted_tools, log_line};

/// Returns whether a list has a word, in upper or lower case.
fn contains_ignore_case(list: &[&str], word: &str) -> bool {
    list.iter().any(|item| item.eq_ignore_ascii_case(word))
}

/// Splits a name such as `run-behat.php` at everything but letters.
fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_alphabetic())
}

/// Returns the file name of a path. It is empty if there is none, or if it is not UTF-8.
fn file_name_str(path: &std::path::Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}
