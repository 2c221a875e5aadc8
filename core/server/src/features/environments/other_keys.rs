//! Checks the keys that a write changes together with its variables: flags, settings, and stored forms of variables.
//!
//! The write is a transaction of the server, which may do more than a client's. So these keys get the checks of an
//! ordinary put here.

use std::collections::BTreeSet;

use cfgstore_client::cause;
use cfgstore_client::environment::Declaration;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Intent, KeyRange, Record, Write};
use tonic::{Code, Status};

use crate::context::variables::Writer;
use crate::{auth, errors};

const MAX_KEYS: usize = 2_000;
const MAX_LOGGED_KEY_BYTES: usize = 256;

/// Names the keys for the audit log. The request is not checked yet, so this bounds their number and length.
pub fn describe(writes: &[pb::KeyWrite]) -> String {
    if writes.is_empty() {
        return String::new();
    }
    let keys = Vec::from_iter(writes.iter().take(MAX_KEYS).map(|it| {
        let length = it.key.len().min(MAX_LOGGED_KEY_BYTES);
        it.key[..length].escape_ascii().to_string()
    }));
    format!(", keys ({}) {}", writes.len(), keys.join(" "))
}

pub fn check(writer: &Writer<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    if request.other_keys.len() > MAX_KEYS || request.bases.len() > MAX_KEYS {
        let message = cause!("a write has at most {MAX_KEYS} other keys, and as many bases");
        return Err(errors::refusal(Code::InvalidArgument, message));
    }
    let variables = request.variables.iter();
    let mut written = BTreeSet::from_iter(variables.map(|it| writer.environment.key(&it.name).into_bytes()));
    for write in &request.other_keys {
        let is_repeated = !written.insert(write.key.to_vec());
        check_write(writer, write, is_repeated)?;
    }
    for base in &request.bases {
        check_base(writer, base)?;
    }
    let folder = writer.environment.folder();
    let stored_forms: Vec<Write<'_>> = (request.other_keys.iter())
        .filter(|it| it.key.starts_with(folder.as_bytes()))
        .map(|it| (&it.key[..], it.value.as_deref()))
        .collect();
    writer.check_puts(&stored_forms, Intent::Ordinary)?;
    writer.check_first_values(&stored_forms)
}

fn check_write(writer: &Writer<'_>, write: &pb::KeyWrite, is_repeated: bool) -> Result<(), Status> {
    let Writer {
        state, environment, ..
    } = *writer;
    let key = KeyRange::Single(&write.key);
    let value = write.value.as_deref().unwrap_or_default();
    auth::check(state, writer.caller, |access| {
        access.check_read(key).and(access.check_write(key))
    })?;
    let is_inside = write.key.starts_with(environment.prefix().as_bytes())
        && !is_reserved(&write.key)
        && state.environment_of(key).is_none_or(|owner| owner == environment);
    let problem = if !is_inside {
        "does not belong to it"
    } else if is_repeated {
        "would change twice"
    } else if Declaration::is_entry(&write.key, value) {
        "would declare an environment"
    } else if state.get(&write.key).is_some_and(|it| it.lease() != 0) {
        "has a lease"
    } else {
        return state
            .check_not_redacted(&write.key, value)
            .map_err(errors::of_command);
    };
    let message = cause!(
        "nothing is written in {environment}, because {} {problem}",
        write.key.escape_ascii()
    );
    Err(errors::refusal(Code::InvalidArgument, message))
}

fn check_base(writer: &Writer<'_>, base: &pb::Base) -> Result<(), Status> {
    auth::check(writer.state, writer.caller, |access| {
        access.check_read(KeyRange::Single(&base.key))
    })?;
    if writer.state.get(&base.key).map_or(0, Record::mod_revision) == base.mod_revision {
        return Ok(());
    }
    let message = cause!("{} has changed meanwhile", base.key.escape_ascii())
        .hint("look at its present value, and try again");
    Err(ErrorCode::KeyChanged.attach(errors::refusal(Code::FailedPrecondition, message)))
}
