//! Imports with `--follow`, and the switch-over.

use cfgstore_tests::{Process, wait_until};
use cfgstore_zookeeper::opcode;

use super::relay::Relay;
use super::*;
use crate::zookeeper::blocking::{create, delete, set};

#[test]
fn an_ensemble_is_followed() {
    let mut migration = Migration::start("");
    a_live_client_switches_over(&mut migration);
    changes_between_two_connections_are_found(&mut migration);
    an_old_server_is_scanned_repeatedly(&mut migration);
    a_forgotten_import_undoes_nothing(&mut migration);
    the_final_comparison_checks_both_sides(&mut migration);
}

impl Migration {
    fn follow(&self, arguments: &str, rescan_secs: f64) -> Process {
        let arguments = format!("{arguments} --follow --rescan-interval {rescan_secs}");
        let import = Process::spawn(&mut self.command(&arguments));
        import.line_with("following");
        import
    }

    fn relay(&self) -> Relay {
        Relay::start(&self.ensemble.addresses()[0], |_| {})
    }
}

const NO_RESCAN: f64 = 3600.0;

fn finish(import: Process) {
    import.signal(libc::SIGINT);
    import.line_with("in sync");
    assert!(import.wait().success());
}

fn a_live_client_switches_over(m: &mut Migration) {
    let relay = m.relay();
    let mut client = Session::open(&relay.address);
    let register = || Create::new("/live/leader", b"", CreateMode::Ephemeral);
    client.fill("/live", 2, CreateMode::Persistent);
    client.succeed(register());
    let writer = std::thread::spawn(move || {
        let mut acknowledged = 0;
        loop {
            let writes = vec![
                set("/live/0", b"", acknowledged),
                Write::Create(sequential("/live/0/")),
            ];
            if client.call(Request::Multi(writes)).is_err() {
                return (client, acknowledged);
            }
            acknowledged += 1;
        }
    });
    let import = m.follow("/", NO_RESCAN);
    let copied = m.target_stat("/live/0").unwrap().version;
    wait_until("further writes", || {
        m.target_stat("/live/0").unwrap().version > copied + 100
    });
    // No watch reports this change.
    m.source.succeed(set_acl("/live/1", &[READERS]));

    relay.switch(None);
    let (old, acknowledged) = writer.join().unwrap();
    // The last request may still be on its way. Closing the session settles its outcome.
    let _ = old
        .resume_at(&m.ensemble.addresses()[0])
        .unwrap()
        .call(Request::CloseSession);
    finish(import);
    m.assert_copied("/live/0", "/live/0");
    m.assert_copied("/live/1", "/live/1");
    relay.switch(Some(m.cluster.member(0).zookeeper_address()));

    assert!(old.resume_at(&relay.address).is_none());
    let mut client = Session::open(&relay.address);
    assert!(client.succeed(register()).header.zxid > old.0.session().last_zxid_seen);
    // The client does not know the outcome of its last request.
    let version = stat(&client.succeed(get("/live/0", false))).version;
    assert!((acknowledged..=acknowledged + 1).contains(&version));
    let next = client.succeed(sequential("/live/0/"));
    assert_eq!(
        next.response().unwrap(),
        Response::Path(&format!("/live/0/{version:010}"))
    );
}

fn changes_between_two_connections_are_found(m: &mut Migration) {
    let relay = m.relay();
    m.source.fill("/gap", 4, CreateMode::Persistent);
    let import = m.follow(&format!("{}/gap --to /copy", relay.address), NO_RESCAN);
    relay.switch(None);
    m.source.succeed(Request::Multi(vec![
        delete("/gap/0"),
        delete("/gap/1"),
        create("/gap/1"),
    ]));
    relay.switch(Some(&m.ensemble.addresses()[0]));
    wait_until("a scan", || m.target_stat("/copy/0").is_none());
    m.source.succeed(delete("/gap/2"));
    wait_until("the new watch", || m.target_stat("/copy/2").is_none());
    finish(import);
    m.assert_copied("/gap", "/copy");
}

fn an_old_server_is_scanned_repeatedly(m: &mut Migration) {
    let relay = Relay::start(&m.ensemble.addresses()[0], |request| {
        if request[4..8] == opcode::ADD_WATCH.to_be_bytes() {
            request[4..8].copy_from_slice(&999_i32.to_be_bytes());
        }
    });
    m.source.succeed(create("/polled"));
    let import = m.follow(&format!("{}/polled", relay.address), 0.05);
    m.source.succeed(create("/polled/new"));
    wait_until("a scan", || m.target_stat("/polled/new").is_some());
    finish(import);
}

fn a_forgotten_import_undoes_nothing(m: &mut Migration) {
    m.source.fill("/late", 1, CreateMode::Persistent);
    for (ours, theirs) in [
        (set("/late/0", b"new", -1), set("/late/0", b"stale", -1)),
        (delete("/late/0"), set("/late/0", b"stale", -1)),
        (set("/late/0", b"new", -1), delete("/late/0")),
    ] {
        let import = m.follow("/late --overwrite --prune", NO_RESCAN);
        m.target.succeed(ours);
        let written = m.target_stat("/late/0");
        m.source.succeed(theirs);
        assert_eq!(import.wait().code(), Some(CONFLICT));
        assert_eq!(m.target_stat("/late/0"), written);
    }
}

fn the_final_comparison_checks_both_sides(m: &mut Migration) {
    m.source.fill("/final", 1, CreateMode::Persistent);
    let import = m.follow("/final", NO_RESCAN);
    m.target.succeed(set("/final/0", b"early", -1));
    import.signal(libc::SIGTERM);
    assert_eq!(import.wait().code(), Some(CONFLICT));

    let import = m.follow("/final --overwrite", NO_RESCAN);
    m.source.succeed(Create {
        acl: vec![OWNER],
        ..sequential("/final/hidden")
    });
    import.signal(libc::SIGTERM);
    assert_eq!(import.wait().code(), Some(DENIED));
}
