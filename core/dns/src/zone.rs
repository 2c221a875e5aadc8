//! Writes the DNS records for a name in one domain, from the table of one data centre's service instances.
//!
//! A service's name has the addresses (A, AAAA) or targets (SRV) of its healthy instances, in random order. A *node* is
//! a host that has instances. A client sees only the instances whose keys it may read.

use std::collections::HashSet;
use std::net::IpAddr;

use cfgstore_client::services::Instance;
use cfgstore_discovery::{Listed, Table};
use cfgstore_mirror::KeyRanges;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use rand::RngExt;

use crate::name::{Subject, encode, to_hex};
use crate::reply::{ASKED, Reply, Section};

/// The refresh, retry and expiry times of Consul's SOA, and a minimum of 0, so that nobody caches a missing name.
const SOA_TIMES_SECS: [u32; 4] = [3_600, 600, 86_400, 0];
const SRV_PRIORITY: u16 = 1;

/// One domain and data centre, as one client sees them.
pub(crate) struct Zone<'a> {
    pub domain: &'a str,
    pub datacenter: &'a str,
    pub table: &'a Table,
    /// The keys that the client may read. `None` stands for all.
    pub readable: Option<&'a KeyRanges>,
    /// The name of this host, if it belongs to the data centre. It is a node even without instances.
    pub own_host: Option<&'a str>,
    pub own_address: &'a str,
}

impl<'a> Zone<'a> {
    /// Writes the records of a subject that have the type `asked`.
    pub fn answer(&self, subject: &Subject<'_>, asked: RecordType, reply: &mut Reply) -> ResponseCode {
        let exists = match subject {
            Subject::Domain => {
                self.write_domain(asked, reply);
                true
            }
            Subject::Server => {
                write_addresses(vec![self.own_address], asked, reply);
                true
            }
            Subject::Service { name, tag } => self.write_service(name, tag.as_deref(), asked, reply),
            Subject::Node(host) => self.write_node(host, asked, reply),
            Subject::Address(address) => {
                if is_wanted(*address, asked) {
                    reply.add_address(Section::Answer, ASKED, *address);
                }
                true
            }
            Subject::Branch => true,
            Subject::Nothing => false,
        };

        if !reply.has_answers() {
            self.write_soa(Section::Authority, reply);
        }
        if exists {
            ResponseCode::NoError
        } else {
            ResponseCode::NXDomain
        }
    }

    /// Answers a reverse look-up with the name of the node, or else of the service, that has the address. An unknown
    /// address gets SERVFAIL and not NXDOMAIN, because another server may know it.
    pub fn answer_reverse(&self, address: IpAddr, reply: &mut Reply) -> ResponseCode {
        let is_asked_address = |text: &str| text.parse() == Ok(address);
        let node = || {
            let mut hosts = self.hosts().filter(|(_, address)| is_asked_address(address));
            hosts.find_map(|(host, _)| encode(&[host, "node", self.datacenter, self.domain]))
        };
        let service = || {
            let mut matching = self
                .instances()
                .filter(|instance| is_asked_address(&instance.address));
            matching.find_map(|instance| encode(&[&instance.service, "service", self.domain]))
        };
        let Some(name) = node().or_else(service) else {
            return ResponseCode::ServFail;
        };
        reply.add(Section::Answer, ASKED, RecordType::PTR, &[&name]);
        ResponseCode::NoError
    }

    fn visible(&self, listed: &'a [Listed]) -> impl Iterator<Item = &'a Instance> {
        let is_readable = |listed: &&Listed| self.readable.is_none_or(|ranges| ranges.contains(&listed.key));
        listed.iter().filter(is_readable).map(|listed| &*listed.instance)
    }

    fn instances(&self) -> impl Iterator<Item = &'a Instance> {
        self.table
            .services()
            .flat_map(|service| self.visible(&service.instances))
    }

    /// Returns the names and addresses of the hosts, with repetitions.
    fn hosts(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let others = self
            .instances()
            .map(|instance| (&*instance.host, &*instance.host_address));
        self.own_host
            .map(|host| (host, self.own_address))
            .into_iter()
            .chain(others)
    }

    fn host_address(&self, host: &str) -> Option<&'a str> {
        if self.own_host.is_some_and(|own| own.eq_ignore_ascii_case(host)) {
            return Some(self.own_address);
        }
        self.table.host_address(host)
    }

    fn write_domain(&self, asked: RecordType, reply: &mut Reply) {
        if matches!(asked, RecordType::SOA | RecordType::ANY) {
            self.write_soa(Section::Answer, reply);
        }
        if let (RecordType::NS | RecordType::ANY, Some(server)) = (asked, encode(&["ns", self.domain])) {
            reply.add(Section::Answer, ASKED, RecordType::NS, &[&server]);
            if let Ok(address) = self.own_address.parse() {
                reply.add_address(Section::Additional, &server, address);
            }
        }
    }

    fn write_soa(&self, section: Section, reply: &mut Reply) {
        let names = [
            &[self.domain][..],
            &["ns", self.domain],
            &["hostmaster", self.domain],
        ]
        .map(encode);
        if let [Some(owner), Some(server), Some(mailbox)] = names {
            // Serial numbers wrap around.
            let serial = self.table.index as u32;
            let times = SOA_TIMES_SECS.map(u32::to_be_bytes);
            let data = [&server, &mailbox, &serial.to_be_bytes()[..], times.as_flattened()];
            reply.add(section, &owner, RecordType::SOA, &data);
        }
    }

    /// Writes the address of a host. Returns whether the name exists, which it also does if there are names below it.
    fn write_node(&self, host: &str, asked: RecordType, reply: &mut Reply) -> bool {
        // A restricted client sees only this host, and those on which it may read an instance.
        let is_visible =
            || self.readable.is_none() || self.hosts().any(|(name, _)| name.eq_ignore_ascii_case(host));
        if let Some(address) = self.host_address(host)
            && is_visible()
        {
            write_addresses(vec![address], asked, reply);
            return true;
        }
        self.hosts().any(|(name, _)| is_below(name, host))
    }

    /// Writes the healthy instances of a service that have the tag. Returns whether the name exists.
    fn write_service(&self, name: &str, tag: Option<&str>, asked: RecordType, reply: &mut Reply) -> bool {
        let listed = self
            .table
            .service(name)
            .map_or(&[][..], |service| &service.instances);
        let healthy = || self.visible(listed).filter(|instance| instance.is_healthy());
        let mut found = Vec::with_capacity(listed.len());
        found.extend(healthy().filter(|instance| tag.is_none_or(|tag| instance.has_tag(tag))));
        if found.is_empty() {
            // The name has no records. It still exists if there may be names below it, because a resolver takes
            // NXDOMAIN as final for all of those. `_tcp.service` is the parent of `_db._tcp.service`, and
            // `b.db.service` is the parent of `a.b.db.service` if an instance has the tag `a.b`.
            return match tag {
                None => name.starts_with('_'),
                Some(tag) => healthy()
                    .flat_map(|instance| &instance.tags)
                    .any(|own| is_below(own, tag)),
            };
        }

        match asked {
            RecordType::SRV => self.write_targets(found, reply),
            _ => write_addresses(
                Vec::from_iter(found.iter().map(|instance| &*instance.address)),
                asked,
                reply,
            ),
        }
        true
    }

    /// Writes an SRV record for each address and port, and then the targets' addresses as additional records.
    fn write_targets(&self, instances: Vec<&Instance>, reply: &mut Reply) {
        let mut seen = HashSet::with_capacity(instances.len());
        let mut addresses = Vec::new();
        for instance in shuffled(instances).filter(|instance| seen.insert((&instance.address, instance.port)))
        {
            let address = instance.address.parse().ok();
            let Some(target) = self.target(instance, address) else {
                continue;
            };
            let numbers = [SRV_PRIORITY, instance.weight(), instance.port].map(u16::to_be_bytes);
            // RFC 2782 forbids compression of the target.
            if !reply.add(
                Section::Answer,
                ASKED,
                RecordType::SRV,
                &[numbers.as_flattened(), &target],
            ) {
                return;
            }
            if let Some(address) = address {
                // The additional record needs the address, the target's name, and a pointer to that name as its owner.
                addresses.push((address, target.clone(), reply.shortened(target)));
            }
        }

        // Instances on one host share a target, whose address is written only once.
        addresses.sort_unstable();
        addresses.dedup_by(|(_, target, _), (_, previous_target, _)| target == previous_target);
        for (address, _, owner) in addresses {
            reply.add_address(Section::Additional, &owner, address);
        }
    }

    /// Returns the name to which an instance's SRV record points. `address` is `None` if the instance has a host name.
    fn target(&self, instance: &Instance, address: Option<IpAddr>) -> Option<Vec<u8>> {
        let Some(address) = address else {
            return encode_host(&instance.address);
        };
        // Prefer `HOST.node` as the target, but only if that name resolves to this instance's address. It may not,
        // because the table takes a host's address from the first of its instances, which any service can register.
        // Otherwise use `HEX.addr`, which encodes the address itself.
        let is_node =
            !instance.has_own_address && self.host_address(&instance.host) == Some(&instance.address);
        if is_node && let Some(node) = encode(&[&instance.host, "node", self.datacenter, self.domain]) {
            return Some(node);
        }
        encode(&[&to_hex(address), "addr", self.datacenter, self.domain])
    }
}

/// Writes each IP address once. An address may also be a host name, which becomes a CNAME. A name can have one CNAME
/// and nothing beside it, so that happens only if there is no IP address at all.
fn write_addresses(addresses: Vec<&str>, asked: RecordType, reply: &mut Reply) {
    if !matches!(
        asked,
        RecordType::A | RecordType::AAAA | RecordType::CNAME | RecordType::ANY
    ) {
        return;
    }

    let mut seen = HashSet::with_capacity(addresses.len());
    let mut alias = None;
    for text in shuffled(addresses) {
        let Ok(address) = text.parse::<IpAddr>() else {
            alias = Some(text);
            continue;
        };
        let is_new = seen.insert(address);
        if is_new && is_wanted(address, asked) {
            let fits = reply.add_address(Section::Answer, ASKED, address);
            if !fits {
                return;
            }
        }
    }
    if seen.is_empty()
        && let Some(alias) = alias.and_then(encode_host)
    {
        reply.add_alias(alias);
    }
}

fn encode_host(name: &str) -> Option<Vec<u8>> {
    encode(&[name.strip_suffix('.').unwrap_or(name)])
}

fn is_wanted(address: IpAddr, asked: RecordType) -> bool {
    matches!(
        (address, asked),
        (IpAddr::V4(_), RecordType::A) | (IpAddr::V6(_), RecordType::AAAA) | (_, RecordType::ANY)
    )
}

/// Returns whether `name` has further labels in front of `branch`.
fn is_below(name: &str, branch: &str) -> bool {
    let name = name.as_bytes();
    let branch = branch.as_bytes();
    let dot = name.len().checked_sub(branch.len() + 1);
    dot.is_some_and(|dot| name[dot] == b'.' && name[dot + 1..].eq_ignore_ascii_case(branch))
}

/// Returns the items in random order. It is lazy, so only as many are drawn as the packet takes.
fn shuffled<T>(mut items: Vec<T>) -> impl Iterator<Item = T> {
    let mut random = rand::rng();
    std::iter::from_fn(move || {
        (!items.is_empty()).then(|| items.swap_remove(random.random_range(0..items.len())))
    })
}
