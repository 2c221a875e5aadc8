//! Parses, prints and compares configuration documents. This crate does no I/O.
//!
//! A [`Value`] is a JSON value that preserves member order and the digits of numbers. [`Format`] converts it
//! to and from JSON, YAML, INI, `.env` and PHP files that return a literal. Parsers never execute code or
//! expand variables, and a conversion that would lose information fails. [`diff()`] compares two documents.
//!
//! Documents are limited by [`MAX_DOCUMENT_BYTES`] and [`MAX_DEPTH`], also after expanding YAML aliases.

mod diff;
mod env;
mod error;
mod format;
mod ini;
mod json;
mod leaves;
mod number;
mod php;
mod php_print;
mod scanner;
mod value;
mod yaml;
mod yaml_print;

pub use diff::{Difference, diff};
pub use error::{ParseError, PrintError};
pub use format::Format;
pub use leaves::leaves;
pub use number::Number;
pub use value::{MAX_DEPTH, MAX_DOCUMENT_BYTES, Value};
