//! Writes the DNS records for a name in one domain, from the table of one data centre's service instances.
//!
//! A service's name has the addresses (A, AAAA) or targets (SRV) of its healthy instances, in random order. A *node* is
//! a host that has instances. A client sees only the instances whose keys it may read.

use std::collections::HashSet;
use std::net::IpAddr;

use cfgstore_client::services::Instance;
use cfgstore_discovery::{Table, TableEntry};
use cfgstore_mirror::KeyRanges;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use rand::RngExt;

use crate::name::{NameKind, encode, to_hex};
use crate::reply::{QUERY_NAME, Reply, Section};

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
    /// Writes the records of a name that have this `query_type`.
    pub fn answer(
        &self,
        name_kind: &NameKind<'_>,
        query_type: RecordType,
        reply: &mut Reply,
    ) -> ResponseCode {
        let exists = match name_kind {
            NameKind::Domain => {
                self.write_domain(query_type, reply);
                true
            }
            NameKind::Server => {
                write_addresses(vec![self.own_address], query_type, reply);
                true
            }
            NameKind::Service { name, tag } => self.write_service(name, tag.as_deref(), query_type, reply),
            NameKind::Node(host) => self.write_node(host, query_type, reply),
            NameKind::Address(address) => {
                if matches_query_type(*address, query_type) {
                    reply.add_address(Section::Answer, QUERY_NAME, *address);
                }
                true
            }
            NameKind::EmptyNonTerminal => true,
            NameKind::Unknown => false,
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
        reply.add(Section::Answer, QUERY_NAME, RecordType::PTR, &[&name]);
        ResponseCode::NoError
    }

    fn readable_instances(&self, entries: &'a [TableEntry]) -> impl Iterator<Item = &'a Instance> {
        let is_readable =
            |entry: &&TableEntry| self.readable.is_none_or(|ranges| ranges.contains(&entry.key));
        entries.iter().filter(is_readable).map(|entry| &*entry.instance)
    }

    fn instances(&self) -> impl Iterator<Item = &'a Instance> {
        self.table
            .services()
            .flat_map(|service| self.readable_instances(&service.instances))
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

    fn write_domain(&self, query_type: RecordType, reply: &mut Reply) {
        if matches!(query_type, RecordType::SOA | RecordType::ANY) {
            self.write_soa(Section::Answer, reply);
        }
        if let (RecordType::NS | RecordType::ANY, Some(server)) = (query_type, encode(&["ns", self.domain])) {
            reply.add(Section::Answer, QUERY_NAME, RecordType::NS, &[&server]);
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
    fn write_node(&self, host: &str, query_type: RecordType, reply: &mut Reply) -> bool {
        // A restricted client sees only this host, and those on which it may read an instance.
        let is_visible =
            || self.readable.is_none() || self.hosts().any(|(name, _)| name.eq_ignore_ascii_case(host));
        if let Some(address) = self.host_address(host)
            && is_visible()
        {
            write_addresses(vec![address], query_type, reply);
            return true;
        }
        self.hosts().any(|(name, _)| is_subdomain_of(name, host))
    }

    /// Writes the healthy instances of a service that have the tag. Returns whether the name exists.
    fn write_service(
        &self,
        name: &str,
        tag: Option<&str>,
        query_type: RecordType,
        reply: &mut Reply,
    ) -> bool {
        let entries = self
            .table
            .service(name)
            .map_or(&[][..], |service| &service.instances);
        let healthy = || {
            self.readable_instances(entries)
                .filter(|instance| instance.is_healthy())
        };
        let mut found = Vec::with_capacity(entries.len());
        found.extend(healthy().filter(|instance| tag.is_none_or(|tag| instance.has_tag(tag))));
        if found.is_empty() {
            // The name has no records. It still exists if there may be names below it, because a resolver takes
            // NXDOMAIN as final for all of those. `_tcp.service` is the parent of `_db._tcp.service`, and
            // `b.db.service` is the parent of `a.b.db.service` if an instance has the tag `a.b`.
            return match tag {
                None => name.starts_with('_'),
                Some(tag) => healthy()
                    .flat_map(|instance| &instance.tags)
                    .any(|own| is_subdomain_of(own, tag)),
            };
        }

        match query_type {
            RecordType::SRV => self.write_srv_records(found, reply),
            _ => write_addresses(
                Vec::from_iter(found.iter().map(|instance| &*instance.address)),
                query_type,
                reply,
            ),
        }
        true
    }

    /// Writes an SRV record for each address and port, and then the targets' addresses as additional records.
    fn write_srv_records(&self, instances: Vec<&Instance>, reply: &mut Reply) {
        let mut seen = HashSet::with_capacity(instances.len());
        let mut addresses = Vec::new();
        for instance in shuffled(instances).filter(|instance| seen.insert((&instance.address, instance.port)))
        {
            let address = instance.address.parse().ok();
            let Some(target) = self.srv_target(instance, address) else {
                continue;
            };
            let numbers = [SRV_PRIORITY, instance.weight(), instance.port].map(u16::to_be_bytes);
            // RFC 2782 forbids compression of the target.
            if !reply.add(
                Section::Answer,
                QUERY_NAME,
                RecordType::SRV,
                &[numbers.as_flattened(), &target],
            ) {
                return;
            }
            if let Some(address) = address {
                // The additional record needs the address, the target's name, and a pointer to that name as its owner.
                addresses.push((address, target.clone(), reply.compress_name(target)));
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
    fn srv_target(&self, instance: &Instance, address: Option<IpAddr>) -> Option<Vec<u8>> {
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
fn write_addresses(addresses: Vec<&str>, query_type: RecordType, reply: &mut Reply) {
    if !matches!(
        query_type,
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
        if is_new && matches_query_type(address, query_type) {
            let fits = reply.add_address(Section::Answer, QUERY_NAME, address);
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

fn matches_query_type(address: IpAddr, query_type: RecordType) -> bool {
    matches!(
        (address, query_type),
        (IpAddr::V4(_), RecordType::A) | (IpAddr::V6(_), RecordType::AAAA) | (_, RecordType::ANY)
    )
}

/// Returns whether `name` has further labels in front of `parent`.
fn is_subdomain_of(name: &str, parent: &str) -> bool {
    let name = name.as_bytes();
    let parent = parent.as_bytes();
    let dot = name.len().checked_sub(parent.len() + 1);
    dot.is_some_and(|dot| name[dot] == b'.' && name[dot + 1..].eq_ignore_ascii_case(parent))
}

/// Returns the items in random order. It is lazy, so only as many are drawn as the packet takes.
fn shuffled<T>(mut items: Vec<T>) -> impl Iterator<Item = T> {
    let mut random = rand::rng();
    std::iter::from_fn(move || {
        (!items.is_empty()).then(|| items.swap_remove(random.random_range(0..items.len())))
    })
}
