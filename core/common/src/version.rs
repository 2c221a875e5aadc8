//! Says which versions of cfgstore work together with this one.

/// The oldest release whose members, agents, clients and extension work together with this one.
pub const OLDEST_SUPPORTED_VERSION: &str = "0.6.0";

/// Returns whether a version such as `0.5.0` precedes [`OLDEST_SUPPORTED_VERSION`]. Any other text does not.
pub fn is_too_old(version: &str) -> bool {
    release_of(version).is_some_and(|release| Some(release) < release_of(OLDEST_SUPPORTED_VERSION))
}

/// Returns the major and the minor number of a version.
fn release_of(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        for version in ["0.1.0", "0.5.12", "0.5.0 tonic/0.14"] {
            assert!(is_too_old(version), "{version}");
        }
        for version in [
            "0.6.0",
            "0.10.0",
            "1.0.0",
            env!("CARGO_PKG_VERSION"),
            "",
            "0",
            "x.y",
        ] {
            assert!(!is_too_old(version), "{version}");
        }
    }
}
