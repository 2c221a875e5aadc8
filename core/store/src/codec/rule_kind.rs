//! The kinds of [`RuleItem`](super::RuleItem), and the feature level that a program needs to decode each.
//!
//! A `RuleItem` is any part of a snapshot other than its keys and leases, for example a schema or a user. The number of
//! its kind is written to disk, and so must never change.
//!
//! A *feature level* is a number that a store raises when it first uses a newer feature. A program cannot read data of
//! a higher level than its own.

#![deny(clippy::wildcard_enum_match_arm)]

use crate::feature::FeatureLevel;
use crate::state::State;

#[derive(Clone, Copy, Debug)]
pub(super) enum RuleKind {
    Numbers = 1,
    Retention = 2,
    Schema = 3,
    Notification = 4,
    Lag = 5,
    Ancestor = 6,
    FeatureLevel = 7,
    LeaseOwner = 8,
    AuthStatus = 9,
    User = 10,
    Role = 11,
    Tree = 12,
    Session = 13,
    DeletedNode = 14,
    Evictions = 15,
    RevealAccount = 16,
    RevealGap = 17,
}

impl RuleKind {
    pub(super) fn from_number(number: u8) -> Option<RuleKind> {
        use RuleKind::*;
        let all = [
            Numbers,
            Retention,
            Schema,
            Notification,
            Lag,
            Ancestor,
            FeatureLevel,
            LeaseOwner,
            AuthStatus,
            User,
            Role,
            Tree,
            Session,
            DeletedNode,
            Evictions,
            RevealAccount,
            RevealGap,
        ];
        all.into_iter().find(|kind| *kind as u8 == number)
    }

    /// Returns the feature level that introduced this kind.
    pub(super) fn level(self) -> FeatureLevel {
        match self {
            RuleKind::Numbers | RuleKind::Retention | RuleKind::Schema | RuleKind::Notification => {
                FeatureLevel::Keys
            }
            RuleKind::Lag
            | RuleKind::Ancestor
            | RuleKind::FeatureLevel
            | RuleKind::LeaseOwner
            | RuleKind::AuthStatus
            | RuleKind::User
            | RuleKind::Role => FeatureLevel::Users,
            RuleKind::Tree | RuleKind::Session | RuleKind::DeletedNode => FeatureLevel::Tree,
            RuleKind::Evictions => FeatureLevel::FairHistory,
            RuleKind::RevealAccount | RuleKind::RevealGap => FeatureLevel::Sites,
        }
    }
}

/// Returns the level that a program needs to read a snapshot of `state`. It can exceed the store's own level. Only
/// commands raise that, but a restore or a jump of the clock can add items of a newer kind without a command.
pub fn snapshot_level(state: &State) -> FeatureLevel {
    // A `Lag` item records how far the store's time is behind the clock after a jump. An `Ancestor` item records the
    // store from whose backup this one was restored.
    let lag = (state.change_log.time.lag_ms != 0).then_some(RuleKind::Lag);
    let ancestor = (!state.ancestors().is_empty()).then_some(RuleKind::Ancestor);
    let rules = lag.into_iter().chain(ancestor).map(RuleKind::level);
    let alarms = state
        .alarms()
        .iter()
        .map(|alarm| FeatureLevel::of_alarm(alarm.kind));
    rules.chain(alarms).fold(state.feature_level(), Ord::max)
}
