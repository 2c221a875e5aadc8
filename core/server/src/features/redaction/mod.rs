//! `History/Redact`, with which root removes the old values of a key, for example after a password was stored in plain
//! text.
//!
//! The store replaces the old values in the key's own history with placeholders. This module finds the copies
//! elsewhere, of which there are four kinds:
//!
//! - A *change set*, a proposal to change keys, stores their old and new values in its *entries*.
//! - A gradual release, which tries new values on a part of the requests, stores each as a *candidate*.
//! - An *environment*, a folder of variables, has a record of its last import from a file.
//! - A key that `cfgctl apply` has written has a record of its file.
//!
//! The present value stays. So do the values that a change set still needs for its publication, or for restoring them
//! later. Encrypted values (secrets) are only removed on request.
//!
//! [`automatic`] redacts a variable that has become a secret, without a call.

mod automatic;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_client::seal::{is_envelope, is_managed};
use cfgstore_common::namespace::{CHANGE_PREFIX, REDACTION_KEY, is_reserved};
use cfgstore_common::quoted_key;
use cfgstore_common::redacted::placeholder;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::canary_key;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Caller, CheckLimits, Command, KeyRange, Record, Redaction, RedactionScope, State, prefix_range_end,
};
use prost::Message;
use tonic::{Code, Response, Status};

use super::applied_files;
use super::change_sets::records;
use super::environments::import;
use crate::context::Context;
use crate::tasks::Tasks;

/// How long the response waits until this member has replaced its files that contain the old values. It is below the
/// clients' default timeout.
const FILE_REWRITE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Redactions {
    ctx: Arc<Context>,
}

/// One stored version of a change set's old and new values.
struct StoredEntries<'a> {
    id: i64,
    record: &'a Record,
}

/// The commands of one redaction. The change sets can exceed one log entry, so there may be several.
struct RedactionPlan {
    full: Vec<Redaction>,
    /// The command that is being filled.
    last: Redaction,
    last_bytes: usize,
    max_bytes: usize,
}

impl RedactionPlan {
    fn new(max_bytes: usize) -> RedactionPlan {
        RedactionPlan {
            full: Vec::new(),
            last: Redaction::default(),
            last_bytes: 0,
            max_bytes,
        }
    }

    /// Replaces the present version of a change set's entries. The store itself redacts the earlier versions of every
    /// key in a command's `keys`.
    fn rewrite(&mut self, record: &Record, entries: Bytes) {
        if self.last_bytes > 0 && self.last_bytes + entries.len() > self.max_bytes {
            self.full.push(std::mem::take(&mut self.last));
            self.last_bytes = 0;
        }
        self.last_bytes += entries.len();
        let txn = &mut self.last.txn;
        txn.compare.push(records::require_revision(
            record.key_bytes(),
            record.mod_revision(),
        ));
        txn.success
            .push(records::put_or_delete(record.key_bytes(), Some(entries)));
    }

    /// Returns the commands. The last one also stores `note`, and covers the keys themselves, their candidates and the
    /// records of their files.
    fn finish(mut self, state: &State, keys: BTreeSet<Bytes>, note: &RedactionNote) -> Vec<Redaction> {
        let put_note = records::put_or_delete(REDACTION_KEY.into(), Some(note.encode().into()));
        self.last.txn.success.push(put_note);
        for key in keys {
            applied_files::redact(state, &key, &mut self.last);
            self.last
                .keys
                .extend([Bytes::copy_from_slice(&canary_key(&key)), key]);
        }
        self.full.push(self.last);
        self.full
    }
}

pub(super) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) -> Redactions {
    tasks.spawn(automatic::keep_redacting(ctx.clone()));
    Redactions { ctx: ctx.clone() }
}

impl Redactions {
    /// Removes the old values of a key. A dry run only reports what it would remove.
    pub async fn redact(&self, request: Request<pb::RedactRequest>) -> Reply<pb::RedactResponse> {
        let ctx = &self.ctx;
        let caller = request.caller();
        let pb::RedactRequest {
            key,
            dry_run,
            secrets,
        } = request.get_ref().clone();
        request.describe(|_| {
            format!(
                "key {}{}{}",
                quoted_key(&key),
                if secrets { ", with secrets" } else { "" },
                if dry_run { ", dry run" } else { "" }
            )
        });

        let state = ctx.read_as_root(&caller).await?;
        ctx.secrets.wait_for_new_master_key(&state).await;
        let values = if secrets {
            RedactionScope::SecretsToo
        } else {
            RedactionScope::Plaintext
        };
        let worker_ctx = ctx.clone();
        let planning = move || plan_redaction(&worker_ctx, &state, key, values);
        let (commands, mut response) = ctx.short_work.run(planning).await??;

        if !dry_run {
            for command in commands.into_iter().map(Command::Redact) {
                let done = ctx
                    .propose_authorized(CheckLimits::NONE, &caller, &command)
                    .await?;
                response.revision = done.header.revision;
            }
            // The old values stay in this member's log and snapshot files until it has rewritten those. A timeout is no
            // error, and only shows in the response.
            let scrubbed = ctx.member.scrubbed(response.revision);
            response.files_replaced = tokio::time::timeout(FILE_REWRITE_TIMEOUT, scrubbed).await.is_ok();
        }
        Ok(Response::new(response))
    }
}

/// Returns the commands of a redaction, and the response that describes it. If only some of them apply, a repeated
/// call completes the work.
fn plan_redaction(
    ctx: &Context,
    state: &State,
    key: Bytes,
    values: RedactionScope,
) -> Result<(Vec<Redaction>, pb::RedactResponse), Status> {
    if key.is_empty() {
        return Err(errors::empty_key());
    }
    if is_reserved(&key) {
        return Err(cause!("cfgstore: the keys below /_cfgstore/ are cfgstore's own")
            .hint("name the key that had the value")
            .into_status(Code::InvalidArgument));
    }

    // Find the keys to redact. Usually that is just `key`, which an empty `range_end` selects. If secrets are included,
    // `key` may also be an environment's folder, which parses as a variable with an empty name, and stands for all its
    // secrets.
    let variable = if values == RedactionScope::SecretsToo {
        Name::of_key(&key)
    } else {
        None
    };
    let is_folder = variable.as_ref().is_some_and(|(_, name)| name.is_empty());
    let (keys, range_end) = if is_folder {
        (find_secret_keys(state, &key), prefix_range_end(&key))
    } else {
        (BTreeSet::from([key.clone()]), Bytes::new())
    };

    // Count what there is to remove.
    let count = |values| {
        let all = state.redactable(KeyRange::new(&key, &range_end), values);
        all.iter().filter(|(key, _)| keys.contains(*key)).count() as u64
    };
    let copies = find_change_set_entries(state, |key| keys.contains(key));
    let mut current_records = keys.iter().filter_map(|key| state.get(key));
    let mut response = pb::RedactResponse {
        values: count(values),
        is_plaintext: current_records.any(|record| !is_envelope(record.value())),
        ..pb::RedactResponse::default()
    };
    response.kept_secrets = Some(count(RedactionScope::SecretsToo) - response.values);
    let is_known = state.get(&key).is_some()
        || response.values > 0
        || !copies.is_empty()
        || state.last_change(&key).is_some();
    if !is_known {
        return Err(cause!(
            "cfgstore: no key {} is known, now or in the history",
            quoted_key(&key)
        )
        .hint("name a whole key, not a field or a prefix")
        .into_status(Code::NotFound));
    }

    // Rewrite the change sets.
    let mut plan = RedactionPlan::new(ctx.config.max_request_bytes);
    let still_needed = find_needed_change_sets(state, &copies);
    for StoredEntries { id, record } in copies {
        let is_live = state.get(record.key()) == Some(record);
        if is_live && let Some(entries) = redact_entries(state, record, &keys, values) {
            if still_needed.contains(&id) {
                response.kept_change_sets.push(id);
            } else {
                plan.rewrite(record, entries);
                response.change_sets.push(id);
            }
        }
        plan.last.keys.push(record.key_bytes());
    }

    if let Some((environment, _)) = variable {
        redact_import_record(ctx, state, &environment, &keys, is_folder, &mut plan.last)?;
    }
    let note = RedactionNote::Requested(String::from_utf8_lossy(&key).into_owned());
    let mut commands = plan.finish(state, keys, &note);
    for command in &mut commands {
        command.values = values;
    }
    Ok((commands, response))
}

/// Returns the variables below an environment's folder that are secrets, were secrets, or were proposed as such.
fn find_secret_keys(state: &State, folder: &[u8]) -> BTreeSet<Bytes> {
    let end = prefix_range_end(folder);
    let logged = state
        .all_logged_changes()
        .map(|change| &change.record)
        .filter(|record| record.key().starts_with(folder));
    let stored = logged.chain(state.retained_puts(KeyRange::new(folder, &end)));
    let mut keys: BTreeSet<_> = stored
        .filter(|record| is_managed(record.value()))
        .map(Record::key_bytes)
        .collect();

    for copy in find_change_set_entries(state, |key| key.starts_with(folder)) {
        for difference in records::decode_entries(copy.record).unwrap_or_default() {
            let mut values = difference.base.iter().chain(&difference.proposed);
            if difference.key.starts_with(folder) && values.any(|value| is_managed(value)) {
                keys.insert(difference.key);
            }
        }
    }
    keys
}

/// Makes `command` also remove the values of `keys` from the record of an environment's last import, and from its
/// earlier versions. With `includes_all_secrets`, it removes the record's other secrets too.
fn redact_import_record(
    ctx: &Context,
    state: &State,
    environment: &Name,
    keys: &BTreeSet<Bytes>,
    includes_all_secrets: bool,
    command: &mut Redaction,
) -> Result<(), Status> {
    let caller = Caller::internal();
    let record = import::record_key(environment);
    let write =
        import::redact_import_record(&ctx.variable_writer(state, &caller, environment), |name, line| {
            keys.contains(environment.key(name).as_bytes()) || (includes_all_secrets && line.is_secret)
        })?;
    let revision = state.get(&record).map_or(0, Record::mod_revision);
    command
        .txn
        .compare
        .push(records::require_revision(record.clone(), revision));
    command.txn.success.extend(write);
    command.keys.push(record);
    Ok(())
}

/// Returns the entries of each change set that has a key for which `is_wanted` holds, including erased and earlier
/// versions.
fn find_change_set_entries(state: &State, is_wanted: impl Fn(&Bytes) -> bool) -> Vec<StoredEntries<'_>> {
    let mut copies = Vec::new();
    for record in state.retained_puts(KeyRange::new(CHANGE_PREFIX, &prefix_range_end(CHANGE_PREFIX))) {
        if let Some(id) = records::id_of_entries(record.key())
            && let Some(differences) = records::decode_entries(record)
            && differences.iter().any(|difference| is_wanted(&difference.key))
        {
            copies.push(StoredEntries { id, record });
        }
    }
    copies
}

/// Returns the ids of the change sets whose values a publication or an end will still use. A change set's *end* is the
/// time at which the leader restores its earlier values.
fn find_needed_change_sets(state: &State, copies: &[StoredEntries<'_>]) -> BTreeSet<i64> {
    let sets = || {
        copies
            .iter()
            .filter_map(|copy| Some((records::get(state, copy.id)?, copy.record)))
    };

    // When a change set with a period (a scheduled start) starts, it is merged with the other such change sets that
    // were published or ended after its proposal. So their values are needed too, although they are finished. If none
    // is waiting, `i64::MAX` matches no change set.
    let waiting = sets().filter(|(set, _)| records::merges(set) && !records::is_closed(set));
    let oldest_proposal = waiting
        .map(|(_, entries)| entries.create_revision())
        .min()
        .unwrap_or(i64::MAX);
    let will_be_merged = |set: &pb::ChangeSet| {
        set.period.is_some() && set.published_revision != 0 && set.revision > oldest_proposal
    };

    sets()
        .filter(|(set, _)| !records::is_finished(set) || will_be_merged(set))
        .map(|(set, _)| set.id)
        .collect()
}

/// Returns the entries of a change set with placeholders for the old values of `keys`, or `None` if they have none.
fn redact_entries(
    state: &State,
    record: &Record,
    keys: &BTreeSet<Bytes>,
    values: RedactionScope,
) -> Option<Bytes> {
    let mut entries = pb::ChangeSet::decode(record.value_bytes()).ok()?;
    let mut has_changed = false;
    let all = entries.differences.iter_mut().chain(&mut entries.as_proposed);
    for difference in all.filter(|difference| keys.contains(&difference.key)) {
        let key = &difference.key;
        let current = state.get(key).map(Record::value);
        let is_to_remove = |value: &[u8]| Some(value) != current && state.is_redactable(key, value, values);
        for (value, revision) in [
            (&mut difference.base, difference.base_revision),
            (&mut difference.proposed, record.mod_revision()),
        ] {
            if value.as_deref().is_some_and(is_to_remove) {
                *value = Some(placeholder(revision).into());
                has_changed = true;
            }
        }
    }

    for file in entries.files.iter_mut().filter(|file| keys.contains(&file.key)) {
        has_changed |= applied_files::redact_content(state, file);
    }

    if !has_changed {
        return None;
    }
    Some(entries.encode_to_vec().into())
}
