//! With `opcache.preload`, the master or a child running as another user reads before any worker is forked.

use cfgstore_client::PutOptions;
use cfgstore_tests::{Fpm, FpmOptions, Host, children, mappings, sockets, wait_until};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;

const WORKERS: usize = 4;
const VALUE: &str = r#"{"list":[1,2,3],"text":"some longer text"}"#;

/// Starts a pool that preloads as `user` in a child of the root master. Also returns the script's output.
fn preload_as(host: &Host, user: &str) -> (Fpm, String) {
    preload(host, &format!("opcache.preload_user={user}"), false)
}

fn preload(host: &Host, user: &str, unprivileged_master: bool) -> (Fpm, String) {
    let output = host.path("preload.output");
    std::fs::write(&output, "").expect("file");
    std::fs::set_permissions(&output, std::fs::Permissions::from_mode(0o666)).expect("chmod");
    let fpm = Fpm::start(
        host,
        &FpmOptions {
            workers: WORKERS,
            settings: vec![
                "opcache.enable=1".into(),
                format!(
                    "opcache.preload={}",
                    host.path("fpm/scripts/preload.php").display()
                ),
                user.into(),
            ],
            unprivileged_master,
            ..FpmOptions::default()
        },
    );
    (fpm, std::fs::read_to_string(output).expect("file"))
}

/// Checks that workers read and see changes, and that the master keeps no mapping of the mirror.
fn assert_pool_works(host: &Host, fpm: &Fpm) {
    for _ in 0..4 * WORKERS {
        let response = fpm.get("/preloaded.php");
        assert_eq!((response.status, response.body.as_str()), (200, VALUE));
        assert_eq!(fpm.get("/put-get.php").status, 200);
    }
    host.client()
        .put("preload", "\"changed\"", &PutOptions::default())
        .expect("a write");
    for _ in 0..4 * WORKERS {
        assert_eq!(fpm.get("/preloaded.php").body, "\"changed\"");
    }
    assert_eq!(host.servers().len(), 1, "one store");
    let owner = |path| std::fs::metadata(path).expect("file").uid();
    assert_ne!(owner(host.data_dir()), 0, "the directory is the pool's");
    assert_eq!(owner(host.socket()), owner(host.data_dir()));
    assert_eq!(owner(host.data_dir().join("mirror")), owner(host.data_dir()));
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("link");
    let mirror = mirror.display().to_string();
    assert_eq!(
        mappings(fpm.master().pid(), &mirror),
        0,
        "the master keeps nothing"
    );
    assert!(
        children(fpm.master().pid())
            .iter()
            .any(|&worker| mappings(worker, &mirror) > 0)
    );
}

#[test]
fn preloading_as_the_pools_user_starts_the_store_for_it() {
    let host = Host::new();
    let (fpm, output) = preload_as(&host, "www-data");
    assert!(output.starts_with("read [33,"), "{output}");
    assert_eq!(output.matches(VALUE).count(), 4, "{output}");
    assert_pool_works(&host, &fpm);
}

#[test]
fn preloading_as_root_starts_nothing_and_reports_why() {
    let host = Host::new();
    let (fpm, output) = preload_as(&host, "root");
    assert!(
        output.starts_with("Cfgstore\\Exception\\UnavailableException: ")
            && output.ends_with(
                "; a preload script that runs as root starts nothing: name the pool's user in opcache.preload_user, or start cfgstored first"
            ),
        "{output}"
    );
    assert!(host.servers().is_empty());
    assert_eq!(fpm.get("/put-get.php").status, 200, "the first request starts it");
    let owner = std::fs::metadata(host.socket()).expect("socket").uid();
    assert_ne!(owner, 0);
}

#[test]
fn preloading_as_root_uses_a_running_store_and_keeps_no_connection() {
    preloads_beside_a_store_and_keeps_no_connection("opcache.preload_user=root", false, "read [0,");
}

#[test]
fn a_master_that_is_not_root_preloads_by_itself_and_keeps_no_connection() {
    preloads_beside_a_store_and_keeps_no_connection("opcache.preload_user=", true, "read [33,");
}

fn preloads_beside_a_store_and_keeps_no_connection(user: &str, unprivileged_master: bool, expected: &str) {
    let host = Host::new();
    std::fs::create_dir(host.data_dir()).expect("directory");
    std::os::unix::fs::chown(host.data_dir(), Some(33), Some(33)).expect("chown");
    let server = host.start_cfgstored(host.cfgstored_command().uid(33).gid(33));
    let sockets_before = sockets(server.pid());
    let (fpm, output) = preload(&host, user, unprivileged_master);
    assert!(output.starts_with(expected), "{output}");
    wait_until("its connections to be gone", || {
        sockets(server.pid()) == sockets_before
    });
    assert_pool_works(&host, &fpm);
}
