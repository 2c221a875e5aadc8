//! JSON Schema (draft-04 to 2020-12) for configuration values.
//!
//! A [`Schema`] is compiled once and then validates values. [`Schemas`] contains the schemas that a store has
//! bound to key [`Pattern`]s. A server runs untrusted schemas on untrusted values, which requires three
//! guarantees:
//!
//! - **Bounded cost.** Validation consumes [`Steps`] and rejects the value when they run out. Cyclic and
//!   exponentially growing schemas do not compile, and regular expressions run in linear time.
//! - **No leaked secrets.** A [`Violation`] gives the location and the requirement but never quotes a value.
//! - **No fetching.** References must point into the same schema, or to a draft's meta-schema.
//!
//! Existing JSON Schema libraries are not used because they cannot be interrupted and add about 80 crates.
//!
//! `format`, `contentEncoding` and `contentMediaType` are only annotations, which is the specification's
//! default. Use `pattern` to constrain strings. [`Schema::warnings`] names every such keyword.
//!
//! This crate does no I/O and starts no threads.
//!
//! A stored schema never changes its meaning, and one that older members cannot compile needs a feature level.

mod compile;
mod draft;
mod error;
mod index;
mod infer;
mod json;
mod keywords;
mod labels;
mod message;
mod meta;
mod node;
mod number;
mod regex;
mod schema;
mod schemas;
mod seen;
mod steps;
mod uri;
mod validator;
mod violation;
mod vocabulary;
mod warnings;

pub use cfgstore_common::Pattern;
pub use error::SchemaError;
pub use infer::{InferError, infer};
pub use labels::{Label, find_label};
pub use schema::{MAX_SCHEMA_BYTES, MAX_SCHEMA_DEPTH, MAX_TEXT_BYTES, MAX_UNROLLED, MAX_VALUE_DEPTH, Schema};
pub use schemas::{Refusal, Rule, Schemas};
pub use steps::Steps;
pub use violation::{MAX_VIOLATIONS, Violation, Violations};
pub use warnings::MAX_WARNINGS;
