//! These tests are one program, so that they are linked once.

mod as_php;
mod env_frameworks;
mod env_without;
mod peers;
mod round_trip;

/// Scales a number of generated files. A long run, as under `tests/run --long`, has them all, and CI the first quarter.
fn scaled(files: usize) -> usize {
    match std::env::var_os("CFGSTORE_TEST_LONG") {
        Some(value) if !value.is_empty() => files,
        _ => files / 4,
    }
}
