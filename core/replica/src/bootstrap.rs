//! Determines the ids and the first membership of a member whose data directory is empty.
//!
//! # Known limitation
//!
//! As in etcd, the ids of the initial members (`--initial-cluster-state new`) are derived from the settings,
//! and their incarnations enter the membership only after they have reached the first leader. Suppose that
//! such a member loses its data directory, starts with `new` again, and reaches only members that have not
//! applied its incarnation. It then looks like a member that starts for the first time. It may vote twice in
//! one term, or form an empty majority with a member that was down when the cluster was created.
//!
//! No check can prevent this while a majority is allowed to start without the rest. The deployment guide
//! therefore removes `new` from the settings once all members have started. A member that is added later is
//! not affected, because it does not vote before its incarnation is recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ring::digest;
use tokio::time::Instant;

use crate::MemberConfig;
use crate::bootstrap::discovery::Discovery;
use crate::cluster::{Bootstrap, InitialMember};
use crate::error::{BootstrapError, OpenError};
use crate::identity::Identity;
use crate::raft::types::MemberNode;
use crate::wal::log::Owner;

pub(crate) mod discovery;
pub(crate) mod query;

use query::{ClusterInfo, QueryResult};

/// How long a joining member tries to reach the existing cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long after the first response the cluster may still not list this member. Members apply the addition
/// at different times.
const UNKNOWN_FOR: Duration = Duration::from_secs(5);
/// Pause between two rounds of queries.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The initial members of a new cluster, by id. Every member computes the same ids.
pub(crate) struct InitialCluster {
    pub(crate) group_id: u64,
    pub(crate) members: BTreeMap<u64, MemberNode>,
    /// Id of this member.
    pub(crate) member_id: u64,
}

/// Derives an id as etcd does: the first 8 bytes of a SHA-1 digest, big-endian.
fn id_of(parts: impl Iterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hash = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    parts.for_each(|part| hash.update(part.as_ref()));
    let digest = hash.finish();
    let first = digest.as_ref().iter().take(8);
    first.fold(0, |id, byte| id << 8 | u64::from(*byte))
}

/// Returns the id that etcd assigns to an initial member.
fn member_id(peer_urls: &[String], token: &str) -> u64 {
    let sorted: BTreeSet<&str> = peer_urls.iter().map(String::as_str).collect();
    id_of(sorted.into_iter().chain([token]))
}

/// Returns the id that etcd assigns to a cluster with these initial members.
fn group_id(members: impl Iterator<Item = u64>) -> u64 {
    let sorted: BTreeSet<u64> = members.collect();
    id_of(sorted.into_iter().map(u64::to_be_bytes))
}

impl InitialCluster {
    /// Computes the ids and finds this member by name. Its peer URLs must match the list.
    pub(crate) fn new(
        config: &MemberConfig,
        members: &[InitialMember],
        token: &str,
    ) -> Result<InitialCluster, BootstrapError> {
        check_list(members)?;
        let this = find(config, members)?;
        let ids = members
            .iter()
            .map(|member| member_id(&member.peer_urls, token))
            .collect::<Vec<_>>();
        let member_id = members
            .iter()
            .zip(&ids)
            .find_map(|(member, id)| (member.name == this.name).then_some(*id))
            .unwrap_or_default();
        let node = |member: &InitialMember| MemberNode {
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            ..MemberNode::default()
        };
        Ok(InitialCluster {
            group_id: group_id(ids.iter().copied()),
            member_id,
            members: ids.into_iter().zip(members.iter().map(node)).collect(),
        })
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner {
            group_id: self.group_id,
            member_id: self.member_id,
        }
    }
}

/// Checks that every member has a name and a URL, and that names and URLs are unique.
fn check_list(members: &[InitialMember]) -> Result<(), BootstrapError> {
    let (mut names, mut urls) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        if member.name.is_empty() || member.peer_urls.is_empty() {
            return Err(BootstrapError::Incomplete {
                name: member.name.clone(),
            });
        }
        if !names.insert(&member.name) {
            return Err(BootstrapError::DuplicateName {
                name: member.name.clone(),
            });
        }
        for url in &member.peer_urls {
            if !urls.insert(url) {
                return Err(BootstrapError::DuplicateUrl { url: url.clone() });
            }
        }
    }
    Ok(())
}

/// Finds this member in the list.
fn find<'a>(
    config: &MemberConfig,
    members: &'a [InitialMember],
) -> Result<&'a InitialMember, BootstrapError> {
    let Some(this) = members.iter().find(|member| member.name == config.name) else {
        return Err(BootstrapError::NotListed {
            name: config.name.clone(),
            listed: members.iter().map(|member| member.name.clone()).collect(),
        });
    };
    let set = |urls: &'a [String]| urls.iter().collect::<BTreeSet<_>>();
    let own: BTreeSet<&String> = config.peer_urls.iter().collect();
    if set(&this.peer_urls) == own {
        Ok(this)
    } else {
        Err(BootstrapError::PeerUrlsDiffer {
            name: config.name.clone(),
            listed: this.peer_urls.clone(),
            own: config.peer_urls.clone(),
        })
    }
}

/// Returns a member list that contains only this member.
pub(crate) fn single_member(config: &MemberConfig, identity: Identity) -> BTreeMap<u64, MemberNode> {
    let node = MemberNode {
        name: config.name.clone(),
        peer_urls: config.peer_urls.clone(),
        client_urls: config.client_urls.clone(),
        incarnation: identity.incarnation,
        ..MemberNode::default()
    };
    BTreeMap::from([(identity.owner.member_id, node)])
}

/// Runs discovery and returns the initial members.
async fn discovered(
    config: &MemberConfig,
    discovery: &Discovery,
) -> Result<Vec<InitialMember>, BootstrapError> {
    let found = discovery
        .find(member_id(&config.peer_urls, &discovery.token))
        .await;
    found.map_err(|reason| BootstrapError::NotDiscovered { reason })
}

/// Creates the identity of a member whose data directory is empty.
pub(crate) async fn identity(config: &MemberConfig) -> Result<Identity, OpenError> {
    match &config.bootstrap {
        Bootstrap::Alone => Identity::random(),
        Bootstrap::New { members, token } => first_identity(config, members, token).await,
        Bootstrap::Discovered(discovery) => {
            let members = discovered(config, discovery).await?;
            first_identity(config, &members, &discovery.token).await
        }
        Bootstrap::Existing { members } => {
            check_list(members)?;
            find(config, members)?;
            let (owner, since) = join(config, members).await?;
            Identity::new(owner, since)
        }
    }
}

async fn first_identity(
    config: &MemberConfig,
    members: &[InitialMember],
    token: &str,
) -> Result<Identity, OpenError> {
    let cluster = InitialCluster::new(config, members, token)?;
    let results = query::all(config, members).await;
    check_not_running(config, &cluster, None, &results)?;
    Identity::new(cluster.owner(), 0)
}

/// Fails if the cluster already runs and has either removed this member or recorded another incarnation of
/// it. In the second case this member has lost its data.
fn check_not_running(
    config: &MemberConfig,
    cluster: &InitialCluster,
    incarnation: Option<u64>,
    results: &[QueryResult],
) -> Result<(), BootstrapError> {
    let responses = results
        .iter()
        .filter_map(|results| results.response.as_ref().ok());
    for response in
        responses.filter(|response| response.group_id == cluster.group_id && !response.members.is_empty())
    {
        match response.members.get(&cluster.member_id) {
            None => {
                return Err(BootstrapError::NotAdded {
                    group_id: cluster.group_id,
                    name: config.name.clone(),
                    peer_urls: config.peer_urls.clone(),
                });
            }
            Some(known) if known.incarnation != 0 && Some(known.incarnation) != incarnation => {
                return Err(BootstrapError::AlreadyBootstrapped {
                    member_id: cluster.member_id,
                    name: config.name.clone(),
                });
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Queries the existing cluster until a member lists this one. Returns this member's ids and the applied
/// index of the member that responded.
async fn join(config: &MemberConfig, members: &[InitialMember]) -> Result<(Owner, u64), BootstrapError> {
    let started = Instant::now();
    let mut first_response = None;
    loop {
        let results = query::all(config, members).await;
        let newest = results
            .iter()
            .filter_map(|results| results.response.as_ref().ok())
            .filter(|response| !response.members.is_empty())
            .max_by_key(|response| response.applied_index);
        match newest.map(|response| Ok((find_in(config, response)?, response.applied_index))) {
            Some(Err(BootstrapError::NotAdded { .. }))
                if first_response.get_or_insert_with(Instant::now).elapsed() < UNKNOWN_FOR => {}
            Some(found) => return found,
            None if started.elapsed() >= JOIN_TIMEOUT => {
                return Err(BootstrapError::NoResponse {
                    waited_ms: JOIN_TIMEOUT.as_millis() as u64,
                    responses: results.iter().map(ToString::to_string).collect(),
                });
            }
            None => {}
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Finds this member in a response by its peer URLs. It must not have started before.
fn find_in(config: &MemberConfig, response: &ClusterInfo) -> Result<Owner, BootstrapError> {
    let own: BTreeSet<&String> = config.peer_urls.iter().collect();
    let found = response
        .members
        .iter()
        .find(|(_, node)| node.peer_urls.iter().collect::<BTreeSet<_>>() == own);
    match found {
        None => Err(BootstrapError::NotAdded {
            group_id: response.group_id,
            name: config.name.clone(),
            peer_urls: config.peer_urls.clone(),
        }),
        Some((id, node)) if node.incarnation != 0 => Err(BootstrapError::AlreadyBootstrapped {
            member_id: *id,
            name: config.name.clone(),
        }),
        Some((id, _)) => Ok(Owner {
            group_id: response.group_id,
            member_id: *id,
        }),
    }
}

/// Returns the first membership for an empty log, or `None` if the leader will send it. `already_queried` is
/// true if the other members were just queried to create the identity.
pub(crate) async fn first_members(
    config: &MemberConfig,
    identity: Identity,
    already_queried: bool,
) -> Result<Option<BTreeMap<u64, MemberNode>>, OpenError> {
    match &config.bootstrap {
        Bootstrap::Alone => Ok(Some(single_member(config, identity))),
        Bootstrap::New { members, token } => listed(config, identity, already_queried, members, token)
            .await
            .map(Some),
        Bootstrap::Discovered(discovery) => {
            let members = discovered(config, discovery).await?;
            listed(config, identity, already_queried, &members, &discovery.token)
                .await
                .map(Some)
        }
        Bootstrap::Existing { .. } => Ok(None),
    }
}

/// Returns the membership of a new cluster, after checking it against the stored identity.
async fn listed(
    config: &MemberConfig,
    identity: Identity,
    already_queried: bool,
    members: &[InitialMember],
    token: &str,
) -> Result<BTreeMap<u64, MemberNode>, OpenError> {
    let cluster = InitialCluster::new(config, members, token)?;
    let computed = cluster.owner();
    if computed != identity.owner {
        let error = BootstrapError::OtherDirectory {
            directory_cluster: identity.owner.group_id,
            directory_member: identity.owner.member_id,
            group_id: computed.group_id,
            member_id: computed.member_id,
        };
        return Err(error.into());
    }
    if !already_queried {
        let results = query::all(config, members).await;
        check_not_running(config, &cluster, Some(identity.incarnation), &results)?;
    }
    Ok(cluster.members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, urls: &[&str]) -> InitialMember {
        InitialMember {
            name: name.to_owned(),
            peer_urls: urls.iter().map(|url| (*url).to_owned()).collect(),
        }
    }

    fn config(name: &str, urls: &[&str]) -> MemberConfig {
        let mut config = MemberConfig::new("unused");
        config.name = name.to_owned();
        config.peer_urls = member(name, urls).peer_urls;
        config
    }

    #[test]
    fn ids_are_those_of_etcd() {
        // The expected value comes from etcd's test suite.
        assert_eq!(
            member_id(&["http://10.0.0.8:2379".to_owned()], ""),
            14_544_069_596_553_697_298
        );
        let urls = |urls: &[&str]| member("x", urls).peer_urls;
        assert_eq!(
            member_id(&urls(&["http://b:1", "http://a:1"]), "t"),
            member_id(&urls(&["http://a:1", "http://b:1"]), "t")
        );
    }

    #[test]
    fn all_members_compute_the_same_cluster() {
        let list = [
            member("a", &["http://a:2380"]),
            member("b", &["http://b:2380", "http://b2:2380"]),
        ];
        let a = InitialCluster::new(&config("a", &["http://a:2380"]), &list, "t").unwrap();
        let reversed = [list[1].clone(), list[0].clone()];
        let b_config = config("b", &["http://b2:2380", "http://b:2380"]);
        let b = InitialCluster::new(&b_config, &reversed, "t").unwrap();
        assert_eq!((a.group_id, &a.members), (b.group_id, &b.members));
        assert_ne!(a.member_id, b.member_id);
        let other = InitialCluster::new(&config("a", &["http://a:2380"]), &list, "u").unwrap();
        assert_ne!(other.group_id, a.group_id);
    }

    #[test]
    fn errors_describe_an_inconsistent_member_list() {
        let list = [member("a", &["http://a:1"]), member("b", &["http://b:1"])];
        let refused = |config: &MemberConfig, list: &[InitialMember]| {
            InitialCluster::new(config, list, "t")
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default()
        };
        assert!(refused(&config("c", &["http://a:1"]), &list).contains("a, b"));
        assert!(refused(&config("a", &["http://x:1"]), &list).contains("http://x:1"));
        let twice = [list[0].clone(), member("a", &["http://c:1"])];
        assert!(refused(&config("a", &["http://a:1"]), &twice).contains("more than once"));
        let same_url = [list[0].clone(), member("b", &["http://a:1"])];
        assert!(refused(&config("a", &["http://a:1"]), &same_url).contains("http://a:1"));
        let nowhere = [list[0].clone(), member("b", &[])];
        assert!(refused(&config("a", &["http://a:1"]), &nowhere).contains("no peer URL"));
    }

    fn response(group_id: u64, members: impl IntoIterator<Item = (u64, MemberNode)>) -> ClusterInfo {
        ClusterInfo {
            group_id,
            members: members.into_iter().collect(),
            applied_index: 7,
        }
    }

    fn results(response: ClusterInfo) -> [QueryResult; 1] {
        [QueryResult {
            url: "http://b:1".to_owned(),
            response: Ok(response),
        }]
    }

    #[test]
    fn a_first_member_that_lost_its_directory_is_refused() {
        let list = [member("a", &["http://a:1"]), member("b", &["http://b:1"])];
        let config = config("a", &["http://a:1"]);
        let cluster = InitialCluster::new(&config, &list, "t").unwrap();
        let known = |incarnation| {
            let node = MemberNode {
                incarnation,
                ..MemberNode::default()
            };
            results(response(cluster.group_id, [(cluster.member_id, node)]))
        };
        let check =
            |incarnation, results: &[QueryResult]| check_not_running(&config, &cluster, incarnation, results);
        assert_eq!(check(None, &known(0)), Ok(()));
        assert_eq!(check(Some(5), &known(5)), Ok(()));
        for incarnation in [None, Some(6)] {
            assert!(matches!(
                check(incarnation, &known(5)),
                Err(BootstrapError::AlreadyBootstrapped { .. })
            ));
        }
        let removed = results(response(cluster.group_id, [(1, MemberNode::default())]));
        assert!(matches!(
            check(None, &removed),
            Err(BootstrapError::NotAdded { .. })
        ));
        let other_cluster = results(response(1, [(1, MemberNode::default())]));
        assert_eq!(check(None, &other_cluster), Ok(()));
        assert_eq!(check(None, &results(response(cluster.group_id, []))), Ok(()));
    }

    #[test]
    fn a_joining_member_is_found_by_its_peer_urls_and_must_be_new() {
        let config = config("c", &["http://c:1", "http://c:2"]);
        let node = |urls: &[&str], incarnation| MemberNode {
            peer_urls: member("x", urls).peer_urls,
            incarnation,
            ..MemberNode::default()
        };
        let found = |nodes: [(u64, MemberNode); 1]| find_in(&config, &response(3, nodes));
        assert_eq!(
            found([(9, node(&["http://c:2", "http://c:1"], 0))]),
            Ok(Owner {
                group_id: 3,
                member_id: 9
            })
        );
        assert!(matches!(
            found([(9, node(&["http://c:2", "http://c:1"], 4))]),
            Err(BootstrapError::AlreadyBootstrapped { member_id: 9, .. })
        ));
        let error = found([(9, node(&["http://c:1"], 0))]).unwrap_err();
        assert!(error.to_string().contains("cfgctl member add c"), "{error}");
    }
}
