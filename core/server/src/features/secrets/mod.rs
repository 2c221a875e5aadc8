//! The `cfgstore.v1.Secrets` service, with which an administrator manages the encryption of environments.
//!
//! Its calls grant the rights to secrets, list who has them, and replace keys. They also hand out and take back the
//! *recovery key*, which is a copy of the members' master keys. [`crate::secrets`] explains the kinds of keys.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. Its *data keys* encrypt its secrets,
//! and a master key encrypts those. The store has only a *check* of each master key, by which members recognise it.

mod backups;
pub(crate) mod grants;
mod keys;
mod master;
mod readers;
pub(crate) mod rotation;
mod saved_marks;
mod wording;

use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::seal::master::{CHECKS_KEY, MasterKeys, SEALING_CHECK_KEY, lines};
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_host::host::applied_rights::KeyChangeDetector;
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_server_base::errors;
use cfgstore_store::{Reveal, State};
use tokio::time::sleep;
use tonic::{Code, Response, Status};

use super::hosts::Hosts;
use super::reveals::Reveals;
use crate::context::Context;
use crate::context::variables::variable_error;
use crate::secrets::grants::is_local;
use crate::secrets::{SAVED_CHECK_KEY, current_master_key_check, key_record_value};
use crate::tasks::Tasks;
use rotation::CausedBy;
use wording::KeyError;

/// Keeps a busy store from waking [`signal_key_changes`] for every write.
const MIN_SIGNAL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct SecretsService {
    ctx: Arc<Context>,
    mirror: Mirror,
    hosts: Arc<Hosts>,
    reveals: Arc<Reveals>,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    (hosts, reveals): (&Arc<Hosts>, &Arc<Reveals>),
    tasks: &mut Tasks,
) -> SecretsService {
    tasks.spawn(signal_key_changes(ctx.clone()));
    tasks.spawn(saved_marks::keep_marking(ctx.clone()));
    if ctx.config.node.is_some() {
        tasks.spawn(keys::keep_fetching_master_keys(ctx.clone()));
    }
    SecretsService {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        hosts: hosts.clone(),
        reveals: reveals.clone(),
    }
}

/// Signals each change of the encryption keys, the grants or the list of environments, so that hosts get their keys
/// anew.
async fn signal_key_changes(ctx: Arc<Context>) {
    let mut applied = ctx.member.applied();
    let mut seen_keys = KeyChangeDetector::default();
    let mut redaction = None;
    // Run once at the start too.
    applied.mark_changed();
    while applied.changed().await.is_ok() {
        // A *redaction* erases old values from the history. Agents learn of it from the same message that carries their
        // keys, so a new redaction counts as a change too.
        let former_redaction = std::mem::replace(&mut redaction, ctx.member.state().last_redaction());
        if seen_keys.has_changed(&ctx.member.state()) || former_redaction != redaction {
            ctx.secrets.changes.send_replace(());
        }
        sleep(MIN_SIGNAL_INTERVAL).await;
    }
}

/// Parses the name of an environment that exists.
pub(super) fn parse_existing_environment(state: &State, name: &str) -> Result<Name, Status> {
    let environment = name.parse().map_err(variable_error)?;
    if state.has_environment(&environment) {
        return Ok(environment);
    }
    let message =
        cfgstore_client::environments::undeclared(&environment, state.environments().map(Name::as_str));
    Err(errors::refusal(Code::NotFound, message))
}

/// The gRPC methods.
impl SecretsService {
    /// Gives or revokes grants, if the request has any, and returns the resulting ones.
    pub async fn grant(&self, request: Request<pb::GrantSecretsRequest>) -> Reply<pb::GrantSecretsResponse> {
        let state = self.check_administrator(&request).await?;
        let params = request.get_ref();

        // Grants outlive their environment, like the permissions on its prefix. So they can be revoked after its
        // deletion.
        let environment: Name = params.environment.parse().map_err(variable_error)?;
        // After a restore, a host may hold on to an environment and a grant that the backup lacks.
        let is_held = !self.hosts.holds(&environment).is_empty();
        let may_have_grants =
            is_held || grants::list_grants(state.auth(), &environment) != pb::SecretGrants::default();
        if !(params.revoke && may_have_grants) {
            parse_existing_environment(&state, &params.environment)?;
        }

        let mut rotation = pb::KeyRotation::default();
        if let Some(wanted) = &params.grants {
            let verb = if params.revoke { "revoke" } else { "grant" };
            request.describe(|_| format!("environment {environment}, {verb} {wanted:?}"));
            let caller = request.caller();
            let mut stored = wanted.clone();
            if params.revoke && is_held {
                // The backup may lack the role of an access rule too.
                let is_lost =
                    |role: &str| state.auth().role(role).is_none() && self.hosts.has_rule_with(role);
                stored.rule_roles.retain(|role| !is_lost(role));
            }
            let changed =
                grants::change_grants(&self.ctx, &caller, &environment, &stored, params.revoke).await;
            // Even after a failure, some of the grants may be gone.
            if params.revoke {
                rotation = rotation::rotate_lost_keys(&self.ctx, state.auth(), CausedBy::Administrator).await;
            }
            changed?;
            if params.revoke {
                let hosts = wanted.agents.iter().map(|user| (user.as_str(), &environment));
                rotation::record_revocations(&self.ctx, hosts.collect()).await;
                let offers = grants::revoked_offers(&environment, wanted);
                rotation::record_role_revocations(&self.ctx, &offers).await;
                // A host has lent its keys to such a role.
                if is_held && !offers.is_empty() && rotation == pb::KeyRotation::default() {
                    let environments = [environment.clone()].into();
                    rotation = rotation::rotate_keys(&self.ctx, environments, CausedBy::Administrator).await;
                }
            }
            // A change of roles creates no revision. An empty commit adds one, so that `wait_for_mirror_header` below
            // can wait until the mirror has the new keys. Its error is ignored, because a full store must not prevent a
            // revocation. A rotation has made that revision already.
            if rotation.rotated.is_empty() {
                let _ = keys::commit_key_records(&self.ctx, &state, Vec::new()).await;
            }
            if params.revoke {
                grants::check_revoked(self.ctx.member.state().auth(), &environment, wanted)?;
            }
        }

        let linking_hosts = match &params.grants {
            Some(revoked) if params.revoke => self.hosts_that_link(&revoked.agents, &environment),
            _ => Vec::new(),
        };
        Ok(Response::new(pb::GrantSecretsResponse {
            linking_hosts,
            rotation: Some(rotation),
            header: self.wait_for_mirror_header(&request).await,
            grants: Some(grants::list_grants(self.ctx.member.state().auth(), &environment)),
        }))
    }

    /// Gives an environment a new data key.
    pub async fn rotate(&self, request: Request<pb::RotateDataKeyRequest>) -> Reply<pb::SecretsResponse> {
        let state = self.check_administrator(&request).await?;
        let environment = parse_existing_environment(&state, &request.get_ref().environment)?;
        request.describe(|_| format!("environment {environment}"));
        keys::add_data_key(&self.ctx, &environment, request.get_ref().recovery_key_lost).await?;
        self.build_response(&request, &state).await
    }

    /// Returns the store's master keys, and creates the first one if necessary.
    pub async fn get_recovery_key(
        &self,
        request: Request<pb::MasterKeysRequest>,
    ) -> Reply<pb::MasterKeysFile> {
        self.check_administrator(&request).await?;
        let recovery_key_is_lost = false;
        let state = keys::ensure_master_key(&self.ctx, recovery_key_is_lost).await?;
        let content = self.ctx.secrets.export(&state);
        self.respond_with_recovery_key(&request, content).await
    }

    /// Returns the master keys with a new one, which the administrator saves before the rotation.
    pub async fn propose_master_key(
        &self,
        request: Request<pb::MasterKeysRequest>,
    ) -> Reply<pb::MasterKeysFile> {
        self.check_administrator(&request).await?;
        let content = master::propose_master_key(&self.ctx).await?.to_text().to_string();
        self.respond_with_recovery_key(&request, content).await
    }

    /// Makes the new key in that file the current master key. A malformed file counts as empty, and is refused.
    pub async fn rotate_master_key(
        &self,
        request: Request<pb::MasterKeysFile>,
    ) -> Reply<pb::SecretsResponse> {
        let state = self.check_administrator(&request).await?;
        let saved = MasterKeys::parse(request.get_ref().content.as_bytes()).unwrap_or_default();
        master::rotate_master_key(&self.ctx, &state, saved).await?;
        self.build_response(&request, &state).await
    }

    /// Lists everybody who can read an environment's secrets.
    pub async fn readers(&self, request: Request<pb::ListReadersRequest>) -> Reply<pb::SecretReaders> {
        let state = self.check_administrator(&request).await?;
        let environment = parse_existing_environment(&state, &request.get_ref().environment)?;
        let ctx = self.ctx.clone();
        let hosts = self.hosts.clone();
        let list = move || {
            let reports = hosts.reports_with_local_readers(Instant::now());
            let is_read = true;
            bounded(
                readers::list_readers(&ctx, &state, &environment, &reports),
                is_read,
            )
        };
        self.ctx.short_work.run(list).await?
    }

    /// Takes the master keys that this member lacks from a recovery key, for example after a restore. The call also
    /// proves that the key is saved.
    pub async fn unlock(&self, request: Request<pb::MasterKeysFile>) -> Reply<pb::SecretsResponse> {
        let ctx = &self.ctx;
        let state = self.check_administrator(&request).await?;
        let given = MasterKeys::parse(request.get_ref().content.as_bytes()).unwrap_or_default();
        if given.matching(key_record_value(&state, CHECKS_KEY)).is_empty() {
            return Err(KeyError::WrongRecoveryKey.into());
        }

        let recovered = given.matching(&ctx.secrets.missing_checks(&state));
        ctx.secrets.add(recovered.clone()).await?;

        // `SAVED_CHECK_KEY` holds the check of the current master key if the administrator is known to have a complete
        // recovery key. Update it with the evidence that this file gives. Such a key also seals the backups.
        let check = current_master_key_check(&state);
        let is_given = |check: &[u8]| !given.matching(check).is_empty();
        let mut held_checks = lines(key_record_value(&state, CHECKS_KEY))
            .filter(|check| !ctx.secrets.matching_master_keys(check).is_empty());
        let has_all_held_keys = held_checks.all(is_given);
        let puts = if has_all_held_keys && is_given(check) {
            vec![
                (SAVED_CHECK_KEY, check.to_vec()),
                (SEALING_CHECK_KEY, check.to_vec()),
            ]
        } else if !has_all_held_keys && !recovered.is_empty() {
            // The file has brought back a lost key, but lacks a newer one. No file has all keys now, so clear the
            // record, which makes the status ask for a new recovery key.
            vec![(SAVED_CHECK_KEY, Vec::new())]
        } else {
            Vec::new()
        };

        // Even without puts, the commit makes the other members fetch the key.
        if !keys::commit_key_records(ctx, &state, puts).await? {
            return Err(keys::contention_error());
        }
        self.build_response(&request, &state).await
    }
}

impl SecretsService {
    /// Returns the present state if the caller may manage keys. It must be root, and local while authentication is
    /// disabled.
    async fn check_administrator<T>(&self, request: &Request<T>) -> Result<Arc<State>, Status> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        if state.auth().is_enabled() || is_local(&request.caller()) {
            return Ok(state);
        }
        Err(KeyError::RemoteCallerWithoutAuth.into())
    }

    /// Returns the hosts, given by the names of their `users`, that supply a directory of PHP scripts with the
    /// environment's variables. Revoking their grant affects those scripts.
    fn hosts_that_link(&self, users: &[String], environment: &Name) -> Vec<String> {
        users
            .iter()
            .filter_map(|user| user.strip_prefix(cfgstore_join::HOST_USER_PREFIX))
            .filter(|host| {
                self.hosts
                    .environments_linked_on(host)
                    .contains(&environment.to_string())
            })
            .map(str::to_owned)
            .collect()
    }

    /// Responds with a recovery key. That key decrypts every secret, so the call is recorded as a *reveal*, like a
    /// request to see a secret. The empty environment stands for the recovery key.
    async fn respond_with_recovery_key<T>(
        &self,
        request: &Request<T>,
        content: String,
    ) -> Reply<pb::MasterKeysFile> {
        let reveal = Reveal {
            revision: self.ctx.member.state().revision(),
            ..Reveal::default()
        };
        self.reveals.record(&request.caller(), reveal).await;
        Ok(Response::new(pb::MasterKeysFile { content }))
    }

    /// Returns the header of a response. A call over the local socket first waits until this host's mirror has the
    /// keys.
    async fn wait_for_mirror_header<T>(&self, request: &Request<T>) -> Option<ResponseHeader> {
        let header = self.ctx.current_header();
        if request.peer.is_unix {
            self.mirror.wait_for_write(&header).await;
        }
        Some(header)
    }

    /// Builds the common response. `before` is the state at the start of the call, to detect a new master key.
    async fn build_response<T>(&self, request: &Request<T>, before: &State) -> Reply<pb::SecretsResponse> {
        Ok(Response::new(pb::SecretsResponse {
            header: self.wait_for_mirror_header(request).await,
            has_new_master_key: Some(
                current_master_key_check(before) != current_master_key_check(&self.ctx.member.state()),
            ),
            locked: self.ctx.secrets.locked(&self.ctx.member.state()),
        }))
    }
}
