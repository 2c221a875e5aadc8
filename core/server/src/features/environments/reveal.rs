//! Decrypts secrets for a caller, and describes that for the record and the audit log.

use std::collections::BTreeSet;
use std::iter::successors;

use cfgstore_client::environment::Stored;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::Reveal;
use tonic::Status;

use crate::context::variables::{Writer, refusal};

/// Limits the search for the revision of a value that is not the present one.
const MAX_SEARCHED_VERSIONS: usize = 100;

/// Returns the templates, and what the record needs beside the caller.
pub fn open(writer: &Writer<'_>, variables: &[pb::SealedVariable]) -> Result<(Vec<String>, Reveal), Status> {
    let (mut templates, mut revision) = (Vec::new(), 0);
    for variable in variables {
        let stored =
            Stored::parse(&variable.stored).map_err(|problem| refusal(problem.of(&variable.name)))?;
        templates.push(writer.open(&variable.name, stored)?.template());
        revision = revision.max(revision_of(writer, variable));
    }
    let names = BTreeSet::from_iter(variables.iter().map(|it| it.name.as_str()));
    let reveal = Reveal {
        environment: writer.environment.to_string(),
        revision,
        names: Vec::from_iter(names).join(" "),
        ..Reveal::default()
    };
    Ok((templates, reveal))
}

/// Returns the revision that wrote a value. One from a proposal or a backup gets the store's present revision.
fn revision_of(writer: &Writer<'_>, variable: &pb::SealedVariable) -> i64 {
    let (state, key) = (writer.state, writer.environment.key(&variable.name));
    let earlier = successors(state.last_change(key.as_bytes()), |it| state.change_before(it));
    let mut versions = state
        .get(key.as_bytes())
        .into_iter()
        .chain(earlier.take(MAX_SEARCHED_VERSIONS).map(|it| &it.record));
    versions
        .find(|it| it.value() == variable.stored)
        .map_or(state.revision(), |it| it.mod_revision())
}
