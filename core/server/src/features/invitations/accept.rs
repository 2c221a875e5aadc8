//! The call of the invited person, who has no login yet.

use cfgstore_client::cause;
use cfgstore_join::pb;
use cfgstore_store::{AuthCommand, AuthTxn, Caller, State};
use tonic::{Code, Response, Status};

use super::Invitations;
use super::records::{self, Record, Stage};
use crate::errors;
use crate::features::change_sets::void_approvals;
use crate::grpc::{Reply, Request};

fn usable(state: &State, cluster_id: u64, key: &[u8]) -> Result<Record, Status> {
    let ask = "ask an administrator for a new one";
    let Some(record) = records::get(state, cluster_id, key) else {
        let message = cause!("this invitation is unknown").hint(format!("copy the whole link, or {ask}"));
        return Err(errors::refusal(Code::PermissionDenied, message));
    };
    let message = match record.stage {
        Stage::Accepted => cause!("this invitation has already been used")
            .hint("log in with your password, or tell an administrator if that was not you"),
        Stage::Revoked => cause!("this invitation was revoked").hint(ask),
        Stage::Expired => cause!("this invitation has expired").hint(ask),
        Stage::Restored => cause!("this invitation was revoked when the store was restored").hint(ask),
        Stage::Open if state.auth().user(&record.user).is_some() => cause!(
            "this invitation is for the user {}, which exists by now",
            record.user
        )
        .hint(format!("log in if it is yours, or {ask}")),
        Stage::Open if record.roles.iter().any(|it| state.auth().role(it).is_none()) => {
            cause!("the role of this invitation was deleted").hint(ask)
        }
        Stage::Open => return Ok(record),
    };
    Err(errors::refusal(Code::PermissionDenied, message))
}

impl Invitations {
    pub async fn accept(&self, request: Request<pb::AcceptInvitationRequest>) -> Reply<pb::Invitation> {
        let (ctx, asked) = (&self.ctx, request.get_ref());
        let key = records::key_of(&asked.secret);
        ctx.linearizable().await?;
        // A refusal costs one lookup, and a secret cannot be guessed. So a limit on failures would only let strangers
        // lock out the people behind the same proxy.
        let record = usable(&ctx.member.state(), ctx.cluster_id(), &key)?;
        if asked.dry_run {
            return Ok(Response::new(record.into_wire()));
        }
        let password_hash = Some(
            ctx.auth
                .passwords
                .hash_chosen(&record.user, &asked.password)
                .await?,
        );
        request.describe(|_| format!("user {}, {} of {}", record.user, record.role, record.scope));
        let (add, caller) = (
            AuthCommand::UserAdd {
                name: record.user,
                password_hash,
            },
            Caller::internal(),
        );
        self.join.revoke_tokens_of_deleted_users().await?;
        void_approvals(ctx, &caller, &add).await?;
        let accept = |state: &State, command: &mut AuthTxn| {
            let mut record = usable(state, ctx.cluster_id(), &key)?;
            record.set_stage(Stage::Accepted, &mut command.txn);
            let grant = |role: &String| AuthCommand::UserGrantRole {
                name: record.user.clone(),
                role: role.clone(),
            };
            command.changes.push(add.clone());
            command.changes.extend(record.roles.iter().map(grant));
            Ok(record)
        };
        Ok(Response::new(self.update(&caller, accept).await?.into_wire()))
    }
}
