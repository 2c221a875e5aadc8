//! The bounds on work and memory.

use cfgstore_store::tree::*;
use cfgstore_store::*;

use super::fixture::*;

fn acl_of_size(size_bytes: usize) -> Acl {
    acl(31, "x509", &"=".repeat(size_bytes - 68))
}

fn compact(zk: &mut Fixture) {
    zk.admin(put("hidden", 0));
    let revision = zk.zxid();
    zk.admin(Command::Compact(Compact { revision }));
}

#[test]
fn long_and_deep_paths_have_no_nodes() {
    let mut zk = Fixture::new();
    let (deepest, longest) = (
        "/a".repeat(MAX_PATH_DEPTH),
        format!("/{}", "a".repeat(MAX_PATH_BYTES - 1)),
    );
    for (allowed, more) in [(deepest, "/a"), (longest, "a")] {
        let refused = format!("{allowed}{more}");
        zk.admin(put(&refused, 0));
        assert_eq!(zk.events(), "");
        zk.admin(put(&allowed, 0));
        zk.stat(&allowed);
        assert_eq!(zk.error(create(&refused)), TreeError::BadArguments);
    }
    assert_eq!(zk.error(create(&"/a".repeat(100_000))), TreeError::NoNode);
}

#[test]
fn acls_are_limited_and_count_towards_the_size() {
    let mut zk = Fixture::new();
    compact(&mut zk);
    let before = zk.store.state().size_bytes();
    zk.ok(create("/a"));
    assert_eq!(
        zk.error(set_acl("/a", acl_of_size(MAX_ACL_BYTES + 1))),
        TreeError::InvalidAcl
    );
    zk.ok(set_acl("/a", acl_of_size(MAX_ACL_BYTES)));
    assert!(zk.store.state().size_bytes() > before + MAX_ACL_BYTES as u64);
    zk.ok(delete("/a"));
    compact(&mut zk);
    assert_eq!(zk.store.state().size_bytes(), before);
    let ids = vec![Id::new("digest", "a:b"); MAX_IDS + 1];
    assert_eq!(zk.apply(write(&ids, vec![])), Err(TreeError::BadArguments.into()));
}

#[test]
fn a_small_multi_cannot_cause_unbounded_work() {
    let mut zk = Fixture::new();
    zk.ids = vec![acl_of_size(MAX_ACL_BYTES).entries()[0].id.clone()];
    let expand = create_with("/n", |create| {
        (create.sequential, create.acl) = (true, acl(31, "auth", ""))
    });
    let guarded = zk.ok(expand.clone());
    zk.ok(create_with("/large", |create| {
        create.data = Some(vec![0; 1 << 20].into())
    }));
    for op in [
        expand,
        check_version(&guarded, 0),
        set_acl("/large", Acl::default()),
    ] {
        assert_eq!(
            zk.multi(vec![op; 2_000]).unwrap_err().error,
            TreeError::BadArguments
        );
    }
}

#[test]
fn a_large_revision_keeps_its_events_only_for_a_while() {
    let mut zk = Fixture::new();
    let count_after = |zk: &Fixture, revision| {
        zk.store
            .state()
            .tree()
            .unwrap()
            .events_after(revision)
            .map(Iterator::count)
    };
    zk.multi(vec![sequential(&format!("/{}", "n".repeat(4_000))); 2_500])
        .unwrap();
    zk.ok(set("/", None));
    assert_eq!(count_after(&zk, 1), Ok(5_001));
    zk.admin(delete_keys("/n", "/o"));
    zk.ok(set("/", None));
    assert_eq!(count_after(&zk, 1), Err(EventsLost));
    compact(&mut zk);
    assert_eq!(count_after(&zk, 2), Ok(5_002));
    compact(&mut zk);
    assert_eq!(
        (count_after(&zk, 3), count_after(&zk, 4)),
        (Err(EventsLost), Ok(1))
    );
}

#[test]
fn a_slice_of_nodes_to_reap_fits_into_a_command() {
    let mut zk = Fixture::new();
    zk.multi((0..100).map(|number| create_as(&format!("/{number:04000}"), NodeKind::Container)))
        .unwrap();
    let slice = zk
        .store
        .state()
        .tree()
        .unwrap()
        .reap_candidates(i64::MAX, None, usize::MAX);
    assert_eq!(
        (slice.paths.len(), slice.resume_after.as_ref()),
        (17, slice.paths.last())
    );
}

#[test]
fn all_members_forget_the_same_acls_of_deleted_nodes() {
    let mut zk = Fixture::new();
    let protected = |path: &str| create_with(path, |create| create.acl = acl_of_size(MAX_ACL_BYTES));
    zk.multi([protected("/older"), protected("/newer")]).unwrap();
    let revision = zk.zxid();
    for path in ["/older", "/newer"] {
        zk.ok(delete(path));
        zk.store = crate::properties::reload(&zk.store.state());
        for other in (0..600).map(|number| format!("{path}{number}")) {
            zk.multi([protected(&other), delete(&other)]).unwrap();
        }
    }
    zk.admin(roll_back(revision));
    zk.stat("/older");
    assert_eq!(zk.exists("/newer"), Err(TreeError::NoAuth));
}
