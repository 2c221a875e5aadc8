//! Lets members, application hosts and people join a cluster that `cfgctl cluster create` has made, and leave it.
//!
//! Such a cluster is its own certificate authority (CA). A newcomer presents a *token*, and gets a certificate for its
//! key. The [`records`] say which keys belong to whom, and the client port accepts no other certificate. [`tokens`] and
//! [`enrollment`] add to the records, [`rejoin`] changes them, and [`nodes`] and [`clean_up`] remove from them.
//! [`authority`] keeps this member's files current.
//!
//! A *member* is a server of the Raft cluster, and an *application host* runs programs that read the store. Both are
//! *nodes*.

mod absent;
mod authority;
mod clean_up;
mod enrollment;
mod nodes;
pub(crate) mod records;
mod rejoin;
mod roles;
mod split;
mod tokens;
pub(crate) mod unheard;
mod wording;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_common::IgnorePoison;
use cfgstore_host::host::mirror::Mirror;
use cfgstore_join::{IdentityFolder, Keychain, Node};
use cfgstore_store::{AuthCommand, Caller};
use tonic::{Code, Status};

use super::change_sets;
use super::hosts::Hosts;
use crate::auth::LoginLimits;
use crate::context::Context;
use crate::tasks::Tasks;

/// At most this many attempts from one network address run at the same time.
const MAX_CONCURRENT_JOINS_PER_ADDRESS: usize = 8;

/// The state that the services for enrollment, tokens and nodes share.
pub(crate) struct Join {
    ctx: Arc<Context>,
    /// The directory with this member's key, certificate and keychain.
    folder: IdentityFolder,
    /// This host's copy of the store in shared memory.
    mirror: Mirror,
    /// The last status report of each host.
    hosts: Arc<Hosts>,
    /// The *keychain*: the CAs with their private keys, read on first use. A change is written to the file before it
    /// appears here.
    keychain: Mutex<Option<Arc<Keychain>>>,
    /// Serializes the changes of `keychain` and its file.
    keychain_lock: tokio::sync::Mutex<()>,
    /// Serializes this member's updates of the records, which would conflict with each other.
    update_lock: tokio::sync::Mutex<()>,
    /// The steps of joins that wait to be committed together.
    queued_joins: Mutex<Vec<records::QueuedJoin>>,
    /// Whoever holds this lock commits the queued steps.
    batch_lock: tokio::sync::Mutex<()>,
    /// Limits the failed attempts of callers without a certificate.
    rate_limiter: LoginLimits,
    /// Whether *sign-ins*, the sessions from a password or single sign-on, may be forged. A removed member knows the
    /// secret that signs them, and a rotation of the CA is meant to shut it out. So this is set when a rotation begins,
    /// and cleared once the rotation has ended and this member has replaced that secret.
    sessions_may_be_forged: AtomicBool,
    /// Whether this member has yet to set up its new or restored cluster.
    is_founding: AtomicBool,
}

/// Creates the shared state. In a cluster with join tokens, it also restricts the client port to registered
/// certificates, and starts the background tasks.
pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror, hosts: &Arc<Hosts>, tasks: &mut Tasks) -> Arc<Join> {
    let join = Arc::new(Join {
        ctx: ctx.clone(),
        folder: IdentityFolder::of_host(&ctx.config.data_dir),
        mirror: mirror.clone(),
        hosts: hosts.clone(),
        keychain: Mutex::default(),
        keychain_lock: Default::default(),
        update_lock: Default::default(),
        queued_joins: Mutex::default(),
        batch_lock: Default::default(),
        rate_limiter: LoginLimits::new(MAX_CONCURRENT_JOINS_PER_ADDRESS),
        sessions_may_be_forged: Default::default(),
        is_founding: AtomicBool::new(ctx.config.node.as_ref().is_some_and(|node| node.is_founding)),
    });

    // `config.node` is this member's identity, which only a store that `cfgctl cluster create` has set up has.
    if let (Some(node), Some(tls)) = (&ctx.config.node, &ctx.certificates.client) {
        let ctx = Arc::downgrade(ctx);
        tls.accept_only(move |holder| {
            ctx.upgrade()
                .is_some_and(|ctx| registered_kind(&ctx, holder).is_some())
        });
        tasks.spawn(join.clone().run_maintenance(node.clone()));
        tasks.lead(&join, clean_up::CleanUp::new);
        // These two tasks notice if this cluster and one that was restored from its backup run at the same time.
        tasks.spawn(join.clone().watch_for_successor());
        tasks.spawn(join.clone().announce_to_former_members(node.clone()));
    }
    join
}

/// Logs the failure of a background task, unless its `last_failure` was the same.
fn warn_of_new_failure(result: Result<(), Status>, last_failure: &mut String) {
    let reason = match result {
        Ok(()) => String::new(),
        Err(error) => error.message().to_owned(),
    };
    if !reason.is_empty() && reason != *last_failure {
        tracing::warn!(
            reason,
            "cannot update the cluster's certificates and hosts; retrying"
        );
    }
    *last_failure = reason;
}

/// Returns whether the holder of a certificate is a member, a host or a person's login. Returns `None` unless its key
/// is registered under the certificate's name.
fn registered_kind(ctx: &Context, holder: &cfgstore_tls::PeerIdentity) -> Option<cfgstore_join::Kind> {
    let identity = records::find_valid_identity(&ctx.member.state(), &holder.key).ok()?;
    if identity.user() != holder.name {
        return None;
    }
    Some(identity.kind)
}

impl Join {
    /// Returns this member's name and address in the cluster. Fails in a store without join tokens.
    fn node(&self) -> Result<&Node, Status> {
        self.ctx.config.node.as_ref().ok_or_else(|| {
            let advice = "`cfgctl cluster create` turns a single host into a cluster that has them";
            cause!("this store has no join tokens")
                .hint(advice)
                .into_status(Code::FailedPrecondition)
        })
    }

    /// Fails in a store without join tokens.
    fn check_joining_enabled(&self) -> Result<(), Status> {
        self.node().map(drop)
    }

    /// Returns the CAs with their private keys, from the cache or else from the file.
    fn keychain(&self) -> Result<Arc<Keychain>, Status> {
        self.check_joining_enabled()?;
        let mut cached = self.keychain.lock().ignore_poison();
        if let Some(keychain) = &*cached {
            return Ok(keychain.clone());
        }

        let keychain = Arc::new(self.folder.keychain().map_err(status_from_error)?);
        *cached = Some(keychain.clone());
        Ok(keychain)
    }

    /// Changes users or roles with the server's own rights. It also succeeds if an earlier attempt has had the effect.
    async fn change_auth(&self, command: AuthCommand) -> Result<(), Status> {
        // If the present state refuses the command too, it is taken to have had its effect already. For example,
        // deleting a user a second time fails with "the user does not exist".
        let is_done_already = || self.ctx.member.state().auth().after(&command).is_err();
        match change_sets::change_auth(&self.ctx, Caller::internal(), command.clone()).await {
            Ok(_) => Ok(()),
            Err(error) if error.code() == Code::FailedPrecondition && is_done_already() => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Converts an error of joining, so that the caller sees the same kind.
pub fn status_from_error(error: Error) -> Status {
    let code = match error.kind {
        ErrorKind::InvalidArgument => Code::InvalidArgument,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::Conflict => Code::AlreadyExists,
        ErrorKind::Denied | ErrorKind::Unauthenticated | ErrorKind::Tls => Code::PermissionDenied,
        ErrorKind::Unavailable | ErrorKind::Timeout => Code::Unavailable,
        ErrorKind::Exhausted => Code::ResourceExhausted,
        _ => Code::Internal,
    };
    error.to_status(code)
}
