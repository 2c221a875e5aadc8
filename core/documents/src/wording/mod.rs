//! The errors that the parsers and printers find, by format, and the sentence for each.
//!
//! An error of a parser converts into a `String`, so it can be passed as the message of a
//! [`ParseError`](crate::ParseError), which adds the position.

pub(crate) mod env;
pub(crate) mod ini;
pub(crate) mod json;
pub(crate) mod php;
pub(crate) mod properties;
pub(crate) mod toml;
pub(crate) mod yaml;
