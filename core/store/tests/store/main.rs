//! These tests are one program, so that they are linked once.

mod codec;
mod loader;
mod properties;
mod rules;
mod transcripts;
