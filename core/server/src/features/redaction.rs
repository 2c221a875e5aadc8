//! `History/Redact`: removes the old values of a key, and their copies in change sets and releases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::{is_envelope, is_managed};
use cfgstore_common::namespace::{CHANGE_PREFIX, REDACTION_KEY, is_reserved};
use cfgstore_common::quoted_key;
use cfgstore_common::redacted::placeholder;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::canary_key;
use cfgstore_store::{
    Caller, CheckLimits, Command, KeyRange, Record, Redacting, Redaction, State, prefix_range_end,
};
use prost::Message;
use tonic::{Code, Response, Status};

use super::change_sets::records;
use super::environments::import;
use crate::context::Context;
use crate::errors;
use crate::grpc::{Reply, Request};

/// How long the response waits for this member's files. It is below the clients' default timeout.
const FILES_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Redactions(Arc<Context>);

pub(super) fn start(ctx: &Arc<Context>) -> Redactions {
    Redactions(ctx.clone())
}

impl Redactions {
    pub async fn redact(&self, request: Request<pb::RedactRequest>) -> Reply<pb::RedactResponse> {
        let (ctx, caller) = (&self.0, request.caller());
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
        let (state, planner) = (ctx.read_as_root(&caller).await?, ctx.clone());
        ctx.secrets.catch_up(&state).await;
        let values = if secrets {
            Redacting::SecretsToo
        } else {
            Redacting::Plaintext
        };
        let (commands, mut response) = ctx
            .short_work
            .run(move || plan(&planner, &state, key, values))
            .await??;
        if !dry_run {
            for command in commands.into_iter().map(Command::Redact) {
                let done = ctx
                    .propose_authorized(CheckLimits::NONE, &caller, &command)
                    .await?;
                response.revision = done.header.revision;
            }
            let scrubbed = ctx.member.scrubbed(response.revision);
            response.files_replaced = tokio::time::timeout(FILES_TIMEOUT, scrubbed).await.is_ok();
        }
        Ok(Response::new(response))
    }
}

/// Change sets can exceed one log entry, so there may be several commands. A repeated call completes them.
fn plan(
    ctx: &Context,
    state: &State,
    key: Bytes,
    values: Redacting,
) -> Result<(Vec<Redaction>, pb::RedactResponse), Status> {
    if key.is_empty() {
        return Err(errors::empty_key());
    }
    if is_reserved(&key) {
        return Err(Status::invalid_argument(
            "cfgstore: the keys below /_cfgstore/ are cfgstore's own; name the key that had the value",
        ));
    }
    let variable = Name::of_key(&key).filter(|_| values == Redacting::SecretsToo);
    let is_folder = variable.as_ref().is_some_and(|(_, name)| name.is_empty());
    let (keys, end) = match is_folder {
        true => (secrets_in(state, &key), prefix_range_end(&key)),
        false => (BTreeSet::from([key.clone()]), Bytes::new()),
    };
    let count = |values| {
        let all = state.redactable(KeyRange::new(&key, &end), values);
        all.iter().filter(|(key, _)| keys.contains(*key)).count() as u64
    };
    let (current, copies) = (state.get(&key), change_sets_with(state, |it| keys.contains(it)));
    let mut response = pb::RedactResponse {
        values: count(values),
        is_plaintext: keys
            .iter()
            .filter_map(|it| state.get(it))
            .any(|it| !is_envelope(it.value())),
        ..pb::RedactResponse::default()
    };
    response.kept_secrets = Some(count(Redacting::SecretsToo) - response.values);
    if current.is_none() && response.values == 0 && copies.is_empty() && state.last_change(&key).is_none() {
        return Err(cause!(
            "cfgstore: no key {} is known, now or in the history",
            quoted_key(&key)
        )
        .hint("name a whole key, not a field or a prefix")
        .into_status(Code::NotFound));
    }
    let needed = needed(state, &copies);
    let (mut commands, mut last, mut bytes) = (Vec::new(), Redaction::default(), 0);
    for (id, record) in copies {
        let is_live = state.get(record.key()) == Some(record);
        match is_live
            .then(|| without_values(state, record, &keys, values))
            .flatten()
        {
            Some(_) if needed.contains(&id) => response.kept_change_sets.push(id),
            Some(entries) => {
                if bytes > 0 && bytes + entries.len() > ctx.config.max_request_bytes {
                    commands.push(std::mem::take(&mut last));
                    bytes = 0;
                }
                bytes += entries.len();
                last.txn
                    .compare
                    .push(records::unchanged(record.key_bytes(), record.mod_revision()));
                last.txn
                    .success
                    .push(records::write(record.key_bytes(), Some(entries)));
                response.change_sets.push(id);
            }
            None => {}
        }
        last.keys.push(record.key_bytes());
    }
    let name = serde_json::json!(String::from_utf8_lossy(&key)).to_string();
    last.txn
        .success
        .push(records::write(REDACTION_KEY.into(), Some(name.into())));
    if let Some((environment, _)) = variable {
        forget_imported(ctx, state, &environment, &keys, is_folder, &mut last)?;
    }
    for key in keys {
        last.keys.extend([Bytes::copy_from_slice(&canary_key(&key)), key]);
    }
    commands.push(last);
    commands.iter_mut().for_each(|it| it.values = values);
    Ok((commands, response))
}

/// Returns the variables below an environment's folder that are secrets, were secrets, or were proposed as such.
fn secrets_in(state: &State, folder: &[u8]) -> BTreeSet<Bytes> {
    let end = prefix_range_end(folder);
    let logged = state
        .all_logged_changes()
        .map(|it| &it.record)
        .filter(|it| it.key().starts_with(folder));
    let stored = logged.chain(state.retained_puts(KeyRange::new(folder, &end)));
    let mut keys = BTreeSet::from_iter(stored.filter(|it| is_managed(it.value())).map(Record::key_bytes));
    let sets = change_sets_with(state, |key| key.starts_with(folder));
    for entry in sets
        .iter()
        .filter_map(|(_, it)| records::decode_entries(it))
        .flatten()
    {
        if entry.key.starts_with(folder) && entry.base.iter().chain(&entry.proposed).any(|it| is_managed(it))
        {
            keys.insert(entry.key);
        }
    }
    keys
}

/// The record of the last import has its values too, and so do the earlier versions of that record.
fn forget_imported(
    ctx: &Context,
    state: &State,
    environment: &Name,
    keys: &BTreeSet<Bytes>,
    takes_all_secrets: bool,
    command: &mut Redaction,
) -> Result<(), Status> {
    let (caller, record) = (Caller::internal(), import::record_key(environment));
    let write = import::redaction(&ctx.writer(state, &caller, environment), |name, line| {
        keys.contains(environment.key(name).as_bytes()) || takes_all_secrets && line.is_secret
    })?;
    let revision = state.get(&record).map_or(0, Record::mod_revision);
    command
        .txn
        .compare
        .push(records::unchanged(record.clone(), revision));
    command.txn.success.extend(write);
    command.keys.push(record);
    Ok(())
}

/// Returns the id and the entries of each change set with a key, including erased ones and earlier versions.
fn change_sets_with<'a>(state: &'a State, is_meant: impl Fn(&Bytes) -> bool) -> Vec<(i64, &'a Record)> {
    let all = state.retained_puts(KeyRange::new(CHANGE_PREFIX, &prefix_range_end(CHANGE_PREFIX)));
    let with_id = |record: &'a Record| {
        let id = records::id_of_entries(record.key()).filter(|_| state.is_server_key(record.key()))?;
        records::decode_entries(record)?
            .iter()
            .any(|it| is_meant(&it.key))
            .then_some((id, record))
    };
    all.into_iter().filter_map(with_id).collect()
}

/// Returns the change sets whose values a publication or an end will still use. The start of a period also merges with
/// the periods that have passed since its proposal.
fn needed(state: &State, copies: &[(i64, &Record)]) -> BTreeSet<i64> {
    let sets = || {
        copies
            .iter()
            .filter_map(|(id, entries)| Some((records::get(state, *id)?, entries)))
    };
    let waiting = sets().filter(|(set, _)| set.period.is_some() && !records::is_closed(set));
    let since = waiting
        .map(|(_, entries)| entries.create_revision())
        .min()
        .unwrap_or(i64::MAX);
    let is_merged =
        |set: &pb::ChangeSet| set.period.is_some() && set.published_revision != 0 && set.revision > since;
    sets()
        .filter(|(set, _)| !records::is_finished(set) || is_merged(set))
        .map(|(set, _)| set.id)
        .collect()
}

/// Returns the entries of a change set with placeholders, or `None` if they have no old value of the key.
fn without_values(
    state: &State,
    record: &Record,
    keys: &BTreeSet<Bytes>,
    values: Redacting,
) -> Option<Bytes> {
    let mut entries = pb::ChangeSet::decode(record.value_bytes()).ok()?;
    let mut has_changed = false;
    let all = entries.differences.iter_mut().chain(&mut entries.as_proposed);
    for it in all.filter(|it| keys.contains(&it.key)) {
        let (key, current) = (&it.key, state.get(&it.key).map(Record::value));
        for (value, revision) in [
            (&mut it.base, it.base_revision),
            (&mut it.proposed, record.mod_revision()),
        ] {
            if value
                .as_deref()
                .is_some_and(|it| Some(it) != current && state.is_redactable(key, it, values))
            {
                (*value, has_changed) = (Some(placeholder(revision).into()), true);
            }
        }
    }
    has_changed.then(|| entries.encode_to_vec().into())
}
