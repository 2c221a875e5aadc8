//! `cfgctl env explain`: says which variables a request or a command gets, and why.
//!
//! PHP's extension leaves that decision to `cfgstore_links`. This module collects the facts that PHP would have, asks
//! the same code, and reports its decision. It runs no code of a site.

mod answer;
mod stored;

mod query;

mod options;
mod request;
mod sources;

mod command_line;
mod verdict;

pub use answer::{
    AnswerNote, Explanation, IgnoredLines, LinkOrigin, Outcome, OutcomeReason, Remedy, ValueSource, Variable,
};
pub use query::{ExplainQuery, Subject};
pub use request::RequestOptions;
