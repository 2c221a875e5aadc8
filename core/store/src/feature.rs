//! Feature levels, which let members of different versions share a cluster during an upgrade.
//!
//! A store starts at the lowest level, and everything that it encodes is readable by every program that
//! supports its level. The first command of a higher level raises the store's level permanently.
//!
//! A member raises its store to [`FeatureLevel::BASELINE`] before it proposes a write. So the lower levels matter only
//! here: a stored log must replay as it was written, and a member of the last release raises them one by one. A command
//! of a level above the baseline is proposed only if all members support it.
//!
//! The matches here name every variant, so a new command or alarm does not compile until it has a level. The
//! same holds for the rules of a snapshot in `codec/rule_kind.rs`.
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
//! The level never decreases. A backup keeps the level that its store had.
//!
//! # Snapshots above the store's level
//!
//! The snapshot of a store at level 0 needs level 1 after a restore, with an alarm for a full disk, and after a step
//! of more than two days between the times of two log entries.

#![deny(clippy::wildcard_enum_match_arm)]

use crate::alarm::AlarmKind;
use crate::auth::{AuthCommand, SiteRole, WebRole};
use crate::caller::Caller;
use crate::change_log::RetentionScope;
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
    /// Rules of protection and retention for a key and the folder below it, which an older member would not apply.
    /// Also the role that keeps its users from changing variables, and that of a web server's user.
    Subtrees = 16,
}

impl FeatureLevel {
    /// All levels, each at the index of its number.
    pub(crate) const ALL: [FeatureLevel; 17] = [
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
        FeatureLevel::Subtrees,
    ];

    /// The highest level that this program supports.
    pub const SUPPORTED: FeatureLevel = FeatureLevel::ALL[FeatureLevel::ALL.len() - 1];

    /// The level to which a member raises every store by itself. Each version that may share a cluster with this one
    /// supports it.
    pub const BASELINE: FeatureLevel = FeatureLevel::Sites;

    /// Returns the level to which applying a command raises the store. All releases must agree on this.
    pub fn raised_by(caller: &Caller, command: &Command) -> FeatureLevel {
        of_caller(caller).max(of_command(command))
    }

    pub(crate) fn of_alarm(kind: AlarmKind) -> FeatureLevel {
        match kind {
            AlarmKind::NoSpace | AlarmKind::Corrupt => FeatureLevel::Keys,
            AlarmKind::DiskFull => FeatureLevel::Users,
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
        is_anonymous: _,
    } = caller;
    if roles.as_deref().and_then(WebRole::find).is_some() {
        return FeatureLevel::Subtrees;
    }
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
        Command::SetRetention(set) if RetentionScope::decode(&set.prefix).is_subtree => {
            FeatureLevel::Subtrees
        }
        Command::ServerTxn(txn) if txn.protects_subtree() => FeatureLevel::Subtrees,
        Command::AuthTxn(txn) if txn.adds_read_only_variables() => FeatureLevel::Subtrees,
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Compact(_)
        | Command::LeaseGrant(_)
        | Command::LeaseRevoke(_)
        | Command::SetSchema(_)
        | Command::SetRetention(_)
        | Command::SetNotification(_)
        | Command::NotificationProgress(_) => FeatureLevel::Keys,
        // One release has applied these without raising the level, although level 0 cannot decode all of them.
        Command::Rollback(_) | Command::Alarm(_) => FeatureLevel::Keys,
        Command::AuthTxn(_) => FeatureLevel::Teams,
        Command::Redact(redaction) => match redaction.values {
            RedactionScope::Plaintext => FeatureLevel::Environments,
            RedactionScope::SecretsToo => FeatureLevel::Sites,
        },
        Command::ReportReveals(_) => FeatureLevel::Sites,
        Command::EnableFairHistory => FeatureLevel::FairHistory,
        Command::Txn(txn) => of_txn(txn),
        Command::ServerTxn(txn) => of_txn(txn).max(FeatureLevel::ServerKeys),
        Command::Publish(publication) => of_publication(publication).max(FeatureLevel::ServerKeys),
        Command::Release(publication) => of_publication(publication).max(FeatureLevel::Releases),
        Command::Validated(validated) => of_command(&validated.command),
        Command::Auth(command) => of_auth(command),
        Command::Tree(command) => of_tree(command),
    }
}

fn of_publication(publication: &Publication) -> FeatureLevel {
    let [sticky, schedules, responses, periods, amendments] = publication.level_bits;
    let flagged_levels = [
        (sticky, FeatureLevel::Sticky),
        (schedules, FeatureLevel::Schedules),
        (responses, FeatureLevel::Responses),
        (periods, FeatureLevel::Periods),
        (amendments, FeatureLevel::Amendments),
        (publication.manages_environments, FeatureLevel::Environments),
        (publication.is_kill_switch, FeatureLevel::Teams),
    ];
    let levels = flagged_levels
        .into_iter()
        .filter_map(|(is_set, level)| is_set.then_some(level));
    levels.fold(of_txn(&publication.txn), Ord::max)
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
    fn a_stored_publication_raises_the_level_of_its_highest_bit() {
        for (level_bits, level) in [
            ([false; 5], FeatureLevel::ServerKeys),
            ([true, false, false, false, false], FeatureLevel::Sticky),
            ([false, true, false, false, false], FeatureLevel::Schedules),
            ([true, true, true, false, false], FeatureLevel::Responses),
            ([false, true, false, true, false], FeatureLevel::Periods),
            ([false, false, false, false, true], FeatureLevel::Amendments),
        ] {
            let mut store = Store::new();
            let publish = Command::Publish(Publication {
                level_bits,
                ..Publication::default()
            });
            store.apply(0, &Caller::default(), &publish).unwrap();
            assert_eq!(store.state().feature_level(), level);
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
