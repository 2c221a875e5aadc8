//! The candidates in the mirrors of rules and of agents with few rights, and whose counts are believed.

use cfgstore_client::host::{HostPaths, Subject};

use super::session::*;
use crate::common::eventually;
use crate::release_hosts::{shows, work};

#[tokio::test]
async fn a_mirror_has_and_counts_only_the_releases_of_its_keys() {
    let rules = ["user:65533=a", "user:65534=b"];
    let (server, anonymous) = start(|config| config.local_access = rules.map(str::to_owned).into()).await;
    let root = anonymous.log_in("root").await;
    let of_root = start_agent(&server, "root", &rules).await;
    let of_a = start_agent(&server, "a", &[]).await;
    let [member, agent] = [server.dir.path().join("data"), of_root.dir.path().join("agent")]
        .map(|dir| [65533, 65534].map(|user| HostPaths::new(&dir).rule_link(&Subject::User(user))));
    for (id, key) in [(1, "a/k"), (2, "b/k")] {
        let entries = format!("'apply':{{'entries':[{{'key':<{key}>,'value':<x>}}]}}");
        root.ok("ChangeSets/Propose", &format!("'description':'why',{entries}"))
            .await;
        let plan = "'plan':{'steps':['10%'],'manual':true}";
        root.ok("Releases/Start", &format!("'id':{id},{plan}")).await;
    }
    let limited = of_a.dir.path().join("mirror");
    for mirror in [&member[0], &agent[0], &limited] {
        shows(mirror, "a/k=1 put x, 1.1 10%, 2.1 10%").await;
    }
    for [with_key, without] in [&member, &agent] {
        shows(without, "b/k=2 put x, 1.1 10%, 2.1 10%").await;
        work(without, 1, 100, true);
        work(with_key, 1, 2, false);
    }
    let counts = async |id: u32| {
        let status = root.ok("Releases/Status", &format!("'id':{id}")).await;
        status["changeSet"]["release"]["steps"][0]["canary"]["requests"].clone()
    };
    // Once these are counted, the earlier requests in the same pages have been seen too.
    work(&member[1], 2, 1, false);
    work(&agent[1], 2, 1, false);
    eventually("the second release is counted", async || counts(2).await == "2").await;
    eventually("the first release is counted", async || counts(1).await == "4").await;

    root.grant("a", "READ", "b").await;
    for mirror in [&member[0], &agent[0], &limited] {
        shows(mirror, "a/k=1 put x, b/k=2 put x, 1.1 10%, 2.1 10%").await;
    }
    root.ok(
        "Auth/RoleRevokePermission",
        "'role':'a','key':<a/>,'range_end':<a0>",
    )
    .await;
    for mirror in [&member[0], &agent[0], &limited] {
        shows(mirror, "b/k=2 put x, 1.1 10%, 2.1 10%").await;
    }
}
