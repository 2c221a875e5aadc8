//! Feature levels, which let members of different versions share a cluster during an upgrade.
//!
//! A store starts at the lowest level, and everything that it encodes is readable by every program that
//! supports its level. The first command of a higher level raises the store's level permanently. A member
//! proposes such a command only if all members support it.

use crate::caller::Caller;
use crate::command::Command;

/// A set of commands and encodings. Each level includes the levels below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FeatureLevel {
    /// Keys, leases, alarms, rules and the change log.
    #[default]
    Keys = 0,
    /// Users and roles, and the fields of a [`Caller`] that access control needs.
    Users = 1,
    /// ZooKeeper's nodes and sessions, and jobs without history.
    Tree = 2,
}

impl FeatureLevel {
    /// All levels, each at the index of its number.
    pub(crate) const ALL: [FeatureLevel; 3] = [FeatureLevel::Keys, FeatureLevel::Users, FeatureLevel::Tree];

    /// The highest level that this program supports.
    pub const SUPPORTED: FeatureLevel = FeatureLevel::ALL[FeatureLevel::ALL.len() - 1];

    /// Returns the level that a member needs to decode and apply a command.
    ///
    /// A command that an older member can propose must keep its level, because that member checks nothing.
    pub fn of(caller: &Caller, command: &Command) -> FeatureLevel {
        let needs_users = matches!(command, Command::Auth(_))
            || caller.internal
            || caller.auth_revision != 0
            || caller.roles.is_some()
            || caller.local_user.is_some();
        match command {
            Command::Tree(_) => FeatureLevel::Tree,
            Command::Validated(validated) => FeatureLevel::of(caller, &validated.command),
            _ if needs_users => FeatureLevel::Users,
            _ => FeatureLevel::Keys,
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
