//! These tests are one program, so that they are linked once.

mod etcd;
mod round_trip;
mod support;
