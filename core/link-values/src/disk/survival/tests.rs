//! The cases of [`choose_survivor`]. Unless a case says otherwise, the copy on disk is of store 1 at revision 10.

use std::sync::Arc;

use cfgstore_proto::cfgstore::v1::{Restore, RestoredBackup};

use super::EnvironmentState::{Denied, Keyless, Locked, Missing, Present, Unknown};
use super::RightsSource::{Files, Members, OwnState, Refusal};
use super::{EnvironmentState, RightsSource, ServerFacts, Survival, SurvivalFacts, choose_survivor};
use crate::disk::tests::copy_at;
use crate::disk::{DiskCopy, FallbackReason};

/// What becomes of the copy on disk.
#[derive(Debug, PartialEq)]
enum Fate {
    Kept,
    StandsIn(FallbackReason),
    Replaced,
    Removed,
}

fn fate(survival: &Survival) -> Fate {
    match &survival.next {
        None => Fate::Removed,
        Some(_) if !survival.keeps_old => Fate::Replaced,
        Some(kept) => kept.stands_in.map_or(Fate::Kept, Fate::StandsIn),
    }
}

fn server(is_current: bool, authority: RightsSource) -> ServerFacts {
    ServerFacts {
        is_current,
        is_container: false,
        authority,
        restore: None,
    }
}

/// Describes a current server of store 2, which was restored from this backup.
fn restored_from(cluster_id: u64, revision: i64) -> ServerFacts {
    let restore = Restore {
        cluster_id: 2,
        backups: vec![RestoredBackup { cluster_id, revision }],
        ..Restore::default()
    };
    ServerFacts {
        restore: Some(restore),
        ..server(true, Members)
    }
}

fn without_keys(mut copy: DiskCopy) -> DiskCopy {
    copy.keys.clear();
    copy
}

fn standing_in(mut copy: DiskCopy, reason: FallbackReason) -> DiskCopy {
    copy.stands_in = Some(reason);
    copy
}

fn choose(old: &DiskCopy, content: &EnvironmentState, mirror: (u64, i64), server: &ServerFacts) -> Survival {
    let (mirror_cluster_id, mirror_revision) = mirror;
    choose_survivor(&SurvivalFacts {
        old: Some(&Arc::new(old.clone())),
        content,
        mirror_cluster_id,
        mirror_revision,
        server,
    })
}

#[test]
fn a_copy_follows_its_mirror_unless_it_is_better() {
    use FallbackReason::{Environment, MasterKey};
    use Fate::{Kept, Removed, Replaced, StandsIn};

    let old = copy_at(1, 10);
    let keyless = without_keys(old.clone());
    let left_over = standing_in(old.clone(), Environment);
    let was_locked = standing_in(old.clone(), MasterKey);
    let present = Present(copy_at(1, 9).into());
    let unusable = Present(without_keys(copy_at(2, 11)).into());

    let [older, equal, newer, foreign, empty] = [(1, 9), (1, 10), (1, 11), (2, 11), (2, 1)];
    let current = server(true, Members);
    let starting = server(false, OwnState);
    let loading = server(false, Members);

    let cases = [
        (&old, &present, older, &current, Replaced),
        (&old, &Missing, newer, &current, Removed),
        (&old, &Unknown, newer, &server(false, Files), Kept),
        // After a power cut, the server may be behind its copies.
        (&old, &present, older, &starting, Kept),
        (&old, &present, equal, &starting, Replaced),
        (&old, &present, foreign, &starting, Kept),
        (&old, &Missing, older, &starting, Kept),
        // The readers have lost a right.
        (&old, &Denied, newer, &current, Removed),
        (&old, &Denied, older, &starting, Kept),
        (&old, &Denied, older, &loading, Removed),
        (&old, &Keyless, older, &starting, Kept),
        (&old, &Keyless, older, &loading, Removed),
        (&keyless, &Keyless, older, &loading, Kept),
        (&left_over, &Denied, empty, &server(true, Refusal), Removed),
        // The store has lost its data or its master key.
        (&old, &Missing, empty, &current, StandsIn(Environment)),
        (&old, &Denied, empty, &current, StandsIn(Environment)),
        (&old, &Missing, empty, &starting, Kept),
        (&old, &Locked, newer, &current, StandsIn(MasterKey)),
        // The new store has written something already.
        (&old, &Missing, foreign, &current, StandsIn(Environment)),
        (&old, &Denied, foreign, &current, StandsIn(Environment)),
        (&old, &Missing, older, &current, StandsIn(Environment)),
        (
            &old,
            &Denied,
            older,
            &server(true, OwnState),
            StandsIn(Environment),
        ),
        (&old, &Denied, older, &current, Removed),
        (&old, &Denied, (0, 0), &current, Removed),
        (&old, &Missing, foreign, &restored_from(1, 5), Removed),
        (&left_over, &Denied, foreign, &restored_from(1, 5), Removed),
        (
            &left_over,
            &Denied,
            foreign,
            &restored_from(7, 5),
            StandsIn(Environment),
        ),
        // It gets them back.
        (&left_over, &Missing, foreign, &current, StandsIn(Environment)),
        (&left_over, &unusable, foreign, &current, StandsIn(Environment)),
        (&left_over, &present, foreign, &loading, StandsIn(Environment)),
        (&left_over, &present, foreign, &current, Replaced),
        (&was_locked, &present, newer, &current, Replaced),
    ];
    for (row, (old, content, mirror, server, expected)) in cases.into_iter().enumerate() {
        assert_eq!(fate(&choose(old, content, mirror, server)), expected, "row {row}");
    }
}

#[test]
fn a_copy_names_the_ancestors_of_its_own_store() {
    let old = DiskCopy {
        ancestors: vec![8],
        ..copy_at(1, 10)
    };
    // The store of the new copy, and its ancestors.
    for (cluster_id, expected) in [(2, vec![7]), (1, vec![8]), (3, vec![])] {
        let content = Present(copy_at(cluster_id, 11).into());
        let survival = choose(&old, &content, (cluster_id, 11), &restored_from(7, 5));
        assert_eq!(survival.next.unwrap().ancestors, expected);
    }
}
