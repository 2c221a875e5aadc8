//! Redacts the plaintext versions of a variable that has become a secret. Whoever may read the variable's key could
//! otherwise find the secret in its history.
//!
//! A secret can arrive by any kind of write, also from the leader's schedule or through a member of an older version. So
//! each member follows the store, and proposes the redaction with its own rights. If several do, the first one wins. A
//! call that has written a secret [waits](Context::wait_for_redaction) for its member.
//!
//! Nothing else is lost:
//!
//! - A change set gets its values encrypted instead of removed, so it can still be published, ended and reverted.
//! - The record of the last import is encrypted already, and stays, so the next import finds no conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::redaction::{RedactionNote, is_plaintext};
use cfgstore_client::seal::is_managed;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_common::redacted::placeholder;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, CheckLimits, Command, CommandError, KeyRange, Record, Redaction, State};
use prost::Message;
use tokio::time::sleep;
use tonic::Status;

use super::{RedactionPlan, StoredEntries, find_change_set_entries};
use crate::context::variables::VariableWriter;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::applied_files;
use crate::features::change_sets::records;

/// Unless a call waits, a member looks for new secrets this long after a write. That keeps a busy store from causing
/// constant work, and leaves the redaction to the member that has received the write.
const DELAY: Duration = Duration::from_secs(1);
/// The comment in the history of [`REDACTION_KEY`].
const COMMENT: &str = "these variables have become secrets";

/// The secrets whose plaintext is to go.
#[derive(Clone, Copy)]
struct Selection {
    /// Those that were written after this revision. Stored data opens whole, so an upgrade alone redacts nothing.
    after_revision: i64,
}

impl Selection {
    /// Returns the keys of the selected secrets of one environment.
    fn secrets(self, writer: &VariableWriter<'_>) -> BTreeSet<Bytes> {
        let is_selected = |secret: &&Record| secret.mod_revision() > self.after_revision;
        let variables = writer.state.variables(writer.environment).into_iter();
        let secrets = variables.filter(|record| is_managed(record.value()));
        secrets.filter(is_selected).map(Record::key_bytes).collect()
    }
}

/// Follows the store until the member stops.
pub(super) async fn keep_redacting(ctx: Arc<Context>) {
    let pending = &ctx.secrets.pending_redactions;
    let mut applied = ctx.member.applied();
    // The log that a member replays at its start has no new secrets.
    tokio::select! {
        () = ctx.member.ready() => {}
        () = pending.awaited.notified() => {}
    }
    let mut selection = Selection {
        after_revision: ctx.member.state().revision(),
    };
    let mut last_failure = String::new();

    loop {
        applied.mark_unchanged();
        selection.after_revision = selection.after_revision.min(pending.take_earliest_awaited() - 1);
        let revision = ctx.member.state().revision();
        match redact_selection(&ctx, selection).await {
            Ok(()) => {
                selection.after_revision = revision;
                last_failure.clear();
            }
            Err(error) => {
                // A failure that lasts is logged only once.
                if error.message() != last_failure {
                    last_failure = error.message().to_owned();
                    tracing::warn!(
                        reason = last_failure,
                        "the history still has the plaintext of a new secret; retrying"
                    );
                }
                applied.mark_changed();
            }
        }
        pending.attempted.send_replace(revision);

        let written = async {
            let is_running = applied.changed().await.is_ok();
            sleep(DELAY).await;
            is_running
        };
        tokio::select! {
            () = pending.awaited.notified() => {}
            is_running = written => if !is_running { return },
        }
    }
}

/// Redacts each environment on its own, so that a failure does not affect the others.
async fn redact_selection(ctx: &Arc<Context>, selection: Selection) -> Result<(), Status> {
    if ctx.member.state().environments().next().is_none() {
        return Ok(());
    }
    let worker_ctx = ctx.clone();
    let find_environments = move || {
        let state = worker_ctx.member.state();
        let caller = Caller::internal();
        let mut environments = Vec::from_iter(state.environments().cloned());
        environments.retain(|name| {
            !selection
                .secrets(&worker_ctx.variable_writer(&state, &caller, name))
                .is_empty()
        });
        environments
    };

    let mut result = Ok(());
    for environment in ctx.short_work.run_when_free(find_environments).await? {
        let redacted = redact_environment(ctx, &environment, selection).await;
        result = result.and(redacted);
    }
    result
}

/// Plans and proposes the redaction until no other write comes between the two.
async fn redact_environment(
    ctx: &Arc<Context>,
    environment: &Name,
    selection: Selection,
) -> Result<(), Status> {
    let caller = Caller {
        comment: Some(COMMENT.to_owned()),
        ..Caller::internal()
    };
    'attempts: for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        let worker_ctx = ctx.clone();
        let environment = environment.clone();
        let planning = move || {
            let state = worker_ctx.member.state();
            let caller = Caller::internal();
            let writer = worker_ctx.variable_writer(&state, &caller, &environment);
            plan_commands(&worker_ctx, &writer, &selection.secrets(&writer))
        };
        for redaction in ctx.short_work.run_when_free(planning).await?? {
            let command = Command::Redact(redaction);
            match ctx.try_propose(CheckLimits::NONE, &caller, &command).await? {
                Ok(_) => {}
                Err(CommandError::ValuesChanged) => continue 'attempts,
                Err(error) => return Err(errors::of_command(error)),
            }
        }
        return Ok(());
    }
    Err(errors::contention("other writes came first in each attempt"))
}

/// Returns the values of a key in the change log and in the watch history, including the present one.
fn versions<'a>(state: &'a State, key: &[u8]) -> Vec<&'a [u8]> {
    let logged = successors(state.last_change(key), |change| state.change_before(change));
    let records = logged
        .map(|change| &change.record)
        .chain(state.retained_puts(KeyRange::Single(key)));
    Vec::from_iter(records.filter(|record| !record.is_tombstone()).map(Record::value))
}

/// Returns the commands that remove the plaintext of `secrets`. There are none if no plaintext is left.
fn plan_commands(
    ctx: &Context,
    writer: &VariableWriter<'_>,
    secrets: &BTreeSet<Bytes>,
) -> Result<Vec<Redaction>, Status> {
    let state = writer.state;
    let mut keys = secrets.clone();
    keys.retain(|key| versions(state, key).into_iter().any(is_plaintext));

    let mut plan = RedactionPlan::new(ctx.config.max_request_bytes);
    let mut sealer = Sealer {
        writer,
        secrets,
        sealed: BTreeMap::new(),
    };
    for StoredEntries { record, .. } in find_change_set_entries(state, |key| secrets.contains(key)) {
        let Some(entries) = sealer.seal_entries(record)? else {
            continue;
        };
        if state.get(record.key()) == Some(record) {
            plan.rewrite(record, entries);
        }
        plan.last.keys.push(record.key_bytes());
    }
    keys.extend(sealer.sealed.into_keys().map(|(key, _)| key));
    if keys.is_empty() {
        return Ok(Vec::new());
    }

    // The plan is void if another member has been faster, or if one of the variables has changed again.
    for key in keys.iter().cloned().chain([Bytes::from_static(REDACTION_KEY)]) {
        let revision = state.get(&key).map_or(0, Record::mod_revision);
        plan.last
            .txn
            .compare
            .push(records::require_revision(key, revision));
    }
    let names = keys.iter().map(|key| String::from_utf8_lossy(key).into_owned());
    let note = RedactionNote::automatic(names.collect());
    Ok(plan.finish(state, keys, &note))
}

/// Encrypts the plaintext that change sets have of some secrets.
struct Sealer<'a> {
    writer: &'a VariableWriter<'a>,
    secrets: &'a BTreeSet<Bytes>,
    /// The result for each key and plaintext. Equal values must stay equal, because one change set can build on another.
    sealed: BTreeMap<(Bytes, Bytes), Bytes>,
}

impl Sealer<'_> {
    /// Returns the entries of a change set with encrypted values, or `None` if they have no such plaintext.
    fn seal_entries(&mut self, record: &Record) -> Result<Option<Bytes>, Status> {
        let state = self.writer.state;
        let Ok(mut entries) = pb::ChangeSet::decode(record.value_bytes()) else {
            return Ok(None);
        };
        let mut changed_keys = BTreeSet::new();
        for difference in entries.differences.iter_mut().chain(&mut entries.as_proposed) {
            // A change set that starts from the present secret proposes plaintext on purpose.
            let present_revision = state.get(&difference.key).map(Record::mod_revision);
            if !self.secrets.contains(&difference.key) || present_revision == Some(difference.base_revision) {
                continue;
            }
            for value in difference.base.iter_mut().chain(&mut difference.proposed) {
                if is_plaintext(value) {
                    *value = self.seal(&difference.key, value)?;
                    changed_keys.insert(difference.key.clone());
                }
            }
        }
        if changed_keys.is_empty() {
            return Ok(None);
        }

        for file in entries
            .files
            .iter_mut()
            .filter(|file| changed_keys.contains(&file.key))
        {
            applied_files::redact_content(state, file);
        }
        Ok(Some(entries.encode_to_vec().into()))
    }

    fn seal(&mut self, key: &Bytes, plain: &Bytes) -> Result<Bytes, Status> {
        let id = (key.clone(), plain.clone());
        if let Some(sealed) = self.sealed.get(&id) {
            return Ok(sealed.clone());
        }
        let sealed = Bytes::from(match Stored::parse(plain) {
            Ok(Stored::Plain(text)) => Stored::seal(key, text, &*self.writer.encryption_keys()?)
                .map_err(|error| Status::internal(error.to_string()))?
                .encode(),
            // A value from before the key was a variable cannot be written any more.
            _ => placeholder(self.writer.state.revision()),
        });
        self.sealed.insert(id, sealed.clone());
        Ok(sealed)
    }
}
