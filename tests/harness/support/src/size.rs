//! The size of a test, which is larger in a long run than in CI.

/// Returns `long` if `CFGSTORE_TEST_LONG` is not empty, as under `tests/run --long`, and otherwise `ci`.
pub fn ci_or_long<T>(ci: T, long: T) -> T {
    match std::env::var_os("CFGSTORE_TEST_LONG") {
        Some(value) if !value.is_empty() => long,
        _ => ci,
    }
}
