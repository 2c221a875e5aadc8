//! Join tokens, identities and the CA, in a cluster from `cfgctl cluster create`.
//!
//! The [`records`] say which keys belong to whom, and the client port accepts no other certificate. [`tokens`] and
//! [`enrollment`] add to them, [`rejoin`] changes them, and [`nodes`] removes from them. [`authority`]
//! keeps this member's files current.

mod absent;
mod authority;
mod enrollment;
mod nodes;
pub(crate) mod records;
mod rejoin;
mod split;
mod tokens;
pub(crate) mod unheard;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use cfgstore_client::{Error, ErrorKind};
use cfgstore_common::IgnorePoison;
use cfgstore_join::{Folder, Keychain, Node};
use cfgstore_store::{AuthCommand, Caller, Command};
use tonic::{Code, Status};

use super::hosts::Hosts;
use crate::auth::LoginLimits;
use crate::context::Context;
use crate::host::mirror::Mirror;
use crate::tasks::Tasks;

const JOINS_PER_ADDRESS: usize = 8;

pub(crate) struct Join {
    ctx: Arc<Context>,
    folder: Folder,
    mirror: Mirror,
    hosts: Arc<Hosts>,
    /// A copy of the file, which is written first.
    keychain: Mutex<Option<Arc<Keychain>>>,
    changing_keychain: tokio::sync::Mutex<()>,
    /// Updates of the records conflict with each other, so those of one member take turns.
    updating: tokio::sync::Mutex<()>,
    queued: Mutex<Vec<records::Queued>>,
    batching: tokio::sync::Mutex<()>,
    attempts: LoginLimits,
    /// Set from the start of a rotation until this member has ended the sign-ins from before its end.
    doubts_sign_ins: AtomicBool,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror, hosts: &Arc<Hosts>, tasks: &mut Tasks) -> Arc<Join> {
    let join = Arc::new(Join {
        ctx: ctx.clone(),
        folder: Folder::of_host(&ctx.config.data_dir),
        mirror: mirror.clone(),
        hosts: hosts.clone(),
        keychain: Mutex::default(),
        changing_keychain: Default::default(),
        updating: Default::default(),
        queued: Mutex::default(),
        batching: Default::default(),
        attempts: LoginLimits::new(JOINS_PER_ADDRESS),
        doubts_sign_ins: Default::default(),
    });
    if let (Some(node), Some(tls)) = (&ctx.config.node, &ctx.certificates.client) {
        let ctx = Arc::downgrade(ctx);
        tls.accept_only(move |holder| ctx.upgrade().is_some_and(|ctx| kind_of(&ctx, holder).is_some()));
        tasks.spawn(join.clone().maintain(node.clone()));
        tasks.spawn(join.clone().watch_for_successor());
        tasks.spawn(join.clone().watch_former_members(node.clone()));
    }
    join
}

/// Returns `None` unless the key is registered under that name.
fn kind_of(ctx: &Context, holder: &cfgstore_tls::Holder) -> Option<cfgstore_join::Kind> {
    let identity = records::valid_identity(&ctx.member.state(), &holder.key).ok()?;
    (identity.user() == holder.name).then_some(identity.kind)
}

impl Join {
    fn node(&self) -> Result<&Node, Status> {
        self.ctx.config.node.as_ref().ok_or_else(|| {
            let advice = "`cfgctl cluster create` turns a single host into a cluster that has them";
            let advice = self.ctx.unless_data_is_lost(advice);
            Status::failed_precondition(format!("this store has no join tokens; {advice}"))
        })
    }

    fn keychain(&self) -> Result<Arc<Keychain>, Status> {
        self.node()?;
        match &mut *self.keychain.lock().ignore_poison() {
            Some(keychain) => Ok(keychain.clone()),
            unread => Ok(unread
                .insert(Arc::new(self.folder.keychain().map_err(status_of)?))
                .clone()),
        }
    }

    /// Succeeds also if an earlier attempt has had the effect already.
    async fn change_auth(&self, command: AuthCommand) -> Result<(), Status> {
        let is_refused = || self.ctx.member.state().auth().after(&command).is_err();
        match self
            .ctx
            .propose(Caller::internal(), Command::Auth(command.clone()))
            .await
        {
            Err(error) if error.code() == Code::FailedPrecondition && is_refused() => Ok(()),
            result => result.map(drop),
        }
    }
}

/// Converts an error of joining, so that the caller sees the same kind.
pub fn status_of(error: Error) -> Status {
    let code = match error.kind {
        ErrorKind::InvalidArgument => Code::InvalidArgument,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::Conflict => Code::AlreadyExists,
        ErrorKind::Denied | ErrorKind::Unauthenticated | ErrorKind::Tls => Code::PermissionDenied,
        ErrorKind::Unavailable | ErrorKind::Timeout => Code::Unavailable,
        ErrorKind::Exhausted => Code::ResourceExhausted,
        _ => Code::Internal,
    };
    error.exact().into_status(code)
}
