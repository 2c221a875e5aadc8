//! These tests are one program, so that they are linked once.

mod bombs;
mod keywords;
mod random;
mod schemas;
