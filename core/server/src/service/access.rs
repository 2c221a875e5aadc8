//! The `cfgstore.v1.Access` service, which reports who a caller is and which keys it may use, and changes its password.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_host::grpc::{Call, Reply, Request, Streaming};
use cfgstore_host::host::displaced::last_restore_for;
use cfgstore_host::host::role_keys::resolve_anonymous_role;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors;
use cfgstore_store::{Auth, AuthError, Caller, KeySet, State, WebRole};
use futures_util::stream::{self, StreamExt};
use tokio::sync::watch;
use tonic::{Response, Status};

use crate::admission;
use crate::auth;
use crate::context::Context;
use crate::secrets::Secrets;
use crate::secrets::grants::{Grant, is_granted, is_local};

/// Limits on the roles in a request, which stay in memory as long as the stream.
const MAX_ROLES: usize = 1_024;
const MAX_ROLES_BYTES: usize = 64 << 10;
/// How often a stream that withholds the role of a web server's user checks whether all members know it.
const WEB_ROLE_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct AccessService(pub Arc<Context>);

/// The gRPC methods.
impl AccessService {
    pub async fn identity(&self, request: Request<pb::IdentityRequest>) -> Reply<pb::IdentityResponse> {
        // A console must also open while there is no leader, to show what is wrong.
        if self.0.member.has_leader() {
            let _ = self.0.linearizable().await;
        }
        let (state, caller) = (self.0.member.state(), request.caller());
        let identify = move || {
            let auth_enabled = state.auth().is_enabled();
            auth::check(&state, &caller, |access| {
                Ok(Response::new(pb::IdentityResponse {
                    auth_enabled,
                    user: caller.user.clone().filter(|_| auth_enabled).unwrap_or_default(),
                    root: access.is_root(),
                    roles: access.roles().to_vec(),
                    readable: ranges(&access.readable()),
                    writable: ranges(&access.writable()),
                }))
            })
        };
        self.0.short_work.run(identify).await?
    }

    pub async fn change_password(
        &self,
        request: Request<pb::ChangePasswordRequest>,
    ) -> Reply<pb::ChangePasswordResponse> {
        let asked = request.get_ref();
        admission::change_password(&self.0, &request.call, &asked.old_password, &asked.new_password).await?;
        Ok(Response::new(pb::ChangePasswordResponse {}))
    }

    pub async fn watch(
        &self,
        request: Request<pb::WatchAccessRequest>,
    ) -> Reply<Streaming<pb::WatchAccessResponse>> {
        let call = request.call();
        let pb::WatchAccessRequest { mut roles, with_keys } = request.into_inner();
        if roles.len() > MAX_ROLES || roles.iter().map(String::len).sum::<usize>() > MAX_ROLES_BYTES {
            return Err(Status::invalid_argument(format!(
                "cfgstore: one stream reports at most {MAX_ROLES} roles, whose names have at most {MAX_ROLES_BYTES} bytes together"
            )));
        }
        // Repeating a large role would multiply the response.
        roles.sort_unstable();
        roles.dedup();
        self.0.linearizable().await?;
        let mut changes = self.0.member.auth_changes();
        changes.mark_changed();
        let reports = Reports {
            ctx: self.0.clone(),
            call,
            roles: roles.into(),
            changes,
            key_changes: self.0.secrets.changes.subscribe(),
            with_keys,
            audited: String::new(),
            withholds_web_role: false,
        };
        let responses = stream::try_unfold(reports, |mut reports| async move {
            let response = reports.next().await;
            reports.call.audit(&reports.ctx.audit, response.as_ref().err());
            Ok(Some((response?, reports)))
        });
        Ok(Response::new(responses.boxed()))
    }
}

struct Reports {
    ctx: Arc<Context>,
    call: Arc<Call>,
    roles: Arc<[String]>,
    changes: watch::Receiver<Arc<Auth>>,
    key_changes: watch::Receiver<()>,
    with_keys: bool,
    /// The environments whose keys the audit log has last recorded for this stream.
    audited: String,
    /// Whether the last response has left out the role of a web server's user. The agent then does not use it.
    withholds_web_role: bool,
}

impl Reports {
    async fn next(&mut self) -> Result<pb::WatchAccessResponse, Status> {
        tokio::select! {
            Ok(()) = self.changes.changed() => {}
            Ok(()) = self.key_changes.changed(), if self.with_keys => {}
            () = wait_for_web_role(&self.ctx), if self.withholds_web_role => {}
            () = self.ctx.stop.stopped() => return Err(errors::stopped()),
        }
        let mut roles = self.roles.to_vec();
        self.withholds_web_role = WebRole::find(&roles).is_some() && !self.ctx.all_know_web_role();
        if self.withholds_web_role {
            roles.retain(|role| WebRole::parse(role).is_none());
            self.ctx.web_role_wanted.notify_one();
        }
        let (state, secrets) = (
            self.ctx.member.state(),
            self.with_keys.then(|| self.ctx.secrets.clone()),
        );
        let call = self.call.clone();
        let restore = if self.with_keys {
            last_restore_for(&state, self.ctx.cluster_id(), &call.caller, &roles)
        } else {
            None
        };
        let report = move || {
            let mut response = report(state.auth(), &call.caller, &roles)?;
            let roles = Vec::from_iter(response.roles.iter().map(|it| it.role.clone()));
            response.redacted_before = state.last_redaction().unwrap_or(1);
            response.restore = restore;
            response.keys = secrets.map(|it| keys(&it, &state, &call.caller, &roles));
            Ok(response)
        };
        let response = self
            .ctx
            .short_work
            .run_when_free(report)
            .await?
            .map_err(errors::of_auth)?;
        let sent = response.keys.iter().flat_map(|it| &it.environments);
        let sent = Vec::from_iter(sent.map(|it| it.environment.as_str())).join(" ");
        if sent != self.audited && !sent.is_empty() {
            self.ctx.audit.record(
                Event::Admin,
                &self.call.caller,
                self.call.rpc.path,
                &format!("data keys of {sent}"),
                None,
            );
        }
        self.audited = sent;
        Ok(response)
    }
}

async fn wait_for_web_role(ctx: &Context) {
    while !ctx.all_know_web_role() {
        tokio::time::sleep(WEB_ROLE_POLL_INTERVAL).await;
    }
}

fn keys(secrets: &Secrets, state: &State, caller: &Caller, roles: &[String]) -> pb::HostKeys {
    let auth = state.auth();
    pb::HostKeys {
        withheld: !auth.is_enabled() && !is_local(caller),
        ..secrets.data_keys_for_host(state, roles, auth.is_enabled(), |it| {
            is_granted(Grant::Decrypt, auth, caller, it).then_some(true)
        })
    }
}

fn report(auth: &Auth, caller: &Caller, roles: &[String]) -> Result<pb::WatchAccessResponse, AuthError> {
    if auth.is_enabled() && caller.user.as_ref().is_some_and(|user| auth.user(user).is_none()) {
        return Err(AuthError::PermissionDenied);
    }
    let is_root = auth.access(caller)?.is_root();
    let is_in_scope = |role: &&String| is_root || caller.roles.as_ref().is_none_or(|own| own.contains(role));
    let of_role = |role: &String| {
        let mut narrowed = Caller {
            roles: Some(vec![role.clone()]),
            ..caller.clone()
        };
        resolve_anonymous_role(auth, &mut narrowed);
        Some(pb::RoleAccess {
            role: role.clone(),
            readable: readable(auth, &narrowed).ok()?,
        })
    };
    Ok(pb::WatchAccessResponse {
        auth_enabled: auth.is_enabled(),
        auth_revision: auth.revision(),
        has_releases: auth.has_releases(),
        keys: None,
        redacted_before: 0,
        restore: None,
        readable: readable(auth, caller)?,
        roles: roles.iter().filter(is_in_scope).filter_map(of_role).collect(),
    })
}

fn readable(auth: &Auth, caller: &Caller) -> Result<Vec<pb::ReadableRange>, AuthError> {
    Ok(ranges(&auth.access(caller)?.readable()))
}

fn ranges(keys: &KeySet) -> Vec<pb::ReadableRange> {
    let range = |(key, range_end)| pb::ReadableRange { key, range_end };
    keys.to_pairs().into_iter().map(range).collect()
}
