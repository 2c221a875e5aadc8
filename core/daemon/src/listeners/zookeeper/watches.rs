//! The watches of all connections of one member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_zookeeper::{ErrorCode, EventKind, WatchEvent};

use super::link::LinkId;

/// A watch counts once more towards the limit for each this many bytes of its path.
const PATH_BYTES_PER_WATCH: usize = 256;
/// When the limit is reached, a connection may still have this fraction of it, from a reserve of another fraction.
/// A few greedy clients therefore cannot keep the others from waiting for a lock.
const MODEST_DIVISOR: usize = 1_000;
const RESERVE_DIVISOR: usize = 4;

/// The kinds of watches. `Data` and `Children` end with their first event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Data,
    Children,
    Persistent,
    Recursive,
}

/// The watches, by path and by connection. B-trees grow without the pause that a large hash table needs.
pub(super) struct Watches {
    /// One map for each [`Kind`].
    by_path: [BTreeMap<Arc<str>, BTreeSet<LinkId>>; 4],
    by_link: BTreeMap<LinkId, OfLink>,
    weight: usize,
    max_weight: usize,
}

#[derive(Default)]
struct OfLink {
    watches: BTreeSet<(Kind, Arc<str>)>,
    weight: usize,
}

fn weight(path: &str) -> usize {
    1 + path.len() / PATH_BYTES_PER_WATCH
}

impl Watches {
    /// Creates a table for `limit` watches, of which one connection may have half.
    pub fn new(limit: usize) -> Watches {
        Watches {
            by_path: Default::default(),
            by_link: BTreeMap::new(),
            weight: 0,
            max_weight: limit,
        }
    }

    pub fn count(&self) -> usize {
        self.by_link.values().map(|link| link.watches.len()).sum()
    }

    /// Returns the number of watched paths. A path counts once for each kind of watch on it.
    pub fn path_count(&self) -> usize {
        self.by_path.iter().map(BTreeMap::len).sum()
    }

    /// Returns the connections that have a watch.
    pub fn links(&self) -> impl ExactSizeIterator<Item = &LinkId> {
        self.by_link.keys()
    }

    pub fn contains(&self, link: LinkId, kind: Kind, path: &str) -> bool {
        self.by_path[kind as usize]
            .get(path)
            .is_some_and(|links| links.contains(&link))
    }

    /// Adds a watch unless it exists.
    pub fn add(&mut self, link: LinkId, kind: Kind, path: &str) -> Result<(), ErrorCode> {
        let paths = &mut self.by_path[kind as usize];
        let path = match paths.get_key_value(path) {
            Some((_, links)) if links.contains(&link) => return Ok(()),
            Some((shared, _)) => shared.clone(),
            None => Arc::from(path),
        };
        let added = weight(&path);
        let own = self.by_link.get(&link).map_or(0, |own| own.weight);
        let is_modest = own + added <= self.max_weight / MODEST_DIVISOR;
        let reserve = if is_modest {
            self.max_weight / RESERVE_DIVISOR
        } else {
            0
        };
        if self.weight + added > self.max_weight.saturating_add(reserve)
            || own + added > self.max_weight.div_ceil(2)
        {
            return Err(ErrorCode::QuotaExceeded);
        }
        paths.entry(path.clone()).or_default().insert(link);
        let own = self.by_link.entry(link).or_default();
        own.watches.insert((kind, path));
        own.weight += added;
        self.weight += added;
        Ok(())
    }

    /// Removes a watch and returns whether it existed.
    pub fn remove(&mut self, link: LinkId, kind: Kind, path: &Arc<str>) -> bool {
        let paths = &mut self.by_path[kind as usize];
        let Some(links) = paths.get_mut(path) else {
            return false;
        };
        if !links.remove(&link) {
            return false;
        }
        if links.is_empty() {
            paths.remove(path);
        }
        self.release(link, kind, path);
        true
    }

    /// Removes up to `limit` watches of a connection, and returns whether it may have more.
    pub fn remove_some(&mut self, link: LinkId, limit: usize) -> bool {
        (0..limit).all(|_| {
            let first = self
                .by_link
                .get(&link)
                .and_then(|own| own.watches.first().cloned());
            first.is_some_and(|(kind, path)| self.remove(link, kind, &path))
        })
    }

    /// Completes the removal of a watch that has left `by_path`.
    fn release(&mut self, link: LinkId, kind: Kind, path: &Arc<str>) {
        let own = self.by_link.get_mut(&link).expect("both indexes list each watch");
        own.watches.remove(&(kind, path.clone()));
        own.weight -= weight(path);
        self.weight -= weight(path);
        if own.watches.is_empty() {
            self.by_link.remove(&link);
        }
    }

    /// Returns each connection that watches for `event` once, and removes the one-shot watches that it ends.
    pub fn trigger(&mut self, event: WatchEvent<'_>) -> Vec<LinkId> {
        let one_shot: &[Kind] = match event.kind {
            EventKind::Created | EventKind::DataChanged => &[Kind::Data],
            EventKind::Deleted => &[Kind::Data, Kind::Children],
            EventKind::ChildrenChanged => &[Kind::Children],
        };
        let mut found = Vec::new();
        for &kind in one_shot {
            if let Some((path, links)) = self.by_path[kind as usize].remove_entry(event.path) {
                links.iter().for_each(|&link| self.release(link, kind, &path));
                found.extend(links);
            }
        }
        let watching = |kind: Kind, path: &str| self.by_path[kind as usize].get(path).into_iter().flatten();
        found.extend(watching(Kind::Persistent, event.path));
        if event.kind != EventKind::ChildrenChanged {
            let ancestors = event
                .path
                .match_indices('/')
                .map(|(end, _)| &event.path[..end.max(1)]);
            for path in ancestors.chain([event.path]) {
                found.extend(watching(Kind::Recursive, path));
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_watch_sees_its_events() {
        let cases: [(_, _, &[LinkId], &[LinkId]); 7] = [
            (EventKind::Created, "/a", &[0, 2, 3, 9], &[2, 3, 9]),
            (EventKind::DataChanged, "/a", &[0, 2, 3, 9], &[2, 3, 9]),
            (EventKind::Deleted, "/a", &[0, 1, 2, 3, 9], &[2, 3, 9]),
            (EventKind::ChildrenChanged, "/a", &[1, 2, 9], &[2, 9]),
            (EventKind::Created, "/a/b/c", &[3, 9], &[3, 9]),
            (EventKind::Created, "/ab", &[9], &[9]),
            (EventKind::DataChanged, "/", &[9], &[9]),
        ];
        for (kind, path, first, second) in cases {
            let mut watches = Watches::new(100);
            for kind in [Kind::Data, Kind::Children, Kind::Persistent, Kind::Recursive] {
                watches.add(kind as LinkId, kind, "/a").unwrap();
                watches.add(9, kind, "/a").unwrap();
            }
            watches.add(9, Kind::Recursive, "/").unwrap();
            let event = WatchEvent { kind, path };
            assert_eq!(watches.trigger(event), first, "{event:?}");
            assert_eq!(watches.trigger(event), second, "{event:?}");
            for link in 0..10 {
                while watches.remove_some(link, 2) {}
            }
            assert_eq!(
                (watches.weight, watches.path_count(), watches.links().len()),
                (0, 0, 0)
            );
        }
    }

    #[test]
    fn a_connection_gets_half_of_the_limit_and_long_paths_count_more() {
        let mut watches = Watches::new(4);
        let mut add = |link, path: &str| watches.add(link, Kind::Data, path).is_ok();
        assert!(add(1, "/a") && add(1, "/b") && add(1, "/a"));
        assert!(!add(1, "/c"));
        assert!(add(2, &"x".repeat(PATH_BYTES_PER_WATCH)));
        assert!(!add(3, "/a"));
    }

    #[test]
    fn greedy_connections_leave_a_bounded_reserve_to_the_others() {
        let mut watches = Watches::new(2_000);
        let mut fill = |link| {
            (0..2_000)
                .take_while(|name| watches.add(link, Kind::Data, &format!("/{name}")).is_ok())
                .count()
        };
        assert_eq!([0, 1, 2].map(&mut fill), [1_000, 1_000, 2]);
        assert_eq!((3..1_000).map(fill).sum::<usize>(), 498);
    }
}
