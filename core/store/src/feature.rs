//! Feature levels, which let members of different versions share a cluster during an upgrade.
//!
//! A store starts at the lowest level, and everything that it encodes is readable by every program that
//! supports its level. The first command of a higher level raises the store's level permanently. A member
//! proposes such a command only if all members support it.
//!
//! The matches here name every variant, so a new command or alarm does not compile until it has a level. The
//! same holds for the rules of a snapshot in `codec/rule_kind.rs`.
//!
//! # What raises the level
//!
//! 1. The first command that changes users, roles or the auth status, even if it fails. A write that is narrowed to
//!    roles. A rollback of more than 10,000 keys, or of more than fits into a request. The first alarm for a full disk.
//! 2. The first member that starts with `--listen-zookeeper-urls`, and the first job of a work queue.
//! 3. Binding a schema with a `$schema` other than the https URI of 2020-12, a reference to a meta-schema, a text
//!    above 64 KiB, a look-ahead, or an unescaped literal brace or hyphen (`${{`, `[\w-.]`). A dry run does not check
//!    the level.
//! 4. The first proposal or protected prefix, and the first notification rule that names a kind of event.
//! 5. The start of the first release, and the first rule with `--require-release`. A rejection, a discard or the
//!    return of a deleted approver's name during an alarm. A notification rule that names an event of releases.
//! 6. The start of the first release with a step that follows users.
//! 7. The first set time, and a notification rule that names `scheduled`, `unscheduled` or `missed`.
//! 8. `cfgctl cluster create`.
//! 9. The first release, scheduled release or protection rule with `--compare-responses`.
//! 10. The first `change schedule` with `--until` or `--merge`, and a notification rule that names `ended` or `conflict`.
//! 11. The first `change amend` or `change extend`.
//! 12. The first environment, description or redaction.
//! 13. A write while the history is more than half full. The write succeeds even if the level cannot rise: while a
//!     member is older or down, or while clients have keys that the rise would delete.
//! 14. The first invitation or use of a ready role, and the first protection rule with a kill switch.
//! 15. The first `link --unix-user` or `redact --secrets`, and a write that is narrowed to a site's role. The first
//!     reveal of a secret or of the recovery key, which succeeds even if the level cannot rise, as for level 13.
//!
//! Restoring a backup raises the level to that of the features which its store has had.
//!
//! The proposing member first asks every other member, including learners, but one that has never started need not
//! respond. For a large rollback or a disk alarm, a majority of the voters is enough if the others are down, because
//! both are needed in emergencies.
//!
//! # What a level changes
//!
//! From level 4 on, only the server writes below `/_cfgstore/canary/`, `/_cfgstore/change/`, `/_cfgstore/protect/` and
//! `/_cfgstore/release/`. A put, deletion, rollback or apply within one of them fails with `FailedPrecondition`, also
//! for root, and a wider range skips them. Raising the level deletes the keys that clients wrote there in one
//! revision, which the history shows with a comment. Level 8 does the same for `/_cfgstore/join/`, and level 12 for
//! `/_cfgstore/env/` and `/_cfgstore/redact/`. Level 14 adds `/_cfgstore/invite/`, and lets the approvers of an
//! application count for its protection rules.
//!
//! From level 5 on, a role that may read a key may also read `/_cfgstore/canary/KEY`, and a role that may read any
//! key may read `/_cfgstore/release/`. `cfgctl role get` does not list these permissions.
//!
//! The level never decreases. Members refuse the calls of an older version, and it refuses theirs. An older `cfgctl`
//! cannot restore a backup of the store, but etcd can.
//!
//! # Snapshots above the store's level
//!
//! Two events need no command, so no member can be asked beforehand. After a restore from a backup, snapshots need
//! level 1 for ever. After a step of more than two days between the times of two log entries, they need it until the
//! store has run for the excess. A release of level 0 writes no entries while it is idle, so it causes such steps.

#![deny(clippy::wildcard_enum_match_arm)]

use crate::alarm::AlarmKind;
use crate::auth::{AuthCommand, SiteRole};
use crate::caller::Caller;
use crate::command::{Command, Publication, Txn, TxnOp};
use crate::redact::RedactionScope;
use crate::tree::{Op, TreeCommand};

/// A set of commands and encodings. Each level includes the levels below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FeatureLevel {
    /// Keys, leases, alarms, rules and the change log.
    #[default]
    Keys = 0,
    /// Users and roles, and the fields of a [`Caller`] that access control needs. Also the rollback command, the
    /// disk alarm, the ancestors of a restored store, and the lag of its time.
    Users = 1,
    /// ZooKeeper's nodes and sessions, and jobs without history.
    Tree = 2,
    /// Schemas that the validator of the lower levels cannot compile, such as those of drafts before 2020-12.
    Drafts = 3,
    /// The server's transactions, the namespaces that only they write, publications and protection.
    ServerKeys = 4,
    /// Releases: their command, frozen keys, the right to read candidates, and rules that demand a release.
    Releases = 5,
    /// Steps of a release that follow users.
    Sticky = 6,
    /// Change sets with a set time, which an older leader would let pass.
    Schedules = 7,
    /// The namespace of join tokens and identities, and the command that resets the token secret.
    Join = 8,
    /// Releases and rules with a comparison of responses, which an older leader would skip.
    Responses = 9,
    /// Change sets with a period, whose end an older leader would skip.
    Periods = 10,
    /// Change sets that replace a running one, which an older member would publish beside it.
    Amendments = 11,
    /// Environments, whose variables an older member would not check, and redactions.
    Environments = 12,
    /// History that is evicted from the keys which use most of it. An older member would evict other changes.
    FairHistory = 13,
    /// Invitations, and rules with a kill switch, which an older member would not read as rules at all.
    Teams = 14,
    /// The roles of sites, the record of reveals, and redactions of encrypted values.
    Sites = 15,
}

impl FeatureLevel {
    /// All levels, each at the index of its number.
    pub(crate) const ALL: [FeatureLevel; 16] = [
        FeatureLevel::Keys,
        FeatureLevel::Users,
        FeatureLevel::Tree,
        FeatureLevel::Drafts,
        FeatureLevel::ServerKeys,
        FeatureLevel::Releases,
        FeatureLevel::Sticky,
        FeatureLevel::Schedules,
        FeatureLevel::Join,
        FeatureLevel::Responses,
        FeatureLevel::Periods,
        FeatureLevel::Amendments,
        FeatureLevel::Environments,
        FeatureLevel::FairHistory,
        FeatureLevel::Teams,
        FeatureLevel::Sites,
    ];

    /// The highest level that this program supports.
    pub const SUPPORTED: FeatureLevel = FeatureLevel::ALL[FeatureLevel::ALL.len() - 1];

    /// Returns the first version that supports it. Where two releases had one number, it means the later one.
    pub fn first_version(self) -> &'static str {
        match self as u8 {
            0..=2 => "0.1",
            3..=7 => "0.2",
            8..=10 => "0.3",
            11..=14 => "0.4",
            _ => "0.5",
        }
    }

    /// Returns the level that a member needs to decode and apply a command.
    pub fn of(caller: &Caller, command: &Command) -> FeatureLevel {
        of_caller(caller).max(of_command(command))
    }

    /// Returns the level to which applying a command raises the store.
    ///
    /// All releases must agree on this, and one has applied rollbacks and disk alarms without raising the
    /// level. A member therefore raises it with a separate command before it proposes one of these.
    pub fn raised_by(caller: &Caller, command: &Command) -> FeatureLevel {
        if let Command::Validated(validated) = command {
            FeatureLevel::raised_by(caller, &validated.command)
        } else if matches!(command, Command::Rollback(_))
            || matches!(command, Command::Alarm(change) if change.alarm.kind == AlarmKind::DiskFull)
        {
            of_caller(caller)
        } else {
            FeatureLevel::of(caller, command)
        }
    }

    pub(crate) fn of_alarm(kind: AlarmKind) -> FeatureLevel {
        match kind {
            AlarmKind::NoSpace | AlarmKind::Corrupt => FeatureLevel::Keys,
            AlarmKind::DiskFull => FeatureLevel::Users,
        }
    }

    /// Removes the fields of a caller that have no effect at this level, so that they do not raise it. The
    /// roles of a narrowed caller always have an effect.
    pub fn adapt(self, caller: &mut Caller) {
        if self < FeatureLevel::Users && caller.roles.is_none() {
            caller.internal = false;
            caller.auth_revision = 0;
            caller.local_user = None;
        }
    }
}

fn of_caller(caller: &Caller) -> FeatureLevel {
    let Caller {
        user: _,
        client: _,
        address: _,
        comment: _,
        local_user,
        auth_revision,
        roles,
        internal,
    } = caller;
    if roles.as_deref().is_some_and(SiteRole::is_among) {
        return FeatureLevel::Sites;
    }
    match *internal || *auth_revision != 0 || roles.is_some() || local_user.is_some() {
        true => FeatureLevel::Users,
        false => FeatureLevel::Keys,
    }
}

fn of_command(command: &Command) -> FeatureLevel {
    match command {
        Command::SetSchema(set) if set.extended => FeatureLevel::Drafts,
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Compact(_)
        | Command::LeaseGrant(_)
        | Command::LeaseRevoke(_)
        | Command::SetSchema(_)
        | Command::SetRetention(_)
        | Command::SetNotification(_)
        | Command::NotificationProgress(_) => FeatureLevel::Keys,
        Command::Rollback(_) => FeatureLevel::Users,
        Command::AuthTxn(_) => FeatureLevel::Teams,
        Command::Redact(redaction) => match redaction.values {
            RedactionScope::Plaintext => FeatureLevel::Environments,
            RedactionScope::SecretsToo => FeatureLevel::Sites,
        },
        Command::ReportReveals(_) => FeatureLevel::Sites,
        Command::EnableFairHistory => FeatureLevel::FairHistory,
        Command::Txn(txn) => of_txn(txn),
        Command::Publish(publication) | Command::Release(publication) if publication.is_kill_switch => {
            FeatureLevel::Teams
        }
        Command::Publish(publication) | Command::Release(publication) if publication.manages_environments => {
            FeatureLevel::Environments
        }
        Command::Publish(publication) | Command::Release(publication) if publication.amends => {
            FeatureLevel::Amendments
        }
        Command::Publish(publication) | Command::Release(publication) if publication.sets_period => {
            FeatureLevel::Periods
        }
        Command::Publish(publication) | Command::Release(publication) if publication.compares_responses => {
            FeatureLevel::Responses
        }
        Command::Publish(publication) | Command::Release(publication) if publication.sets_time => {
            FeatureLevel::Schedules
        }
        Command::Publish(publication) | Command::Release(publication) if publication.is_sticky => {
            FeatureLevel::Sticky
        }
        Command::ServerTxn(txn) | Command::Publish(Publication { txn, .. }) => {
            of_txn(txn).max(FeatureLevel::ServerKeys)
        }
        Command::Release(Publication { txn, .. }) => of_txn(txn).max(FeatureLevel::Releases),
        Command::Alarm(change) => FeatureLevel::of_alarm(change.alarm.kind),
        Command::Validated(validated) => of_command(&validated.command),
        Command::Auth(command) => of_auth(command),
        Command::Tree(command) => of_tree(command),
    }
}

fn of_txn(txn: &Txn) -> FeatureLevel {
    let levels = txn.success.iter().chain(&txn.failure).map(|op| match op {
        TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::DeleteRange(_) => FeatureLevel::Keys,
        TxnOp::Txn(nested) => of_txn(nested),
    });
    levels.max().unwrap_or_default()
}

fn of_auth(command: &AuthCommand) -> FeatureLevel {
    match command {
        AuthCommand::ResetTokenSecret => FeatureLevel::Join,
        AuthCommand::Enable
        | AuthCommand::Disable
        | AuthCommand::InitTokenSecret { .. }
        | AuthCommand::UserAdd { .. }
        | AuthCommand::UserDelete { .. }
        | AuthCommand::UserChangePassword { .. }
        | AuthCommand::UserGrantRole { .. }
        | AuthCommand::UserRevokeRole { .. }
        | AuthCommand::RoleAdd { .. }
        | AuthCommand::RoleDelete { .. }
        | AuthCommand::RoleGrantPermission { .. }
        | AuthCommand::RoleRevokePermission { .. } => FeatureLevel::Users,
    }
}

fn of_tree(command: &TreeCommand) -> FeatureLevel {
    let of_op = |op: &Op| match op {
        Op::Create(_) | Op::Delete { .. } | Op::SetData { .. } | Op::SetAcl { .. } | Op::Check { .. } => {
            FeatureLevel::Tree
        }
    };
    match command {
        TreeCommand::Write(write) => write.ops.iter().map(of_op).fold(FeatureLevel::Tree, Ord::max),
        TreeCommand::Enable { .. }
        | TreeCommand::SessionOpen { .. }
        | TreeCommand::SessionMove { .. }
        | TreeCommand::SessionClose { .. }
        | TreeCommand::Reap { .. }
        | TreeCommand::Import(_) => FeatureLevel::Tree,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::snapshot_level;
    use crate::{Alarm, AlarmChange, Ancestor, SchemaRule, SetSchema, Store};

    #[test]
    fn only_an_extended_schema_raises_the_level() {
        let mut store = Store::new();
        for (extended, level) in [(false, FeatureLevel::Keys), (true, FeatureLevel::Drafts)] {
            let bind = Command::SetSchema(SetSchema {
                pattern: "*".into(),
                schema: Some(SchemaRule::default()),
                checked_revision: store.state().revision(),
                extended,
            });
            store.apply(0, &Caller::default(), &bind).unwrap();
            assert_eq!(snapshot_level(&store.state()), level);
        }
    }

    #[test]
    fn a_snapshot_has_the_level_of_its_newest_encoding() {
        const NOW_MS: i64 = 1_800_000_000_000;
        let level_after = |change: &dyn Fn(&mut Store)| {
            let mut store = Store::new();
            store.pass_time(NOW_MS);
            change(&mut store);
            assert_eq!(store.state().feature_level(), FeatureLevel::Keys);
            snapshot_level(&store.state())
        };
        let raise = |kind| {
            move |store: &mut Store| {
                let alarm = Alarm { kind, member_id: 1 };
                let change = Command::Alarm(AlarmChange { alarm, raised: true });
                store.apply(NOW_MS, &Caller::default(), &change).unwrap();
            }
        };
        let pause = |days: i64| move |store: &mut Store| store.pass_time(NOW_MS + days * 24 * 3_600_000);
        let restore = |store: &mut Store| {
            store.succeed(Ancestor {
                cluster_id: 7,
                revision: 1,
                backup: 0,
            });
        };
        assert_eq!(level_after(&raise(AlarmKind::NoSpace)), FeatureLevel::Keys);
        assert_eq!(level_after(&pause(1)), FeatureLevel::Keys);
        assert_eq!(level_after(&raise(AlarmKind::DiskFull)), FeatureLevel::Users);
        assert_eq!(level_after(&pause(3)), FeatureLevel::Users);
        assert_eq!(level_after(&restore), FeatureLevel::Users);
    }
}
