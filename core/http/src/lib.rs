//! The parts of HTTP that several crates need: a client for single requests, and an observer of bodies.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod client;
mod observe;

pub use client::{Error, Response, SystemRoots, Tls, send};
pub use observe::observe_body;
