//! Gives the reviewer of a *change set*, which is a proposed write, the warnings that its author got about the
//! variables of environments.
//!
//! The server computes the warnings again from the proposed values, so that the author cannot hide them.

use cfgstore_client::environment::{MAX_VARIABLES, Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{KeyRange, Write};
use cfgstore_write_warnings::EnteredVariable;

use super::import;
use super::wording::ReviewWarning;
use crate::context::Context;
use crate::context::variables::VariableWriter;
use crate::features::change_sets::view::ChangeSetView;
use crate::features::hosts::Hosts;

/// Returns the warnings about an open change set, if the caller could have written it or may approve it.
pub fn review_warnings(ctx: &Context, hosts: &Hosts, view: &ChangeSetView<'_>) -> Vec<pb::VariableWarning> {
    let may_see_warnings = view.check_may_write().is_ok() || view.check_may_approve().is_ok();
    if !may_see_warnings || view.set.state() != pb::change_set::State::Open {
        return Vec::new();
    }

    let differences = view.differences.iter();
    let writes = differences.map(|difference| (&difference.key[..], difference.proposed.as_deref()));
    let mut warnings = Vec::new();
    let mut examined = 0;
    for (environment, writes) in view.state.by_environment(writes) {
        // The check for misspelt names compares each name with all others of its environment. To bound that work,
        // further environments are skipped once `MAX_VARIABLES` writes have been examined.
        if examined >= MAX_VARIABLES {
            warnings.push(environment_warning(ReviewWarning::TooLargeToCheck {
                environment,
            }));
            continue;
        }
        examined += writes.len();

        let writer = ctx.variable_writer(view.state, view.caller, environment);
        warnings.extend(value_warnings(view, &writer, &writes));

        let is_written = |name: &str| writes.iter().any(|(key, _)| variable_name(key) == Some(name));
        // A host can override a variable locally, and would then not see the change.
        let hosts = hosts.hosts_with_override(environment, is_written);
        if !hosts.is_empty() {
            warnings.push(environment_warning(ReviewWarning::Overridden {
                environment,
                hosts,
            }));
        }
    }
    warnings
}

/// Returns a warning that concerns no single variable.
fn environment_warning(warning: ReviewWarning<'_>) -> pb::VariableWarning {
    pb::VariableWarning {
        text: warning.into_text(),
        ..Default::default()
    }
}

/// Returns the name of the variable that a key holds.
fn variable_name(key: &[u8]) -> Option<&str> {
    let (_environment, name) = Name::of_key(key)?;
    str::from_utf8(name).ok()
}

/// Returns the warnings about single proposed values in the environment of `writer`. Deletions get none.
fn value_warnings(
    view: &ChangeSetView<'_>,
    writer: &VariableWriter<'_>,
    writes: &[Write<'_>],
) -> Vec<pb::VariableWarning> {
    // A warning may name another variable, so only those that the caller may read are compared.
    let stored: Variables = (view.state.variables(writer.environment).into_iter())
        .filter(|record| view.access.may_read(KeyRange::Single(record.key())))
        .filter_map(|record| {
            let name = variable_name(record.key())?.to_owned();
            Some((name, Stored::parse(record.value()).ok()?))
        })
        .collect();
    // An import of `.env` files has kept these variables out of the store on purpose.
    let left_out_by_import = import::left_out_names(writer);

    let mut warnings = Vec::new();
    for (key, proposed) in writes {
        let proposed = proposed.and_then(|value| Stored::parse(value).ok());
        let (Some(name), Some(proposed)) = (variable_name(key), proposed) else {
            continue;
        };
        // The checks expect the value as an author would type it: the literal text if it has no references, and
        // otherwise the template with its `${NAME}` references.
        let mut texts = match writer.decrypt(name, proposed) {
            Ok(text) => EnteredVariable {
                name,
                text: &text.as_literal().map_or_else(|| text.template(), str::to_owned),
                stored: &stored,
            }
            .warnings(),
            Err(_) => vec![ReviewWarning::Undecryptable { name }.into_text()],
        };
        if left_out_by_import.contains(name) && !stored.contains_key(name) {
            texts.push(ReviewWarning::LeftOutByImport { name }.into_text());
        }
        warnings.extend(texts.into_iter().map(|text| pb::VariableWarning {
            key: key.to_vec().into(),
            text,
        }));
    }
    warnings
}
