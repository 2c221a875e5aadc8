//! The PHP extension of cfgstore, built on ext-php-rs.
//!
//! - `api` has the PHP classes. One `#[php_impl]` block per class holds the signatures, and
//!   `tests/stub.phpt` compares them with `cfgstore.stub.php`.
//! - `read` finds and caches the values that reads return. It reads the mirror through `cfgstore-local`.
//! - `env` makes a linked environment or stored documents the environment of a request.
//! - `unit` gives the jobs of a worker what a request has.
//! - `engine` adds what ext-php-rs lacks: PHP's own argument rules, typed properties and byte strings.
//! - `c/` converts between JSON and PHP values, for which the engine offers only macros.
//!
//! The extension starts no thread, and reads take no lock. In a thread-safe PHP every thread has its own
//! stores and caches. A forked child discards the connections of its parent and opens its own.
//!
//! # Fatal errors and `longjmp`
//!
//! On a fatal error the engine leaves the current call with `longjmp`, which skips Rust destructors. All code
//! in this crate follows the rules under "Bailouts in the PHP extension" in `ARCHITECTURE.md`.
//!
//! # Panics
//!
//! No panic enters PHP. The boundary turns it into an `InternalException`, and cleanup callbacks discard it.

mod api;
mod engine;
mod env;
mod failure;
mod info;
mod interrupts;
mod keyring;
mod module;
mod read;
mod security;
mod settings;
mod stats;
mod trace;
mod unit;

pub use module::get_module;
