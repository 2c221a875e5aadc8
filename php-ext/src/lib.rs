//! The PHP extension of cfgstore, built on ext-php-rs.
//!
//! - `api` has the PHP classes. One `#[php_impl]` block per class holds the signatures, and
//!   `tests/stub.phpt` compares them with `cfgstore.stub.php`.
//! - `read` finds and caches the values that reads return. It reads the mirror through `cfgstore-local`.
//! - `engine` adds what ext-php-rs lacks: PHP's own argument rules, typed properties and byte strings.
//! - `c/` converts between JSON and PHP values, for which the engine offers only macros.
//!
//! The extension starts no thread, and reads take no lock. In a thread-safe PHP every thread has its own
//! stores and caches. A forked child discards the connections of its parent and opens its own.
//!
//! # Fatal errors and `longjmp`
//!
//! On a fatal error, including `memory_limit` and the time limit, the engine *bails out*: it leaves the
//! current call with `longjmp`, and Rust destructors in the skipped frames do not run. Every engine call that
//! allocates request memory or runs PHP code can bail out. The process then serves further requests, so:
//!
//! 1. **Rust code that owns or borrows a resource makes such calls only inside `engine::protect`.** It turns
//!    the bailout into the error `Failure::Bailout`, which propagates with `?` and drops everything.
//! 2. **The closure given to `protect` owns nothing except request memory**, which PHP frees by itself. This
//!    is why results are converted by reference (`ToPhp`).
//! 3. **The bailout resumes at the boundary** (`failure::boundary`), when Rust owns nothing any more.
//!    Arguments are parsed before that boundary is entered, and only borrow from the call frame.
//! 4. **No `RefCell` is borrowed while PHP code runs.** Signal handlers, destructors and `jsonSerialize()` may
//!    use the same client, or even construct it again. A call keeps its own reference to its scope. Even an
//!    allocation can run PHP code: at `memory_limit`, the engine calls output handlers before it bails out.
//!
//! A read of a cached value makes no such call and therefore needs no `setjmp`. `tests/bailout.phpt` and
//! `tests/reentrant.phpt` test these rules.
//!
//! # Panics
//!
//! No panic enters PHP. The boundary turns it into an `InternalException`, and cleanup callbacks discard it.

mod api;
mod engine;
mod failure;
mod info;
mod interrupts;
mod keyring;
mod module;
mod read;
mod settings;

pub use module::get_module;
