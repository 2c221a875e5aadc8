//! The cases of a displaced copy. The host has store 1 at revision 10, and the backup is from revision 5.

use cfgstore_client::environment::Text;
use cfgstore_proto::cfgstore::v1::{Restore, RestoreRecord, RestoredBackup};

use super::RestoredEnvironment;
use crate::disk::tests::copy_at;
use crate::disk::{DiskCopy, FallbackReason, PlainVariable, Purpose};

const BACKUP_REVISION: i64 = 5;

/// Makes a copy of secrets from words such as `A=1`. With `A:=1`, the variable was written since the backup.
fn copy_of(words: &str) -> DiskCopy {
    let environment = "shop/prod".parse().unwrap();
    let assignments = Vec::from_iter(words.split_whitespace().filter_map(|word| word.split_once('=')));
    let variables = assignments.iter().map(|(name, template)| {
        let variable = PlainVariable {
            text: Text::parse(template).unwrap(),
            is_secret: true,
        };
        (name.trim_end_matches(':').to_owned(), variable)
    });
    let mut copy =
        DiskCopy::from_plaintext(Purpose::Saved, &environment, "{}".to_owned(), variables.collect()).unwrap();
    let written = assignments.iter().filter_map(|(name, _)| name.strip_suffix(':'));
    copy.mod_revisions = written.map(|name| (environment.key(name), 20)).collect();
    copy
}

/// Returns the state of the host's copy after a look at the store, and its variables.
fn outcome(own: &str, stored: &DiskCopy, released: &[(&str, i64)]) -> String {
    let released = Vec::from_iter(released.iter().map(|(scope, revision)| RestoreRecord {
        scope: (*scope).to_owned(),
        revision: *revision,
    }));
    let store = RestoredEnvironment {
        stored,
        backup_revision: BACKUP_REVISION,
        released: &released,
    };
    let mut copy = copy_of(own).to_displaced(BACKUP_REVISION).unwrap();
    if !copy.follow(&store).unwrap() {
        return "needless".to_owned();
    }

    let state = if copy.is_held_whole() {
        "whole".to_owned()
    } else if copy.is_held() {
        format!("holds {}", copy.held_names().join(" "))
    } else {
        "released".to_owned()
    };
    let variables = copy.decrypt_all().unwrap().into_iter();
    let words = variables.map(|(name, variable)| format!("{name}={}", variable.text.template()));
    format!("{state}: {}", Vec::from_iter(words).join(" "))
}

#[test]
fn a_host_holds_what_differs_until_somebody_decides() {
    type Released<'a> = &'a [(&'a str, i64)];
    let cases: [(&str, &str, Released, &str); 12] = [
        ("A=2 B=1", "A=1 B=1", &[], "holds A: A=2 B=1"),
        ("A=1", "A=1", &[], "needless"),
        ("A=1 NEW=1", "A=1 GONE=1", &[], "holds GONE NEW: A=1 NEW=1"),
        // Somebody has written or deleted a name.
        ("A=2", "A:=1", &[], "needless"),
        ("A=2 B=2", "A=1 B:=3 C:=1", &[], "holds A: A=2 B=3 C=1"),
        ("A=2 B=2", "A=1", &[("/shop/prod/env/B", 6)], "holds A: A=2"),
        // Somebody has chosen, for this restore or another environment.
        ("A=2", "A=1", &[("", 6)], "released: A=2"),
        ("A=2", "A=1", &[("/shop/prod/env/", 6)], "released: A=2"),
        ("A=1", "A=1", &[("", 6)], "needless"),
        ("A=2", "A=1", &[("", 5), ("/blog/env/", 6)], "holds A: A=2"),
        // References must resolve.
        (
            "A=${B} B=2 C=2",
            "A=1 C:=3",
            &[("/shop/prod/env/B", 6)],
            "holds A B: A=${B} B=2 C=3",
        ),
        ("A=2", "A=1 B:=${C} C:=1", &[], "holds A: A=2 B=${C} C=1"),
    ];
    for (row, (own, stored, released, expected)) in cases.into_iter().enumerate() {
        assert_eq!(outcome(own, &copy_of(stored), released), expected, "row {row}");
    }
}

#[test]
fn a_copy_stands_in_until_the_host_can_use_the_store() {
    let mut keyless = copy_of("A=1");
    keyless.keys.clear();
    let absent = DiskCopy::empty(Purpose::Saved, &keyless.environment);

    assert_eq!(outcome("A=2", &keyless, &[]), "whole: A=2");
    assert_eq!(outcome("A=2", &keyless, &[("", 6)]), "whole: A=2");
    assert_eq!(outcome("A=2", &absent, &[]), "whole: A=2");
    assert_eq!(outcome("A=2", &absent, &[("", 6)]), "whole: A=2");
    assert_eq!(
        outcome("A=2", &absent, &[("/shop/prod/env/", 6)]),
        "released: A=2"
    );

    // Somebody has created the environment again, and has not written all variables yet.
    let mut created = copy_of("B:=1");
    created.mod_revisions.insert(created.environment.folder(), 20);
    assert_eq!(outcome("A=2", &created, &[("", 6)]), "holds A: A=2 B=1");
}

#[test]
fn only_a_related_copy_that_is_not_older_than_the_backup_counts() {
    let old = copy_at(1, 10);
    let sibling = DiskCopy {
        ancestors: vec![1],
        ..copy_at(3, 10)
    };
    let left_over = DiskCopy {
        stands_in: Some(FallbackReason::Environment),
        ..old.clone()
    };

    // The copy, the backups with their stores and revisions, whether it is a container's, and the result.
    let cases = [
        (&old, vec![(1, 5)], false, Some(5)),
        (&old, vec![(1, 11)], false, None),
        (&old, vec![(1, 5), (4, 50)], false, Some(5)),
        (&old, vec![(7, 5)], false, None),
        (&old, vec![(7, 5)], true, Some(5)),
        (&sibling, vec![(1, 5)], false, Some(5)),
        (&old, vec![(0, 5)], false, Some(5)),
        (&left_over, vec![(0, 5)], false, None),
    ];
    for (row, (copy, backups, is_container, expected)) in cases.into_iter().enumerate() {
        let backups = backups.into_iter();
        let restore = Restore {
            cluster_id: 2,
            backups: Vec::from_iter(
                backups.map(|(cluster_id, revision)| RestoredBackup { cluster_id, revision }),
            ),
            ..Restore::default()
        };
        let found = copy.backup_revision(&restore, is_container);
        assert_eq!(found, expected, "row {row}");
    }
}
