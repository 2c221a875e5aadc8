//! Alarms, which make a cluster reject some commands until the alarm is disarmed.
//!
//! Alarms are part of the replicated state, so all members reject the same commands, starting at the same log
//! entry. Local conditions, such as a member's quota or disk, only decide whether an alarm is raised or
//! lowered.

use std::sync::Arc;

/// Maximum number of active alarms. A member raises at most three, but a client may raise alarms for members
/// that do not exist.
pub const MAX_ALARMS: usize = 1_024;

/// The cause of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlarmKind {
    /// The data has reached its quota. Commands that add data are rejected until an operator lowers the
    /// alarm.
    NoSpace = 1,
    /// Members have different data. All commands except alarm changes are rejected.
    Corrupt = 2,
    /// A member's disk is full, and the other members do not form a majority. The effect is that of
    /// [`AlarmKind::NoSpace`], but the leader lowers the alarm once there is free space. It is a separate
    /// kind so that a new leader also knows that it may do so.
    DiskFull = 3,
}

impl AlarmKind {
    /// Returns the kind that is encoded as `number`, if any. Numbers 1 and 2 are the same as in etcd.
    pub fn from_number(number: u8) -> Option<AlarmKind> {
        match number {
            1 => Some(AlarmKind::NoSpace),
            2 => Some(AlarmKind::Corrupt),
            3 => Some(AlarmKind::DiskFull),
            _ => None,
        }
    }
}

/// An active alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Alarm {
    /// The cause.
    pub kind: AlarmKind,
    /// The id of the member that reported the problem.
    pub member_id: u64,
}

/// The sorted set of active alarms. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Alarms(Arc<[Alarm]>);

impl Alarms {
    pub fn as_slice(&self) -> &[Alarm] {
        &self.0
    }

    pub fn contains(&self, kind: AlarmKind) -> bool {
        self.0.iter().any(|alarm| alarm.kind == kind)
    }

    /// Adds an alarm. Returns `false` if that would exceed [`MAX_ALARMS`].
    #[must_use]
    pub fn raise(&mut self, alarm: Alarm) -> bool {
        let Err(at) = self.0.binary_search(&alarm) else {
            return true;
        };
        if self.0.len() >= MAX_ALARMS {
            return false;
        }
        let mut alarms = self.0.to_vec();
        alarms.insert(at, alarm);
        self.0 = alarms.into();
        true
    }

    /// Removes an alarm. Returns whether it was active.
    pub fn lower(&mut self, alarm: Alarm) -> bool {
        let Ok(at) = self.0.binary_search(&alarm) else {
            return false;
        };
        let mut alarms = self.0.to_vec();
        alarms.remove(at);
        self.0 = alarms.into();
        true
    }
}
