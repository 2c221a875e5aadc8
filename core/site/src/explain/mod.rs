//! `cfgctl env explain`: says which variables a request or a command gets, and why.
//!
//! PHP's extension leaves that decision to `cfgstore_links`. This module collects the facts that PHP would have, asks
//! the same code, and reports its decision. It runs no code of a site.

mod answer;
mod stored;

mod question;

mod options;
mod request;
mod sources;

mod command_line;
mod verdict;

pub use answer::{
    Answer, AnswerNote, Gets, IgnoredLines, LinkOrigin, OutcomeReason, Remedy, Source, Variable,
};
pub use question::{Question, Subject};
pub use request::RequestOptions;
