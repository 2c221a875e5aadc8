//! Gives the reviewer of a change set the warnings that its author got about the variables.
//!
//! They are computed from the proposed values, so they depend neither on the author's program nor on its honesty.

use cfgstore_client::environment::{MAX_VARIABLES, Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_common::listed;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{KeyRange, Write};
use cfgstore_write_warnings::Typed;

use super::import;
use crate::context::Context;
use crate::context::variables::Writer;
use crate::features::change_sets::view::View;
use crate::features::hosts::Hosts;

pub fn warnings(ctx: &Context, hosts: &Hosts, view: &View<'_>) -> Vec<pb::VariableWarning> {
    let is_concerned = view.check_writer().is_ok() || view.check_approver().is_ok();
    if !is_concerned || view.set.state() != pb::change_set::State::Open {
        return Vec::new();
    }

    let differences = view.differences.iter();
    let writes = differences.map(|difference| (&difference.key[..], difference.proposed.as_deref()));
    let (mut warnings, mut examined) = (Vec::new(), 0);
    for (environment, writes) in view.state.by_environment(writes) {
        // Each name is compared with all others of its environment.
        if examined >= MAX_VARIABLES {
            warnings.push(about_several(format!(
                "this change set is too large to check the variables of {environment}; propose each environment by itself"
            )));
            continue;
        }
        examined += writes.len();

        warnings.extend(of_values(
            view,
            &ctx.writer(view.state, view.caller, environment),
            &writes,
        ));
        let is_written = |name: &str| writes.iter().any(|(key, _)| name_of(key) == Some(name));
        let overriding = hosts.overriding(environment, is_written);
        if !overriding.is_empty() {
            warnings.push(about_several(format!(
                "an override outranks this on {}; run `sudo cfgctl env override {environment} --remove` there",
                listed(overriding)
            )));
        }
    }
    warnings
}

fn about_several(text: String) -> pb::VariableWarning {
    pb::VariableWarning {
        text,
        ..Default::default()
    }
}

fn name_of(key: &[u8]) -> Option<&str> {
    str::from_utf8(Name::of_key(key)?.1).ok()
}

fn of_values(view: &View<'_>, writer: &Writer<'_>, writes: &[Write<'_>]) -> Vec<pb::VariableWarning> {
    // A warning may name another variable.
    let stored: Variables = (view.state.variables(writer.environment).into_iter())
        .filter(|record| view.access.may_read(KeyRange::Single(record.key())))
        .filter_map(|record| {
            Some((
                name_of(record.key())?.to_owned(),
                Stored::parse(record.value()).ok()?,
            ))
        })
        .collect();
    let left_out = import::left_out(writer);

    let mut warnings = Vec::new();
    for (key, proposed) in writes {
        let Some((name, proposed)) = name_of(key).zip(proposed.and_then(|value| Stored::parse(value).ok()))
        else {
            continue;
        };
        let mut texts = match writer.open(name, proposed) {
            Ok(text) => Typed {
                name,
                text: &text.as_literal().map_or_else(|| text.template(), str::to_owned),
                stored: &stored,
            }
            .warnings(),
            Err(_) => vec![format!(
                "the new value of {name} cannot be decrypted, and so was not checked for mistakes; see `cfgctl status`"
            )],
        };
        if left_out.contains(name) && !stored.contains_key(name) {
            texts.push(format!(
                "an import has left out {name}, so the application may get its value from elsewhere"
            ));
        }
        warnings.extend(texts.into_iter().map(|text| pb::VariableWarning {
            key: key.to_vec().into(),
            text,
        }));
    }
    warnings
}
