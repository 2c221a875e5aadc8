//! Accepts an invitation: the invited person presents the secret of the link, chooses a password, and gets a user.
//!
//! The caller has no login yet, so the secret is the only proof, and the server acts with its own rights.

use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::pb;
use cfgstore_store::{AuthCommand, AuthTxn, Caller, State};
use tonic::{Response, Status};

use super::Invitations;
use super::records::{self, InvitationRecord, InvitationStage};
use super::wording::AcceptError;
use crate::features::change_sets::void_approvals;

/// Returns the invitation under `key` if it can be accepted now, and otherwise tells the person why not.
fn find_usable(state: &State, cluster_id: u64, key: &[u8]) -> Result<InvitationRecord, Status> {
    let record = records::get(state, cluster_id, key).ok_or(AcceptError::Unknown)?;
    let error = match record.stage {
        InvitationStage::Accepted => AcceptError::AlreadyAccepted,
        InvitationStage::Revoked => AcceptError::Revoked,
        InvitationStage::Expired => AcceptError::Expired,
        // The invitation comes from a backup, and may have been used or revoked since that was made.
        InvitationStage::Restored => AcceptError::RestoredFromBackup,
        InvitationStage::Open if state.auth().user(&record.user).is_some() => {
            AcceptError::UserExists(record.user)
        }
        InvitationStage::Open if record.roles.iter().any(|role| state.auth().role(role).is_none()) => {
            AcceptError::RoleDeleted
        }
        InvitationStage::Open => return Ok(record),
    };
    Err(error.into())
}

impl Invitations {
    /// Creates the invited user. A dry run only returns the invitation, so that the console can show it.
    pub async fn accept(&self, request: Request<pb::AcceptInvitationRequest>) -> Reply<pb::Invitation> {
        let ctx = &self.ctx;
        let args = request.get_ref();
        let key = records::key_for_secret(&args.secret);
        ctx.linearizable().await?;
        // Failed attempts are not rate-limited. A refusal costs one lookup, and a secret cannot be guessed. A limit by
        // address would only let an attacker lock out the people behind the same proxy.
        let record = find_usable(&ctx.member.state(), ctx.cluster_id(), &key)?;
        if args.dry_run {
            return Ok(Response::new(record.into_wire()));
        }

        // Hashing is slow, so the invitation is checked again when it is used up below.
        let password_hash = ctx
            .auth
            .passwords
            .hash_chosen(&record.user, &args.password)
            .await?;
        request.describe(|_| format!("user {}, {} of {}", record.user, record.role, record.scope));
        let add_user = AuthCommand::UserAdd {
            name: record.user,
            password_hash: Some(password_hash),
        };

        // A deleted user with the same name may have left tokens for logins behind, and approvals of change sets
        // (proposals to change keys). Both refer to the user by name, so they are cancelled before the new user could
        // inherit them.
        let caller = Caller::internal();
        self.join.revoke_tokens_of_deleted_users().await?;
        void_approvals(ctx, &caller, &add_user).await?;

        // One command uses up the invitation, and adds the user with its roles.
        let accept = |state: &State, command: &mut AuthTxn| {
            let mut record = find_usable(state, ctx.cluster_id(), &key)?;
            record.set_stage(InvitationStage::Accepted, &mut command.txn);
            let grant = |role: &String| AuthCommand::UserGrantRole {
                name: record.user.clone(),
                role: role.clone(),
            };
            command.changes.push(add_user.clone());
            command.changes.extend(record.roles.iter().map(grant));
            Ok(record)
        };
        let accepted = self.update_records(&caller, accept).await?;
        Ok(Response::new(accepted.into_wire()))
    }
}
