//! The leader's task that deletes the nodes, logins and tokens that have ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use cfgstore_join::{Kind, now};
use cfgstore_server_base::errors;
use cfgstore_store::{
    AuthCommand, AuthError, AuthTxn, Caller, CheckLimits, Command, CommandError, Outcome, Record, State, Txn,
};
use tokio::time::Instant;
use tonic::Status;

use super::nodes::{RecordRemoval, decryptable_environments};
use super::records::{self, Identity, JoinRecords, JoinStage, TokenRecord};
use super::tokens::DAY_SECS;
use super::{Join, absent};
use crate::features::change_sets::records::{put_or_delete, require_revision};
use crate::features::secrets::rotation::{CausedBy, rotate_keys};
use crate::tasks::{LeaderTask, LeaderTime, Term};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(10);

/// Cleans up periodically, and at once when the number of members has changed.
pub(super) struct CleanUp {
    join: Arc<Join>,
    cleaned_at: Instant,
    members_at_clean_up: usize,
    last_failure: String,
}

impl CleanUp {
    pub fn new(join: Arc<Join>) -> CleanUp {
        CleanUp {
            join,
            cleaned_at: Instant::now(),
            members_at_clean_up: 0,
            last_failure: String::new(),
        }
    }
}

impl LeaderTask for CleanUp {
    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    async fn run_round(&mut self, term: &Term) {
        // The founder of a restored cluster still needs the records and users of the lost members.
        if self.join.is_founding.load(SeqCst) {
            return;
        }
        let members = self.join.ctx.member.members().len();
        if self.cleaned_at.elapsed() <= CLEAN_UP_INTERVAL && members == self.members_at_clean_up {
            return;
        }
        self.cleaned_at = Instant::now();
        self.members_at_clean_up = members;

        let result = self.join.clean_up_records(term.time()).await;
        super::warn_of_new_failure(result, &mut self.last_failure);
    }
}

impl Join {
    async fn clean_up_records(&self, time: LeaderTime) -> Result<(), Status> {
        let (records, state) = self.load_records().await?;
        let to_forget = self.hosts_to_forget(&records, &state, time);
        for (key, identity) in records.nodes() {
            let has_left = self.has_left(identity);
            if !has_left && !to_forget.contains(key) {
                continue;
            }
            // Forgetting a container revokes nothing, because its token decides whether it may have the keys. And a
            // rotation for each finished job would soon reach the limit on keys.
            let removal = if has_left {
                RecordRemoval::MarkAsRemoved
            } else {
                RecordRemoval::Delete
            };
            if self
                .forget_node(&deletion_of_node(&state, key, identity, removal))
                .await?
            {
                tracing::info!(name = identity.name, "forgetting a host that is gone");
            }
        }

        // If the term ends during a rotation, the deletion of the mark fails too, and the next leader repeats both.
        let (records, _) = self.load_records().await?;
        for (key, identity) in &records.identities {
            if identity.awaits_rotation() {
                let environments = decryptable_environments(&state, identity);
                rotate_keys(&self.ctx, environments, CausedBy::Administrator).await;
                self.delete_mark(key).await?;
            }
        }

        self.update_records(|records| {
            self.prune_unheard(records);
            records.authorities.is_rotating = !records.members_on_old_ca().is_empty();
            self.prune_logins_and_tokens(records, time);
            Ok(())
        })
        .await
    }

    /// Proposes a [`deletion_of_node`], and returns `false` if the node has changed since it was planned.
    async fn forget_node(&self, deletion: &Command) -> Result<bool, Status> {
        let caller = Caller::internal();
        match self.ctx.try_propose(CheckLimits::NONE, &caller, deletion).await? {
            Ok(done) => Ok(matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded)),
            // Somebody is removing the node at the same time.
            Err(CommandError::Auth(AuthError::UserNotFound)) => Ok(false),
            Err(error) => Err(errors::of_command(error)),
        }
    }

    /// Deletes the logins that have ended, the marks of removed hosts that can no longer return, and the expired
    /// tokens.
    fn prune_logins_and_tokens(&self, records: &mut JoinRecords, time: LeaderTime) {
        let JoinRecords {
            tokens, identities, ..
        } = records;
        let state = self.ctx.member.state();

        identities.retain(|_, identity| {
            let token = tokens.get(&identity.token);
            if identity.kind == Kind::User {
                !absent::is_overdue(identity, time)
                    && token.is_some_and(|token| token.has_valid_logins(&state))
            } else {
                // The mark of a removed host is needed only as long as the token with which it could return.
                identity.stage != JoinStage::Removed || token.is_some() || identity.awaits_rotation()
            }
        });

        // Revoking a token ends its logins, so it stays as long as they do.
        let logins = identities.values().filter(|identity| identity.kind == Kind::User);
        let tokens_with_logins: BTreeSet<_> = logins.map(|login| &login.token).collect();
        tokens.retain(|id, token| now() < retention_end(token) || tokens_with_logins.contains(id));
    }
}

/// Returns the command that removes a node's record together with its user, unless the record has changed since `state`.
///
/// A host that renews its identity changes its record. So does a member that moves or becomes a host, before it leaves
/// the membership. And if the record is gone, the user may be that of a new node with the same name.
fn deletion_of_node(state: &State, key: &str, identity: &Identity, removal: RecordRemoval) -> Command {
    let mut changes = Vec::new();
    let name = identity.user();
    if state.auth().user(&name).is_some() {
        changes.push(AuthCommand::UserDelete { name });
    }
    // A member knows the secret that signs the tokens of sign-ins, so that is replaced.
    if identity.kind == Kind::Member {
        changes.push(AuthCommand::ResetTokenSecret);
    }

    let key = records::record_key("key/", key);
    let revision = state.get(&key).map_or(0, Record::mod_revision);
    let mark = Identity {
        stage: JoinStage::Removed,
        ..identity.clone()
    };
    let remainder = match removal {
        RecordRemoval::Delete => None,
        RecordRemoval::MarkAsRemoved => serde_json::to_vec(&mark).ok().map(Into::into),
    };
    let txn = Txn {
        compare: vec![require_revision(key.clone(), revision)],
        success: vec![put_or_delete(key, remainder)],
        failure: Vec::new(),
    };
    Command::AuthTxn(AuthTxn { txn, changes })
}

/// Returns the time until which the record of a token is kept after it has expired.
fn retention_end(token: &TokenRecord) -> u64 {
    // Machines or jobs depend on a reusable token that is in use, so there must be time to notice and to extend it.
    let is_depended_on = token.max_uses.is_none() && token.uses > 0;
    let days = if is_depended_on { 14 } else { 1 };
    token.expires + days * DAY_SECS
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{DeleteRange, Put, Store, TxnOp};

    use super::*;

    #[test]
    fn a_node_is_deleted_whole_and_only_if_its_record_is_unchanged() {
        let identity = Identity {
            kind: Kind::Host,
            name: "web".into(),
            ..Identity::default()
        };
        let key = records::record_key("key/", "abc");
        let write = |operation| {
            Command::AuthTxn(AuthTxn {
                txn: Txn {
                    success: vec![operation],
                    ..Txn::default()
                },
                changes: Vec::new(),
            })
        };
        let put_record = write(TxnOp::Put(Put::new(key.clone(), "{}".into())));
        let delete_record = write(TxnOp::DeleteRange(DeleteRange::single(key.clone())));
        let add_user = Command::Auth(AuthCommand::UserAdd {
            name: identity.user(),
            password_hash: None,
        });

        // Each row has what comes between the decision and its write, and whether the record and the user remain.
        for (in_between, expected) in [
            (None, [false, false]),
            (Some(&put_record), [true, true]),
            (Some(&delete_record), [false, true]),
        ] {
            let mut store = Store::new();
            for command in [&put_record, &add_user] {
                store.apply(0, &Caller::internal(), command).unwrap();
            }
            let deletion = deletion_of_node(&store.state(), "abc", &identity, RecordRemoval::Delete);
            for command in in_between.into_iter().chain([&deletion]) {
                store.apply(0, &Caller::internal(), command).unwrap();
            }

            let state = store.state();
            let has_user = state.auth().user(&identity.user()).is_some();
            assert_eq!([state.get(&key).is_some(), has_user], expected);
        }
    }

    #[test]
    fn the_removal_of_a_member_leaves_the_rotation_in_the_store() {
        let member = Identity {
            kind: Kind::Member,
            ..Identity::default()
        };
        let mut store = Store::new();
        let removal = deletion_of_node(&store.state(), "abc", &member, RecordRemoval::MarkAsRemoved);
        store.apply(0, &Caller::internal(), &removal).unwrap();

        let records = JoinRecords::of(&store.state());
        assert!(records.identities["abc"].awaits_rotation() && !member.awaits_rotation());
        assert_eq!(records.nodes().count(), 0);
        assert!(records::find_valid_identity(&store.state(), "abc").is_err());
    }
}
