//! Retention rules, which limit the history that is kept for each key prefix.

use std::ops::Bound;

use cfgstore_paths::prefix::Subtree;

use crate::feature::FeatureLevel;
use crate::key::KeyRange;
use crate::map::Map;
use crate::record::Record;
use crate::server_keys;

/// Number of changes retained per key by default.
pub const DEFAULT_RETENTION_COUNT: u32 = 100;

/// Maximum number of retention rules.
pub const MAX_RETENTION_RULES: usize = 1_000;

/// History limits for the keys with a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Maximum number of changes per key. 0 disables the history.
    pub count: u32,
    /// Maximum age of a change in seconds, or 0 for no limit. Pruning happens during writes, so an older
    /// change may remain for a while.
    pub max_age_secs: u64,
    /// The history is incomplete before this revision: keys may have existed whose changes are all pruned.
    pub floor_revision: i64,
}

impl Retention {
    /// Returns the default rule with the given floor.
    pub fn default_from(floor_revision: i64) -> Retention {
        Retention {
            count: DEFAULT_RETENTION_COUNT,
            max_age_secs: 0,
            floor_revision,
        }
    }

    pub(crate) fn max_age_ms(&self) -> Option<i64> {
        (self.max_age_secs > 0)
            .then(|| i64::try_from(self.max_age_secs.saturating_mul(1000)).unwrap_or(i64::MAX))
    }
}

/// The keys of a rule. Commands and snapshots carry it [encoded](RetentionScope::encode) as the rule's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionScope<'a> {
    /// The beginning of the keys.
    pub prefix: &'a [u8],
    /// Whether it covers only the key `prefix` and the folder below it. Such a rule needs [`FeatureLevel::Subtrees`].
    pub is_subtree: bool,
}

/// The end of the encoded scope of a subtree.
const SUBTREE_MARK: &[u8] = b"\0subtree";

impl<'a> RetentionScope<'a> {
    /// Returns the prefix under which the rule is stored.
    pub fn encode(self) -> Vec<u8> {
        let mark = if self.is_subtree { SUBTREE_MARK } else { b"" };
        [self.prefix, mark].concat()
    }

    /// The inverse of [`RetentionScope::encode`].
    pub fn decode(stored: &'a [u8]) -> RetentionScope<'a> {
        let name = stored.strip_suffix(SUBTREE_MARK);
        RetentionScope {
            prefix: name.unwrap_or(stored),
            is_subtree: name.is_some(),
        }
    }

    /// Returns whether a key of the range may be in this scope.
    fn overlaps(self, keys: &KeyRange<'_>) -> bool {
        if self.is_subtree {
            return keys.contains(self.prefix)
                || keys.overlaps_prefix(&Subtree { key: self.prefix }.folder());
        }
        keys.overlaps_prefix(self.prefix)
    }
}

/// The rules by their encoded scopes. The longest matching prefix applies, and the empty prefix always has a rule.
#[derive(Clone)]
pub(crate) struct RetentionRules {
    rules: Map<Vec<u8>, Retention>,
    /// The encoded scope of each rule for a subtree, by its name.
    subtrees: Map<Vec<u8>, Vec<u8>>,
    has_ages: bool,
}

impl RetentionRules {
    pub fn new(floor_revision: i64) -> RetentionRules {
        let default = Retention::default_from(floor_revision);
        RetentionRules {
            rules: [(Vec::new(), default)].into_iter().collect(),
            subtrees: Map::default(),
            has_ages: false,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &Retention)> {
        self.rules.iter().map(|(prefix, rule)| (prefix.as_slice(), rule))
    }

    pub fn len(&self) -> usize {
        self.rules.len()
    }

    pub fn contains(&self, prefix: &[u8]) -> bool {
        self.rules.contains_key(prefix)
    }

    /// Returns whether any rule limits the age of changes.
    pub fn has_ages(&self) -> bool {
        self.has_ages
    }

    /// Returns the rule that applies to `key`.
    pub fn of(&self, key: &[u8]) -> Retention {
        self.find(key).1
    }

    /// Like [`RetentionRules::of`], but the server's keys keep at least the default count: their changes record
    /// approvals and emergencies, and are the source of their notifications. With only the default rule, it does not
    /// read the record.
    pub fn of_record(&self, record: &Record, level: FeatureLevel) -> Retention {
        let mut rule = match self.rules.last() {
            Some((_, only)) if self.rules.len() == 1 => *only,
            _ => self.of(record.key()),
        };
        if rule.count < DEFAULT_RETENTION_COUNT
            && server_keys::server_namespace_prefix(KeyRange::Single(record.key()))
                .is_some_and(|prefix| level >= server_keys::namespace_feature_level(prefix))
        {
            rule.count = DEFAULT_RETENTION_COUNT;
        }
        rule
    }

    /// Returns the rule that applies to `key`, with its encoded scope.
    fn find(&self, key: &[u8]) -> (&[u8], Retention) {
        self.subtree_rule(key)
            .unwrap_or_else(|| self.find_for_prefix(key))
    }

    /// Returns the nearest rule that covers all keys which begin with `prefix`, with its encoded scope.
    fn find_for_prefix(&self, prefix: &[u8]) -> (&[u8], Retention) {
        let literal = self.find_literal(prefix);
        if self.subtrees.len() == 0 {
            return literal;
        }
        let slashes = (literal.0.len()..prefix.len())
            .rev()
            .filter(|at| prefix[*at] == b'/');
        let mut names = slashes.map(|at| &prefix[..at]);
        names.find_map(|name| self.subtree_rule(name)).unwrap_or(literal)
    }

    fn subtree_rule(&self, name: &[u8]) -> Option<(&[u8], Retention)> {
        let stored = self.subtrees.get(name)?;
        Some((stored, *self.rules.get(stored)?))
    }

    /// Returns the longest prefix of `key` that has a rule, apart from the rules for subtrees.
    ///
    /// If the closest rule at or before the key does not match, any match must be a prefix of the part that
    /// the two have in common. Each iteration therefore searches for a shorter part of the key.
    fn find_literal(&self, key: &[u8]) -> (&[u8], Retention) {
        let mut rest = key;
        loop {
            let upto = (Bound::Unbounded, Bound::Included(rest));
            let (prefix, rule) = self
                .rules
                .range::<[u8], _>(upto)
                .next_back()
                .expect("there is always a rule of the empty prefix");
            if rest.starts_with(prefix) {
                return (prefix, *rule);
            }
            let common = rest.iter().zip(prefix).take_while(|(a, b)| a == b).count();
            rest = &rest[..common];
        }
    }

    /// Sets or removes a rule. Removing the rule for the empty prefix resets it to the default. Floors never
    /// decrease, because pruned changes cannot be recovered.
    pub fn set(&mut self, prefix: &[u8], rule: Option<Retention>) {
        let name = RetentionScope::decode(prefix).prefix;
        let (_, before) = self.find(name);
        let floor_revision = before.floor_revision;
        match rule {
            Some(rule) => {
                let floor_revision = floor_revision.max(rule.floor_revision);
                self.load(
                    prefix,
                    Retention {
                        floor_revision,
                        ..rule
                    },
                );
            }
            None if prefix.is_empty() => {
                self.rules
                    .insert(Vec::new(), Retention::default_from(floor_revision));
            }
            None => {
                if let Some(removed) = self.rules.remove(prefix) {
                    if RetentionScope::decode(prefix).is_subtree {
                        self.subtrees.remove(name);
                    }
                    self.raise_floor(name, removed.floor_revision);
                }
            }
        }
        self.has_ages = self.rules.iter().any(|(_, rule)| rule.max_age_secs > 0);
    }

    /// Inserts a rule without adjusting its floor, as a snapshot needs.
    pub fn load(&mut self, prefix: &[u8], rule: Retention) {
        let scope = RetentionScope::decode(prefix);
        if scope.is_subtree {
            self.subtrees.insert(scope.prefix.to_vec(), prefix.to_vec());
        }
        self.rules.insert(prefix.to_vec(), rule);
        self.has_ages |= rule.max_age_secs > 0;
    }

    /// Marks the history of all prefixes as unknown before `revision`.
    pub fn raise_floors(&mut self, revision: i64) {
        let prefixes: Vec<Vec<u8>> = self.rules.iter().map(|(prefix, _)| prefix.clone()).collect();
        prefixes
            .iter()
            .for_each(|prefix| self.raise_floor(RetentionScope::decode(prefix).prefix, revision));
    }

    pub fn raise_floor(&mut self, key: &[u8], revision: i64) {
        let (prefix, rule) = self.find(key);
        if rule.floor_revision < revision {
            let prefix = prefix.to_vec();
            if let Some(rule) = self.rules.get_mut(&prefix) {
                rule.floor_revision = revision;
            }
        }
    }

    /// Returns the highest floor among the rules that apply to any key in the range.
    pub fn floor_of(&self, keys: KeyRange<'_>) -> i64 {
        if let KeyRange::Single(key) = keys {
            return self.of(key).floor_revision;
        }
        let (covering, rule) = self.find_for_prefix(common_prefix(&keys));
        let covering = RetentionScope::decode(covering).prefix;
        let inside = self.rules.iter().filter(|(stored, _)| {
            let scope = RetentionScope::decode(stored);
            scope.prefix.len() > covering.len() && scope.overlaps(&keys)
        });
        inside.fold(rule.floor_revision, |floor, (_, rule)| {
            floor.max(rule.floor_revision)
        })
    }
}

/// Returns a prefix shared by all keys in the range, though not necessarily the longest one.
fn common_prefix<'a>(keys: &KeyRange<'a>) -> &'a [u8] {
    match *keys {
        KeyRange::Single(key) => key,
        KeyRange::From(_) => b"",
        KeyRange::Between(start, end) => {
            // `end` is exclusive, so all keys in a range such as `a/`..`a0` also share the `/`.
            let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
            let is_next = end.len() == common + 1
                && start
                    .get(common)
                    .is_some_and(|byte| u16::from(*byte) + 1 == u16::from(end[common]));
            &start[..common + usize::from(is_next)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(count: u32) -> Retention {
        Retention {
            count,
            max_age_secs: 0,
            floor_revision: 0,
        }
    }

    #[test]
    fn a_subtree_leaves_its_neighbours_alone() {
        let scope = RetentionScope {
            prefix: b"/a/prod",
            is_subtree: true,
        };
        let mut rules = RetentionRules::new(0);
        rules.set(b"/a/", Some(rule(1)));
        rules.set(&scope.encode(), Some(rule(2)));
        rules.set(b"/a/prod/x/", Some(rule(3)));
        for (key, count) in [
            ("/a/prod", 2),
            ("/a/prod/y/z", 2),
            ("/a/prod/x/z", 3),
            ("/a/prod-eu/y", 1),
            ("/a/prods", 1),
        ] {
            assert_eq!(rules.of(key.as_bytes()).count, count, "{key}");
        }

        rules.raise_floor(b"/a/prod/y", 7);
        assert_eq!(rules.floor_of(KeyRange::Between(b"/a/prod/", b"/a/prod0")), 7);
        assert_eq!(rules.floor_of(KeyRange::Between(b"/a/", b"/a0")), 7);
        assert_eq!(
            rules.floor_of(KeyRange::Between(b"/a/prod-eu/", b"/a/prod-eu0")),
            0
        );
        rules.set(&scope.encode(), None);
        assert_eq!(
            rules.of(b"/a/prod"),
            Retention {
                floor_revision: 7,
                ..rule(1)
            }
        );
    }

    #[test]
    fn the_longest_prefix_applies() {
        let mut rules = RetentionRules::new(0);
        let prefixes: [&[u8]; 6] = [b"a", b"a/b", b"a/b/c", b"a/bb", b"b", b"a/b/cc"];
        for (number, prefix) in prefixes.iter().enumerate() {
            rules.set(prefix, Some(rule(number as u32)));
        }
        let keys: [&[u8]; 12] = [
            b"", b"a", b"a/", b"a/b", b"a/ba", b"a/bb", b"a/bbb", b"a/b/c", b"a/b/cb", b"a/b/ccc", b"a/b/d",
            b"c",
        ];
        for key in keys {
            let longest = prefixes
                .iter()
                .enumerate()
                .filter(|(_, prefix)| key.starts_with(prefix))
                .max_by_key(|(_, prefix)| prefix.len());
            let expected = longest.map_or(DEFAULT_RETENTION_COUNT, |(number, _)| number as u32);
            assert_eq!(rules.of(key).count, expected, "{}", key.escape_ascii());
        }
    }

    #[test]
    fn floors_only_rise_and_apply_to_the_keys_of_their_rule() {
        let mut rules = RetentionRules::new(2);
        rules.set(b"a/", Some(rule(1)));
        rules.raise_floor(b"a/x", 9);
        rules.raise_floor(b"a/x", 7);
        let floor = |rules: &RetentionRules, key: &[u8], end: &[u8]| rules.floor_of(KeyRange::new(key, end));
        assert_eq!(floor(&rules, b"a/x", b""), 9);
        assert_eq!(floor(&rules, b"b", b""), 2);
        assert_eq!(floor(&rules, b"a/", b"a0"), 9);
        assert_eq!(floor(&rules, b"a/s", b"a/t"), 9);
        assert_eq!(floor(&rules, b"a", b"b"), 9, "part of it is under the rule");
        assert_eq!(floor(&rules, b"b", b"c"), 2);
        assert_eq!(floor(&rules, b"\0", b"\0"), 9);
        assert_eq!(floor(&rules, b"b", b"\0"), 2);
        rules.raise_floor(b"b", 5);
        assert_eq!(
            floor(&rules, b"a/s", b"a/t"),
            9,
            "the shorter rule does not apply there"
        );
        rules.raise_floor(b"b", 12);
        assert_eq!(floor(&rules, b"a/s", b"a/t"), 9);
        rules.set(b"a/", None);
        assert_eq!(floor(&rules, b"a/s", b"a/t"), 12);
        rules.set(b"a/", Some(rule(3)));
        assert_eq!(
            floor(&rules, b"a/s", b"a/t"),
            12,
            "a new rule must not lower the floor"
        );
        rules.set(b"", None);
        assert_eq!(floor(&rules, b"z", b""), 12);
    }
}
