//! The properties of a batch that a member needs before it applies the commands.

use cfgstore_store::tree::{Op, TreeCommand};
use cfgstore_store::{Command, Prefetch, Put, TxnOp};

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
        self.is_heavy |= !is_light(command);
        self.prefetch.add(command);
    }
}

/// Returns whether a command visits only the keys that it names, and copies only the values that it carries. It
/// may also prune the change log, and update or free the spare copy of an index. Size limits bound that work.
fn is_light(command: &Command) -> bool {
    match command {
        Command::Put(put) => is_light_put(put),
        Command::DeleteRange(delete) => delete.range_end.is_empty(),
        Command::Txn(txn) => {
            txn.compare.iter().all(|compare| compare.range_end.is_empty())
                && txn.success.iter().chain(&txn.failure).all(is_light_op)
        }
        Command::Validated(validated) => is_light(&validated.command),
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

fn is_light_op(op: &TxnOp) -> bool {
    match op {
        // The result is a view of the state, which the caller reads later.
        TxnOp::Range(_) => true,
        TxnOp::Put(put) => is_light_put(put),
        TxnOp::DeleteRange(delete) => delete.range_end.is_empty(),
        TxnOp::Txn(_) => false,
    }
}

fn is_light_put(put: &Put) -> bool {
    // The permission to use a lease depends on all keys that are attached to it.
    // The check of a variable reads its whole environment.
    put.lease == 0 && !put.ignore_value && !put.key.windows(5).any(|it| it == b"/env/")
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Compact, DeleteRange, LeaseRevoke, Txn};

    use super::*;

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
