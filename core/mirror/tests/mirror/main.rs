//! These tests are one program, so that they are linked once.

mod background;
mod crashed_publisher;
mod damage;
mod journal;
mod model;
mod permissions;
mod publish_and_read;
mod quick;
mod read_from_c;
mod reclaim;
mod support;
