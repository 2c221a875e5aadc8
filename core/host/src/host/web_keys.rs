//! The keys that the mirror of a web server's user gets for its [`WebRole`].

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_common::prefix_range_end;
use cfgstore_mirror::{Entry, KeyRanges};
use cfgstore_store::{SiteRole, WebRole};

/// In etcd's notation, this is the smallest key, and also the end of a range without an upper limit.
const ZERO: &[u8] = b"\0";

/// Returns the part of the `ordinary` keys that lies outside the environments which are closed to the role.
pub(super) fn within(role: WebRole<'_>, ordinary: &KeyRanges) -> KeyRanges {
    let keys = ordinary.intersection(&KeyRanges::from_pairs(role.keys_outside_list()));

    // A gap for the reserved keys would make a listing of the whole store fail. Closing it reveals nothing, because the
    // only ones in a mirror are those of releases, which go where their keys go.
    let reserved_end = prefix_range_end(RESERVED_PREFIX);
    KeyRanges::from_pairs(keys.pairs().chain([(RESERVED_PREFIX, &reserved_end[..])]))
}

/// Returns the keys for a user with these roles in a seed, or `None` if it gets none. No member has said
/// which environments exist, so each key that looks like a variable counts as one.
pub(super) fn in_seed(roles: &[String], entries: &[Entry<'_>]) -> Option<KeyRanges> {
    let role = WebRole::find(roles)?;
    // Without a list, the host cannot tell which keys are closed.
    if role == WebRole::ExceptAll {
        return None;
    }
    let sites = Vec::from_iter(roles.iter().filter_map(|role| SiteRole::parse(role)));
    let environments = entries
        .iter()
        .filter_map(|entry| Some(Name::of_key(entry.key)?.0));
    let mut foreign = BTreeSet::from_iter(environments);
    foreign.retain(|name| sites.iter().all(|site| site.environment != name.as_str()));

    let mut gaps = Vec::new();
    let mut start = Bytes::from_static(ZERO);
    for folder in BTreeSet::from_iter(foreign.iter().map(Name::folder)) {
        let end = prefix_range_end(folder.as_bytes());
        gaps.push((start, Bytes::from(folder)));
        start = end;
    }
    gaps.push((start, Bytes::from_static(ZERO)));
    Some(within(role, &KeyRanges::from_pairs(gaps)))
}
