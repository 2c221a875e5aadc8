//! The parts of HTTP that several crates need: a client for single requests, and an observer of bodies.

mod client;
mod observe;

pub use client::{Error, Response, SystemRoots, Tls, send};
pub use observe::observed;
