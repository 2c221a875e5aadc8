//! Replaces the crate `chrono-tz` with an empty one.
//!
//! openraft's helper `display-more` declares it as a dependency and never uses it, yet every build would generate
//! and compile the tables of all time zones. Remove this crate once `display-more` drops the dependency.
