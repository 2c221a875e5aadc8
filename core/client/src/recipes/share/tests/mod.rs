//! Runs the workers' decisions against the real state machine.

mod balance;
mod simulation;

use std::time::Duration;

use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_store::{self as store, Caller, Command, CommandError, Store, TxnOp};

use super::RECIPE_KIND;
use super::board::{self, STATE_PREFIX, ShareConfig};
use super::worker::{OwnedPart, Worker};
use crate::client::Client;
use crate::recipes::keys::Keys;
use crate::recipes::requests::Step;
use crate::settings::options::Options;

const TTL: Duration = Duration::from_secs(4);

struct Server {
    store: Store,
    keys: Keys,
    leases: i64,
}

impl Server {
    fn new() -> Server {
        let client = Client::new(Options::default()).unwrap();
        Server {
            store: Store::new(),
            keys: Keys::new(&client, RECIPE_KIND, b"work").unwrap(),
            leases: 0,
        }
    }

    fn apply(&mut self, command: Command) -> Result<(), CommandError> {
        store::check(&command, &store::CheckLimits::default()).unwrap();
        self.store.apply(0, &Caller::default(), &command).map(drop)
    }

    /// Returns a new lease, and a worker on it that is not admitted yet.
    fn worker(&mut self, config: ShareConfig) -> (i64, Worker) {
        self.leases += 1;
        let id = self.leases;
        let ttl_secs = TTL.as_secs() as i64;
        self.apply(Command::LeaseGrant(store::LeaseGrant { id, ttl_secs }))
            .unwrap();
        (id, Worker::new(self.keys.clone(), id, config, TTL))
    }

    fn revoke(&mut self, id: i64) {
        self.apply(Command::LeaseRevoke(store::LeaseRevoke { id }))
            .unwrap();
    }

    fn read(&self) -> (Vec<KeyValue>, i64) {
        let request = board::range_with_values(&self.keys, STATE_PREFIX);
        let range = store::Range {
            key: request.key,
            range_end: request.range_end,
            ..Default::default()
        };
        let found = self.store.state().range(&range).unwrap();
        let kvs = found.records.iter().map(|record| KeyValue {
            key: record.key_bytes(),
            value: record.value_bytes(),
            create_revision: record.create_revision(),
            mod_revision: record.mod_revision(),
            version: record.version(),
            lease: record.lease(),
        });
        (kvs.collect(), found.revision)
    }

    fn write(&mut self, step: Step) {
        let compare = step.conditions.into_iter().map(|compare| {
            assert_eq!(
                (compare.target(), compare.result()),
                (CompareTarget::Mod, CompareResult::Less)
            );
            let Some(TargetUnion::ModRevision(revision)) = compare.target_union else {
                panic!("{compare:?}");
            };
            store::Compare {
                key: compare.key,
                range_end: compare.range_end,
                result: store::CompareResult::Less,
                target: store::CompareTarget::Mod(revision),
            }
        });
        let writes = step.writes.into_iter().map(|write| match write {
            Request::RequestPut(put) => TxnOp::Put(store::Put {
                key: put.key,
                value: put.value,
                lease: put.lease,
                ..Default::default()
            }),
            Request::RequestDeleteRange(delete) => TxnOp::DeleteRange(store::DeleteRange {
                key: delete.key,
                ..Default::default()
            }),
            other => panic!("{other:?}"),
        });
        let txn = store::Txn {
            compare: compare.collect(),
            success: writes.collect(),
            failure: Vec::new(),
        };
        let outcome = self.apply(Command::Txn(txn));
        assert!(
            matches!(outcome, Ok(()) | Err(CommandError::LeaseNotFound { .. })),
            "{outcome:?}"
        );
    }

    /// Returns whether a transaction that requires this part would commit.
    fn accepts(&self, owned: &OwnedPart) -> bool {
        (self.store.state().get(&owned.key)).is_some_and(|record| record.create_revision() == owned.token)
    }
}

/// Returns the difference between the largest and the smallest number.
fn spread(numbers: impl Iterator<Item = usize> + Clone) -> usize {
    numbers.clone().max().unwrap() - numbers.min().unwrap()
}
