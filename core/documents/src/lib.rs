//! Parses, prints and compares configuration documents. This crate does no I/O.
//!
//! A [`Value`] is a JSON value that preserves member order and the digits of numbers. [`Format`] converts it
//! to and from JSON, YAML, TOML, INI, `.env`, `.properties` and PHP files. Parsers never execute code or read
//! the environment, and a conversion that would lose information fails. [`diff()`] compares two documents.
//!
//! Documents are limited by [`MAX_DOCUMENT_BYTES`] and [`MAX_DEPTH`], also after expanding aliases and variables.
//!
//! `php/partial.rs` skips code, and omits what that code may change. `fuzz/` is the fuzzer of this crate and of
//! flags.

mod budget;
mod diff;
mod emptied;
mod env;
mod env_cakephp;
mod env_codeigniter;
mod env_comments;
mod env_compose;
mod env_entry;
mod env_lines;
mod env_print;
mod env_value;
mod env_with;
mod env_without;
mod error;
mod excerpt;
mod format;
mod ini;
mod json;
mod json_error;
mod leaves;
mod number;
mod pasted;
mod php;
mod properties;
mod scanner;
mod toml;
mod toml_print;
mod value;
mod wording;
mod yaml;
mod yaml_print;

pub use budget::{Budget, MAX_EXPANSION_BYTES};
pub use diff::{Difference, diff};
pub use env::env_entries;
pub use env_comments::env_comments;
pub use env_entry::{Dialect, EnvAssignment, IfEmpty, ValuePiece};
pub use env_print::{env_line, runs_in_shell};
pub use env_value::is_symfony_name;
pub use env_with::env_with;
pub use env_without::env_without;
pub use error::{ParseError, PrintError};
pub use format::Format;
pub use leaves::leaves;
pub use number::Number;
pub use php::partial::{Omissions, SkippedCode};
pub use value::{MAX_DEPTH, MAX_DOCUMENT_BYTES, Value, join_path};
pub use yaml::parse_yaml_as_text;

// `cfgstore_client::documents` has released these two types under their short names.
pub use env_entry::{EnvAssignment as Entry, ValuePiece as Piece};
