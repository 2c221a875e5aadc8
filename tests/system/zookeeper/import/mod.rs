//! `cfgctl zookeeper import` from a real ZooKeeper. The scenarios of a test share one JVM.

mod follow;
mod once;
mod relay;

use std::collections::BTreeMap;
use std::process::Command;

use cfgstore_tests::{Cluster, Ensemble, build_dir};
use cfgstore_zookeeper::{Acl, Create, CreateMode, Read, Request, Response, Stat, Write};
use serde_json::Value;

use crate::zookeeper::blocking::{Session, get, list, stat};

const LOGIN: &str = "owner:secret";
const OWNER: Acl = Acl {
    permissions: 31,
    scheme: "auth",
    id: "",
};
const READERS: Acl = Acl {
    permissions: 1,
    ..Acl::OPEN
};

/// The exit codes of cfgctl.
const NOT_FOUND: i32 = 1;
const CONFLICT: i32 = 4;
const DENIED: i32 = 5;
const NOT_IN_SYNC: i32 = 8;

struct Migration {
    ensemble: Ensemble,
    cluster: Cluster,
    source: Session,
    target: Session,
}

impl Migration {
    fn start(settings: &str) -> Migration {
        let settings =
            format!("forceSync=no\nextendedTypesEnabled=true\nmaxSessionTimeout=600000\n{settings}");
        let ensemble = Ensemble::start(1, &["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"], &settings);
        let cluster = Cluster::with_zookeeper(1, &["--zookeeper-max-session-timeout=10m"]);
        std::fs::write(cluster.directory().join("logins"), format!("other:x\n{LOGIN}\n")).unwrap();
        let [source, target] =
            [&ensemble.addresses()[0], cluster.member(0).zookeeper_address()].map(|address| {
                let mut session = Session::open(address);
                session.succeed(Request::Auth {
                    scheme: "digest",
                    credentials: LOGIN.as_bytes(),
                });
                session
            });
        Migration {
            ensemble,
            cluster,
            source,
            target,
        }
    }

    /// `arguments` starts with the value of `--from`, or with only its path.
    fn command(&self, arguments: &str) -> Command {
        let server = if arguments.starts_with('/') {
            &self.ensemble.addresses()[0]
        } else {
            ""
        };
        let mut command = Command::new(build_dir().join("cfgctl"));
        command
            .current_dir(self.cluster.directory())
            .args(["--endpoints", self.cluster.member(0).client_url()])
            .args(format!("--json --timeout 60 zookeeper import --from {server}{arguments}").split(' '));
        command
    }

    /// Returns the numbers of copied and removed nodes.
    #[track_caller]
    fn import(&self, arguments: &str) -> [u64; 2] {
        let report = cfgstore_tests::succeed(&mut self.command(arguments));
        let report: Value = serde_json::from_str(&report).unwrap();
        ["copied", "removed"].map(|count| report[count].as_u64().unwrap())
    }

    #[track_caller]
    fn assert_fails(&self, arguments: &str, code: i32, texts: &[&str]) {
        let output = self.command(arguments).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{message}");
        assert!(texts.iter().all(|text| message.contains(text)), "{message}");
    }

    #[track_caller]
    fn assert_copied(&mut self, from: &str, to: &str) {
        assert_eq!(dump(&mut self.source, from), dump(&mut self.target, to));
    }

    fn target_stat(&mut self, path: &str) -> Option<Stat> {
        let reply = self.target.call(get(path, false)).unwrap();
        reply.header.error.is_none().then(|| stat(&reply))
    }
}

/// Describes all that a client can read in a subtree.
fn dump(session: &mut Session, root: &str) -> BTreeMap<String, String> {
    let (mut nodes, mut unvisited) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = &unvisited.pop() {
        let replies =
            [get(path, false), Read::GetAcl { path }, list(path, false)].map(|read| session.succeed(read));
        let [data, acl, children] = replies.each_ref().map(|reply| reply.response().unwrap());
        let Response::Children { names, .. } = children else {
            panic!("{children:?} is not a list");
        };
        unvisited.extend(names.iter().map(|name| format!("{path}/{name}")));
        nodes.insert(path[root.len()..].to_owned(), format!("{data:?} {acl:?}"));
    }
    nodes
}

fn set_acl<'a>(path: &'a str, acl: &[Acl<'a>]) -> Write<'a> {
    Write::SetAcl {
        path,
        acl: acl.to_vec(),
        version: -1,
    }
}

fn sequential(prefix: &str) -> Create<'_> {
    Create {
        with_stat: false,
        ..Create::new(prefix, b"", CreateMode::PersistentSequential)
    }
}
