//! Stops a working cluster for the restore on one of its members, and lets the others agree to follow that member.
//!
//! The member stores a *notice*, after which every member refuses writes. Each one then stores its *answer*. So once all
//! have answered, the store has every write that a client was told of. The daemon's `host/restore.rs` has the steps.
//!
//! The notice ends if its member withdraws it, or is removed from the cluster.

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_store::{
    AuthCommand, Caller, CheckLimits, Command, Compare, CompareTarget, DeleteRange, Outcome, Put, Record,
    Txn, TxnOp, prefix_range_end,
};
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::Context;

/// The beginning of the notice's key, and of those of the answers.
const PREFIX: &[u8] = b"/_cfgstore/join/restore/";
const NOTICE_KEY: &[u8] = b"/_cfgstore/join/restore/notice";
/// Followed by a member's name. The value is the id of the token with which it will join.
const ANSWER_PREFIX: &[u8] = b"/_cfgstore/join/restore/answer/";
const VERSION: u32 = 1;

/// A member's word that it is about to replace the cluster with a restored one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoreNotice {
    version: u32,
    /// The cluster that is replaced. A backup may take the notice into another one, where it does not count.
    cluster_id: u64,
    /// The id of the member that restores.
    pub member_id: u64,
    /// Its name.
    pub name: String,
    /// Its client port, as `host:port`.
    pub endpoint: String,
    /// A random number from which the members derive their tokens.
    pub nonce: u64,
}

fn answer_key(name: &str) -> Bytes {
    [ANSWER_PREFIX, name.as_bytes()].concat().into()
}

fn delete_below(prefix: &'static [u8]) -> TxnOp {
    TxnOp::DeleteRange(DeleteRange {
        range_end: prefix_range_end(prefix),
        ..DeleteRange::single(prefix.into())
    })
}

/// Returns whether a command may pass a notice. None of these changes anything that a restore would keep or report.
fn is_harmless(command: &Command) -> bool {
    let concerns_notice = |operation: &TxnOp| match operation {
        TxnOp::Put(put) => put.key.starts_with(PREFIX),
        TxnOp::DeleteRange(delete) => delete.key.starts_with(PREFIX),
        TxnOp::Range(_) | TxnOp::Txn(_) => false,
    };
    match command {
        Command::Alarm(_) | Command::LeaseRevoke(_) | Command::ReportReveals(_) => true,
        Command::Auth(AuthCommand::InitTokenSecret { .. }) => true,
        Command::ServerTxn(txn) => txn.success.iter().all(concerns_notice),
        _ => false,
    }
}

impl Context {
    /// Returns the notice that stops this cluster, if there is one. Each write asks twice, so without a notice this is
    /// only the lookup of one key.
    pub fn restore_notice(&self) -> Option<RestoreNotice> {
        self.config.node.as_ref()?;
        let notice: RestoreNotice =
            serde_json::from_slice(self.member.state().get(NOTICE_KEY)?.value()).ok()?;
        if notice.version != VERSION || notice.cluster_id != self.cluster_id() {
            return None;
        }
        let is_from_member = self
            .member
            .members()
            .iter()
            .any(|member| member.id == notice.member_id);
        is_from_member.then_some(notice)
    }

    /// Refuses a command while a restore is about to replace the cluster.
    pub(super) fn check_restore_notice(&self, command: &Command) -> Result<(), Status> {
        let Some(RestoreNotice { name, .. }) = self.restore_notice() else {
            return Ok(());
        };
        if is_harmless(command) {
            return Ok(());
        }
        let hint = format!(
            "try again in a moment. If this lasts, start {name}, or give its restore up with `cfgctl cluster remove {name}`"
        );
        let message = cause!("nothing is written, because {name} is restoring a backup").hint(hint);
        Err(message.into_status(Code::FailedPrecondition))
    }

    /// Returns whether commands that have left the store at `revision` were applied after the notice, which happens on
    /// a member that lags. The restoring member may never see them, so they must not be confirmed.
    pub(super) fn is_after_restore_notice(&self, commands: &[Command], revision: i64) -> bool {
        self.restore_notice().is_some()
            && revision >= self.notice_revision()
            && !commands.iter().all(is_harmless)
    }

    /// Stores the notice of this member, which has this name and endpoint. Returns `None` if another one is faster.
    pub async fn give_restore_notice(
        &self,
        name: &str,
        endpoint: String,
    ) -> Result<Option<RestoreNotice>, Status> {
        let revision = self.notice_revision();
        if self
            .restore_notice()
            .is_some_and(|notice| notice.member_id != self.member_id)
        {
            return Ok(None);
        }
        let notice = RestoreNotice {
            version: VERSION,
            cluster_id: self.cluster_id(),
            member_id: self.member_id,
            name: name.to_owned(),
            endpoint,
            nonce: rand::random(),
        };
        let json = serde_json::to_vec(&notice).expect("a notice has only text and numbers");
        let writes = vec![
            delete_below(ANSWER_PREFIX),
            TxnOp::Put(Put::new(NOTICE_KEY.into(), json.into())),
        ];
        Ok(self
            .write_if_notice_is_at(revision, writes)
            .await?
            .then_some(notice))
    }

    /// Deletes this member's notice, if it has given one, so that the cluster takes writes again.
    pub async fn withdraw_restore_notice(&self) -> Result<(), Status> {
        let revision = self.notice_revision();
        if self
            .restore_notice()
            .is_some_and(|notice| notice.member_id == self.member_id)
        {
            self.write_if_notice_is_at(revision, vec![delete_below(PREFIX)])
                .await?;
        }
        Ok(())
    }

    /// Stores that the member with this name has stopped its writes, and will join with this token.
    pub async fn answer_restore_notice(&self, name: &str, token_id: String) -> Result<(), Status> {
        let put = TxnOp::Put(Put::new(answer_key(name), token_id.into()));
        self.write_if_notice_is_at(self.notice_revision(), vec![put])
            .await
            .map(drop)
    }

    /// Returns whether a member has answered that it will join with this token.
    pub fn has_answered_restore_notice(&self, name: &str, token_id: &str) -> bool {
        let state = self.member.state();
        let answer = state.get(&answer_key(name));
        answer.is_some_and(|answer| answer.value() == token_id.as_bytes())
    }

    fn notice_revision(&self) -> i64 {
        self.member
            .state()
            .get(NOTICE_KEY)
            .map_or(0, Record::mod_revision)
    }

    async fn write_if_notice_is_at(&self, revision: i64, success: Vec<TxnOp>) -> Result<bool, Status> {
        let command = Command::ServerTxn(Txn {
            compare: vec![Compare::equal(NOTICE_KEY.into(), CompareTarget::Mod(revision))],
            success,
            failure: Vec::new(),
        });
        let done = self
            .propose_authorized(CheckLimits::NONE, &Caller::internal(), &command)
            .await?;
        Ok(matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_opens() {
        let stored =
            r#"{"version":1,"cluster_id":7,"member_id":8,"name":"a","endpoint":"10.0.0.1:2379","nonce":9}"#;
        let notice: RestoreNotice = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&notice).unwrap(), stored);
    }

    #[test]
    fn only_the_notice_and_its_answers_are_written_meanwhile() {
        let server_put = |key: &'static str| {
            Command::ServerTxn(Txn {
                success: vec![TxnOp::Put(Put::new(key.into(), Bytes::new()))],
                ..Txn::default()
            })
        };
        for (command, expected) in [
            (server_put("/_cfgstore/join/restore/answer/b"), true),
            (server_put("/_cfgstore/join/token/t"), false),
            (Command::Put(Put::new("/a".into(), Bytes::new())), false),
            (
                Command::Auth(AuthCommand::UserDelete { name: "anna".into() }),
                false,
            ),
        ] {
            assert_eq!(is_harmless(&command), expected, "{command:?}");
        }
    }
}
