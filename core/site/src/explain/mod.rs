//! Collects the facts that PHP would have, and reports the decision of `cfgstore_links`. It runs nothing of a site.

mod answer;
mod stored;

mod question;

mod options;
mod request;
mod sources;

mod command_line;
mod verdict;

pub use answer::{Answer, Because, Gets, Ignored, Origin, Remark, Remedy, Source, Variable};
pub use question::{Question, Subject};
pub use request::RequestOptions;
