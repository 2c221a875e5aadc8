//! Remembers the machines that a restored cluster has not heard from. They may still serve their last values.
//!
//! After a restore from a backup, `cfgctl env status` must warn of each machine that may still serve an *environment*,
//! a folder of an application's variables, with outdated values, and a write's `--wait` must wait for it. The
//! identities of the cluster's machines are not enough for that:
//!
//! - A restore deletes the identities of the former members, and soon those of containers.
//! - The backup never had the identities of the hosts that joined after it.
//!
//! So each such machine gets an [`MissingMachine`] record, which stays until the machine reports or the record expires.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_common::prefix_range_end;
use cfgstore_join::{MissingMachine, Node, check_name, now};
use cfgstore_store::{KeyRange, State};

use super::Join;
use super::records::{Identity, JoinRecords, JoinStage};
use super::tokens::DAY_SECS;
use crate::features::hosts::may_read_any;
use crate::features::status::processes::Processes;
use crate::secrets::grants::Grant;

/// How long a restored cluster waits for a machine.
const RECORD_TTL_SECS: u64 = 30 * DAY_SECS;
/// The wait for a container is shorter, because most containers in a backup have ended long before its restore.
const EPHEMERAL_RECORD_TTL_SECS: u64 = DAY_SECS;
/// The most environments that a record names. With more, it has `None`, which stands for all environments.
const MAX_ENVIRONMENTS: usize = 8;
/// The number of records is limited, because all are written in one command.
const MAX_RECORDS: usize = 5_000;

/// Returns the record with which to wait for a machine, or `None` if it has never finished joining.
fn unheard_record(identity: &Identity, state: &State) -> Option<MissingMachine> {
    let served = state
        .environments()
        .filter(|name| could_serve(identity, name, state));
    let names = Vec::from_iter(served.map(Name::to_string));
    if identity.stage != JoinStage::Joined {
        return None;
    }

    let is_ephemeral = identity.forget_after_secs.is_some();
    let ttl_secs = if is_ephemeral {
        EPHEMERAL_RECORD_TTL_SECS
    } else {
        RECORD_TTL_SECS
    };
    Some(MissingMachine {
        environments: (names.len() <= MAX_ENVIRONMENTS).then_some(names),
        until: now() + ttl_secs,
    })
}

/// Returns whether a machine may read an environment's variables, and decrypt its secrets if it has any.
fn could_serve(identity: &Identity, environment: &Name, state: &State) -> bool {
    let folder = environment.folder().into_bytes();
    let end = prefix_range_end(&folder);
    let keys = KeyRange::new(&folder, &end);
    let roles = Vec::from_iter(identity.roles(state));
    // A managed value is a secret that the cluster has encrypted.
    let has_secrets = state
        .variables(environment)
        .iter()
        .any(|record| is_managed(record.value()));

    may_read_any(state, Some(identity.user()), keys)
        && (!has_secrets || Grant::Decrypt.is_held(state.auth(), &roles, environment))
}

/// Returns the members and hosts for which a restored cluster would wait, by their names.
pub fn known_machines(state: &State) -> BTreeMap<String, MissingMachine> {
    JoinRecords::of(state).machines_to_wait_for(state)
}

impl JoinRecords {
    /// Returns the machines that are unheard already, and every node.
    fn machines_to_wait_for(&self, state: &State) -> BTreeMap<String, MissingMachine> {
        let mut machines = self.unheard.clone();
        for (_, identity) in self.nodes() {
            if let Some(record) = unheard_record(identity, state) {
                machines.entry(identity.name.clone()).or_insert(record);
            }
        }
        machines
    }

    /// Adds a record for every machine except the `restored` member itself. A repetition changes nothing.
    pub(super) fn mark_others_unheard(&mut self, restored: &Node, state: &State) {
        let mut machines = self.machines_to_wait_for(state);

        // The data that the restore has replaced may know machines that the backup does not.
        for (name, before_restore) in &restored.machines_before_restore {
            if check_name(name).is_ok() {
                let record = machines
                    .entry(name.clone())
                    .or_insert_with(|| before_restore.clone());
                // A machine that has got other environments since the backup could serve any, which `None` stands for.
                if record.environments != before_restore.environments {
                    record.environments = None;
                }
            }
        }

        // If there are too many records, those that expire first are dropped, which are usually those of containers.
        let mut machines = Vec::from_iter(machines);
        machines.sort_by_key(|(_, record)| Reverse(record.until));
        self.unheard = machines.into_iter().take(MAX_RECORDS).collect();
        self.unheard.remove(&restored.name);
    }
}

impl Join {
    /// Deletes the records of the machines that have reported, or whose time is over.
    pub(super) fn prune_unheard(&self, records: &mut JoinRecords) {
        let entries = self.hosts.latest_reports(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);

        records.unheard.retain(|name, record| {
            let has_reported = !processes.reports_of_node(name).is_empty();
            now() < record.until && !has_reported
        });
    }
}
