//! The warnings about a write. Every writing command of `cfgctl`, and the console, get theirs from [`check`].
//!
//! [`check`] performs no I/O. [`StoreBeforeWrite::read`] collects its input from a [`WriterStore`], with the writer's
//! rights. Values arrive as the store holds them, and only `check` decrypts them. A warning reveals nothing of a sealed
//! (encrypted) value, not even the names of its fields.
//!
//! Most modules are one rule, or a few related ones. They return findings, which `wording` turns into a [`Warning`].
//! Its [`Verdict`] says whether the write may go ahead. [`read_argument`] keeps typed values from causing such
//! mistakes.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod argument;
mod change;
mod exposed;
mod facts;
mod flags;
mod forgotten_env;
mod hidden_paths;
mod laravel;
mod likely_secrets;
mod scheduled;
mod secret_variables;
mod secrets;
mod siblings;
mod timeline;
mod typed;
mod types;
mod value_type;
mod variables;
mod warning;
mod wording;

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::paths::prefix::{is_open_ended, promotion_names};
use cfgstore_client::seal::Keyring;

pub use argument::{
    ArgumentError, ExpectedType, read_argument, read_as, read_attribute, read_json, spells_its_type,
};
use change::Change;
pub use change::{PlannedWrite, is_written};
pub use exposed::{SealedParts, hide_likely_secrets, is_exposed_variable};
pub use facts::{StoreBeforeWrite, WriterStore, may_read, read_expected_type, split_into_key_and_path};
pub use hidden_paths::document_of_new_key;
pub use likely_secrets::{HIDDEN, hidden_placeholder, mask_likely_secrets};
pub use secret_variables::is_secret_variable;
pub use secrets::replaces_sealed_with_plaintext;
pub use siblings::{are_siblings, check_promoted_addresses, check_shared_data};
pub use timeline::{format_timeline, utc};
pub use typed::EnteredVariable;
pub use types::is_label;
pub use value_type::ValueType;
pub use warning::{Verdict, Warning, WarningKind};
pub use wording::SEALED_RULE_WARNING;
use wording::to_warnings;

/// The most warnings of one kind, because an import may repeat one mistake in thousands of keys.
const MAX_WARNINGS_PER_KIND: usize = 50;

/// Returns the warnings about writes that are made together.
pub fn check(
    writes: &[PlannedWrite],
    store_state: &StoreBeforeWrite,
    keyring: Option<&Keyring>,
) -> Vec<Warning> {
    // An environment is a declared folder with one key for each environment variable. Those keys get fewer rules than
    // all others, because the server checks them, and refuses most of what would be a warning here.
    let is_variable = |write: &PlannedWrite| {
        write.is_variable
            || Name::of_key(&write.key).is_some_and(|(environment, _)| store_state.is_declared(&environment))
    };
    let (variable_writes, key_writes): (Vec<_>, Vec<_>) = writes.iter().cloned().partition(is_variable);
    let mut warnings = Vec::new();

    for write in &variable_writes {
        // No keyring is passed, because only the server can decrypt a variable.
        let change = &Change::new(write, store_state.value(&write.key), None);
        warnings.extend(to_warnings(change, types::check_environment_variable(change)));
        warnings.extend(to_warnings(
            change,
            laravel::check(change, &variable_writes, store_state),
        ));
        if store_state.is_change_set {
            warnings.extend(to_warnings(change, secrets::check_hidden_from_review(change)));
        }
    }

    for write in &key_writes {
        let change = &Change::new(write, store_state.value(&write.key), keyring);
        warnings.extend(to_warnings(change, forgotten_env::check(change, store_state)));
        warnings.extend(to_warnings(change, secrets::check(change, keyring)));
        warnings.extend(to_warnings(change, flags::check(change)));
        if is_misplaced_promotion_list(change) {
            warnings.push(wording::misplaced_promotion_list(change));
        }
        warnings.extend(to_warnings(change, types::check(change, store_state)));
        warnings.extend(to_warnings(change, variables::check(change)));
        warnings.extend(to_warnings(
            change,
            variables::check_key_beside_document(change, store_state),
        ));
        warnings.extend(to_warnings(
            change,
            variables::check_superseded_document(change, store_state),
        ));
    }

    // These rules look at all writes together.
    warnings.extend(wording::dropped_leases(&keys_losing_lease(
        &key_writes,
        store_state,
    )));
    let hidden_paths = hidden_paths::check(&key_writes, store_state, keyring);
    warnings.extend(hidden_paths.iter().map(wording::hidden_path));
    let scheduled = scheduled::check(store_state).into_iter();
    warnings.extend(scheduled.map(|finding| wording::schedule_warning(finding, keyring)));

    warnings.dedup();
    limit_each_kind(warnings)
}

/// Returns whether a promotion list is written to a key at which it has no effect. Such a list names the settings that
/// are never copied from another environment. It counts at `/shop/prod/`, but not at `/shop/prod`.
fn is_misplaced_promotion_list(change: &Change<'_>) -> bool {
    let Some(value) = &change.write.value else {
        return false;
    };
    is_open_ended(&change.name) && promotion_names(value).is_some()
}

/// Returns the keys that expire with a lease now, and that the writes make permanent.
fn keys_losing_lease<'a>(writes: &'a [PlannedWrite], store_state: &StoreBeforeWrite) -> Vec<&'a Bytes> {
    let is_leased =
        |write: &&PlannedWrite| store_state.stored.get(&write.key).is_some_and(|kv| kv.lease != 0);
    let permanent = writes
        .iter()
        .filter(|write| write.value.is_some() && !write.expires);
    permanent.filter(is_leased).map(|write| &write.key).collect()
}

/// Drops the warnings beyond [`MAX_WARNINGS_PER_KIND`]. The last one that stays of a kind says how many are gone.
fn limit_each_kind(mut warnings: Vec<Warning>) -> Vec<Warning> {
    let mut counts = BTreeMap::new();
    warnings.retain(|warning| {
        let count = counts.entry(warning.kind).or_insert(0);
        *count += 1;
        *count <= MAX_WARNINGS_PER_KIND
    });

    for (kind, count) in counts {
        if count > MAX_WARNINGS_PER_KIND
            && let Some(last) = warnings.iter_mut().rfind(|warning| warning.kind == kind)
        {
            last.cause += &format!(" (and {} more like this)", count - MAX_WARNINGS_PER_KIND);
        }
    }
    warnings
}
