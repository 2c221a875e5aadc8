//! Remembers the machines that a restored cluster has not heard from. They may still serve their last values.
//!
//! A restore deletes the identities of the former members, and soon those of containers. It never had those of the
//! hosts that joined after the backup. So `env status` needs a record of its own for each.

use std::collections::BTreeSet;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_common::prefix_range_end;
use cfgstore_join::{Node, check_name, now};
use cfgstore_store::{KeyRange, State};
use serde::{Deserialize, Serialize};

use super::Join;
use super::records::{Identity, Records, Stage};
use super::tokens::DAY_SECS;
use crate::features::hosts::may_read_any;
use crate::features::status::processes::Processes;
use crate::secrets::grants::Grant;

const KEPT_SECS: u64 = 30 * DAY_SECS;
/// Most containers that a backup knows have ended long before its restore.
const KEPT_SECS_IF_EPHEMERAL: u64 = DAY_SECS;
/// With more, the record of a machine stands for all environments.
const MAX_ENVIRONMENTS: usize = 8;
/// All records are written in one command.
const MAX_RECORDS: usize = 5_000;

/// The record `unheard/NAME`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Unheard {
    /// The environments that it could serve. `None` stands for any.
    environments: Option<Vec<String>>,
    /// When it is given up, in Unix seconds.
    until: u64,
}

impl Unheard {
    /// Returns whether the machine may still serve an environment.
    pub fn may_serve(&self, environment: &Name) -> bool {
        let has_it = |names: &Vec<String>| names.iter().any(|name| name == environment.as_str());
        now() < self.until && self.environments.as_ref().is_none_or(has_it)
    }

    /// Returns `None` if it could serve no environment.
    fn of(identity: &Identity, state: &State) -> Option<Unheard> {
        let served = state
            .environments()
            .filter(|name| could_serve(identity, name, state));
        let names = Vec::from_iter(served.map(Name::to_string));
        if names.is_empty() {
            return None;
        }

        let is_ephemeral = identity.forget_after_secs.is_some();
        Some(Unheard {
            environments: (names.len() <= MAX_ENVIRONMENTS).then_some(names),
            until: now()
                + if is_ephemeral {
                    KEPT_SECS_IF_EPHEMERAL
                } else {
                    KEPT_SECS
                },
        })
    }
}

fn could_serve(identity: &Identity, environment: &Name, state: &State) -> bool {
    let folder = environment.folder().into_bytes();
    let end = prefix_range_end(&folder);
    let keys = KeyRange::new(&folder, &end);
    let roles = Vec::from_iter(identity.roles(state));
    let has_secrets = state
        .variables(environment)
        .iter()
        .any(|record| is_managed(record.value()));

    may_read_any(state, Some(identity.user()), keys)
        && (!has_secrets || Grant::Decrypt.is_held(state.auth(), &roles, environment))
}

/// Returns the names of all members and hosts that a store knows or waits for.
pub fn known_machines(state: &State) -> Vec<String> {
    let records = Records::of(state);
    let joined = records.nodes().map(|(_, identity)| &identity.name);
    let names = BTreeSet::from_iter(joined.chain(records.unheard.keys()).cloned());
    names.into_iter().collect()
}

impl Records {
    /// Begins to wait for everybody but the restored member. A repetition changes nothing.
    pub(super) fn await_others(&mut self, restored: &Node, state: &State) {
        let mut nodes = Vec::from_iter(self.nodes().map(|(_, identity)| identity.clone()));
        nodes.sort_by_key(|identity| identity.forget_after_secs.is_some());
        let in_backup = BTreeSet::from_iter(nodes.iter().map(|identity| &identity.name));

        let later = restored.machines_before_restore.iter();
        let later = later.filter(|name| !in_backup.contains(name) && check_name(name).is_ok());
        let of_later = |name: &String| {
            let record = Unheard {
                environments: None,
                until: now() + KEPT_SECS,
            };
            (name.clone(), record)
        };
        let joined = nodes.iter().filter(|identity| identity.stage == Stage::Joined);
        let of_backup =
            joined.filter_map(|identity| Some((identity.name.clone(), Unheard::of(identity, state)?)));

        for (name, record) in later.map(of_later).chain(of_backup) {
            if self.unheard.len() < MAX_RECORDS {
                self.unheard.entry(name).or_insert(record);
            }
        }
        self.unheard.remove(&restored.name);
    }
}

impl Join {
    /// Deletes the records of the machines that have reported, or whose time is over.
    pub(super) fn forget_heard(&self, records: &mut Records) {
        let entries = self.hosts.entries(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);

        let is_over =
            |name: &String, record: &Unheard| now() >= record.until || !processes.of_node(name).is_empty();
        let over = records
            .unheard
            .iter()
            .filter(|(name, record)| is_over(name, record));
        let over = BTreeSet::from_iter(over.map(|(name, _)| name.clone()));
        records.unheard.retain(|name, _| !over.contains(name));
    }
}
