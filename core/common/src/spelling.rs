//! Finds the name that a misspelt one probably stands for, so that an error can ask "did you mean …?".

/// Longer names match only exactly, because comparing two names takes quadratic time.
const MAX_NAME_BYTES: usize = 64;

/// Returns the name among `others` that equals `name`, or else differs least from it, by case or by a typo.
pub fn closest_spelling<'a>(name: &str, others: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = name.to_lowercase();
    let length = lower.chars().count();
    // This is the number of typos that are accepted. A short name would otherwise match almost any other.
    let max_typos = match length {
        0..3 => 0,
        3..6 => 1,
        _ => 2,
    };

    let distance = |other: &str| {
        if other == name {
            return Some(0);
        }
        let is_comparable = other.len().max(name.len()) <= MAX_NAME_BYTES
            && other.chars().count().abs_diff(length) <= max_typos
            && !has_different_digits(name, other);
        is_comparable.then(|| strsim::osa_distance(&lower, &other.to_lowercase()))
    };

    // The smallest distance wins. At the distance 0, the name itself comes before those that differ only in case.
    let candidates = others.into_iter().filter_map(|other| {
        let distance = distance(other).filter(|distance| *distance <= max_typos)?;
        Some((distance, other != name, other))
    });
    candidates.min().map(|(.., other)| other)
}

/// Returns whether both names have digits, and those differ. `user17` is not a misspelling of `user18`.
fn has_different_digits(name: &str, other: &str) -> bool {
    let [name, other] = [name, other].map(|text| text.bytes().filter(u8::is_ascii_digit));
    name.clone().next().is_some() && other.clone().next().is_some() && !name.eq(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_typo_or_another_case_is_close() {
        let names = ["Cache", "cache", "database", "db", "user18"];
        for (name, meant) in [
            ("cache", Some("cache")),
            ("cahce", Some("Cache")),
            ("dtabse", Some("database")),
            ("DB", Some("db")),
            ("usr18", Some("user18")),
            ("dc", None),
            ("catch", None),
            ("user17", None),
        ] {
            assert_eq!(closest_spelling(name, names), meant, "{name}");
        }
        let long = "a".repeat(MAX_NAME_BYTES + 1);
        assert_eq!(closest_spelling(&long, [&*long]), Some(&*long));
        assert_eq!(closest_spelling(&long[1..], [&*long]), None);
    }
}
