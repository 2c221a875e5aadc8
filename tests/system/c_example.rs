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

#[test]
fn the_example_in_c_runs_over_three_members_and_over_an_etcd() {
    let (shared, fixed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let programs = [build(shared.path(), &[]), build(fixed.path(), &["STATIC=1"])];
    let example = |cluster: &Cluster| {
        for program in &programs {
            let printed = succeed(Command::new(program).arg(cluster.endpoints().join(",")));
            assert!(
                printed.ends_with("holding the lock, token granted\ndone\n"),
                "{printed}"
            );
        }
    };
    let mut members = Cluster::start(3, Kind::Cfgstored);
    example(&members);
    members.kill(members.leader());
    example(&members);
    example(&Cluster::start(1, Kind::Etcd));
}
