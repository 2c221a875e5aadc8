//! These tests are one program, so that they are linked once.

mod as_php;
mod env_frameworks;
mod env_without;
mod peers;
mod round_trip;
