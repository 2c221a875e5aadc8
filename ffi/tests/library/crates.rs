//! The C library and the Python module depend only on what their in-process member offers.

use std::collections::BTreeSet;
use std::process::Command;

const OURS: &str = "client common discovery documents environment etcd-snapshot flags gateway host http join \
                    link-values links local mirror notify os paths promotion proto releases replica schema seal \
                    server-base server-core store tls vocabulary write-warnings";
const OF_THE_PROGRAMS: &str = "age clap hickory-proto mimalloc openidconnect signal-hook tracing-subscriber";

#[test]
fn the_libraries_compile_nothing_that_only_the_programs_need() {
    for library in ["cfgstore-ffi", "cfgstore-python"] {
        let output = Command::new(env!("CARGO"))
            .args("tree --offline --locked --edges=no-dev --prefix=none --package".split(' '))
            .arg(library)
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let tree = String::from_utf8(output.stdout).unwrap();
        let crates = BTreeSet::from_iter(tree.lines().skip(1).filter_map(|line| line.split(' ').next()));
        let ours = Vec::from_iter(crates.iter().filter_map(|name| name.strip_prefix("cfgstore-")));
        assert_eq!(ours.join(" "), OURS, "{library}");
        for name in OF_THE_PROGRAMS.split(' ') {
            assert!(!crates.contains(name), "{library} depends on {name}");
        }
    }
}
