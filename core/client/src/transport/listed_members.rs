//! Chooses the addresses in a cluster's member list that an agent may use besides those in its settings.
//!
//! An agent is a host's local server, which forwards requests to the cluster's members. With these addresses, it can
//! still reach the cluster when the configured members are gone.

use std::net::IpAddr;

use cfgstore_proto::etcdserverpb as pb;

use crate::settings::address::{Address, MemberAddress};

/// Limit of the addresses that are taken from a list. An agent may have to try all of them in turn.
const MAX_ADDRESSES: usize = 16;

/// Returns an address of each voter in `members`, which is the list of the server at `connected`.
///
/// Returns `None` if the list does not name `connected`. The agent is then behind a proxy or a tunnel, and the
/// listed addresses could lead its password to other machines.
pub(crate) fn usable_addresses(
    connected: &MemberAddress,
    members: &[pb::Member],
) -> Option<Vec<MemberAddress>> {
    let is_listed = |member| client_addresses(member).any(|address| address == *connected);
    if !members.iter().any(is_listed) {
        return None;
    }
    let voters = members.iter().filter(|member| !member.is_learner);
    Some(
        voters
            .filter_map(|member| usable_address(member, connected))
            .take(MAX_ADDRESSES)
            .collect(),
    )
}

/// Returns the address that [`usable_addresses`] takes for the member `id`.
pub(crate) fn address_of(
    id: u64,
    connected: &MemberAddress,
    members: &[pb::Member],
) -> Option<MemberAddress> {
    let member = members.iter().find(|member| member.id == id)?;
    usable_address(member, connected)
}

/// Returns a member's first address that uses TLS exactly if `connected` does. An address such as `localhost` counts
/// only if `connected` is local too, because it would otherwise lead to the wrong machine.
fn usable_address(member: &pb::Member, connected: &MemberAddress) -> Option<MemberAddress> {
    client_addresses(member)
        .find(|address| address.tls == connected.tls && (!is_local(address) || is_local(connected)))
}

fn client_addresses(member: &pb::Member) -> impl Iterator<Item = MemberAddress> {
    member
        .client_ur_ls
        .iter()
        .flat_map(|url| match Address::parse(url) {
            Ok(Address::Members(addresses)) => addresses,
            _ => Vec::new(),
        })
}

/// Returns whether the address leads to the machine that uses it.
fn is_local(address: &MemberAddress) -> bool {
    let ip = address.host.parse::<IpAddr>();
    address.host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_like_the_one_in_use_are_taken() {
        let member = |urls: &str, is_learner| pb::Member {
            client_ur_ls: urls.split_whitespace().map(str::to_owned).collect(),
            is_learner,
            ..Default::default()
        };
        let members = [
            member("https://a:1", false),
            member("unix:///b http://b:1 https://localhost:1 https://b:2", false),
            member("https://0.0.0.0:1", false),
            member("", false),
            member("https://learner:1", true),
        ];
        let from = |url| {
            let connected = client_addresses(&member(url, false)).next().unwrap();
            usable_addresses(&connected, &members).map(|usable| Address::Members(usable).urls().join(" "))
        };
        assert_eq!(from("https://a:1").unwrap(), "https://a:1 https://b:2");
        assert_eq!(from("https://proxy:1"), None);
    }
}
