//! IP networks, and the distinction between public and internal addresses.
//!
//! Internal addresses are the loopback, private, link-local and other special-purpose ranges, including NAT64.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// Special-purpose ranges (RFC 6890) that can lead to the host itself or to a private network.
const INTERNAL: [Network; 12] = [
    Network::v4(0, 0, 8),      // this host
    Network::v4(10, 0, 8),     // private
    Network::v4(100, 64, 10),  // carrier-grade NAT
    Network::v4(127, 0, 8),    // loopback
    Network::v4(169, 254, 16), // link-local, including cloud metadata services
    Network::v4(172, 16, 12),  // private
    Network::v4(192, 0, 24),   // protocol assignments
    Network::v4(192, 168, 16), // private
    Network::v4(198, 18, 15),  // benchmarking
    Network::v4(224, 0, 3),    // multicast and reserved
    Network::v6(0x2001, 23),   // protocol assignments, including Teredo
    Network::v6(0x2002, 16),   // 6to4
];
const GLOBAL_UNICAST: Network = Network::v6(0x2000, 3);

/// The addresses that share a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network(IpNet);

impl Network {
    const fn v4(first: u8, second: u8, prefix_bits: u8) -> Network {
        let address = Ipv4Addr::new(first, second, 0, 0);
        Network(IpNet::V4(Ipv4Net::new_assert(address, prefix_bits)))
    }

    const fn v6(first: u16, prefix_bits: u8) -> Network {
        let address = Ipv6Addr::new(first, 0, 0, 0, 0, 0, 0, 0);
        Network(IpNet::V6(Ipv6Net::new_assert(address, prefix_bits)))
    }

    /// Parses `ADDRESS` or `ADDRESS/BITS`.
    pub fn parse(text: &str) -> Option<Network> {
        let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
        text.parse().ok().or_else(single).map(Network)
    }

    /// Returns whether the address is in this network. An IPv4-mapped address counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

/// Returns whether the address belongs to the public Internet.
pub(crate) fn is_public(address: IpAddr) -> bool {
    (address.to_canonical().is_ipv4() || GLOBAL_UNICAST.contains(address))
        && !INTERNAL.iter().any(|network| network.contains(address))
}
