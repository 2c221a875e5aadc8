//! Parses the DNS names that clients ask for, such as `primary.db.service.dc1.DOMAIN`, and encodes the names in
//! answers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::rr::{Name, RecordType};

const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 255;
/// The limit on a configured domain. It leaves room for the longest name that the server generates, `<32 hex
/// digits>.addr.DATACENTER.DOMAIN`.
const MAX_DOMAIN_BYTES: usize = 128;

/// The thing that a name refers to, judged by its labels below the domain.
#[derive(Debug, PartialEq)]
pub(crate) enum NameKind<'a> {
    /// The domain itself.
    Domain,
    /// This server, whose name is `ns.DOMAIN`.
    Server,
    Service {
        name: &'a str,
        tag: Option<String>,
    },
    /// A host.
    Node(String),
    Address(IpAddr),
    /// A name without records that exists only because there are names below it, such as `service.DOMAIN`.
    EmptyNonTerminal,
    /// A name that does not exist.
    Unknown,
}

/// Returns a domain in lower case and without its last dot, or what is wrong with it.
pub fn parse_domain(text: &str) -> Result<String, String> {
    let domain = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    if domain.len() > MAX_DOMAIN_BYTES || !domain.split('.').all(is_valid_label) {
        return Err(format!(
            "a domain has at most {MAX_DOMAIN_BYTES} characters, and labels of 1 to {MAX_LABEL_BYTES} letters, digits, \
             hyphens and underscores, such as cfgstore or internal.example.com"
        ));
    }
    Ok(domain)
}

fn is_valid_label(label: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=MAX_LABEL_BYTES).contains(&label.len()) && label.bytes().all(is_plain)
}

/// Returns the uncompressed form of the name that consists of `parts`, or `None` if it is no host name.
pub(crate) fn encode(parts: &[&str]) -> Option<Vec<u8>> {
    let mut name = Vec::with_capacity(parts.iter().map(|part| part.len() + 1).sum::<usize>() + 1);
    for label in parts.iter().flat_map(|part| part.split('.')) {
        if !is_valid_label(label) {
            return None;
        }
        name.push(label.len() as u8);
        name.extend_from_slice(label.as_bytes());
    }
    name.push(0);
    (name.len() <= MAX_NAME_BYTES).then_some(name)
}

/// Returns the labels as text. One that is not UTF-8 becomes a control character, which matches no service or host.
pub(crate) fn labels(name: &Name) -> Vec<&str> {
    Vec::from_iter(name.iter().map(|label| str::from_utf8(label).unwrap_or("\0")))
}

/// Returns the longest of the domains that a name is in, and the labels below it.
pub(crate) fn below_domain<'a>(
    labels: &'a [&'a str],
    domains: &'a [String],
) -> Option<(&'a str, &'a [&'a str])> {
    let below = |domain: &'a String| {
        let (below, end) = labels.split_at(labels.len().checked_sub(domain.split('.').count())?);
        domain
            .split('.')
            .eq(end.iter().copied())
            .then_some((&**domain, below))
    };
    domains
        .iter()
        .filter_map(below)
        .min_by_key(|(_, below)| below.len())
}

/// Parses the lower-case labels below a domain. `primary.db.service.dc2` is the service `db` with the tag `primary`.
/// The second result is the data centre, or empty for this one.
pub(crate) fn classify<'a>(
    labels: &'a [&'a str],
    is_datacenter: impl Fn(&str) -> bool,
) -> (NameKind<'a>, &'a str) {
    let is_kind = |label: &str| matches!(label, "service" | "node" | "addr");
    let has_underscore = |label: &str| label.starts_with('_');

    // A name is `PARTS.KIND[.DATACENTER]`.
    let (parts, kind, datacenter) = match *labels {
        [] => return (NameKind::Domain, ""),
        ["ns"] => return (NameKind::Server, ""),
        [ref parts @ .., kind] if is_kind(kind) => (parts, kind, ""),
        [ref parts @ .., kind, datacenter] if is_kind(kind) => (parts, kind, datacenter),
        [datacenter] if is_datacenter(datacenter) => return (NameKind::EmptyNonTerminal, datacenter),
        // The form of RFC 2782, `_NAME._TAG[.DATACENTER]`, needs no label "service".
        [.., last] if has_underscore(last) => (labels, "service", ""),
        [.., last, datacenter] if has_underscore(last) => {
            (&labels[..labels.len() - 1], "service", datacenter)
        }
        _ => return (NameKind::Unknown, ""),
    };

    let name_kind = match (kind, parts) {
        (_, []) => NameKind::EmptyNonTerminal,
        // In `_NAME._TAG`, the usual `_tcp` stands for no tag.
        ("service", [name, tag]) if has_underscore(name) && has_underscore(tag) => NameKind::Service {
            name: &name[1..],
            tag: (*tag != "_tcp").then(|| tag[1..].to_owned()),
        },
        ("service", [tag @ .., name]) => NameKind::Service {
            name,
            tag: (!tag.is_empty()).then(|| tag.join(".")),
        },
        ("node", _) => NameKind::Node(parts.join(".")),
        // The remaining kind is `addr`, as in `7f000002.addr`.
        (_, [digits]) => from_hex(digits).map_or(NameKind::Unknown, NameKind::Address),
        _ => NameKind::Unknown,
    };
    (name_kind, datacenter)
}

/// Returns the first label of an address's name below `addr`.
pub(crate) fn to_hex(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn from_hex(digits: &str) -> Option<IpAddr> {
    // The parser of numbers would also accept a sign.
    if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    match digits.len() {
        8 => Some(Ipv4Addr::from_bits(u32::from_str_radix(digits, 16).ok()?).into()),
        32 => Some(Ipv6Addr::from_bits(u128::from_str_radix(digits, 16).ok()?).into()),
        _ => None,
    }
}

/// Returns the address that a reverse look-up asks about, or `None` if the question is no such look-up.
pub(crate) fn parse_reverse_name(labels: &[&str], query_type: RecordType) -> Option<IpAddr> {
    if query_type != RecordType::PTR {
        return None;
    }
    match labels {
        [d, c, b, a, "in-addr", "arpa"] => format!("{a}.{b}.{c}.{d}").parse().ok().map(IpAddr::V4),
        [digits @ .., "ip6", "arpa"] if digits.len() == 32 => {
            from_hex(&String::from_iter(digits.iter().rev().copied()))
        }
        _ => None,
    }
}
