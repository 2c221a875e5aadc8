//! Builds the C example with its own Makefile against the libraries from `make build`. Runs it against three
//! members, against two of three, and against etcd.

use std::path::{Path, PathBuf};
use std::process::Command;

use cfgstore_tests::{Cluster, Kind, build_dir, succeed};

fn build(directory: &Path, linking: &[&str]) -> PathBuf {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for file in ["Makefile", "quickstart.c"] {
        std::fs::copy(repository.join("examples/c").join(file), directory.join(file)).expect("copy");
    }
    succeed(
        Command::new("make")
            .arg("-C")
            .arg(directory)
            .arg(format!("ROOT={}", repository.display()))
            .arg(format!("BUILD={}", build_dir().display()))
            .args(linking),
    );
    directory.join("quickstart")
}

fn run_on_each_store(linking: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    let program = build(directory.path(), linking);
    let example = |cluster: &Cluster| {
        let printed = succeed(Command::new(&program).arg(cluster.endpoints().join(",")));
        assert!(
            printed.ends_with("holding the lock, token granted\ndone\n"),
            "{printed}"
        );
    };

    let mut members = Cluster::start(3, Kind::Cfgstored);
    example(&members);
    members.kill(members.leader());
    example(&members);
    example(&Cluster::start(1, Kind::Etcd));
}

#[test]
fn the_example_in_c_runs_over_three_members_and_over_an_etcd() {
    run_on_each_store(&[]);
}

#[test]
fn the_example_in_c_also_runs_with_the_static_library() {
    run_on_each_store(&["STATIC=1"]);
}
