//! The cases of [`choose_source`]. A readable mirror is of store 1 at revision 10.

use super::Freshness::{Current, Stale, Unconfirmed};
use super::MirrorState::{Absent, Locked, Readable, Refusing};
use super::ValueSource::{Copy, Mirror};
use super::{Candidate, Freshness, MirrorFacts, MirrorState, choose_source};
use crate::disk::tests::copy_at;
use crate::disk::{DiskCopy, FallbackReason};

/// What is wrong with a readable mirror.
enum Flaw {
    Uncovered,
    Withdrawn,
    NoKeys,
    NoServer,
}

fn mirror(freshness: Freshness, flaws: &[Flaw]) -> MirrorState<'static> {
    let mut facts = MirrorFacts::intact(1, 10, freshness);
    for flaw in flaws {
        match flaw {
            Flaw::Uncovered => facts.covers_environment = false,
            Flaw::Withdrawn => facts.is_withdrawn = true,
            Flaw::NoKeys => facts.has_keys = &|| false,
            Flaw::NoServer => facts.is_server_running = &|| false,
        }
    }
    Readable(facts)
}

#[test]
fn a_process_chooses_between_its_mirror_and_its_saved_copy() {
    use Flaw::{NoKeys, NoServer, Uncovered, Withdrawn};

    let [older, equal, newer] = [9, 10, 11].map(|revision| copy_at(1, revision));
    let foreign = copy_at(2, 11);
    let keyless = DiskCopy {
        keys: String::new(),
        ..older.clone()
    };
    let stand_in = DiskCopy {
        stands_in: Some(FallbackReason::Environment),
        ..foreign.clone()
    };

    let cases = [
        (Absent, &older, Copy),
        (Refusing, &newer, Mirror),
        (Refusing, &stand_in, Mirror),
        // The server has marked the copy.
        (mirror(Current, &[]), &stand_in, Copy),
        (mirror(Current, &[Uncovered]), &stand_in, Copy),
        // The server has started from its disk.
        (mirror(Unconfirmed, &[]), &equal, Mirror),
        (mirror(Unconfirmed, &[]), &newer, Copy),
        (mirror(Unconfirmed, &[]), &copy_at(2, 9), Copy),
        (mirror(Unconfirmed, &[NoKeys]), &keyless, Copy),
        (mirror(Unconfirmed, &[Uncovered]), &newer, Mirror),
        // The server has fallen silent.
        (mirror(Stale, &[]), &equal, Mirror),
        (mirror(Stale, &[]), &newer, Copy),
        (mirror(Stale, &[NoKeys]), &foreign, Mirror),
        (mirror(Stale, &[NoKeys]), &older, Copy),
        (mirror(Stale, &[NoKeys]), &keyless, Mirror),
        (mirror(Stale, &[NoKeys, Withdrawn]), &older, Mirror),
        // The last heartbeat is recent.
        (mirror(Current, &[]), &newer, Mirror),
        (mirror(Current, &[NoKeys]), &equal, Mirror),
        (mirror(Current, &[NoServer]), &equal, Mirror),
        (mirror(Current, &[NoKeys, NoServer]), &equal, Copy),
        (mirror(Current, &[NoKeys, NoServer]), &foreign, Mirror),
        (mirror(Current, &[NoKeys, NoServer, Withdrawn]), &equal, Mirror),
    ];
    for (row, (mirror, copy, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            choose_source(mirror, Candidate::Saved(copy)),
            expected,
            "row {row}"
        );
    }
}

#[test]
fn the_other_copies_have_their_own_rules() {
    let exported = |revision, revision_in_volume| Candidate::Exported {
        revision,
        revision_in_volume,
    };
    let seed = |cluster_id, revision| Candidate::Seed { cluster_id, revision };

    let cases = [
        // A damaged saved copy is reported only if nothing else can serve.
        (Absent, Candidate::Unreadable, Copy),
        (Refusing, Candidate::Unreadable, Mirror),
        (mirror(Unconfirmed, &[]), Candidate::Unreadable, Mirror),
        // A container starts.
        (Absent, exported(11, 0), Copy),
        (Absent, exported(10, 10), Mirror),
        (Refusing, exported(11, 0), Mirror),
        (Locked, exported(9, 10), Copy),
        (mirror(Current, &[]), exported(11, 0), Mirror),
        (mirror(Unconfirmed, &[]), exported(11, 10), Copy),
        (mirror(Unconfirmed, &[]), exported(10, 0), Mirror),
        (mirror(Unconfirmed, &[]), exported(11, 12), Mirror),
        // An agent reaches no member.
        (Absent, seed(2, 1), Copy),
        (mirror(Unconfirmed, &[]), seed(1, 11), Copy),
        (mirror(Unconfirmed, &[]), seed(1, 10), Mirror),
        (mirror(Unconfirmed, &[]), seed(2, 11), Mirror),
    ];
    for (row, (mirror, candidate, expected)) in cases.into_iter().enumerate() {
        assert_eq!(choose_source(mirror, candidate), expected, "row {row}");
    }
}
