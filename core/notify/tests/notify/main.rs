//! These tests are one program, so that they are linked once.

mod schedule;
mod targets;
