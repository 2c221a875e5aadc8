//! Loads the entries that a batch of commands will change into the CPU cache.
//!
//! Each lookup waits for memory three times in a row: for the route, the leaf and the key. The reference counts
//! that a write updates keep the CPU from starting the next lookup early. Lookups without a write between them
//! wait at the same time.

use crate::command::Command;
use crate::key::KeyHash;
use crate::store::Store;
use crate::tree::Op;

/// Fewer lookups gain nothing from overlapping.
const MIN_KEYS: usize = 4;
/// The entries of this many keys fit in the CPU cache.
const MAX_KEYS: usize = 1_024;

/// The hashes of the keys that some commands will probably overwrite, for [`Store::prefetch`].
#[derive(Clone, Debug, Default)]
pub struct Prefetch(Vec<KeyHash>);

impl Prefetch {
    /// Notes the key of a put, or the path of a `setData`. That path is also the key if the tree has the
    /// default prefix.
    pub fn add(&mut self, command: &Command) {
        let key = match (command, command.tree_ops()) {
            (Command::Validated(validated), _) => return self.add(&validated.command),
            (Command::Put(put), _) => &put.key[..],
            (_, [Op::SetData { path, .. }]) => path.as_bytes(),
            _ => return,
        };
        if self.0.len() < MAX_KEYS {
            self.0.push(KeyHash::of(key));
        }
    }
}

impl Store {
    /// Prepares for commands that will be applied next. The call only saves time, and has no effect on the state.
    pub fn prefetch(&mut self, Prefetch(keys): &Prefetch) {
        if keys.len() >= MIN_KEYS {
            self.state.live.prefetch(keys);
            self.state.change_log.prefetch_oldest(keys.len());
            if let Some(tree) = &mut self.state.tree {
                tree.nodes.prefetch(keys);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Compact, Put};
    use crate::tree::{TreeCommand, TreeWrite};

    #[test]
    fn a_limited_number_of_overwritten_keys_is_noted() {
        let put = Command::Put(Put {
            key: "/a".into(),
            ..Put::default()
        });
        let set_data = TreeCommand::Write(TreeWrite {
            ops: vec![Op::SetData {
                path: "/b".into(),
                data: None,
                version: 0,
            }],
            ..TreeWrite::default()
        });
        let mut prefetch = Prefetch::default();
        for command in [&put, &Command::Compact(Compact { revision: 1 }), &set_data.into()] {
            prefetch.add(command);
        }
        assert_eq!(prefetch.0, [KeyHash::of(b"/a"), KeyHash::of(b"/b")]);
        (0..MAX_KEYS).for_each(|_| prefetch.add(&put));
        assert_eq!(prefetch.0.len(), MAX_KEYS);
    }
}
