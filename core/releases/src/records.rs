//! The records of a running release, in the store and in a host's *mirror*, the copy of the store that its programs
//! read. They are stored data, so their formats must not change.
//!
//! A release tries the new values of a *change set*, a reviewed proposal, on a part of the requests. That part grows in
//! *steps*. The store has a [`Candidate`] for each new value, and a [`RunningStep`] record for the present step. Each
//! host turns that record into an [`StepOnHost`], by which its programs choose a request's [`Group`].

use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use serde::{Deserialize, Serialize};

use crate::steps::{Share, Target};
use crate::subjects::Subject;

/// The prefix of an encoded [`StepOnHost`] whose step keeps each user in one group.
const STICKY_PREFIX: &[u8] = b"sticky ";

/// Returns the key of the [`Candidate`] for a key.
pub fn canary_key(key: &[u8]) -> Vec<u8> {
    [CANARY_PREFIX, key].concat()
}

/// Returns the key that holds a release's [`RunningStep`] step in the store, and its [`StepOnHost`] in a mirror.
pub fn release_key(id: i64) -> Vec<u8> {
    [RELEASE_PREFIX, format!("{id:019}").as_bytes()].concat()
}

/// The group of a request in a release. The discriminants index arrays of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// These requests get the stored values.
    Stable = 0,
    /// These requests get the candidates.
    Canary = 1,
}

/// The proposed state of one key. It is stored as `ID put VALUE` or `ID delete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate<'a> {
    /// The id of the release, which is that of its change set.
    pub release: i64,
    /// The new value, or `None` if the release deletes the key. An encrypted value is bound to the name of its key,
    /// which is the real key, and not the one that holds the candidate.
    pub value: Option<&'a [u8]>,
}

impl<'a> Candidate<'a> {
    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        match self.value {
            Some(value) => [format!("{} put ", self.release).as_bytes(), value].concat(),
            None => format!("{} delete", self.release).into(),
        }
    }

    /// Reads the stored form.
    pub fn decode(stored: &'a [u8]) -> Option<Candidate<'a>> {
        let (id, rest) = stored.split_at(stored.iter().position(|byte| *byte == b' ')?);
        let value = match rest {
            b" delete" => None,
            _ => Some(rest.strip_prefix(b" put ")?),
        };
        let release = str::from_utf8(id).ok()?.parse().ok()?;
        Some(Candidate { release, value })
    }
}

/// The properties by which a step of a release chooses hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// Stays the same when the host's server restarts. It is never 0.
    pub identity: u64,
    /// Each is `NAME=VALUE`.
    pub labels: Vec<String>,
}

impl Host {
    /// Creates a host whose identity is a hash of its name and its data directory. The directory tells two servers on
    /// one machine apart.
    pub fn new(name: &str, data_dir: &str, labels: Vec<String>) -> Host {
        let bytes = name.bytes().chain([0]).chain(data_dir.bytes());
        let identity = bytes
            .fold(0, |hash, byte| splitmix64(hash ^ u64::from(byte)))
            .max(1);
        Host { identity, labels }
    }
}

/// One step of SplitMix64. Hosts and members of all versions must agree on it.
fn splitmix64(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Returns a host's pseudo-random position in a release, where the lowest ranks get the candidates first. Each release
/// orders the hosts differently, so that not always the same one goes first.
fn host_rank(release: i64, identity: u64) -> u64 {
    splitmix64(splitmix64(release as u64) ^ identity)
}

/// Returns the highest rank that gets the candidates, so that `share` of the hosts with these identities get them,
/// rounded up. For 10% of 25 hosts, that is the third lowest rank. A host that appears later compares its own rank with
/// this cutoff.
pub fn rank_cutoff(release: i64, share: Share, identities: impl IntoIterator<Item = u64>) -> u64 {
    let mut ranks = Vec::from_iter(
        identities
            .into_iter()
            .map(|identity| host_rank(release, identity)),
    );
    ranks.sort_unstable();
    ranks.dedup();
    let chosen = (ranks.len() as u64 * u64::from(share.0)).div_ceil(u64::from(Share::ALL.0));
    if share < Share::ALL
        && chosen > 0
        && let Some(last) = ranks.get(chosen as usize - 1)
    {
        return *last;
    }
    // If no host is known, or all are meant, the cutoff is that share of all possible ranks.
    (u128::from(u64::MAX) * u128::from(share.0) / u128::from(Share::ALL.0)) as u64
}

/// The running step of a release, as the store holds it. It names no key, so every user may read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningStep {
    /// The id of the change set.
    pub id: i64,
    /// The store in which the release began. In a restored one, it is void.
    pub cluster_id: u64,
    /// Counts from 1.
    pub step: u32,
    /// Who gets the candidates.
    pub target: Target,
    /// The result of [`rank_cutoff`] for the step's share.
    pub cutoff: u64,
    /// A request that takes longer counts as slow.
    pub slow_ms: u64,
}

impl RunningStep {
    /// Returns the stored form, which is JSON.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the record has no map")
    }

    /// Reads the stored form.
    pub fn decode(stored: &[u8]) -> Option<RunningStep> {
        serde_json::from_slice(stored).ok()
    }

    /// Translates the step for a host whose mirror shows the store `cluster_id`. Returns `None` if the release began in
    /// another store, as it has after a restore from a backup.
    pub fn on_host(&self, host: &Host, cluster_id: u64) -> Option<StepOnHost> {
        if self.cluster_id != cluster_id {
            return None;
        }
        // A step for a share of the requests or users chooses hosts too, because some programs use one group for the
        // whole host. See `StepOnHost::is_host_chosen`.
        let is_host_chosen = match &self.target {
            Target::Label(label) => host.labels.contains(label),
            Target::Requests(_) | Target::Hosts(_) | Target::Users(_) => {
                host_rank(self.id, host.identity) <= self.cutoff
            }
        };
        let share = match self.target {
            Target::Requests(share) | Target::Users(share) => share,
            _ if is_host_chosen => Share::ALL,
            _ => Share::NONE,
        };
        Some(StepOnHost {
            id: self.id,
            step: self.step,
            share,
            is_host_chosen,
            is_sticky: self.target.is_sticky(),
            slow_ms: self.slow_ms,
        })
    }
}

/// The running step of a release, as a host's mirror holds it. A candidate without such a record has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOnHost {
    /// The id of the change set.
    pub id: i64,
    /// Counts from 1.
    pub step: u32,
    /// The share of this host's requests that get the candidates.
    pub share: Share,
    /// Whether this host is among the chosen ones. That decides for the programs that take the group of their host,
    /// instead of choosing one at random for each request.
    pub is_host_chosen: bool,
    /// Whether the subject (the user) of a request decides its group. It is stored as a prefix, not in the JSON.
    #[serde(skip)]
    pub is_sticky: bool,
    /// A request that takes longer counts as slow.
    pub slow_ms: u64,
}

impl StepOnHost {
    /// Returns the form in a mirror.
    pub fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("the record has no map");
        [if self.is_sticky { STICKY_PREFIX } else { b"" }, &json].concat()
    }

    /// Reads the form in a mirror.
    pub fn decode(stored: &[u8]) -> Option<StepOnHost> {
        let json = stored.strip_prefix(STICKY_PREFIX);
        let step = serde_json::from_slice(json.unwrap_or(stored)).ok()?;
        let is_sticky = json.is_some();
        Some(StepOnHost { is_sticky, ..step })
    }

    /// Chooses the group of a request. `random` must be independent of the request, and of the numbers for other
    /// releases.
    pub fn choose_group(&self, random: u64) -> Group {
        if self.share.contains(random) {
            Group::Canary
        } else {
            Group::Stable
        }
    }

    /// Returns the user with this hash, and their group. The hash takes the place of the random number, so a user keeps
    /// the candidates as the share grows.
    pub fn subject(&self, hash: u32) -> Subject {
        // `choose_group` decides by the high bits of a `u64`, so the hash goes there.
        Subject::new(hash, self.choose_group(u64::from(hash) << 32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(count: usize) -> Vec<Host> {
        Vec::from_iter(
            (0..count).map(|number| Host::new(&format!("web{number}"), "/var/lib/cfgstore", Vec::new())),
        )
    }

    fn running(id: i64, target: Target, hosts: &[Host]) -> RunningStep {
        let identities = hosts.iter().map(|host| host.identity);
        RunningStep {
            id,
            cluster_id: 7,
            step: 1,
            cutoff: target
                .share()
                .map_or(0, |share| rank_cutoff(id, share, identities)),
            target,
            slow_ms: 1_000,
        }
    }

    #[test]
    fn the_stored_forms_do_not_change() {
        for (value, stored) in [
            (Some(&b"1 2"[..]), &b"9 put 1 2"[..]),
            (Some(b""), b"9 put "),
            (None, b"9 delete"),
        ] {
            let candidate = Candidate { release: 9, value };
            assert_eq!(
                (&candidate.encode()[..], Candidate::decode(stored)),
                (stored, Some(candidate))
            );
        }
        assert_eq!(
            [&b""[..], b"9", b"9 put", b"x delete", b"9 deleted"].map(Candidate::decode),
            [None; 5]
        );
        let stored = br#"{"id":9,"cluster_id":7,"step":2,"target":{"hosts":500000},"cutoff":18446744073709551615,"slow_ms":5}"#;
        let running = RunningStep::decode(stored).unwrap();
        assert_eq!(running.encode(), stored);
        let on_host = br#"{"id":9,"step":2,"share":1000000,"is_host_chosen":true,"slow_ms":5}"#;
        assert_eq!(running.on_host(&hosts(1)[0], 7).unwrap().encode(), on_host);
        let stored = br#"{"id":9,"cluster_id":7,"step":2,"target":{"users":1000},"cutoff":0,"slow_ms":5}"#;
        let sticky = RunningStep::decode(stored)
            .unwrap()
            .on_host(&hosts(1)[0], 7)
            .unwrap();
        let on_host = br#"sticky {"id":9,"step":2,"share":1000,"is_host_chosen":false,"slow_ms":5}"#;
        assert_eq!(
            (&sticky.encode()[..], StepOnHost::decode(on_host)),
            (&on_host[..], Some(sticky))
        );
        assert_eq!(splitmix64(0), 0xe220_a839_7b1d_cdaf);
    }

    #[test]
    fn a_share_of_hosts_is_exact_grows_and_begins_with_different_hosts() {
        let hosts = hosts(10);
        let mut firsts = Vec::new();
        for id in 1..200 {
            let chosen = |percent: u32| {
                let step = running(id, Target::Hosts(Share(percent * 10_000)), &hosts);
                Vec::from_iter(
                    (0..10).filter(|index| step.on_host(&hosts[*index], 7).unwrap().share == Share::ALL),
                )
            };
            assert_eq!(
                [1, 10, 11, 50, 100].map(|percent| chosen(percent).len()),
                [1, 1, 2, 5, 10]
            );
            assert!(chosen(50).contains(&chosen(10)[0]));
            firsts.extend(chosen(10));
        }
        assert!((0..10).all(|host| firsts.contains(&host)));
    }

    #[test]
    fn hosts_that_the_leader_did_not_know_get_their_share() {
        let step = running(1, Target::Hosts(Share(100_000)), &[]);
        let chosen = hosts(10_000)
            .into_iter()
            .filter(|host| step.on_host(host, 7).unwrap().is_host_chosen);
        assert!((900..1_100).contains(&chosen.count()));
        assert_eq!(running(1, Target::Hosts(Share::ALL), &hosts(1)).cutoff, u64::MAX);
    }

    #[test]
    fn a_label_selects_its_hosts_and_a_restored_store_none() {
        let step = running(1, Target::Label("ring=0".into()), &[]);
        let share = |label: &str, cluster_id| {
            let host = Host::new("a", "/d", vec![label.into()]);
            step.on_host(&host, cluster_id).map(|step| step.share)
        };
        assert_eq!(
            [share("ring=0", 7), share("ring=1", 7), share("ring=0", 8)],
            [Some(Share::ALL), Some(Share::NONE), None]
        );
    }
}
