//! Remembers the last `cfgctl env export --outage-copy` of each *environment* (an application's set of variables), so
//! that the status can say when the exported copy is outdated.
//!
//! A container starts from such a copy if it cannot reach the cluster. It would then use the old value of any secret
//! that has changed since the export.
//!
//! `/_cfgstore/env/exported/NAME` holds an [`Export`] as JSON.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_store::{Command, Put, State, Txn, TxnOp};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Export {
    /// The revision at which the copy was current.
    revision: i64,
    /// The names of its secrets.
    secrets: BTreeSet<String>,
}

pub fn record_key(environment: &Name) -> Bytes {
    format!("/_cfgstore/env/exported/{environment}").into()
}

/// Returns the command that records a copy made at `revision`. It returns `None` if the environment is gone, or if no
/// secret has changed since the last copy, so that a repeated export creates no revision.
pub fn record_export_command(state: &State, environment: &Name, revision: i64) -> Option<Command> {
    let is_up_to_date = last_export(state, environment)
        .is_some_and(|last| last.changed_secrets(state, environment).is_empty());
    if is_up_to_date || !state.has_environment(environment) {
        return None;
    }

    let export = Export {
        revision: revision.min(state.revision()),
        secrets: secret_revisions(state, environment)
            .map(|(name, _)| name)
            .collect(),
    };
    let json = serde_json::to_vec(&export).expect("strings and a number are JSON");
    Some(Command::ServerTxn(Txn {
        success: vec![TxnOp::Put(Put::new(record_key(environment), Bytes::from(json)))],
        ..Txn::default()
    }))
}

/// Returns the secrets that were added, written or removed since the last copy. Without a copy, there are none.
pub fn outdated_secrets(state: &State, environment: &Name) -> BTreeSet<String> {
    last_export(state, environment)
        .map(|last| last.changed_secrets(state, environment))
        .unwrap_or_default()
}

/// Returns whether a copy has been exported, and not forgotten since.
pub fn is_recorded(state: &State, environment: &Name) -> bool {
    last_export(state, environment).is_some()
}

fn last_export(state: &State, environment: &Name) -> Option<Export> {
    let record = state.get(&record_key(environment))?;
    let declaration = state.get(environment.folder().as_bytes())?;

    // Stored data can have this record without its environment. A record that is older than the environment's
    // declaration thus belongs to an earlier environment of the same name.
    if record.mod_revision() < declaration.create_revision() {
        return None;
    }
    serde_json::from_slice(record.value()).ok()
}

impl Export {
    /// Returns the secrets that were added, written or removed since this copy.
    fn changed_secrets(&self, state: &State, environment: &Name) -> BTreeSet<String> {
        // Start with all secrets of the copy, and take out the unchanged ones. The removed secrets thus remain.
        let mut changed = self.secrets.clone();
        for (name, mod_revision) in secret_revisions(state, environment) {
            if mod_revision > self.revision {
                changed.insert(name);
            } else {
                changed.remove(&name);
            }
        }
        changed
    }
}

/// Returns the name of each secret, and the revision that wrote it.
fn secret_revisions(state: &State, environment: &Name) -> impl Iterator<Item = (String, i64)> {
    let name_start = environment.folder().len();
    let variables = state.variables(environment).into_iter();
    variables
        .filter(|record| is_managed(record.value()))
        .map(move |record| {
            let name = String::from_utf8_lossy(&record.key()[name_start..]).into_owned();
            (name, record.mod_revision())
        })
}
