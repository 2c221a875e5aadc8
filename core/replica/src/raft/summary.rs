//! The properties of a batch that a member needs before it applies the commands.

use cfgstore_store::tree::{Op, TreeCommand};
use cfgstore_store::{Command, KeyRange, Prefetch, Put, State, TxnOp};

/// A light command may visit a lease or a range of this many keys, and copy a value of this size. Locks need that.
const FEW_KEYS: usize = 8;
const SMALL_VALUE_BYTES: usize = 1 << 10;

/// The properties of a batch's commands, which are collected while the batch is validated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Summary {
    /// The number of commands.
    pub(crate) commands: usize,
    /// Whether any command [grows](Command::grows) the data.
    pub(crate) grows: bool,
    /// Whether any command changes users or roles.
    pub(crate) changes_auth: bool,
    /// Whether the work of any command can grow with the stored data, however short the command is.
    pub(crate) is_heavy: bool,
    /// Lets the applier load the entries that the commands overwrite.
    pub(crate) prefetch: Prefetch,
}

impl Summary {
    pub(crate) fn add(&mut self, command: &Command) {
        self.commands += 1;
        self.grows |= command.grows();
        self.changes_auth |= matches!(command, Command::Auth(_) | Command::AuthTxn(_));
        self.is_heavy |= !is_light(command, None);
        self.prefetch.add(command);
    }
}

/// Returns whether a command visits only the keys that it names, and copies only the values that it carries. It
/// may also prune the change log, and update or free the spare copy of an index. Size limits bound that work.
///
/// With a `state`, a command is also light if the rest of what it visits there is small.
pub(crate) fn is_light(command: &Command, state: Option<&State>) -> bool {
    let is_short = |key: &[u8], end: &[u8]| {
        end.is_empty() || state.is_some_and(|it| it.keys_covered(KeyRange::new(key, end)) <= FEW_KEYS)
    };
    match command {
        Command::Put(put) => is_light_put(put, state),
        Command::DeleteRange(delete) => delete.range_end.is_empty(),
        Command::Txn(txn) => {
            txn.compare.iter().all(|it| is_short(&it.key, &it.range_end))
                && txn
                    .success
                    .iter()
                    .chain(&txn.failure)
                    .all(|op| is_light_op(op, state))
        }
        Command::LeaseGrant(_) => true,
        Command::LeaseRevoke(revoke) => has_few_keys(revoke.id, state),
        Command::Validated(validated) => is_light(&validated.command, state),
        Command::Tree(command) => match &**command {
            TreeCommand::Write(write) => {
                let mut ops = write.ops.iter();
                ops.all(|op| {
                    matches!(
                        op,
                        Op::Create(_) | Op::Delete { .. } | Op::SetData { .. } | Op::Check { .. }
                    )
                })
            }
            _ => false,
        },
        _ => false,
    }
}

fn is_light_op(op: &TxnOp, state: Option<&State>) -> bool {
    match op {
        // The result is a view of the state, which the caller reads later.
        TxnOp::Range(_) => true,
        TxnOp::Put(put) => is_light_put(put, state),
        TxnOp::DeleteRange(delete) => delete.range_end.is_empty(),
        TxnOp::Txn(_) => false,
    }
}

fn has_few_keys(lease: i64, state: Option<&State>) -> bool {
    state.is_some_and(|state| state.lease(lease).is_none_or(|it| it.key_count() <= FEW_KEYS))
}

fn is_light_put(put: &Put, state: Option<&State>) -> bool {
    let is_small = |state: &State| {
        state
            .get(&put.key)
            .is_none_or(|it| it.value().len() <= SMALL_VALUE_BYTES)
    };
    // The permission to use a lease depends on all keys that are attached to it.
    // The check of a variable reads its whole environment.
    (put.lease == 0 || has_few_keys(put.lease, state))
        && (!put.ignore_value || state.is_some_and(is_small))
        && !put.key.windows(5).any(|it| it == b"/env/")
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Store, Txn};

    use super::*;

    #[test]
    fn a_revocation_is_light_while_its_lease_has_few_keys() {
        let (mut store, caller) = (Store::new(), Caller::default());
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 60 });
        store.apply(0, &caller, &grant).unwrap();
        let revoke = Command::LeaseRevoke(LeaseRevoke { id: 1 });
        for keys in 1..=FEW_KEYS + 1 {
            let put = Put {
                key: keys.to_string().into(),
                lease: 1,
                ..Put::default()
            };
            store.apply(0, &caller, &Command::Put(put)).unwrap();
            assert_eq!(is_light(&revoke, Some(&store.state())), keys <= FEW_KEYS);
        }
    }

    #[test]
    fn one_command_that_can_visit_many_keys_makes_a_batch_heavy() {
        let prefix = DeleteRange {
            range_end: "b".into(),
            ..DeleteRange::default()
        };
        for heavy in [
            Command::DeleteRange(prefix.clone()),
            Command::Txn(Txn {
                failure: vec![TxnOp::DeleteRange(prefix)],
                ..Txn::default()
            }),
            Command::Put(Put {
                lease: 1,
                ..Put::default()
            }),
            Command::Compact(Compact { revision: 1 }),
            Command::LeaseRevoke(LeaseRevoke { id: 1 }),
        ] {
            let (mut summary, light) = (Summary::default(), Command::Put(Put::default()));
            summary.add(&light);
            assert!(!summary.is_heavy);
            summary.add(&heavy);
            summary.add(&light);
            assert!(summary.is_heavy, "{heavy:?}");
        }
    }
}
