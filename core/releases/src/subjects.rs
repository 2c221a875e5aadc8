//! Counts each user once in a step that follows users, because one who reloads a broken page is no new evidence.
//!
//! Workers report a [`Mark`] beside each count of a failed or slow request. A host counts each mark once, and lists its
//! lowest ones. The judge's test sees only the union of these lists, which has no duplicates and is a fair sample.
//!
//! The ceiling uses the hosts' counts instead, so beyond that sample one subject may count on several hosts. The status
//! counts every request.

use std::collections::BTreeSet;

use crate::judge::{Counts, Tally};
use crate::records::Group;

/// The most subjects that a host lists for each [`Trouble`].
pub const MAX_LISTED: usize = 64;
/// The most subjects that a host counts for each [`Trouble`] in one step.
const MAX_COUNTED: usize = 1 << 16;

/// A user in one release, and their group. The order of subjects is independent of their groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(pub u32);

impl Subject {
    /// `hash` has decided the group by its high bits.
    pub fn new(hash: u32, group: Group) -> Subject {
        Subject(hash.reverse_bits() & !1 | group as u32)
    }

    /// Returns the group.
    pub fn group(self) -> Group {
        [Group::Stable, Group::Canary][self.0 as usize & 1]
    }
}

/// What has happened to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// It has failed.
    Failed = 0,
    /// It has taken too long.
    Slow = 1,
}

/// A request of a subject that has failed or was slow.
pub type Mark = (Subject, Trouble);

/// The different marks of one step.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    subjects: [BTreeSet<Subject>; 2],
    tally: Tally,
}

impl Marks {
    /// Returns whether the mark is new.
    pub fn add(&mut self, (subject, trouble): Mark) -> bool {
        let subjects = &mut self.subjects[trouble as usize];
        let is_new = subjects.insert(subject);
        if subjects.len() > MAX_COUNTED {
            subjects.pop_last();
            return false;
        }
        let Counts {
            requests,
            failed,
            slow,
        } = match subject.group() {
            Group::Stable => &mut self.tally.stable,
            Group::Canary => &mut self.tally.canary,
        };
        match trouble {
            _ if !is_new => {}
            Trouble::Failed => (*requests, *failed) = (*requests + 1, *failed + 1),
            Trouble::Slow => *slow += 1,
        }
        is_new
    }

    /// Adds the two lists of a host.
    pub fn add_listed(&mut self, [failed, slow]: [&[u32]; 2]) {
        for (listed, trouble) in [(failed, Trouble::Failed), (slow, Trouble::Slow)] {
            for subject in listed.iter().take(MAX_LISTED) {
                self.add((Subject(*subject), trouble));
            }
        }
    }

    /// Returns what a host lists, by [`Trouble`].
    pub fn listed(&self) -> [Vec<u32>; 2] {
        (self.subjects.each_ref()).map(|all| all.iter().take(MAX_LISTED).map(|subject| subject.0).collect())
    }

    /// Returns the marks as requests, one for each.
    pub fn tally(&self) -> Tally {
        self.tally
    }
}
