//! Reads, probes and changes the sites of a host for `cfgctl`.
//!
//! `cfgctl` runs as root among files and processes that a site's user controls. So all of them are untrusted input, and
//! three parts handle them:
//!
//! - [`access::SiteReader`] reads a file only if the user who chose its path has a right to it.
//! - [`access::Launcher`] starts each program, with a time limit. Root runs only what no other user can change.
//! - [`cfgstore_links::resolve`] says where a site's symbolic links may lead. PHP's requests use it too.
//!
//! `clippy.toml` keeps the other modules from going around them. The crate neither prints nor prompts. It returns
//! findings as types, and [`wording`] puts them into sentences.
//!
//! Some words recur in all modules:
//!
//! - An *environment* is an application's variables and secrets in the store, with a name such as `shop/prod`.
//! - A *link* is a line in this host's file of links. PHP's extension gives its environment to the scripts in its
//!   directory, where the variables outrank the application's dotenv files.
//! - A *copy* of an application is a folder with its code, such as one release. The *live* copy serves the requests.
//! - A *move* is what `cfgctl env setup` does: it imports a site's dotenv files, and links the site.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![deny(unsafe_code, clippy::print_stdout, clippy::print_stderr)]
#![allow(
    missing_docs,
    reason = "only cfgctl uses this crate, and most fields need no more than their name"
)]

// Each module imports only the groups before its own. See `core/common/tests/order.rs`.
pub mod access;
pub mod host_server;

pub mod php;

pub mod application;

pub mod link;

pub mod clean;
pub mod explain;
pub mod setup;

pub mod wording;
