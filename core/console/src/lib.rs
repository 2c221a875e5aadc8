//! The web console: a [`Page`], whose source is in `web/`, and the HTTP server that guards it.
//!
//! The page calls the JSON gateway at its own origin, with a token in the header `Authorization`. Neither cookies nor
//! client certificates count, because a browser adds those to the requests of other pages too. A [`ConsoleBackend`]
//! decides what a token permits. [`LocalConsole`] is the backend of `cfgctl ui`, and `cfgstored` has its own for the
//! console that a member of the cluster serves.
//!
//! The token is in the tab's `sessionStorage`. `cfgctl ui` passes its one-time address to the browser in a file with
//! mode 0600, because the arguments of a process are public.
//!
//! The page only decodes: it recognises an encrypted value, and tests keys against the ranges that the server sends for
//! rights and schemas. A form edits the JSON text by ranges, and leaves validation to the store. The rules are behind
//! these paths:
//!
//! - `/console/flags` edits, describes and tries a flag.
//! - `/console/table` and `/console/differences` read and compare environments, before their secrets are masked.
//! - `/console/variables` reads and types a variable, and `/console/services` reads instances.
//! - `/console/documents` merges, compares and blames values, drafts a schema and searches labels.
//!
//! Screens that show many keys send the header `Cfgstore-Mask`, with which `masking.rs` hides unencrypted secrets. A
//! masked value is never written back.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod calls;
mod check;
mod compare;
mod counterparts;
mod documents;
mod flags;
mod guard;
mod import;
mod local;
mod masking;
mod page;
mod server;
mod services;
mod store;
mod table;
pub mod team;
mod variables;
mod versions;

pub use calls::read_json;
pub use guard::Transport;
pub use local::LocalConsole;
pub use page::{Page, PageError};
pub use server::{Console, ConsoleBackend, Login, Stream, route_authenticated_call};
