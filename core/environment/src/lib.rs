//! The rules of *environments*, which are applications' sets of variables in the store, with encrypted secrets.
//! The crate does no I/O, and the store, the members, `cfgctl` and the PHP extension share it.
//!
//! The environment `shop/prod` has these keys:
//!
//! | key | value |
//! |---|---|
//! | `/shop/prod/env/` | Its [`Declaration`], `{"$environment":1}`, which only the server writes. |
//! | `/shop/prod/env/NAME` | A JSON string, which is never expanded. |
//! | | `{"$template":"redis://${HOST}"}`, a [`Text`] with references. |
//! | | `{"$sealed":"v1.…"}`, one of these two in an envelope. A template adds `"$uses":["HOST"]`. |
//!
//! The state machine applies [`check_name`], [`Stored::parse`] and [`check`], so a change of what they accept needs a
//! new feature level.
//!
//! Before a write is proposed to Raft, the server's `context/variables.rs` checks further rules: those that need an
//! encryption key, or a list that later versions may extend.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod declaration;
mod error;
mod locked;
mod name;
pub mod precedence;
mod references;
mod stored;
#[cfg(test)]
mod tests;
mod text;

pub use declaration::{Declaration, without_variables};
pub use error::{Error, Problem};
pub use locked::describe_locked;
pub use name::{Name, check_name};
pub use references::{MAX_ENVIRONMENT_BYTES, MAX_VARIABLE_BYTES, MAX_VARIABLES, check, resolve};
pub use stored::Stored;
pub use text::{Part, Text};
