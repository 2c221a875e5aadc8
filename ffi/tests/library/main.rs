//! Tests of the C library. They share one binary to save link time.

mod c_programs;
mod crates;
mod header;
