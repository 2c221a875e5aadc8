//! The parts of HTTP that several crates need: a client for single requests, and an observer of bodies.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod addresses;
mod client;
mod observe;

pub use addresses::try_each;
pub use client::{Connection, Error, HEAD_START, Response, SystemRoots, Tls, connect, send};
pub use observe::observe_body;
