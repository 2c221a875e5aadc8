//! Checks the *other keys* of a request that writes an environment's variables.
//!
//! The other keys change in the same transaction as the variables. They are the application's feature flags and
//! settings, or variables that the client has already encoded as the store holds them (their *stored form*).
//!
//! The server proposes that transaction with its own rights, which exceed a client's. So this file gives the other keys
//! the checks that an ordinary put would get.
//!
//! The request may also have *bases*: keys that it does not write, but that must not have changed.

use std::collections::BTreeSet;

use cfgstore_client::environment::Declaration;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Intent, KeyRange, Record, Write};
use tonic::Status;

use super::wording::{OtherKeyError, WriteError};
use crate::auth;
use crate::context::variables::VariableWriter;

const MAX_KEYS: usize = 2_000;
const MAX_LOGGED_KEY_BYTES: usize = 256;

/// Names the keys for the audit log. The request is not checked yet, so this bounds their number and length.
pub fn describe(writes: &[pb::KeyWrite]) -> String {
    if writes.is_empty() {
        return String::new();
    }
    let keys = Vec::from_iter(writes.iter().take(MAX_KEYS).map(|write| {
        let length = write.key.len().min(MAX_LOGGED_KEY_BYTES);
        write.key[..length].escape_ascii().to_string()
    }));
    format!(", keys ({}) {}", writes.len(), keys.join(" "))
}

/// Checks all other keys and bases of a request.
pub fn check(writer: &VariableWriter<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    if request.other_keys.len() > MAX_KEYS || request.bases.len() > MAX_KEYS {
        return Err(WriteError::TooManyOtherKeys { limit: MAX_KEYS }.into());
    }

    let key_of = |variable: &pb::VariableWrite| writer.environment.key(&variable.name).into_bytes();
    let mut written = BTreeSet::from_iter(request.variables.iter().map(key_of));
    for write in &request.other_keys {
        let is_repeated = !written.insert(write.key.to_vec());
        check_write(writer, write, is_repeated)?;
    }
    for base in &request.bases {
        check_base(writer, base)?;
    }

    // A key in the environment's folder is a variable in its stored form, and also gets the checks of variables.
    let folder = writer.environment.folder();
    let stored_forms: Vec<Write<'_>> = (request.other_keys.iter())
        .filter(|write| write.key.starts_with(folder.as_bytes()))
        .map(|write| (&write.key[..], write.value.as_deref()))
        .collect();
    writer.check_puts(&stored_forms, Intent::Ordinary)?;
    writer.check_first_values(&stored_forms)
}

/// Checks one other key. `is_repeated` says that the request has named it before, perhaps as a variable.
fn check_write(writer: &VariableWriter<'_>, write: &pb::KeyWrite, is_repeated: bool) -> Result<(), Status> {
    let VariableWriter {
        state, environment, ..
    } = *writer;
    let key = KeyRange::Single(&write.key);
    let value = write.value.as_deref().unwrap_or_default();
    auth::check(state, writer.caller, |access| {
        access.check_read(key).and(access.check_write(key))
    })?;

    let refuse = |fault| {
        Err(WriteError::OtherKey {
            environment,
            key: &write.key,
            fault,
        }
        .into())
    };
    // The key must lie below the environment's prefix, such as `/shop/prod/`. It must be neither one of cfgstore's own
    // keys, nor a variable of another environment nested there.
    let is_inside = write.key.starts_with(environment.prefix().as_bytes())
        && !is_reserved(&write.key)
        && state.environment_of(key).is_none_or(|owner| owner == environment);
    if !is_inside {
        return refuse(OtherKeyError::OutsideEnvironment);
    }
    if is_repeated {
        return refuse(OtherKeyError::Repeated);
    }
    if Declaration::is_entry(&write.key, value) {
        return refuse(OtherKeyError::Declaration);
    }
    if state.get(&write.key).is_some_and(|record| record.lease() != 0) {
        return refuse(OtherKeyError::Leased);
    }
    // Refuse the placeholder that a redaction leaves in the history, which a rollback could otherwise write back.
    state
        .check_not_redacted(&write.key, value)
        .map_err(errors::of_command)
}

/// Fails unless the caller may read a base, and it still has the expected revision. An absent key has revision 0.
fn check_base(writer: &VariableWriter<'_>, base: &pb::Base) -> Result<(), Status> {
    auth::check(writer.state, writer.caller, |access| {
        access.check_read(KeyRange::Single(&base.key))
    })?;
    if writer.state.get(&base.key).map_or(0, Record::mod_revision) != base.mod_revision {
        return Err(WriteError::BaseChanged { key: &base.key }.into());
    }
    Ok(())
}
