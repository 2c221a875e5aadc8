//! The `cfgstore.v1.History` service: the change log, reads of past revisions, apply, rollback and retention.

mod changes;
pub(super) mod edit;

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::paths::prefix::is_open_ended;
use cfgstore_host::grpc::unread::{MAX_RESPONSE_BYTES, bounded};
use cfgstore_host::grpc::{Reply, Request, keys_text};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::net::caller::Peer;
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Access, AuthError, Caller, Command, KeyRange, LoggedChange, MAX_CHANGE_LOG_BYTES, Retention,
    RetentionScope, SetRetention, State, prefix_range_end,
};
use tonic::{Code, Response, Status};

use crate::admission::Guard;
use crate::auth;
use crate::context::Context;
use changes::ChangeStream;
use edit::{Edit, MAX_ENTRIES};

pub(crate) struct HistoryService {
    ctx: Arc<Context>,
    mirror: Mirror,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror) -> HistoryService {
    HistoryService {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
    }
}

/// Converts a change to its protobuf form.
fn to_wire(state: &State, change: &LoggedChange, keys_only: bool) -> pb::Change {
    let record = &change.record;
    let caller = &change.commit.caller;
    let before = state.change_before(change).map(|before| &before.record);
    let previous = before.filter(|before| !before.is_tombstone() && !state.is_redacted(before));
    let kind = if record.is_tombstone() {
        pb::change::Kind::Delete
    } else {
        pb::change::Kind::Put
    };
    let value = |record: &cfgstore_store::Record| {
        if keys_only {
            Bytes::new()
        } else {
            record.value_bytes()
        }
    };
    pb::Change {
        kind: kind.into(),
        key: record.key_bytes(),
        revision: record.mod_revision(),
        time_unix_ms: change.commit.time_unix_ms,
        author: Some(author(caller)),
        comment: caller.comment.clone().unwrap_or_default(),
        value: value(record),
        version: record.version(),
        previous_revision: change.previous_revision(),
        has_previous_value: previous.is_some(),
        previous_value: previous.map(value).unwrap_or_default(),
    }
}

/// Returns the keys at a past revision. Fails if they exceed `max_bytes`.
fn keys_at(
    state: &State,
    keys: KeyRange<'_>,
    revision: i64,
    max_bytes: usize,
) -> Result<pb::AtResponse, Status> {
    let records = state.keys_at(keys, revision).map_err(errors::of_command)?;
    let bytes: usize = records
        .iter()
        .map(|record| record.key().len() + record.value().len())
        .sum();
    if bytes > max_bytes {
        return Err(cause!(
            "cfgstore: these keys take {bytes} bytes, but a response is limited to {max_bytes}"
        )
        .hint_after(": ", "ask for fewer keys at a time")
        .into_status(Code::ResourceExhausted));
    }
    let key_at = |record: &cfgstore_store::Record| pb::KeyAt {
        key: record.key_bytes(),
        value: record.value_bytes(),
        mod_revision: record.mod_revision(),
        version: record.version(),
    };
    Ok(pb::AtResponse {
        revision: state.revision(),
        keys: records.iter().map(key_at).collect(),
    })
}

pub(super) fn author(caller: &Caller) -> pb::Author {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    pb::Author {
        user: caller.author().unwrap_or_default().into_owned(),
        client: text(&caller.client),
        address: text(&caller.address),
    }
}

/// Checks the permissions for an edit of `keys`. The response shows the previous values, and a dry run only
/// reads.
fn check_edit(access: &Access<'_>, keys: KeyRange<'_>, dry_run: bool) -> Result<(), AuthError> {
    access.check_read(keys)?;
    if dry_run { Ok(()) } else { access.check_write(keys) }
}

impl HistoryService {
    /// Plans and applies an edit, retrying after conflicting writes, and returns its changes. A dry run
    /// validates against the schemas but proposes nothing. Planning runs on a worker, because it may scan
    /// many keys.
    async fn edit(
        &self,
        caller: Caller,
        peer: &Peer,
        dry_run: bool,
        plan: impl Fn(&State) -> Result<Edit, Status> + Send + Sync + 'static,
    ) -> Reply<pb::ApplyResponse> {
        const ATTEMPTS: usize = 10;
        let plan = Arc::new(plan);
        for _ in 0..ATTEMPTS {
            self.ctx.linearizable().await?;
            let state = self.ctx.member.state();
            let (planning, planned) = (plan.clone(), state.clone());
            let (ctx, planner) = (self.ctx.clone(), caller.clone());
            let checked = move || {
                let edit = planning(&planned)?;
                ctx.check_variables(
                    &planned,
                    &planner,
                    edit.writes(),
                    cfgstore_store::Intent::Ordinary,
                )
                .map(|()| edit)
            };
            let edit = self.ctx.short_work.run(checked).await??;
            if dry_run {
                self.ctx.validator.allow(&state, edit.command()).await?;
            }
            if dry_run || edit.is_empty() {
                let header = self.ctx.header(state.revision());
                let respond = move || bounded(edit.into_response(header), true);
                return self.ctx.short_work.run(respond).await?;
            }
            self.ctx.check_quota(edit.cost_bytes()).await?;
            let done = self
                .ctx
                .propose_authorized(edit::LIMITS, &caller, &edit.command())
                .await;
            let done = match done {
                // The keys or schemas changed after planning, so nothing was applied.
                Err(status) if status.code() == Code::Aborted => continue,
                done => done?,
            };
            if edit::was_applied(&done.outcome)? {
                self.ctx.wait_for_redaction(done.header.revision).await;
                // A host reads its own writes.
                if peer.is_unix {
                    self.mirror.wait_for_write(&done.header).await;
                }
                let keys = edit.len();
                // `state` may be the last owner of the replaced index nodes, so the worker frees it too.
                let respond = move || {
                    drop(state);
                    bounded(edit.into_response(done.header), false)
                };
                return self.ctx.build_write_response(keys, respond).await;
            }
        }
        Err(errors::contention(
            cause!("concurrent writes changed the keys in each of {ATTEMPTS} attempts")
                .hint("nothing was applied, try again"),
        ))
    }
}

/// The gRPC methods.
impl HistoryService {
    pub async fn changes(&self, request: Request<pb::ChangesRequest>) -> Reply<ChangeStream> {
        let call = request.call();
        let request = request.into_inner();
        if request.key.is_empty() {
            return Err(errors::empty_key());
        }
        if request.follow && (request.descending || request.limit > 0) {
            return Err(Status::invalid_argument(
                "cfgstore: follow cannot be combined with descending or limit",
            ));
        }
        self.ctx.linearizable().await?;
        let guard = Guard::for_reading(&self.ctx, call, &request.key, &request.range_end).await?;
        let response = changes::stream(self.ctx.clone(), request).await?;
        Ok(response.map(|changes| guard.stream(changes)))
    }

    pub async fn at(&self, request: Request<pb::AtRequest>) -> Reply<pb::AtResponse> {
        let caller = request.caller();
        let pb::AtRequest {
            key,
            range_end,
            revision,
        } = request.into_inner();
        if key.is_empty() {
            return Err(errors::empty_key());
        }
        let keys = KeyRange::new(&key, &range_end);
        let state = self.ctx.read(&caller, |access| access.check_read(keys)).await?;
        let read = move || {
            keys_at(
                &state,
                KeyRange::new(&key, &range_end),
                revision,
                MAX_RESPONSE_BYTES,
            )
            .and_then(|response| bounded(response, true))
        };
        self.ctx.short_work.run(read).await?
    }

    pub async fn apply(&self, request: Request<pb::ApplyRequest>) -> Reply<pb::ApplyResponse> {
        let (caller, peer) = (request.caller(), request.peer.clone());
        let request = request.into_inner();
        if request.entries.len().max(request.files.len()) > MAX_ENTRIES {
            let text = format!("cfgstore: at most {MAX_ENTRIES} entries can be applied at once");
            return Err(ErrorCode::TooManyChanges.attach(Status::invalid_argument(text)));
        }
        let response = self.edit(caller.clone(), &peer, request.dry_run, move |state| {
            let range = (!request.key.is_empty()).then(|| KeyRange::new(&request.key, &request.range_end));
            let entries = request.entries.iter().map(|entry| KeyRange::Single(&entry.key));
            let files = request.files.iter().map(|file| KeyRange::Single(&file.key));
            auth::check(state, &caller, |access| {
                entries
                    .chain(files)
                    .chain(range)
                    .try_for_each(|keys| check_edit(access, keys, request.dry_run))
            })?;
            edit::apply(state, &request)?.with_files(state, &request)
        });
        response.await
    }

    pub async fn rollback(&self, request: Request<pb::RollbackRequest>) -> Reply<pb::ApplyResponse> {
        let (caller, peer) = (request.caller(), request.peer.clone());
        let request = request.into_inner();
        if request.key.is_empty() {
            return Err(errors::empty_key());
        }
        crate::fence::check_size(&request.fence)?;
        let cluster_id = self.ctx.cluster_id();
        let response = self.edit(caller.clone(), &peer, request.dry_run, move |state| {
            crate::fence::check_held(&request.fence, state, cluster_id, &caller)?;
            for keys in edit::rollback_ranges(&request) {
                auth::check(state, &caller, |access| check_edit(access, keys, request.dry_run))?;
            }
            edit::rollback(state, &request)
        });
        response.await
    }

    pub async fn set_retention(
        &self,
        request: Request<pb::SetRetentionRequest>,
    ) -> Reply<pb::SetRetentionResponse> {
        let caller = request.caller();
        let pb::SetRetentionRequest { retention, remove } = request.get_ref().clone();
        let Some(rule) = retention else {
            return Err(Status::invalid_argument(
                "cfgstore: there is no retention rule in the request",
            ));
        };
        request.describe(|_| format!("prefix {}", keys_text(KeyRange::Single(&rule.prefix))));
        let retention = Retention {
            count: rule.count,
            max_age_secs: rule.max_age_secs,
            floor_revision: 0,
        };

        // A stored rule keeps its meaning, and is found by its text.
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let is_stored = |scope: &[u8]| state.retention().any(|(stored, _)| stored == scope);
        let subtree = RetentionScope {
            prefix: &rule.prefix,
            is_subtree: true,
        }
        .encode();
        let may_be_subtree = if remove {
            is_stored(&subtree)
        } else {
            is_open_ended(&rule.prefix)
        };
        let is_subtree = may_be_subtree && !is_stored(&rule.prefix);
        drop(state);

        let command = Command::SetRetention(SetRetention {
            prefix: if is_subtree { subtree.into() } else { rule.prefix },
            retention: (!remove).then_some(retention),
        });
        self.ctx.propose(caller, command).await?;
        Ok(Response::new(pb::SetRetentionResponse {}))
    }

    pub async fn list_retention(
        &self,
        request: Request<pb::ListRetentionRequest>,
    ) -> Reply<pb::ListRetentionResponse> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let rule = |(scope, rule): (RetentionScope<'_>, &Retention)| pb::Retention {
            prefix: Bytes::copy_from_slice(scope.prefix),
            is_subtree: scope.is_subtree,
            count: rule.count,
            max_age_secs: rule.max_age_secs,
            floor_revision: rule.floor_revision,
        };
        let usage = |(key, size_bytes): (&[u8], u64)| pb::KeyUsage {
            key: Bytes::copy_from_slice(key),
            size_bytes,
        };
        let with_usage = request.get_ref().usage;
        let list = move || {
            let caller = request.caller();
            let is_visible = auth::visible_ranges(&state, &caller)?;
            let visible = state
                .retention()
                .map(|(stored, rule)| (RetentionScope::decode(stored), rule))
                .filter(|(scope, _)| {
                    is_visible(KeyRange::new(scope.prefix, &prefix_range_end(scope.prefix)))
                });
            let largest = |access: &Access<'_>| {
                Ok(with_usage.then(|| pb::HistoryUsage {
                    history: Vec::from_iter(state.largest_in_change_log(access).into_iter().map(usage)),
                    old_revisions: Vec::from_iter(
                        state.largest_in_old_revisions(access).into_iter().map(usage),
                    ),
                    old_revisions_bytes: state.history_bytes(),
                }))
            };
            Ok(Response::new(pb::ListRetentionResponse {
                usage: auth::check(&state, &caller, largest)?,
                retention: visible.map(rule).collect(),
                changes: state.change_count() as u64,
                size_bytes: state.change_log_bytes(),
                max_size_bytes: MAX_CHANGE_LOG_BYTES,
            }))
        };
        self.ctx.short_work.run(list).await?
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Put, Store};

    use super::*;

    #[test]
    fn keys_that_do_not_fit_into_a_response_are_refused() {
        let mut store = Store::new();
        for key in ["a", "b"] {
            let put = Put {
                key: key.into(),
                value: vec![7; 99].into(),
                ..Put::default()
            };
            store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
        }
        let (state, all) = (store.state(), KeyRange::new(b"a", b"c"));
        let revision = state.revision();
        assert_eq!(keys_at(&state, all, revision, 200).unwrap().keys.len(), 2);
        let refusal = keys_at(&state, all, revision, 199).unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
    }
}
