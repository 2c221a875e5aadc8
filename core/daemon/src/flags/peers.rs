//! The flags that configure a cluster.

use std::net::SocketAddr;
use std::path::PathBuf;

use cfgstore_replica::{Bootstrap, InitialMember, initial_cluster};
use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::start_error::StartError;

use super::Flags;

/// etcd's default peer address.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The cluster settings derived from the flags.
pub(super) struct Cluster {
    pub listen: PeerAddresses,
    pub advertise: Vec<String>,
    pub bootstrap: Bootstrap,
}

#[derive(Default)]
pub(super) struct PeerAddresses {
    pub tcp: Vec<SocketAddr>,
    pub tls: Vec<SocketAddr>,
    pub unix: Vec<PathBuf>,
}

impl Cluster {
    /// Returns `None` if no flag configures a cluster.
    pub fn read(flags: &Flags) -> Result<Option<Cluster>, StartError> {
        let refuse = |setting, reason| StartError::Config { setting, reason };
        let given = |urls: &[String]| -> Vec<String> {
            let trimmed = urls.iter().map(|url| url.trim_end_matches('/').to_owned());
            trimmed.filter(|url| !url.is_empty()).collect()
        };
        let mut listen_urls = given(&flags.listen_peer_urls);
        let advertised = given(&flags.initial_advertise_peer_urls);
        let existing = match flags.initial_cluster_state.as_str() {
            "new" => false,
            "existing" => true,
            other => {
                return Err(refuse(
                    "--initial-cluster-state",
                    format!("is {other:?}; use new or existing"),
                ));
            }
        };
        let members = match flags.initial_cluster.as_deref() {
            Some(list) if !list.is_empty() => {
                Some(initial_cluster::parse(list).map_err(|reason| refuse("--initial-cluster", reason))?)
            }
            _ => None,
        };
        let discovers = flags.discovery.is_enabled();
        if discovers && (members.is_some() || existing) {
            return Err(refuse(
                "--discovery-endpoints",
                "is only for initial members that are not listed: remove either this flag, or --initial-cluster and \
                 --initial-cluster-state"
                    .to_owned(),
            ));
        }
        if members.is_none() && listen_urls.is_empty() && advertised.is_empty() && !existing && !discovers {
            return Ok(None);
        }
        if listen_urls.is_empty() {
            listen_urls.push(DEFAULT_PEER_URL.to_owned());
        }
        let listen = peer_addresses(&listen_urls).map_err(|reason| refuse("--listen-peer-urls", reason))?;
        let myself = members
            .iter()
            .flatten()
            .find(|member| member.name == flags.name)
            .map(|member| member.peer_urls.clone());
        if advertised.is_empty()
            && myself.is_some()
            && let Some(members) = &members
        {
            check_name(&flags.name, members, &given(&flags.listen_peer_urls))?;
        }
        let advertise = match (advertised.is_empty(), &myself) {
            (false, _) => advertised,
            (true, Some(urls)) => urls.clone(),
            (true, None) => listen_urls,
        };
        for url in &advertise {
            initial_cluster::check_peer_url(url)
                .map_err(|reason| refuse("--initial-advertise-peer-urls", reason))?;
        }
        if discovers {
            let bootstrap = Bootstrap::Discovered(flags.discovery.read(&flags.name, &advertise)?);
            return Ok(Some(Cluster {
                listen,
                advertise,
                bootstrap,
            }));
        }
        let members = match members {
            Some(members) => members,
            None if existing => {
                return Err(refuse(
                    "--initial-cluster",
                    "is missing: with --initial-cluster-state=existing it names the members to ask"
                        .to_owned(),
                ));
            }
            None => vec![InitialMember {
                name: flags.name.clone(),
                peer_urls: advertise.clone(),
            }],
        };
        check_myself(&flags.name, &members, &advertise)?;
        let bootstrap = if existing {
            Bootstrap::Existing { members }
        } else {
            let token = flags.initial_cluster_token.clone();
            Bootstrap::New { members, token }
        };
        Ok(Some(Cluster {
            listen,
            advertise,
            bootstrap,
        }))
    }
}

/// Rejects a member that listens at another member's URL. It would store the wrong identity in its data directory.
fn check_name(name: &str, members: &[InitialMember], listen_urls: &[String]) -> Result<(), StartError> {
    let is_listened_at =
        |member: &&InitialMember| member.peer_urls.iter().any(|url| listen_urls.contains(url));
    let Some(other) = members
        .iter()
        .filter(is_listened_at)
        .find(|member| member.name != name)
    else {
        return Ok(());
    };
    Err(StartError::config(
        "--name",
        format!(
            "is {name:?}, but --initial-cluster lists this member's peer URL under {:?}; use that name",
            other.name
        ),
    ))
}

fn check_myself(name: &str, members: &[InitialMember], advertise: &[String]) -> Result<(), StartError> {
    let refuse = |reason| Err(StartError::config("--initial-cluster", reason));
    let Some(myself) = members.iter().find(|member| member.name == name) else {
        return refuse(format!(
            "does not name this member, {name:?} (see --name); it names {}",
            members
                .iter()
                .map(|member| format!("{:?}", member.name))
                .collect::<Vec<_>>()
                .join(", ")
        ));
    };
    let sorted = |urls: &[String]| {
        let mut urls = urls.to_vec();
        urls.sort();
        urls
    };
    if sorted(&myself.peer_urls) != sorted(advertise) {
        return refuse(format!(
            "gives {name:?} the addresses {}, but --initial-advertise-peer-urls is {}: both must be the same",
            myself.peer_urls.join(","),
            advertise.join(",")
        ));
    }
    Ok(())
}

fn peer_addresses(urls: &[String]) -> Result<PeerAddresses, String> {
    let mut all = PeerAddresses::default();
    for address in ListenAddress::parse_all(urls)? {
        match address {
            ListenAddress::Tcp(address) => all.tcp.push(address),
            ListenAddress::TcpTls(address) => all.tls.push(address),
            ListenAddress::Unix(path) => all.unix.push(path),
            ListenAddress::UnixTls(_) => {
                return Err(format!(
                    "{address} is not supported between members; use https:// or unix://"
                ));
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn a_member_with_the_name_of_another_is_rejected() {
        let read = |name| {
            let list = "--initial-cluster=a=http://127.0.0.1:2380,b=http://127.0.0.2:2380";
            let listen = "--listen-peer-urls=http://127.0.0.2:2380";
            Cluster::read(&Flags::parse_from(["cfgstored", "--name", name, list, listen])).map(drop)
        };
        read("b").unwrap();
        assert!(read("a").unwrap_err().to_string().contains("under \"b\""));
    }
}
