//! Checks leaders, logs and applied states.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use cfgstore_store::{Range, codec};

use super::{hash, with};
use crate::position::{Position, put_membership};
use crate::wal::format::{LogId, RawEntry};

/// Number of entries that are retained.
const REMEMBERED: usize = 20_000;

#[derive(Default)]
pub(super) struct History {
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// For each index and term, a hash of the entry and its predecessor's id.
    logged: BTreeMap<(u64, u64), u64>,
    /// For each index, the applied entry and a hash of the resulting state.
    applied: BTreeMap<u64, (LogId, u64)>,
    /// Index of the newest entry applied anywhere, and the ids and URLs of the members there.
    members: (u64, Vec<(u64, String)>),
    /// Number of voters. For a joint membership, the size of the smaller set.
    voters: usize,
}

/// A member leads in a term.
pub(in crate::simulation) fn leads(term: u64, member: u64) {
    with(|checks| {
        let known = *checks.log.leaders.entry(term).or_insert_with(|| {
            checks.counts.leaders += 1;
            member
        });
        if known != member {
            checks.violated(format!(
                "term {term} has two leaders: {known:016x} and {member:016x}"
            ));
        }
    });
}

/// A member appends an entry to its log, whose end was `last`.
pub(in crate::simulation) fn logged(last: Option<LogId>, entry: &RawEntry) {
    // Each initial member writes its own first entry, so these entries may differ.
    if entry.log_id.term == 0 {
        return;
    }
    with(|checks| {
        checks.counts.logged += 1;
        let LogId { term, index, .. } = entry.log_id;
        let last = last.map(|last| (last.index, last.term));
        let print = hash((last, entry.log_id.leader, entry.kind, &entry.payload));
        let known = *checks.log.logged.entry((index, term)).or_insert(print);
        if known != print {
            checks.violated(format!(
                "two logs have entry {index} of term {term}, but its contents or predecessor differ"
            ));
        }
        if checks.log.logged.len() > REMEMBERED {
            checks.log.logged.pop_first();
        }
    });
}

/// A member has applied an entry, or installed a snapshot.
pub(in crate::simulation) fn published(position: &Position) {
    let Some(log_id) = position.log_id else { return };
    with(|checks| {
        checks.counts.applied += 1;
        let LogId { index, term, .. } = log_id;
        let print = fingerprint(position);
        checks.note((index, print));
        let (known, known_print) = *checks.log.applied.entry(index).or_insert((log_id, print));
        if known != log_id {
            checks.violated(format!(
                "entry {index} is committed twice: in term {} and in term {term}",
                known.term
            ));
        } else if known_print != print {
            let revision = position.state.revision();
            checks.violated(format!(
                "members differ after entry {index}, one of them at revision {revision}"
            ));
        }
        if checks.log.applied.len() > REMEMBERED {
            checks.log.applied.pop_first();
        }
        if index > checks.log.members.0 {
            let members = position.membership.membership().nodes();
            let urls = members.map(|(id, node)| (*id, node.peer_urls.join(",")));
            checks.log.members = (index, urls.collect());
            let groups = position.membership.membership().get_joint_config();
            checks.log.voters = groups.iter().map(BTreeSet::len).min().unwrap_or(0);
            checks.follow_leases(&position.state);
            checks.follow_changes(&position.state);
            checks.follow_sessions(&position.state);
        }
    });
}

/// Returns the ids and URLs in the newest membership that any member has applied.
pub(in crate::simulation) fn members() -> Vec<(u64, String)> {
    with(|checks| checks.log.members.1.clone())
}

/// Returns the number of voters in the newest applied membership.
pub(in crate::simulation) fn voters() -> usize {
    with(|checks| checks.log.voters)
}

/// Checks that a member that reports its removal was really removed.
pub(in crate::simulation) fn removed(url: &str) {
    with(|checks| {
        let (index, members) = &checks.log.members;
        if members.iter().any(|(_, known)| known == url) {
            checks.violated(format!(
                "{url} reports its removal, but the membership at entry {index} lists it"
            ));
        }
    });
}

/// Hashes the membership and the state that clients can see.
fn fingerprint(position: &Position) -> u64 {
    let Position {
        membership, state, ..
    } = position;
    let mut members = BytesMut::new();
    // The first entry may differ between initial members. See `logged`.
    if membership
        .log_id()
        .is_some_and(|log_id| log_id.leader_id.term > 0)
    {
        put_membership(membership, &mut members);
    }
    let numbers = (
        members.as_ref(),
        state.revision(),
        state.compact_revision(),
        state.next_seq(),
        state.size_bytes(),
        state.feature_level() as u8,
        state.auth().is_enabled(),
        state.auth().revision(),
        state.auth().size_bytes(),
    );
    // The counters reveal most differences, so the full contents are hashed only at every 16th entry.
    if !position.index().is_multiple_of(16) {
        return hash(numbers);
    }
    let all = Range {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..Range::default()
    };
    let records = state.range(&all).map(|outcome| outcome.records);
    let records = records.expect("everything can be read at the newest revision");
    let keys = records.iter().map(|record| {
        (
            record.key(),
            record.value(),
            record.mod_revision(),
            record.lease(),
        )
    });
    let leases = state.leases().map(|lease| {
        let owner = lease.session().map(|session| session.owner);
        (lease.id, lease.ttl_secs, lease.key_count(), owner)
    });
    let mut nodes = Vec::new();
    let Ok(()) = codec::encode_nodes(state, |node| {
        nodes.extend_from_slice(node);
        Ok::<(), Infallible>(())
    });
    hash((
        numbers,
        keys.collect::<Vec<_>>(),
        leases.collect::<Vec<_>>(),
        nodes,
    ))
}
