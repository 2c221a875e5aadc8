//! Decrypts an environment's secrets for a caller, which is called a *reveal*, and builds the audit record of it.
//!
//! The client sends the encrypted values, which may also come from the history, a proposal or a backup. The service has
//! already checked the caller's permission.

use std::collections::BTreeSet;
use std::iter::successors;

use cfgstore_client::environment::Stored;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::Reveal;
use tonic::Status;

use crate::context::variables::{VariableWriter, variable_error};

/// Limits the search for the revision of a value that is not the present one.
const MAX_SEARCHED_VERSIONS: usize = 100;

pub struct RevealedSecrets {
    /// The decrypted values in the order of the request, with their references unresolved.
    pub templates: Vec<String>,
    /// The record of this reveal, which still lacks the caller.
    pub record: Reveal,
}

/// Decrypts the values. `writer` only supplies the state, the environment and its keys.
pub fn decrypt_secrets(
    writer: &VariableWriter<'_>,
    variables: &[pb::SealedVariable],
) -> Result<RevealedSecrets, Status> {
    let mut templates = Vec::new();
    let mut newest_revision = 0;
    for variable in variables {
        let stored =
            Stored::parse(&variable.stored).map_err(|problem| variable_error(problem.of(&variable.name)))?;
        templates.push(writer.decrypt(&variable.name, stored)?.template());
        newest_revision = newest_revision.max(find_value_revision(writer, variable));
    }

    let names = BTreeSet::from_iter(variables.iter().map(|variable| variable.name.as_str()));
    let record = Reveal {
        environment: writer.environment.to_string(),
        revision: newest_revision,
        names: Vec::from_iter(names).join(" "),
        ..Reveal::default()
    };
    Ok(RevealedSecrets { templates, record })
}

/// Returns the revision that wrote a value. A value from a proposal or a backup gets the store's present revision.
fn find_value_revision(writer: &VariableWriter<'_>, variable: &pb::SealedVariable) -> i64 {
    let state = writer.state;
    let key = writer.environment.key(&variable.name);
    let changes = successors(state.last_change(key.as_bytes()), |change| {
        state.change_before(change)
    });
    let history = changes.take(MAX_SEARCHED_VERSIONS).map(|change| &change.record);

    let mut versions = state.get(key.as_bytes()).into_iter().chain(history);
    versions
        .find(|record| record.value() == variable.stored)
        .map_or(state.revision(), |record| record.mod_revision())
}
