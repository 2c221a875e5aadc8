//! Checks sessions and the order of their writes. The nodes of a session have the keys `session-ID-NUMBER`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_store::{Record, State};

use super::{Checks, promised, returned, text, with};

#[derive(Default)]
pub(super) struct History {
    /// The owner of each session in the newest state.
    open: BTreeMap<i64, u64>,
    /// The owners whose session has moved or ended.
    fenced: BTreeSet<u64>,
    /// The sessions that a client has tried to close.
    closing: BTreeSet<i64>,
    ended: BTreeSet<i64>,
    /// The number of each owner's next write.
    next: BTreeMap<u64, u64>,
    /// The owner whose group is partly applied.
    in_group: Option<u64>,
    /// The revision that deleted the nodes of each session.
    deleted_at: BTreeMap<i64, i64>,
}

/// The place of a write among those of its connection.
#[derive(Clone, Copy)]
pub(in crate::simulation) struct SessionWrite {
    pub(in crate::simulation) owner: u64,
    pub(in crate::simulation) number: u64,
    /// The first number of the next group.
    pub(in crate::simulation) group_end: u64,
}

impl SessionWrite {
    pub(in crate::simulation) fn value(self) -> Bytes {
        format!("v {} {} {}", self.owner, self.number, self.group_end).into()
    }

    fn parse(value: &[u8]) -> Option<SessionWrite> {
        let value = text(value);
        let mut numbers = value.strip_prefix("v ")?.split(' ').flat_map(str::parse);
        Some(SessionWrite {
            owner: numbers.next()?,
            number: numbers.next()?,
            group_end: numbers.next()?,
        })
    }
}

fn session_of(key: &[u8]) -> Option<i64> {
    text(key.strip_prefix(b"session-")?)
        .split('-')
        .next()?
        .parse()
        .ok()
}

/// Records a renewal. It promises nothing if another connection is closing the session.
pub(in crate::simulation) fn renewed(id: i64, requested_ms: u64, ttl_secs: i64) {
    if !with(|checks| checks.sessions.closing.contains(&id)) {
        promised(id, requested_ms, ttl_secs, false);
    }
}

/// Records that a client is closing its session.
pub(in crate::simulation) fn closing(id: i64) {
    with(|checks| checks.sessions.closing.insert(id));
    returned(id);
}

impl Checks {
    /// Checks the next change of any key.
    pub(super) fn follow_session_change(&mut self, record: &Record) {
        let write = SessionWrite::parse(record.value());
        if let Some(owner) = self.sessions.in_group.take()
            && write.is_none_or(|write| write.owner != owner)
        {
            self.violated(format!("a group of connection {owner} is split"));
        }
        if let Some(SessionWrite {
            owner,
            number,
            group_end,
        }) = write
        {
            self.counts.session_writes += 1;
            self.sessions.in_group = (number + 1 < group_end).then_some(owner);
            if self.sessions.next.insert(owner, number + 1).unwrap_or(0) != number {
                self.violated(format!("write {number} of connection {owner} is out of order"));
            }
            if self.sessions.fenced.contains(&owner) {
                self.violated(format!("connection {owner} writes after it has lost its session"));
            }
        } else if let Some(id) = session_of(record.key()) {
            let revision = record.mod_revision();
            if *self.sessions.deleted_at.entry(id).or_insert(revision) != revision {
                self.violated(format!("the nodes of session {id} are deleted at two revisions"));
            }
        }
    }

    /// Checks the sessions of the newest state, after its changes.
    pub(super) fn follow_sessions(&mut self, state: &State) {
        let open: BTreeMap<_, _> = state
            .leases()
            .filter_map(|lease| Some((lease.id, lease.session()?.owner)))
            .collect();
        if let Some(id) = open.keys().find(|id| self.sessions.ended.contains(id)) {
            self.violated(format!("session {id} is back after its end"));
        }
        for (id, owner) in std::mem::take(&mut self.sessions.open) {
            match open.get(&id) {
                Some(current) if *current == owner => continue,
                Some(_) => self.counts.sessions_moved += 1,
                None => self.session_ended(id, state),
            }
            self.sessions.fenced.insert(owner);
        }
        self.sessions.open = open;
    }

    fn session_ended(&mut self, id: i64, state: &State) {
        self.counts.sessions_ended += 1;
        self.sessions.ended.insert(id);
        let mut nodes = state.tree().into_iter().flat_map(|tree| tree.subtree("/", None));
        if nodes.any(|node| session_of(&node.path().as_bytes()[1..]) == Some(id)) {
            self.violated(format!("a node outlives session {id}"));
        }
    }
}
