//! These tests are one program, so that they are linked once.

mod as_php;
mod peers;
mod round_trip;
